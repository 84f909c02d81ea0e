//! Checks of the manual: programs know every command and flag that it names, links lead somewhere,
//! and the page of flags is up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const AURORA: &str = env!("CARGO_BIN_EXE_aurora");
const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const COLUMNS_MAX: usize = 120;

/// The names of programs, and how `aurora` is asked to be each of them.
const PROGRAMS: &[(&str, &str)] = &[
    ("aurora", ""),
    ("aurora-admin", "admin"),
    ("aurora-agent", "agent"),
    ("aurora-log", "log"),
    ("aurora-scheduler", "scheduler"),
    ("aurora_admin", "admin"),
    ("mesos-log", "log"),
    ("thermos", "thermos"),
    ("thermos_observer", "observer"),
];

/// Each page by its path, with its text.
fn pages() -> Vec<(PathBuf, String)> {
    let mut paths: Vec<PathBuf> = ["README.md", "packaging/README.md", "src/README.md"]
        .map(|page| Path::new(ROOT).join(page))
        .into();
    let folder = fs::read_dir(Path::new(ROOT).join("packaging/manual")).unwrap();
    paths.extend(folder.map(|entry| entry.unwrap().path()));
    paths.sort();
    let read = |path: PathBuf| {
        let text = fs::read_to_string(&path).unwrap();
        (path, text)
    };
    paths.into_iter().map(read).collect()
}

/// Returns the text outside of fenced blocks, and the blocks of commands.
fn parted(page: &str) -> (String, Vec<String>) {
    let (mut prose, mut commands) = (String::new(), Vec::new());
    for (index, part) in page.split("```").enumerate() {
        if index % 2 == 0 {
            prose.push_str(part);
        } else if let Some(block) = part.strip_prefix("sh\n") {
            commands.push(block.replace("\\\n", " "));
        }
    }
    (prose, commands)
}

/// Returns the texts between backquotes.
fn quoted(prose: &str) -> impl Iterator<Item = &str> {
    prose.split('`').skip(1).step_by(2)
}

/// The help texts of programs, each read once.
#[derive(Default)]
struct Helps(BTreeMap<Vec<String>, String>);

impl Helps {
    fn of(&mut self, path: &[String]) -> &str {
        self.0.entry(path.to_vec()).or_insert_with(|| {
            let mut command = Command::new(AURORA);
            command.args(path).arg("--help").stdin(Stdio::null());
            let output = command.output().unwrap();
            let text = [output.stdout, output.stderr].concat();
            String::from_utf8(text).unwrap()
        })
    }

    /// Returns the commands that a help text lists.
    fn below(&mut self, path: &[String]) -> BTreeSet<String> {
        // The commands of a program with one help text for all have none below them.
        if let Some((_, parent)) = path.split_last() {
            let of_all = self.of(parent).to_owned();
            if self.of(path) == of_all {
                return BTreeSet::new();
            }
        }
        let Some((_, list)) = self.of(path).split_once("\nCommands:\n") else {
            return BTreeSet::new();
        };
        let list = list.split("\n\n").next().unwrap();
        let names = list.lines().filter_map(|line| line.strip_prefix("  "));
        let names = names.filter(|line| !line.starts_with(' '));
        names
            .filter_map(|line| line.split(' ').next())
            .map(str::to_owned)
            .collect()
    }

    fn knows(&mut self, path: &[String], flag: &str) -> bool {
        let is_part = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        let name = flag.split('=').next().unwrap();
        ["-v", "--verbose", "--skip-hooks", "--json"].contains(&name)
            || self.of(path).split(|c| !is_part(c)).any(|it| it == name)
    }

    /// Returns what is wrong with a command line, if it calls one of our programs.
    fn mistake(&mut self, line: &str) -> Option<String> {
        let mut words = line.split_whitespace().peekable();
        while words.next_if(|word| *word == "sudo").is_some() {
            if words.next_if(|word| *word == "-u").is_some() {
                words.next();
            }
        }
        let program = words.next()?;
        let (_, name) = PROGRAMS.iter().find(|(name, _)| *name == program)?;
        let mut path: Vec<String> = name.split_whitespace().map(str::to_owned).collect();
        // What stands behind -- is for another program.
        for word in words.take_while(|word| *word != "--") {
            if word.starts_with('-') {
                if !self.knows(&path, word) {
                    return Some(format!("{line}: no flag {word}"));
                }
                continue;
            }
            let below = self.below(&path);
            let other = [
                "admin",
                "agent",
                "log",
                "observer",
                "quickstart",
                "scheduler",
                "thermos",
            ];
            if below.contains(word) || path.is_empty() && other.contains(&word) {
                path.push(word.to_owned());
            } else if !below.is_empty() {
                return Some(format!("{line}: no command {word}"));
            }
        }
        None
    }
}

