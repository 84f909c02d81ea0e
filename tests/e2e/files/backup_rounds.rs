//! Rounds of backups, and restores of a whole application.

use super::data_backups::{PLAIN, back_up, deploy, is_possible, set_repository, with_repository};
use super::data_restores::{deploy_source, directories, shell};
use crate::deploy::plans::{assert_has, run, started};
use aurora_harness::world::{World, free_port, text};
use aurora_testkit::require_program;
use serde_json::Value;
use std::fs;
use std::net::TcpListener;

/// The names put the uploads before the database.
const SITE: &str = "
service = service(command='exec sleep 600')
jobs = [service(name='app', env={'A': '{{data[a]}}', 'D': '{{data[d]}}'},
                data=[Data('a', backup=backup), Data('d', backup=backup)]),
        service(name='other', env={'E': '{{data[e]}}'}, data=Data('e', backup=backup))]";

fn write(world: &World, row: &str) {
    let script = format!(
        "echo {row} > $A/row; sqlite3 $D/db \"DROP TABLE IF EXISTS a; CREATE TABLE a AS SELECT '{row}'\""
    );
    shell(world, "app", &script);
    shell(world, "other", &format!("echo {row} > $E/row"));
}

fn read(world: &World) -> String {
    let own = shell(world, "app", "cat $A/row; sqlite3 $D/db 'SELECT * FROM a'");
    format!(
        "{} {}",
        own.replace('\n', " "),
        shell(world, "other", "cat $E/row")
    )
}

/// Returns the text after the last `marker`, up to `end`.
fn after<'t>(text: &'t str, marker: &str, end: char) -> &'t str {
    let (_, rest) = text.rsplit_once(marker).expect(text);
    rest.split(end).next().unwrap()
}

fn saved_at(world: &World, name: &str) -> i64 {
    let found = directories(world).into_iter().find(|it| it["name"] == name);
    found.unwrap()["backup_time_ms"].as_i64().unwrap()
}

#[test]
fn application_is_saved_restored_and_undone_as_one_round() {
    if !is_possible() || require_program("sqlite3").is_none() {
        return;
    }
    let world = with_repository(started("rounds-application"));
    deploy_source(&world, SITE);
    let file = world.path("shop.aurora").display().to_string();
    for row in ["first", "second"] {
        write(&world, row);
        let output = run(&world, &format!("data backup {file}"), 0);
        assert_eq!(output.matches("Saved '").count(), 3, "{output}");
        assert!(saved_at(&world, "d") < saved_at(&world, "a").min(saved_at(&world, "e")));
    }
    write(&world, "current");
    let listed = run(&world, &format!("data restore {file} --list"), 0);
    let lines = Vec::from_iter(listed.lines());
    assert_eq!(lines.len(), 2, "{listed}");
    assert_has(lines[0], &["'a' and 'd' of", "'e' of"]);

    let at = after(lines[0], "backup of ", ',');
    let output = run(&world, &format!("data restore {file} --at={at} --yes"), 0);
    assert!(!output.contains("no good copy"), "{output}");
    assert_eq!(read(&world), "first first first");
    let undone = run(
        &world,
        &format!("{} --yes", after(&output, "run: aurora ", '\n')),
        0,
    );
    assert_eq!(
        undone.matches("Stopping local/nobody/devel/app.").count(),
        1
    );
    assert_eq!(read(&world), "current current current");

    run(&world, &format!("data backup {file}"), 0);
    write(&world, "partial");
    run(&world, "data backup other", 0);
    let plan = text(&world.client(&["data", "restore", &file]));
    assert_has(
        &plan,
        &[
            "has no good copy of 'a'",
            "has no good copy of 'd'",
            " earlier",
            "--yes",
        ],
    );
    let plan = text(&world.client(&["data", "restore", "app"]));
    assert_has(&plan, &["The data of other stays as it is"]);
    assert!(!plan.contains("no good copy"), "{plan}");
}

#[test]
fn application_keeps_all_its_data_if_one_directory_cannot_be_restored() {
    if !is_possible() || require_program("sqlite3").is_none() {
        return;
    }
    let world = with_repository(started("rounds-atomic"));
    let failing = "Data('e', backup=backup(dump='echo a', restore='false', offline=True))";
    deploy_source(&world, &SITE.replace("Data('e', backup=backup)", failing));
    let file = world.path("shop.aurora").display().to_string();
    write(&world, "saved");
    run(&world, &format!("data backup {file}"), 0);
    write(&world, "current");
    let output = run(&world, &format!("data restore {file} --yes"), 4);
    assert_has(
        &output,
        &["Restoring 'a'", "Cannot restore local/nobody/devel/other"],
    );
    assert_eq!(read(&world), "current current current");
}

#[test]
fn directory_without_a_backup_prevents_the_restore_of_the_others() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("rounds-unsaved"));
    let data = "[Data('d', backup=backup), Data('new', backup=backup)]";
    deploy_source(
        &world,
        &format!("jobs = [service(name='app', {PLAIN}, data={data})]"),
    );
    back_up(&world);
    let missing = "has no backup of 'new'";
    let output = run(&world, "data restore app --yes", 4);
    assert_has(&output, &[missing, "--name"]);
    assert!(!output.contains("Stopping"), "{output}");
    assert_has(
        &run(&world, "data restore app --list", 4),
        &[missing, "'d' of"],
    );
}

