//! Jobs that an earlier release has deployed: they keep their values until the next deploy moves them.

use super::build_steps::{inside, write};
use super::plans::{assert_has, await_agent, key, run};
use crate::images::image_jobs::set_secret_in;
use aurora_harness::releases;
use aurora_harness::world::{World, free_port, role, text};
use aurora_testkit::require_root;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

const PREVIOUS: &str = "c00c051";

/// A cluster of one host that runs an earlier release.
pub(crate) struct OldCluster {
    pub world: World,
    pub program: PathBuf,
    agent: Option<Child>,
}

impl OldCluster {
    pub(crate) fn without_agent(name: &str, commit: &str, flags: &[&str]) -> Self {
        let mut world = World::uninitialized(name);
        world.flags = flags.iter().map(ToString::to_string).collect();
        let program = releases::install(commit, &world.path("old"));
        let mut old = Self {
            world,
            program,
            agent: None,
        };
        let log = old.world.path("db");
        old.run(&format!("log initialize --path={}", log.display()));
        let args = old.world.scheduler_args();
        old.world.start_scheduler_by(&old.program, &args);
        old.world.wait_for_leader();
        old
    }

    pub(crate) fn start(name: &str, commit: &str) -> Self {
        let mut old = Self::without_agent(name, commit, &[]);
        let args = old.world.agent_args();
        old.agent = Some(old.world.spawn(&old.program, "old-agent", &args));
        await_agent(&old.world);
        old
    }

    /// Runs the old client.
    #[track_caller]
    pub(crate) fn run(&self, line: &str) -> String {
        let output = Command::new(&self.program)
            .args(line.split(' '))
            .env("AURORA_CONFIG_ROOT", &self.world.dir)
            .env("HOME", &self.world.dir)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", text(&output));
        text(&output)
    }

    /// Replaces the daemons with those of this release. The tasks keep running.
    pub(crate) fn upgrade(mut self) -> World {
        let mut agent = self.agent.take();
        if let Some(agent) = &mut agent {
            agent.kill().unwrap();
            agent.wait().unwrap();
        }
        self.world.kill_scheduler();
        self.world.start_scheduler();
        self.world.wait_for_leader();
        if agent.is_some() {
            self.world.start_agent();
            await_agent(&self.world);
        }
        self.world
    }
}

/// Writes a file with the service `web`, and returns the command that deploys it.
fn deploy_line(world: &World, header: &str, fields: &str) -> String {
    let source = format!(
        "{header}
jobs = [Service(name='web', role='{}', files='.', command='exec python3 -m http.server $PORT',
                update_config=UpdateConfig(watch_secs=1))({fields})]",
        role()
    );
    write(world, "app.aurora", &source);
    format!("deploy --yes {}", world.path("app/app.aurora").display())
}

/// Deploys two versions with 0.9.0, and upgrades. Checks that a restart and a revert keep the old values and the data.
fn upgraded_with_two_versions(name: &str, header: &str, fields: &str) -> World {
    let old = OldCluster::start(name, PREVIOUS);
    write(&old.world, "dist/page", "1");
    write(&old.world, ".gitignore", "dist");
    let deploy = deploy_line(&old.world, header, fields);
    for version in ["1", "2"] {
        write(&old.world, "code", version);
        old.run(&deploy);
    }
    let script = "echo flow > ~/.flows/a; echo row > shop.db; echo $PWD/shop.db > .flows/path";
    inside(&old.world, 0, script);
    let world = old.upgrade();
    let state = "cat code dist/page ~/.flows/a shop.db; ls -d .logs";
    for (command, version) in [("restart", 2), ("revert", 1)] {
        run(&world, &format!("{command} {}", key("web")), 0);
        let expected = format!("{version}1flow\nrow\n.logs\n");
        assert_eq!(inside(&world, 0, state), expected, "{command}");
    }
    world
}

const DATA: &str = "data=[Data('flows', '.flows'), Data('db', 'shop.db')]";

