//! The client's handling of `env`, `Files` and the other newer job fields, against real schedulers.

use crate::ensemble::failover::Ensemble;
use crate::security::https::start_self_signed;
use aurora_client::context::{Context, RealTime, Settings};
use aurora_client::transport::http::HttpTransport;
use aurora_client::transport::scheduler::Transport;
use aurora_harness::world::{World, role, text};
use aurora_testkit::require_program;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

struct Project {
    world: World,
}

impl Project {
    /// Writes `app/main.sh` and a job file with one job, `web`.
    fn write(&self, fields: &str) {
        let text = format!(
            "jobs = [Job(cluster='local', role='{}', environment='devel', name='web', {fields},
  task=Task(processes=[Process(name='main', cmdline='sleep 600', stop_signal='sigint')],
            resources=Resources(cpu=0.05, ram=16*MB, disk=32*MB)))]",
            role()
        );
        fs::create_dir_all(self.world.path("project/app")).unwrap();
        fs::write(self.world.path("project/app/main.sh"), "one").unwrap();
        fs::write(self.world.path("project/web.aurora"), text).unwrap();
    }

    /// Runs a command on the job, checks its exit status and returns both streams.
    #[track_caller]
    fn run(&self, command: &str, status: i32) -> String {
        let key = format!("local/{}/devel/web", role());
        let file = self.world.path("project/web.aurora").display().to_string();
        let args: Vec<&str> = command.split(' ').chain([&*key, &*file]).collect();
        let output = self.world.client(&args);
        let all = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(status), "{command}: {all}");
        all
    }

    /// Creates a sparse file in the project.
    fn allocate(&self, name: &str, size: u64) {
        let file = File::create(self.world.path("project").join(name));
        file.unwrap().set_len(size).unwrap();
    }
}

fn start(name: &str, flags: &[&str]) -> Project {
    let mut world = World::new(name);
    let mut args = world.scheduler_args();
    args.extend(flags.iter().map(|it| (*it).to_owned()));
    world.start_scheduler_as(args);
    world.wait_for_leader();
    Project { world }
}

#[track_caller]
fn assert_contains(text: &str, expected: &[&str]) {
    for expected in expected {
        assert!(text.contains(expected), "{expected}: {text}");
    }
}

#[test]
fn files_are_uploaded_once_and_shown_in_diffs() {
    let project = start("job-files", &["-max_files_size=1MB"]);
    project.write("service=True, env={'MODE': 'slow'}, files=[Files('app')]");
    let shown = project.run("job inspect", 0);
    assert_contains(
        &shown,
        &["env[MODE]: slow", "files[app]: ", "stop_signal: 'INT'"],
    );
    assert!(!project.run("job plan", 0).contains("Uploaded"));
    assert_contains(&project.run("job create", 0), &["Uploaded app (2.5 KB)"]);
    assert!(!project.run("update start", 0).contains("Uploaded"));

    project.write("service=True, env={'MODE': 'fast'}, files=[Files('app')]");
    assert!(!project.run("job diff", 0).contains("files[app]"));
    project.allocate("app/big", 2 << 20);
    let diff = project.run("job diff", 0);
    assert_contains(
        &diff,
        &["env[MODE]: slow -> fast", "files[app]: ", "(2.0 MB)"],
    );
    assert_contains(
        &project.run("update start", 3),
        &["limit of 1.0 MB", "2.0 MB  app/big"],
    );
    // Reading this would take hours.
    project.allocate("app/big", 1 << 40);
    assert_contains(
        &project.run("job plan", 3),
        &["limit of 1.0 MB", "1.0 TB  app/big"],
    );
    fs::write(project.world.path("project/.auroraignore"), "big\r\n").unwrap();
    assert!(!project.run("update start", 0).contains("Uploaded"));
}

#[test]
fn untracked_env_file_stops_every_command_that_uploads() {
    let project = start("job-private-files", &[]);
    project.write("");
    fs::write(project.world.path("project/app/.env"), "A=1").unwrap();
    let file = project
        .world
        .path("project/web.aurora")
        .display()
        .to_string();
    let plan = || project.world.client(&["deploy", "--dry-run", &file]);
    for fields in [
        "files='app'",
        "build=Build('true', inputs='app', output='out')",
    ] {
        project.write(fields);
        let expected = ["\n  app/.env\n", ".auroraignore", "add its path to `files`"];
        assert_contains(&project.run("job create", 4), &expected);
        let output = plan();
        assert_eq!(output.status.code(), Some(4));
        assert_contains(&String::from_utf8_lossy(&output.stderr), &expected);
    }
    project.write("files=['app', 'app/.env']");
    assert_contains(&project.run("job create", 0), &["Uploaded app/.env"]);
}

