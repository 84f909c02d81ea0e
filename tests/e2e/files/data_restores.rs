//! Whether a backup that counts as good can be restored, and the application works afterwards.

use super::data_backups::{
    PLAIN, await_doctor, await_run, back_up, deploy, inside, is_possible, restic, set_repository,
    snapshots, with_current_restic, with_repository,
};
use crate::deploy::plans::{assert_has, await_agent, run, started};
use crate::images::image_jobs::{set_secret, set_secret_in};
use aurora_harness::world::{World, free_port, text, wait};
use aurora_testkit::require_program;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::PathBuf;
use std::process::Command;

pub(super) fn directories(world: &World) -> Vec<Value> {
    serde_json::from_str(&run(world, "data list --json", 0)).unwrap()
}

/// The host's path of the first directory.
fn data_path(world: &World) -> PathBuf {
    wait("the survey", || directories(world)[0]["copy"].is_object());
    directories(world)[0]["copy"]["path"]
        .as_str()
        .unwrap()
        .into()
}

pub(super) fn await_cleanup(world: &World) {
    let instance = data_path(world).parent().unwrap().to_owned();
    wait("the deletion of the new directory", || {
        let mut entries = fs::read_dir(&instance).unwrap().flatten();
        entries.all(|it| !it.path().is_dir() || it.file_name() == "d")
    });
}

pub(super) fn deploy_source(world: &World, source: &str) -> String {
    let (file, store) = (world.path("shop.aurora"), world.path("store"));
    let header = format!(
        "application = 'shop'\nbase = Job(role='nobody', environment='devel')\n\
         service = base(service=True, update_config=UpdateConfig(watch_secs=1))\n\
         backup = Backup(to=Secret('backups'), paths={store:?}, schedule='0 3 29 2 *')\n"
    );
    fs::write(&file, header + source).unwrap();
    run(world, &format!("deploy {}", file.display()), 0)
}

fn share_repository(owner: &World, other: &World) {
    let settings = format!(
        "RESTIC_REPOSITORY={:?}\nRESTIC_PASSWORD=open-sesame",
        owner.path("store/repository")
    );
    set_secret(other, "backups", &settings);
}

/// A restore does not wait for a service whose migration is due, or that it has failed to restore.
pub(super) fn shell(world: &World, job: &str, script: &str) -> String {
    wait("the job", || {
        world.client(&["exec", job, "--", "true"]).status.success()
    });
    let output = world.client(&["exec", job, "--", "sh", "-ec", script]);
    assert!(output.status.success(), "{}", text(&output));
    text(&output).trim().to_owned()
}

/// The manual's layout: a migration owns the database, and a service shares it.
const SQLITE: &str = r#"
base, service = base(env={'DB': '{{data[d]}}/db'}), service(env={'DB': '{{data[d]}}/db'})
dump = backup(dump='sqlite3 $DB .dump', restore='sqlite3 $DB', offline=True)
jobs = [base(name='app', command='sqlite3 -cmd ".timeout 60000" $DB "CREATE TABLE IF NOT EXISTS TABLE_NAME (id)"', data=Data('d', backup=dump)),
        base(name='seed', command='sqlite3 -cmd ".timeout 60000" $DB "INSERT INTO users VALUES (1)"', data=Data('d', of='app')),
        service(name='web', command='exec sleep 600', data=Data('d', of='app'))]
"#;