#[test]
fn job_without_an_edition_moves_only_once_its_file_states_isolate() {
    if !require_root() {
        return;
    }
    let port = free_port();
    let fields = format!("{DATA}, expose={port}, build=Build('mkdir out', output='out')");
    let world = upgraded_with_two_versions("stored-unmarked", "", &fields);
    let file = world.path("app/app.aurora");
    let update = format!("update start {} {}", key("web"), file.display());
    for command in [deploy_line(&world, "", &fields), update] {
        let rejection = run(&world, &command, 4);
        assert_has(
            &rejection,
            &[
                "/var/tmp",
                "isolate=False",
                "isolate=True",
                "Git ignores: dist/page.",
            ],
        );
    }
    let diff = format!("job diff {} {}", key("web"), file.display());
    assert_has(&run(&world, &diff, 0), &["isolate"]);
    let first = deploy_line(&world, "edition = 1", &fields);
    assert_has(&run(&world, &first, 3), &["Remove that line"]);
    let fields = format!("{fields}, files=Files('.', gitignore=True)");
    let kept = deploy_line(&world, "", &format!("{fields}, isolate=False"));
    let plan = run(&world, &format!("{kept} --dry-run"), 0);
    assert!(!plan.contains("becomes isolated"), "{plan}");

    let moved = deploy_line(&world, "", &format!("{fields}, isolate=True"));
    assert_has(
        &run(&world, &moved, 0),
        &[
            "becomes isolated",
            "HOME leave the working directory",
            "what Git ignores",
            "no longer uploaded: ",
            &format!("Expose('http', {port}, http=False)"),
            "the build runs once",
        ],
    );
    let seen = inside(&world, 0, "cat ~/.flows/a .flows/a shop.db; ls");
    assert_eq!(seen, "flow\nflow\nrow\ncode\nout\nshop.db\n");
    // Once the job is isolated, the field is the default like any other.
    let plan = run(&world, &deploy_line(&world, "", &fields), 0);
    assert_has(&plan, &["unchanged"]);
}

#[test]
fn data_and_its_stored_paths_survive_the_move_from_edition_2() {
    if !require_root() {
        return;
    }
    let fields = format!(
        "{DATA}, build='true', expose=Expose('http', {})",
        free_port()
    );
    let world = upgraded_with_two_versions("stored-second", "edition = 2", &fields);
    let deploy = deploy_line(&world, "edition = 2", &fields);
    assert_has(&run(&world, &deploy, 4), &["Git ignores: dist/page."]);
    let named = deploy_line(
        &world,
        "edition = 2",
        &format!("{fields}, files=['.', 'dist']"),
    );
    run(&world, &format!("{named} --dry-run"), 0);
    write(&world, ".auroraignore", "dist");
    let deploy = deploy_line(&world, "edition = 2", &fields);
    assert_has(
        &run(&world, &deploy, 0),
        &[
            "HOME leave the working directory",
            "/aurora-task/app",
            "what Git ignores",
            "http=False",
            "dist/page. ",
        ],
    );
    let seen = inside(&world, 0, "cat ~/.flows/a .flows/a $(cat .flows/path)");
    assert_eq!(seen, "flow\nflow\nrow\n");
    write(&world, "code", "3");
    assert!(!run(&world, &deploy, 0).contains("HOME"));
}

#[test]
fn job_that_may_link_to_its_data_moves_only_once_its_file_chooses() {
    if !require_root() {
        return;
    }
    let old = OldCluster::start("stored-link", PREVIOUS);
    write(&old.world, "start", "ln -s $1 .app; exec sleep 600");
    let linking = "data='d', command='exec sh start {{data[d]}}'";
    old.run(&deploy_line(&old.world, "edition = 2", linking));
    inside(&old.world, 0, "echo row > ~/.app/rows");
    let world = old.upgrade();
    let unchanged = deploy_line(&world, "edition = 2", linking);
    assert_has(&run(&world, &unchanged, 4), &["Data('d', 'PATH')"]);
    run(&world, &format!("job remove --yes {}", key("web")), 0);
    assert_has(&run(&world, &unchanged, 4), &["Data('d', 'PATH')"]);
    for choice in ["clean_workdir=True", "clean_workdir=False"] {
        let chosen = deploy_line(&world, "edition = 2", &format!("{linking}, {choice}"));
        run(&world, &format!("{chosen} --dry-run"), 0);
    }
    let advised = "data=Data('d', '.app'), command='exec sleep 600'";
    run(&world, &deploy_line(&world, "", advised), 0);
    assert_eq!(inside(&world, 0, "cat ~/.app/rows"), "row\n");
}

