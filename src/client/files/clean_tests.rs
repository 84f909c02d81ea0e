//! Tests the files that Git excludes from uploads, and the splitting into parts.

use super::tests::directory;
use super::*;
use std::fs;
use std::process::Command;

pub(super) fn shell(directory: &Path, script: &str) {
    let script = format!(
        "git() {{ command git -c user.name=a -c user.email=a@example.com \"$@\"; }}\n{script}"
    );
    let mut command = Command::new("sh");
    command.args(["-ec", &script]).current_dir(directory);
    let output = command
        .env("GIT_CONFIG_GLOBAL", "/dev/null")
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

fn packed(base: &Path, given: &str) -> Result<Archive, String> {
    let mut tree = Tree::new(base, given)?;
    tree.uses_gitignore = true;
    tree.has_parts = true;
    tree.omits_dependencies = true;
    let tree = tree.cleaned(&base.join("app.aurora"))?;
    Archive::pack(&tree, Usage::measure(&tree)?)
}

fn names(base: &Path, given: &str) -> String {
    let mut names = Vec::new();
    let listed = packed(base, given).unwrap().read(|entry| {
        let path = entry.path()?.display().to_string();
        names.extend((!path.ends_with(".gitignore")).then_some(path));
        Ok(())
    });
    listed.unwrap();
    names.join(" ")
}

pub(super) fn has_git() -> bool {
    aurora_testkit::require_program("git").is_some()
}

#[test]
fn git_decides_in_a_checkout_and_its_submodules() {
    if !has_git() {
        return;
    }
    let files = [
        "app.aurora",
        "a.log",
        "b.log",
        "mine",
        "new/a",
        "new/a.log",
        "lib/a.log",
        "lib/tmp",
        "old/a.log",
    ];
    let root = directory(&files);
    shell(
        root.path(),
        "cd lib; git init -q; echo tmp > .gitignore; git add .; git commit -qm a; cd ..
         git init -q; echo '*.log' > .gitignore; mkdir -p .git/info; echo mine > .git/info/exclude
         git add -f app.aurora a.log lib; mkdir empty",
    );
    assert_eq!(names(root.path(), "."), "a.log lib lib/a.log new new/a");
    assert_eq!(names(root.path(), "new"), "new new/a");
    assert_eq!(names(root.path(), "b.log"), "b.log");
    fs::write(
        root.path().join(".auroraignore"),
        "/a.log\n/lib\n/new\n!app.aurora\n!/old/a.log\n!b.*",
    )
    .unwrap();
    assert_eq!(names(root.path(), "."), "app.aurora b.log old old/a.log");
    shell(
        root.path(),
        "echo new >> .gitignore; printf '/lib\\n!new' > .auroraignore",
    );
    assert_eq!(names(root.path(), "."), "a.log new new/a");
}

#[test]
fn named_directory_is_uploaded_although_it_is_ignored() {
    for init in [
        "true",
        "git init -q",
        "git init -q; git add -f out/dist/robots",
    ] {
        for pattern in ["dist", "/out/", "**/dist/*"] {
            // If the directory has a tracked file, a pattern that ends in `*` excludes single files, not the directory.
            if !has_git() || init.contains("add") && pattern.ends_with('*') {
                continue;
            }
            let root = directory(&["main", "out/dist/robots", "out/dist/a.log", "out/dist/js/a"]);
            shell(
                root.path(),
                &format!("printf '%s\\n' '{pattern}' '*.log' > .gitignore; {init}"),
            );
            let expected = "out out/dist out/dist/a.log out/dist/js out/dist/js/a out/dist/robots";
            assert_eq!(
                names(root.path(), "out/dist"),
                expected,
                "{init}, {pattern}"
            );
            assert!(
                !names(root.path(), ".").contains("js/a"),
                "{init}, {pattern}"
            );
        }
    }
}

#[test]
fn gitignore_files_decide_where_no_checkout_has_the_project() {
    for init in ["true", "mkdir .git", "git init -q; echo '*' > .gitignore"] {
        if !has_git() {
            return;
        }
        let root = directory(&["shop/app.aurora", "shop/main", "shop/.env"]);
        shell(
            root.path(),
            &format!("echo .env > shop/.gitignore; mkdir shop/empty; {init}"),
        );
        assert_eq!(
            names(&root.path().join("shop"), "."),
            "empty main",
            "{init}"
        );
    }
}

#[test]
fn only_tracked_dependencies_are_uploaded_for_a_build() {
    let root = directory(&[
        "main",
        "node_modules/patched",
        "node_modules/local",
        "api/.venv/python",
    ]);
    assert_eq!(names(root.path(), "."), "api main");
    if has_git() {
        shell(root.path(), "git init -q; git add node_modules/patched");
        assert_eq!(
            names(root.path(), "."),
            "main node_modules node_modules/patched"
        );
    }
}

#[test]
fn ignored_files_stay_out_of_an_untracked_directory() {
    if !has_git() {
        return;
    }
    let root = directory(&[
        "new/a",
        "new/a.csv",
        "new/b/c",
        "new/b/mine",
        "new/node_modules/d",
    ]);
    shell(
        root.path(),
        "git init -q; echo '*.csv' > .gitignore; mkdir -p .git/info; echo mine > .git/info/exclude",
    );
    for given in [".", "new"] {
        assert_eq!(names(root.path(), given), "new new/a new/b new/b/c");
    }
    assert_eq!(names(root.path(), "new/b"), "new new/b new/b/c");
    fs::write(root.path().join(".auroraignore"), "!node_modules").unwrap();
    assert!(names(root.path(), ".").ends_with("new/node_modules/d"));
}

/// Returns why the uploads with these paths are rejected, or an empty string.
fn rejection(base: &Path, paths: &[&str]) -> String {
    let archives = Vec::from_iter(paths.iter().map(|it| Arc::new(packed(base, it).unwrap())));
    review::check_selection(&archives).err().unwrap_or_default()
}

#[test]
fn private_files_must_be_tracked_named_or_excluded() {
    if !has_git() {
        return;
    }
    let root = directory(&["main", "lib/main", "dist/main"]);
    let rejected = |paths: &[&str]| {
        let message = rejection(root.path(), paths);
        Vec::from_iter(message.lines().filter_map(|it| it.strip_prefix("  "))).join(" ")
    };
    shell(
        root.path(),
        r"for it in .env .env.example lib/.env lib/a.env dist/.env; do echo A=1 > $it; done
          printf '\377\376A\0=\0b\0' > utf16.env
          { echo -----BEGIN CERTIFICATE-----; seq 9000; printf -- '-----BEGIN PRIVATE KEY-----\nMIIE\n'; } > tls.pem
          echo dist > .gitignore",
    );
    assert_eq!(
        rejected(&["."]),
        ".env lib/.env lib/a.env tls.pem utf16.env"
    );
    shell(
        root.path(),
        "cd lib; git init -q; git add .env; git commit -qm a; cd ..; git init -q; git add .env; rm utf16.env",
    );
    assert_eq!(rejected(&["."]), "lib/a.env tls.pem");
    assert_eq!(rejected(&["lib", "dist"]), "dist/.env lib/a.env");
    assert_eq!(rejected(&[".", "./tls.pem"]), "lib/a.env");
    fs::write(root.path().join(".auroraignore"), "a.env").unwrap();
    assert_eq!(rejection(root.path(), &[".", "tls.pem"]), "");
    let mut moved = packed(root.path(), "tls.pem").unwrap();
    moved.tree.target = "conf/tls.pem".into();
    moved.contents.get_or_init(Default::default);
    let archives = [packed(root.path(), ".").unwrap(), moved].map(Arc::new);
    assert!(
        review::check_selection(&archives)
            .unwrap_err()
            .contains("tls.pem")
    );
}

#[test]
fn sparse_checkout_must_have_the_selected_files() {
    if !has_git() {
        return;
    }
    let root = directory(&[
        "shop/app/a",
        "shop/docs/a.md",
        "shop/docs/b/c",
        "shop/lib/a",
    ]);
    let shop = root.path().join("shop");
    shell(
        &shop,
        "git init -q; git add .; git commit -qm a; git sparse-checkout init --cone; git sparse-checkout set app",
    );
    assert_eq!(rejection(&shop, &["app"]), "");
    assert!(rejection(&shop, &["."]).contains(": docs/a.md, docs/b/c, lib/a. "));
    assert!(rejection(root.path(), &["."]).contains(": shop/docs/a.md, "));
    fs::write(shop.join(".auroraignore"), "*.md\n/lib/").unwrap();
    assert!(rejection(&shop, &["."]).contains(": docs/b/c. "));
    fs::write(shop.join(".auroraignore"), "docs\n/lib/").unwrap();
    assert_eq!(rejection(&shop, &["."]), "");
}

#[test]
fn checkout_that_git_cannot_read_is_rejected() {
    let root = directory(&["main"]);
    fs::write(root.path().join(".git"), "gitdir: gone").unwrap();
    let error = packed(root.path(), ".").unwrap_err();
    assert!(error.contains("gitignore=False"), "{error}");
}

#[test]
fn change_of_one_file_changes_only_its_part() {
    let files = Vec::from_iter((0..600).map(|it| format!("{}/{it}", it / 20)));
    let files = Vec::from_iter(files.iter().map(String::as_str));
    let [root, twin] = [(); 2].map(|()| directory(&files));
    let resize = |root: &Path, name: &str, size: u64| {
        fs::File::create(root.join(name))
            .unwrap()
            .set_len(size)
            .unwrap();
    };
    assert_eq!(packed(root.path(), ".").unwrap().parts.len(), 1);
    resize(root.path(), "5/model", 17 << 20);
    resize(twin.path(), "5/model", 17 << 20);
    let digests = |root: &Path| {
        BTreeSet::from_iter(
            packed(root, ".")
                .unwrap()
                .parts
                .into_iter()
                .map(|it| it.digest),
        )
    };
    let mut before = digests(root.path());
    assert_eq!(before.len(), 32);
    assert_eq!(before, digests(twin.path()));
    for (name, size, parts_max) in [
        ("5/119", 1 << 20, 1),
        ("0/0", 0, 1),
        ("29/599", 7, 1),
        ("7/new", 1, 3),
    ] {
        resize(root.path(), name, size);
        let archive = packed(root.path(), ".").unwrap();
        let new = Vec::from_iter(
            archive
                .parts
                .iter()
                .filter(|it| !before.contains(&it.digest)),
        );
        assert!((1..=parts_max).contains(&new.len()), "{name}: {new:?}");
        assert!(new.iter().all(|it| it.size < 2 << 20), "{name}: {new:?}");
        before = digests(root.path());
    }
    assert_eq!(packed(root.path(), ".").unwrap().list().unwrap().len(), 602);
}