#[test]
fn taken_port_does_not_fail_a_restore() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("rounds-port"));
    let job = "command='exec python3 -m http.server $PORT'";
    let port = free_port().to_string();
    let file = deploy(&world, &format!("{job}, expose={port}"), "");
    back_up(&world);
    // Unlike a deploy, an update does not undo a change to a port that is taken.
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let expose = format!("expose={}", taken.local_addr().unwrap().port());
    let source = fs::read_to_string(&file).unwrap();
    fs::write(&file, source.replace(&format!("expose={port}"), &expose)).unwrap();
    run(
        &world,
        &format!("update start --wait local/nobody/devel/app {file}"),
        0,
    );
    let output = run(&world, "data restore app --yes", 0);
    assert_has(&output, &["Warning: ", "is not forwarded", "Free the port"]);
}

#[test]
fn failure_of_a_backup_fails_the_command() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("rounds-failure"));
    let jobs = format!(
        "jobs = [service(name='app', {PLAIN}, data=[Data('d', backup=backup), Data('bare')]),
                 service(name='web', {PLAIN}, data=Data('d', of='app')),
                 service(name='plain', command='exec sleep 600')]"
    );
    set_repository(&world, "wrong");
    deploy_source(&world, &jobs);
    assert_has(
        &run(&world, "data backup app", 4),
        &["password does not open", "'bare' of", "has no Backup"],
    );
    assert_has(
        &run(&world, "data backup plain", 6),
        &["Found no data with a Backup"],
    );
    // The retry of the failed run must not be in the way.
    set_repository(&world, "open-sesame");
    deploy_source(&world, &jobs);
    let saved: Value =
        serde_json::from_slice(&world.client(&["data", "backup", "web", "--json"]).stdout).unwrap();
    assert_eq!(saved["saved"][0]["name"], "d");

    // A directory that was restored continues the history of its backup, also for `--from`.
    shell(&world, "app", "echo row > $DATA/row");
    for _ in 0..2 {
        run(&world, "data backup app", 0);
        run(&world, "data restore app --yes", 0);
    }
    deploy_source(
        &world,
        &format!("jobs = [service(name='spare', {PLAIN}, data=Data('d', backup=backup))]"),
    );
    assert_has(
        &run(&world, "data restore spare --from=app --yes", 0),
        &["Using the backups", "stop app and web"],
    );
}

#[test]
fn renamed_job_gets_the_writes_since_the_last_backup() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("rounds-rename"));
    let jobs = |owner: &str| {
        format!(
            "jobs = [base(name='{owner}', command='touch {{{{data[d]}}}}/{owner}', data=Data('d', backup=backup)),
                     service(name='web', {PLAIN}, data=Data('d', of='{owner}'))]"
        )
    };
    deploy_source(&world, &jobs("old"));
    run(&world, "data backup old", 0);
    shell(
        &world,
        "web",
        "cd $DATA; echo unsaved > row; chmod 640 row; ln -s row link",
    );
    let path = world.path("shop.aurora");
    let source = fs::read_to_string(&path).unwrap();
    fs::write(&path, source.replace(&jobs("old"), &jobs("new"))).unwrap();
    let file = path.display();
    assert_has(
        &run(&world, &format!("deploy --dry-run {file}"), 0),
        &["aurora data restore new --from=old"],
    );

    let restore = format!("data restore new --from=old --file={file}");
    let plan = |options: &str| {
        text(&world.client(&Vec::from_iter(format!("{restore}{options}").split(' '))))
    };
    assert_has(&plan(""), &["Using the backups", "first stop web"]);
    run(&world, "stop web", 0);
    assert_has(&plan(" --at=0s"), &["Using the backups", "backup of 2"]);
    assert_has(
        &run(&world, &format!("{restore} --yes"), 0),
        &["a copy of the current directory"],
    );
    run(&world, &format!("deploy {file} --prune --yes"), 0);
    let found = shell(
        &world,
        "web",
        "cd $DATA; ls; cat link; stat -c %a row; echo new > row",
    );
    assert_eq!(found, "link\nnew\nold\nrow\nunsaved\n640");

    // The old job is removed now. A job without a Backup can copy its directory too, but only in its environment.
    let job = format!("service(name='late', {PLAIN}, data=Data('d'))");
    deploy_source(
        &world,
        &format!("jobs = [{job}, {job}(environment='test')]"),
    );
    run(&world, "data restore nobody/devel/late --from=old --yes", 0);
    assert_eq!(
        shell(&world, "nobody/devel/late", "cat $DATA/row"),
        "unsaved"
    );
    let output = run(
        &world,
        "data restore nobody/test/late --from=devel/old --yes",
        6,
    );
    assert_has(&output, &["another environment"]);
}

#[test]
fn unfinished_deploy_is_named_instead_of_its_migration() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("rounds-unfinished"));
    let jobs = |version: u32| {
        format!(
            "jobs = [base(name='migrate', command='echo {version} > {{{{data[d]}}}}/schema',
                          data=Data('d', backup=backup)),
                     base(name='check', command='test {version} = 1'),
                     service(name='web', command='exec sleep 60{version}', data=Data('d', of='migrate'))]"
        )
    };
    deploy_source(&world, &jobs(1));
    run(&world, "data backup migrate", 0);
    let path = world.path("shop.aurora");
    fs::write(
        &path,
        fs::read_to_string(&path)
            .unwrap()
            .replace(&jobs(1), &jobs(2)),
    )
    .unwrap();
    run(&world, &format!("deploy {}", path.display()), 4);
    let plan = text(&world.client(&["data", "restore", "migrate"]));
    assert_has(&plan, &["has mixed versions", "aurora deploy"]);
    let output = run(&world, "data restore migrate --yes", 0) + &text(&world.client(&["doctor"]));
    assert_has(
        &output,
        &["has mixed versions", "Now run 'aurora deploy'", "is due"],
    );
    assert!(
        !output.contains("aurora start local/nobody/devel/migrate\n"),
        "{output}"
    );
    assert!(
        !output.contains("aurora start nobody/devel/migrate"),
        "{output}"
    );
}