#[test]
fn only_batch_jobs_that_ran_after_the_backup_are_due() {
    if !is_possible() || require_program("sqlite3").is_none() {
        return;
    }
    let world = with_repository(started("restore-migration"));
    deploy_source(&world, &SQLITE.replace("TABLE_NAME", "users"));
    assert_has(&back_up(&world), &["Saved"]);
    let current = SQLITE.replace("TABLE_NAME", "orders");
    deploy_source(&world, &current);
    let tables = || {
        shell(
            &world,
            "web",
            "sqlite3 $DB .tables 'SELECT count(*) FROM users' | xargs",
        )
    };
    let output = run(&world, "data restore app --yes", 0);
    let last = output
        .lines()
        .rfind(|it| it.starts_with("  aurora"))
        .unwrap();
    assert!(
        last.ends_with("/nobody/devel/app") && !output.contains("/seed"),
        "{output}"
    );
    assert_eq!(tables(), "users 1");
    await_doctor(&world, "nobody/devel/app is due");
    let other = "application = 'blog'
jobs = [service(name='blog', command='exec sleep 600', data=Data('d', backup=backup))]";
    deploy_source(&world, other);
    run(&world, "data backup blog", 0);
    let unrelated = run(&world, "data restore blog --yes", 0);
    assert!(!unrelated.contains("devel/app"), "{unrelated}");
    run(&world, "remove blog blog-backup-d --yes", 0);
    run(&world, "data remove blog --yes", 0);
    run(&world, last.split_once("aurora ").unwrap().1, 0);
    assert_eq!(tables(), "orders users 1");
    assert!(!text(&world.client(&["doctor"])).contains("is due"));
    // The name of a replaced directory has its time in whole seconds.
    std::thread::sleep(std::time::Duration::from_secs(1));

    assert_has(
        &run(&world, "data restore app --yes", 0),
        &["aurora start local/"],
    );
    wait("the replaced directories", || {
        directories(&world).len() == 3
    });
    let migrated = directories(&world).remove(2)["name"].take();
    let undo = format!(
        "data restore app --from={} --yes",
        migrated.as_str().unwrap()
    );
    assert!(!run(&world, &undo, 0).contains("aurora start local/"));
    await_run(&world);

    let first = snapshots(&world).remove(0)["time"].take();
    run(
        &world,
        &format!("data restore app --at={} --yes", first.as_str().unwrap()),
        0,
    );
    assert_has(&deploy_source(&world, &current), &["runs again"]);
    assert_eq!(tables(), "orders users 1");
}

#[test]
fn migration_stays_due_after_the_restore_of_another_directory() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("restore-two-directories"));
    let app =
        format!("service(name='app', {PLAIN}, data=[Data(it, backup=backup) for it in 'de'])");
    deploy_source(&world, &format!("jobs = [{app}]"));
    inside(&world, 0, "echo old > row");
    back_up(&world);
    deploy_source(
        &world,
        &format!("jobs = [{app}, base(name='migrate', command='true')]"),
    );
    run(&world, "cron start app-backup-e", 0);
    wait("the second backup", || {
        run(&world, "data list", 0)
            .lines()
            .filter(|it| it.contains(" ago"))
            .count()
            == 2
    });
    for name in ["d", "e"] {
        let output = run(&world, &format!("data restore app --name={name} --yes"), 0);
        assert_has(&output, &["aurora start local/nobody/devel/migrate"]);
    }
}

#[test]
fn restore_is_undone_and_a_spare_job_proves_a_backup() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("restore-sources"));
    let jobs = format!(
        "jobs = [service(name=it, {PLAIN}, data=Data('d', backup=backup)) for it in ['app', 'spare']]"
    );
    deploy_source(&world, &jobs);
    inside(
        &world,
        0,
        "echo saved > row; head -c 3M /dev/urandom > large",
    );
    back_up(&world);
    inside(&world, 0, "echo later > row");
    assert_has(
        &run(&world, "data restore spare --from=app --list", 0),
        &[", 3.0 MB, "],
    );
    assert_has(
        &run(&world, "data restore spare --from=prod/app --yes", 4),
        &["no backup of nobody/prod/app/0/d"],
    );
    run(&world, "data restore spare --from=app --yes", 0);
    assert_eq!(shell(&world, "spare", "cat $DATA/row"), "saved");

    run(&world, "data restore app --yes", 0);
    let names = || {
        Vec::from_iter(
            directories(&world)
                .iter()
                .map(|it| it["name"].as_str().unwrap().to_owned()),
        )
    };
    wait("the replaced directory", || names().len() == 3);
    let kept = names().remove(1);
    let missing = run(
        &world,
        "data restore app --from=d.before-20200101-000000 --yes",
        6,
    );
    assert_has(&missing, &["has no directory"]);
    let output = run(&world, &format!("data restore app --from={kept} --yes"), 0);
    assert_has(&output, &["becomes the latest backup"]);
    assert_eq!(inside(&world, 0, "cat row"), "later");
    wait("the other one in its place", || {
        names().len() == 3 && !names().contains(&kept)
    });
}