#[test]
fn old_git_keeps_ignored_files_of_an_untracked_directory_at_home() {
    let Some(git) = require_program("git") else {
        return;
    };
    let project = start("job-old-git", &[]);
    let world = &project.world;
    project.write("files=Files('.', gitignore=True)");
    fs::write(world.path("project/.gitignore"), "*.csv").unwrap();
    fs::write(world.path("project/app/customers.csv"), "jane").unwrap();
    let init = Command::new(&git)
        .args(["init", "-q"])
        .arg(world.path("project"))
        .status();
    assert!(init.unwrap().success());
    // Git 2.30 answers this command with nothing here, because it does not enter the untracked directory.
    let script = format!(
        "#!/bin/sh\ncase \"$*\" in *ls-files*--ignored*--directory*) exit;; esac\nexec '{}' \"$@\"\n",
        git.display()
    );
    fs::create_dir_all(world.path("old")).unwrap();
    fs::write(world.path("old/git"), script).unwrap();
    fs::set_permissions(world.path("old/git"), Permissions::from_mode(0o755)).unwrap();
    let file = world.path("project/web.aurora").display().to_string();
    let mut command = world.client_command(&["deploy", "--dry-run", "--list-files", &file]);
    let path = format!(
        "{}:{}",
        world.path("old").display(),
        std::env::var("PATH").unwrap()
    );
    let plan = text(&command.env("PATH", path).output().unwrap());
    assert!(
        plan.contains("app/main.sh") && !plan.contains("customers"),
        "{plan}"
    );
}

#[test]
fn scheduler_rejects_invalid_fields() {
    let project = start("job-fields", &[]);
    for (fields, expected) in [
        ("env={'A=B': ''}", "env variable 'A=B'"),
        ("env=['A=b', 'C=d']", "Write env={"),
        (
            "service=True, timeout_secs=1",
            "timeout_secs applies to batch and cron jobs",
        ),
        ("cron_timezone='UTC'", "requires a cron_schedule"),
    ] {
        project.write(fields);
        assert_contains(&project.run("job create", 4), &[expected]);
    }
}

#[test]
fn upload_follows_the_redirect_to_the_leader() {
    let mut ensemble = Ensemble::new("job-files-redirect");
    ensemble.start_all();
    let follower = &ensemble.members[(ensemble.wait_for_leader() + 1) % 3];
    let uri = format!("http://127.0.0.1:{}", follower.http);
    let clusters = serde_json::json!([{"name": "local", "scheduler_uri": uri}]);
    fs::write(ensemble.world.path("clusters.json"), clusters.to_string()).unwrap();
    let project = Project {
        world: ensemble.world.view(),
    };
    project.write("cron_schedule='0 3 * * *', files=[Files('app')]");
    // Larger than the socket buffers, so it cannot be sent before the redirect arrives.
    project.allocate("app/big", 16 << 20);
    assert_contains(&project.run("cron schedule", 0), &["Uploaded app (16 MB)"]);
}

#[test]
fn upload_uses_tls_credentials_and_the_local_socket() {
    let mut world = World::new("job-files-tls");
    let ini = world.path("security.ini");
    fs::write(&ini, "[users]\nsally = apple, admin\n[roles]\nadmin = *").unwrap();
    let ini = format!("-shiro_ini_path={}", ini.display());
    let settings = start_self_signed(&mut world, &["-http_authentication_mechanism=BASIC", &ini]);
    let project = Project { world };
    project.write("cron_schedule='0 3 * * *', files=[Files('app')]");
    let key = format!("local/{}/devel/web", role());
    let file = project
        .world
        .path("project/web.aurora")
        .display()
        .to_string();
    let args = ["cron", "schedule", &key, &file].map(str::to_owned);
    let cases = [
        ("missing", "", 30, "401"),
        (
            "missing",
            "machine localhost login sally password apple",
            0,
            "Uploaded",
        ),
        ("socket", "", 0, "Uploaded"),
    ];
    for (size, (socket, netrc, status, expected)) in (1..).zip(cases) {
        project.allocate("app/big", size << 20);
        fs::write(project.world.path("netrc"), netrc).unwrap();
        let settings = Settings {
            scheduler_socket: project.world.path(socket),
            ..settings.clone()
        };
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut context = Context::new(&mut out, &mut err, &RealTime, settings);
        let connect = |uri: &str, settings: &Settings| -> Box<dyn Transport> {
            Box::new(HttpTransport::new(uri, settings))
        };
        let found = aurora_client::run(&args, &mut context, &connect);
        let log = String::from_utf8(err).unwrap();
        assert!(
            found == status && log.contains(expected),
            "{socket}, {netrc}: {log}"
        );
    }
}