#[test]
fn programs_know_every_command_and_flag_of_the_manual() {
    let mut helps = Helps::default();
    let (mut wrong, mut right) = (Vec::new(), 0);
    for (path, page) in pages() {
        let (prose, blocks) = parted(&page);
        let blocks = blocks.iter().flat_map(|block| block.lines());
        let lines = blocks.chain(quoted(&prose));
        for line in lines {
            let line = line.split(" #").next().unwrap();
            for part in line.split(['|', '>', ';']).flat_map(|it| it.split("&&")) {
                match helps.mistake(part) {
                    Some(mistake) => wrong.push(format!("{}: {mistake}", path.display())),
                    None => right += 1,
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(right > 100, "{right}");
    for bad in ["aurora job destroy a/b/c/d", "aurora-log status --pear=x"] {
        assert!(helps.mistake(bad).is_some(), "{bad}");
    }
}

#[test]
fn flags_that_the_manual_names_alone_are_somebodys() {
    let scripts = ["packaging/build", "packaging/repo", "tests/run"];
    let mut known: String = scripts
        .iter()
        .map(|script| fs::read_to_string(Path::new(ROOT).join(script)).unwrap())
        .collect();
    let mut helps = Helps::default();
    for path in [
        "scheduler",
        "agent",
        "quickstart",
        "observer",
        "deploy",
        "host invite",
        "host join",
        "host remove",
        "job restart",
        "task logs",
        "task run",
        "task ssh",
        "update start",
        "log replica",
        "log status",
        "admin scheduler_restore",
        "admin sla_host_drain",
        "thermos",
    ] {
        let path: Vec<String> = path.split(' ').map(str::to_owned).collect();
        known.push_str(helps.of(&path));
    }
    // The manual writes the flags of quickstart with two dashes, which works too.
    known.push_str(&helps.of(&["quickstart".to_owned()]).replace(" -", " --"));
    // The executor has no help: its table names each flag between quotes.
    let executor = Path::new(ROOT).join("src/executor/flags.rs");
    known.push_str(&fs::read_to_string(executor).unwrap().replace('"', " --"));
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    let known: BTreeSet<&str> = known.split(|c| !is_part(c)).collect();
    for (path, page) in pages() {
        for flag in quoted(&parted(&page).0).filter(|it| it.starts_with('-')) {
            let name = flag.split(['=', ' ']).next().unwrap();
            let is_name = name.len() > 2 && !name.contains(|c: char| c.is_ascii_uppercase());
            assert!(
                !is_name || known.contains(name) || name == "--skip-hooks" || name == "--bind",
                "{}: {flag}",
                path.display()
            );
        }
    }
}

/// The anchors of a page, as GitHub makes them of its headings.
fn anchors(page: &str) -> BTreeSet<String> {
    let headings = page.lines().filter(|line| line.starts_with('#'));
    let anchor = |line: &str| {
        let text = line.trim_start_matches('#').trim().to_lowercase();
        let text = text.replace(' ', "-");
        text.replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "")
    };
    headings.map(anchor).collect()
}

#[test]
fn links_between_pages_lead_somewhere() {
    let mut wrong = Vec::new();
    let mut linked = BTreeSet::new();
    for (path, page) in pages() {
        for link in page.split("](").skip(1) {
            let link = link.split(')').next().unwrap();
            if link.contains("://") {
                continue;
            }
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = match file {
                "" => path.clone(),
                file => path.parent().unwrap().join(file),
            };
            let is_there = match anchor {
                "" => target.exists(),
                anchor => fs::read_to_string(&target).is_ok_and(|it| anchors(&it).contains(anchor)),
            };
            if !is_there {
                wrong.push(format!("{}: {link}", path.display()));
            }
            if path == Path::new(ROOT).join("README.md") {
                linked.insert(target);
            }
        }
    }
    for (path, _) in pages() {
        let is_index =
            path.ends_with("packaging/README.md") || path == Path::new(ROOT).join("README.md");
        if !is_index && !linked.contains(&path) {
            wrong.push(format!("README.md has no link to {}", path.display()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn lines_of_the_manual_fit_a_screen() {
    let mut wrong = Vec::new();
    for (path, page) in pages() {
        for (number, line) in page.lines().enumerate() {
            if line.chars().count() > COLUMNS_MAX && !line.starts_with('|') {
                wrong.push(format!("{}:{}", path.display(), number + 1));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_page_of_flags_is_what_the_programs_say() {
    let folder = crate::Folder::new();
    let generate = Path::new(ROOT).join("packaging/generate");
    let output = Command::new(generate)
        .arg(AURORA)
        .arg(folder.0.path())
        .output();
    let output = output.unwrap();
    assert!(output.status.success(), "{output:?}");
    let made = fs::read_to_string(folder.0.path().join("flags.md")).unwrap();
    let kept = fs::read_to_string(Path::new(ROOT).join("packaging/manual/flags.md")).unwrap();
    assert!(
        made == kept,
        "packaging/manual/flags.md is out of date. To bring it up to date:\n\
         packaging/generate target/debug/aurora target/generated && cp target/generated/flags.md packaging/manual"
    );
}