#[test]
fn staging_gets_the_data_of_production_and_the_command_for_its_migration() {
    if !is_possible() || require_program("sqlite3").is_none() {
        return;
    }
    let world = with_repository(started("restore-staging"));
    let settings = format!(
        "RESTIC_REPOSITORY={:?}\nRESTIC_PASSWORD=open-sesame",
        world.path("store/repository")
    );
    set_secret_in(&world, "nobody/test/backups", &settings);
    let staging =
        "base, service = base(environment='test'), service(environment='test')".to_owned() + SQLITE;
    let staging = staging.replace(
        "TABLE_NAME (id)",
        "users (id); CREATE TABLE IF NOT EXISTS orders (id)",
    );
    deploy_source(&world, &SQLITE.replace("TABLE_NAME", "users"));
    deploy_source(&world, &staging);
    run(&world, "cron start nobody/devel/app-backup-d", 0);
    wait("the backup", || {
        run(&world, "data list", 0).contains(" ago")
    });
    let restore = "data restore nobody/test/app --from=devel/app --yes";
    let output = run(&world, restore, 0);
    assert_has(&output, &["aurora deploy --rerun app", " B, "]);
    run(
        &world,
        &format!("deploy {} --rerun app", world.path("shop.aurora").display()),
        0,
    );
    let tables = run(
        &world,
        "run nobody/test/web -- sqlite3 {{data[d]}}/db .tables",
        0,
    );
    assert_has(&tables, &["orders", "users"]);

    let other = "application = 'reports'
base = base(environment='test', command='true')
jobs = [base(name='views', data=Data('d', of='app')), base(name='unrelated')]";
    deploy_source(&world, other);
    let output = run(&world, restore, 0);
    assert_has(&output, &["aurora deploy --rerun views"]);
    assert!(!output.contains("unrelated"), "{output}");
}

#[test]
fn backup_of_another_cluster_is_restored_only_on_request() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("restore-clusters"));
    let file = deploy(&world, PLAIN, "");
    inside(&world, 0, "echo own > row");
    back_up(&world);
    run(&world, "data restore app --yes", 0);
    let other = "backup /etc/passwd --host=nobody/devel/app/0/d --tag=aurora-data,identity=0f,dump";
    assert!(restic(&world, other).output().unwrap().status.success());
    // It may as well be this job's newer data, after a restore that the cluster has forgotten.
    assert_has(
        &run(&world, "data restore app --yes", 4),
        &["different ones"],
    );
    back_up(&world);
    run(&world, "data restore app --yes", 0);
    assert_eq!(inside(&world, 0, "cat row"), "own");

    let fresh = started("restore-clusters-fresh");
    share_repository(&world, &fresh);
    let restore = format!("data restore app --yes --file={file}");
    assert_has(&run(&fresh, &restore, 4), &["different ones", "--at"]);
    let time = snapshots(&world).remove(0)["time"].take();
    run(
        &fresh,
        &format!("{restore} --at={}", time.as_str().unwrap()),
        0,
    );
}

#[test]
fn one_time_selects_the_history_of_all_directories() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("restore-pair"));
    let source = "jobs = [service(name='app', command='exec sleep 600', env={'A': '{{data[a]}}', 'D': '{{data[d]}}'},
                                  data=[Data('a', backup=backup), Data('d', backup=backup)])]";
    deploy_source(&world, source);
    let save = |row: &str| {
        shell(&world, "app", &format!("echo {row} | tee $A/row $D/row"));
        for name in ["a", "d"] {
            // A time names a backup in whole seconds.
            std::thread::sleep(std::time::Duration::from_secs(1));
            let last = || {
                let mut all = directories(&world).into_iter();
                all.find(|it| it["name"] == name)?["backup_time_ms"].as_i64()
            };
            let before = last();
            run(&world, &format!("cron start app-backup-{name}"), 0);
            wait("the backup", || last() > before);
        }
        let time = snapshots(&world).pop().unwrap()["time"].take();
        time.as_str().unwrap().to_owned()
    };
    let first = save("first");
    run(&world, "data restore app --yes", 0);
    let second = save("second");

    let fresh = started("restore-pair-fresh");
    share_repository(&world, &fresh);
    let file = world.path("shop.aurora").display().to_string();
    let restore = format!("data restore app --yes --file={file}");
    assert_has(&run(&fresh, &restore, 4), &["different ones"]);
    run(&fresh, &format!("{restore} --at={first}"), 0);
    run(&fresh, &format!("deploy {file}"), 0);
    assert_eq!(shell(&fresh, "app", "cat $A/row $D/row"), "first\nfirst");
    run(&fresh, &format!("{restore} --at={second}"), 0);
    assert_eq!(shell(&fresh, "app", "cat $A/row $D/row"), "second\nsecond");
}