#[test]
fn each_upload_that_would_lose_ignored_files_must_choose() {
    let old = OldCluster::without_agent("stored-ignored", PREVIOUS, &[]);
    for (name, content) in [
        (".gitignore", ".env"),
        (".env", "A=1"),
        ("static/page", "1"),
    ] {
        write(&old.world, name, content);
    }
    let deploy = |world: &World, top: &str| {
        let source = format!(
            "edition = 2
jobs = [Job(name='a', role='{}', command='true', cron_schedule='0 3 29 2 *', clean_workdir=True,
            files=[{top}, Files('static', to='public', gitignore=True)])]",
            role()
        );
        write(world, "app.aurora", &source);
        format!("deploy --yes {}", world.path("app/app.aurora").display())
    };
    old.run(&deploy(&old.world, "'.'"));
    let world = old.upgrade();
    assert_has(
        &run(&world, &deploy(&world, "'.'"), 4),
        &["Git ignores: .env."],
    );
    run(&world, &deploy(&world, "Files('.', gitignore=True)"), 0);
}

#[test]
fn ignored_output_that_was_rebuilt_under_new_names_must_be_chosen_too() {
    for (name, rules) in [("rebuilt", ".gitignore"), ("excluded", ".git/info/exclude")] {
        let old = OldCluster::without_agent(&format!("stored-{name}"), PREVIOUS, &[]);
        write(&old.world, rules, "dist/");
        if rules != ".gitignore" {
            let mut git = Command::new("git");
            let git = git.args(["init", "-q"]).arg(old.world.path("app"));
            assert!(git.status().unwrap().success());
        }
        let deploy = |world: &World, files: &str, build: &str| {
            std::fs::remove_dir_all(world.path("app/dist")).unwrap_or_default();
            write(world, &format!("dist/{build}/app.js"), "1");
            write(world, "dist/cache", "1");
            let source = format!(
                "edition = 2
jobs = [Job(name='a', role='{}', command='true', cron_schedule='0 3 29 2 *', clean_workdir=False, files={files})]",
                role()
            );
            write(world, "app.aurora", &source);
            format!("deploy --yes {}", world.path("app/app.aurora").display())
        };
        let first = deploy(&old.world, "'.'", "111");
        std::fs::remove_file(old.world.path("app/dist/cache")).unwrap();
        old.run(&first);
        let world = old.upgrade();
        assert_has(
            &run(&world, &deploy(&world, "'.'", "222"), 4),
            &["Git ignores: dist/222/app.js"],
        );
        for build in ["222", "333"] {
            run(&world, &deploy(&world, "['.', 'dist']", build), 0);
        }
        // Once the job has moved, the ignored files beside one that it names do not concern it.
        for build in ["444", "555"] {
            let files = format!("['.', 'dist/{build}/app.js']");
            run(&world, &deploy(&world, &files, build), 0);
        }
    }
}

#[test]
fn file_with_edition_3_and_its_backups_plan_no_change() {
    if !require_root() {
        return;
    }
    let old = OldCluster::start("stored-third", PREVIOUS);
    set_secret_in(&old.world, &key("backups"), "RESTIC_REPOSITORY=/nowhere");
    let fields = format!(
        "expose={}, build='true', data=Data('db', 'shop.db', backup=Backup(to=Secret('backups')))",
        free_port()
    );
    old.run(&deploy_line(&old.world, "edition = 3", &fields));
    let assert_unchanged = |world: &World| {
        for header in ["edition = 3", ""] {
            let plan = run(world, &deploy_line(world, header, &fields), 0);
            assert_eq!(plan.matches("  unchanged ").count(), 2, "{plan}");
            assert!(!plan.contains("update_config"), "{plan}");
        }
    };
    // The client is upgraded before the leader.
    assert_unchanged(&old.world);
    assert_unchanged(&old.upgrade());
}

#[test]
fn leader_of_the_previous_release_lets_a_job_give_up_its_isolation() {
    if !require_root() {
        return;
    }
    let old = OldCluster::start("stored-unisolate", PREVIOUS);
    for fields in ["", "isolate=False"] {
        let fields = format!("command='exec sleep 600', {fields}");
        run(&old.world, &deploy_line(&old.world, "", &fields), 0);
    }
}

#[test]
fn client_rejects_a_scheduler_that_would_drop_fields() {
    for (commit, status, reason) in [
        ("8001a82", 20, "too old for this command"),
        ("1571d8e", 3, "too old for this client"),
    ] {
        let old = OldCluster::without_agent(&format!("stored-{commit}"), commit, &[]);
        let deploy = deploy_line(&old.world, "", "");
        assert_has(&run(&old.world, &deploy, status), &[reason]);
    }
}