#[test]
fn restore_finishes_after_its_terminal_has_closed() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("restore-hangup"));
    let commands = "dump='echo saved', restore='sleep 2; cat > $DATA/row', offline=True";
    deploy(&world, PLAIN, commands);
    back_up(&world);
    let log = world.path("restore.log");
    let mut command = world.client_command(&["data", "restore", "app", "--yes"]);
    let mut client = command
        .stdout(fs::File::create(&log).unwrap())
        .spawn()
        .unwrap();
    wait("the job's stop", || {
        run(&world, "status app", 0).contains("stopped")
    });
    kill(Pid::from_raw(client.id().cast_signed()), Signal::SIGHUP).unwrap();
    let status = client.wait().unwrap();
    assert!(status.success(), "{status}: {:?}", fs::read_to_string(&log));
    assert_eq!(shell(&world, "app", "cat $DATA/row"), "saved");
}

#[test]
fn damage_that_a_restore_finds_is_a_problem_until_a_check_passes() {
    let plain = is_possible().then(|| with_repository(started("restore-damage")));
    for world in plain
        .into_iter()
        .chain(with_current_restic("restore-damage-current"))
    {
        deploy(&world, PLAIN, "");
        inside(&world, 0, "head -c 1M /dev/urandom > row");
        back_up(&world);
        let mut find = Command::new("find");
        find.arg(world.path("store/repository/data"));
        let pack = text(
            &find
                .args(["-type", "f", "-size", "+500k"])
                .output()
                .unwrap(),
        );
        let (pack, intact) = (pack.trim(), fs::read(pack.trim()).unwrap());
        let mut corrupt = intact.clone();
        corrupt[1_000] ^= 1;
        fs::write(pack, corrupt).unwrap();
        assert_has(&run(&world, "data restore app --yes", 4), &["is damaged"]);
        let last_good = || directories(&world)[0]["backup_time_ms"].as_i64().unwrap();
        let snapshots = || {
            fs::read_dir(world.path("store/repository/snapshots"))
                .unwrap()
                .count()
        };
        let (before, count) = (last_good(), snapshots());
        for _ in 0..2 {
            assert_has(&back_up(&world), &["is damaged"]);
            await_doctor(&world, "is damaged");
        }
        assert_eq!(last_good(), before);
        // Nothing expires, not even the first pass of each backup.
        assert_eq!(snapshots(), count + 4);
        fs::write(pack, intact).unwrap();
        assert_has(&back_up(&world), &["Checked the repository"]);
        await_doctor(&world, "no problems");
        fs::remove_file(pack).unwrap();
        assert_has(&run(&world, "data restore app --yes", 4), &["is damaged"]);
    }
}

/// The value of `setfacl -m u:33:r`.
const SET_ACL: &str = "import os, struct, sys
entry = lambda tag, mode, who=0xffffffff: struct.pack('<HHI', tag, mode, who)
acl = entry(1, 6) + entry(2, 4, 33) + entry(4, 4) + entry(16, 4) + entry(32, 0)
os.setxattr(sys.argv[1], 'system.posix_acl_access', struct.pack('<I', 2) + acl)";

/// Returns the output of the restore.
fn check_unusual_files(world: &World) -> String {
    deploy(world, PLAIN, "");
    inside(
        world,
        0,
        "echo a > acl; echo b > foreign; truncate -s 64M sparse; echo end >> sparse",
    );
    let path = data_path(world);
    chown(path.join("foreign"), Some(33), Some(33)).unwrap();
    let mut python = Command::new("python3");
    assert!(
        python
            .args(["-c", SET_ACL])
            .arg(path.join("acl"))
            .status()
            .unwrap()
            .success()
    );
    let of = |name| path.join(name).metadata().unwrap();
    let modified = of("sparse").modified().unwrap();
    assert_has(&back_up(world), &["Saved"]);
    let output = run(world, "data restore app --yes", 0);
    assert_has(&output, &["1 file(s) of other users", "./foreign"]);
    assert_eq!(
        inside(world, 0, "cat acl foreign; tail -c 4 sparse"),
        "a\nb\nend"
    );
    assert_eq!(
        (of("foreign").uid(), of("foreign").gid()),
        (of("acl").uid(), of("acl").gid())
    );
    assert!(of("sparse").blocks() * 512 < 9 << 20);
    assert_eq!(of("sparse").modified().unwrap(), modified);
    output
}

#[test]
fn unusual_files_are_restored() {
    if is_possible() {
        check_unusual_files(&with_repository(started("restore-unusual")));
    }
}

#[test]
fn current_restic_only_warns_about_an_acl() {
    if let Some(world) = with_current_restic("restore-acl") {
        assert_has(&check_unusual_files(&world), &["Warning: some ACLs"]);
    }
}

/// A small file system, which is unmounted on drop.
struct Disk(PathBuf);

impl Drop for Disk {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("-l").arg(&self.0).status());
    }
}

#[test]
fn restore_that_does_not_fit_leaves_the_disk_as_it_was() {
    if !is_possible() {
        return;
    }
    let mut world = World::new("restore-full");
    let disk = Disk(world.path("disk"));
    fs::create_dir(&disk.0).unwrap();
    let mut mount = Command::new("mount");
    mount.args(["-t", "tmpfs", "-o", "size=64m,mode=755", "none"]);
    if !mount.arg(&disk.0).status().unwrap().success() {
        return aurora_testkit::skip("cannot mount a tmpfs");
    }
    let mut arguments = world.agent_args();
    arguments.push(format!("-data_dir={}", disk.0.display()));
    world.start_scheduler();
    world.start_agent_as(arguments);
    await_agent(&world);
    let world = with_repository(world);
    // Like a database, it keeps writing after the end of its input, and does not notice that space is short.
    let load = "cat > $DATA/row; while :; do head -c 200k /dev/zero >> $DATA/index || true; sleep 0.02; done";
    deploy(
        &world,
        PLAIN,
        &format!("dump='echo saved', restore='{load}', offline=True"),
    );
    inside(&world, 0, "echo current > row; head -c 50M /dev/zero > old");
    back_up(&world);
    assert_has(&run(&world, "data restore app --yes", 4), &["does not fit"]);
    await_cleanup(&world);
    wait("the job", || {
        world
            .client(&["exec", "app", "--", "true"])
            .status
            .success()
    });
    assert_eq!(
        inside(&world, 0, "head -c 10M /dev/zero > new; cat row"),
        "current"
    );
}

#[test]
fn dump_that_a_deploy_interrupts_is_made_again() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("restore-retry"));
    let commands = "dump='touch /tmp/begun; sleep $PAUSE; echo rows', restore='cat', offline=True";
    let job =
        |pause| format!("command='exec sleep 600', env={{'DATA': '/tmp', 'PAUSE': '{pause}'}}");
    deploy(&world, &job(600), commands);
    run(&world, "cron start app-backup-d", 0);
    inside(
        &world,
        0,
        "timeout 60 sh -c 'until [ -e begun ]; do sleep 0.1; done'",
    );
    deploy(&world, &job(0), commands);
    wait("the backup", || {
        run(&world, "data list", 0).contains(" ago")
    });
    await_doctor(&world, "no problems");

    set_secret(
        &world,
        "backups",
        "RESTIC_REPOSITORY=/elsewhere\nRESTIC_PASSWORD=x",
    );
    await_doctor(&world, "an earlier value of its secret");
    assert_has(&run(&world, "data list", 0), &["with earlier settings"]);
    // The first restore must not deploy the value that has found nothing.
    for options in ["app", "app --from=app"] {
        assert_has(
            &run(&world, &format!("data restore --yes {options}"), 0),
            &["was deployed with", "Restored"],
        );
    }
    // A value that has found the backup is applied, and the restore says so.
    set_repository(&world, "open-sesame # note\nRESTIC_PASSWORD_FILE=");
    assert_has(
        &run(&world, "data restore --yes app", 0),
        &["now has the latest value"],
    );
    assert!(!run(&world, "secret list", 0).contains("outdated"));
}

#[test]
fn postgres_is_restored_with_all_databases_and_from_the_dumps_of_earlier_recipes() {
    if !is_possible() || require_program("pg_dumpall").is_none() {
        return;
    }
    let world = with_repository(started("restore-postgres"));
    let server = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/examples/shop/db.sh");
    fs::copy(server, world.path("db.sh")).unwrap();
    let port = free_port();
    // Like an image's init script, this creates a user and a template that the dump has too. Neither can be dropped.
    let script = fs::read_to_string(server).unwrap().replace(
        "CREATE USER previous",
        "CREATE USER app\nGRANT ALL ON SCHEMA public TO app\nCREATE DATABASE template_gis IS_TEMPLATE true\nCREATE USER previous",
    );
    fs::write(world.path("db.sh"), script).unwrap();
    let deploy_with = |settings: &str, password: &str| {
        let job = format!(
            "service(name='app', files='db.sh', command='./db.sh {{{{data[d]}}}} $PORT', stop_signal='INT', \
             expose=Expose('pg', {port}), data=Data('d', backup=backup({settings})), \
             env={{'PGHOST': 'localhost', 'PGPORT': '{port}', 'PGPASSWORD': '{password}'}})"
        );
        deploy_source(&world, &format!("jobs = [{job}]"))
    };
    let built_in = "database='postgres'";
    let sql = |statements: &str| {
        let script = format!("psql -p $PORT -qAt -v ON_ERROR_STOP=1 <<'END'\n{statements}\nEND");
        shell(&world, "app", &script)
    };
    assert_has(
        &deploy_with("dump='pg_dump -p $PORT', restore='false'", "first"),
        &["pg_dump omits"],
    );
    sql("CREATE TABLE orders AS SELECT 'CREATE ROLE nobody;' AS item;");
    back_up(&world);
    deploy_with(built_in, "first");
    sql("DELETE FROM orders;");
    run(&world, "data restore app --yes", 0);
    sql(
        "CREATE USER reports PASSWORD 'r'; GRANT SELECT ON orders TO reports; CREATE DATABASE blog OWNER reports;\n\
         \\c blog\nCREATE EXTENSION citext; CREATE TABLE posts AS SELECT 'Title'::citext AS title;\n\
         CREATE EXTENSION pg_buffercache; ALTER DATABASE blog SET role = reports;\n\
         ALTER DATABASE blog SET default_transaction_read_only = on;",
    );
    assert_has(&back_up(&world), &["Saved"]);
    // The dump has the earlier password.
    deploy_with(built_in, "second");
    sql("DROP DATABASE blog;");
    run(&world, "data restore app --yes", 0);
    assert_eq!(
        sql("\\c blog\nSET role = none; SELECT title FROM posts WHERE title = 'title';"),
        "Title"
    );
    let as_reports = "PGPASSWORD=r psql -p $PORT -U reports -Atc 'SELECT item FROM orders' nobody";
    assert_eq!(shell(&world, "app", as_reports), "CREATE ROLE nobody;");

    deploy_with(
        "dump='pg_dumpall -p 1 2>&1 || true', restore='false'",
        "second",
    );
    assert_has(&back_up(&world), &["Saved"]);
    deploy_with(built_in, "second");
    assert_has(
        &run(&world, "data restore app --yes", 4),
        &["no plain dump"],
    );
    wait("the database", || {
        world
            .client(&["exec", "app", "--", "sh", "-c", as_reports])
            .status
            .success()
    });
}
