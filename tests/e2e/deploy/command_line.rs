//! Short names, the default job file and `aurora secret import`.

use super::plans::{assert_has, deploy, key};
use aurora_harness::world::{AURORA, World, role, text};
use std::fs;
use std::process::Command;

const JOBS: &str = "job('report', 'true', cron_schedule='0 3 1 1 *'),
  job('mail', 'true', cron_schedule='0 3 1 1 *'),
  job('mail', 'true', cron_schedule='0 3 1 1 *', environment='test')";

const PLUGIN: &str = "
from apache.aurora.client.cli.command_hooks import CommandHook
class Veto(CommandHook):
  name = 'veto'
  def get_nouns(self): return ['job']
  def get_verbs(self, noun): return ['restart', 'diff']
  def pre_command(self, noun, verb, context, commandline):
    context.print_err('%s in %s' % (' '.join(commandline[:3]), context.options.instance_spec.jobkey.env))
    return 9
hooks = [Veto]
";

pub(super) fn scheduler(name: &str) -> World {
    let mut world = World::new(name);
    world.start_scheduler();
    world.wait_for_leader();
    world
}

/// Runs `aurora LINE` in a shell in the world's directory, checks the exit status, and returns both outputs.
#[track_caller]
pub(super) fn run(world: &World, line: &str, status: i32) -> String {
    let mut command = Command::new("sh");
    command
        .args(["-c", &format!("\"$0\" {line}"), AURORA])
        .current_dir(&world.dir);
    command
        .env("AURORA_CONFIG_ROOT", &world.dir)
        .env("HOME", &world.dir)
        .env("LOGNAME", role());
    let output = command
        .env("BIND", format!("--bind=who={}", role()))
        .output()
        .unwrap();
    assert_eq!(
        output.status.code(),
        Some(status),
        "{line}: {}",
        text(&output)
    );
    text(&output)
}

#[test]
fn short_names_resolve_for_commands_and_hooks() {
    let world = scheduler("short-names");
    deploy(&world, JOBS, &[], 0);
    for line in [
        "cron show @",
        "job list @",
        "job plan @ app.aurora $BIND",
        "update list @",
    ] {
        let expected = run(&world, &line.replace('@', &key("report")), 0);
        for name in ["report", "$LOGNAME/prod/report"] {
            let output = run(&world, &line.replace('@', name), 0);
            assert_eq!(output.lines().next(), expected.lines().next());
        }
    }
    for line in [
        "stop mail",
        "job killall mail",
        "job status mail",
        "cron schedule mail app.aurora $BIND",
    ] {
        assert_has(&run(&world, line, 6), &["prod/mail", "test/mail"]);
    }
    assert_has(
        &run(&world, "job list locl/shop/prod", 3),
        &["unknown cluster"],
    );
    assert_eq!(run(&world, "--complete cron start rep", 0).trim(), "report");
    run(&world, "secret set token < app.aurora", 0);
    for (line, expected) in [
        ("cron start r", "report"),
        ("deploy ''", "app.aurora mail report"),
        ("secret remove ''", "token"),
        ("secret remove --environment ''", "prod test"),
        ("revert report ''", "1"),
        ("host drain r", ""),
        ("backup save r", ":files"),
    ] {
        let found = run(&world, &format!("--complete {line}"), 0);
        assert_eq!(found.trim().replace('\n', " "), expected, "{line}");
    }

    fs::create_dir(world.path("plugins")).unwrap();
    fs::write(world.path("plugins/veto.py"), PLUGIN).unwrap();
    let seen = format!("job restart {}/0 in prod", key("report"));
    assert_has(&run(&world, "restart report/0", 9), &[&seen]);
    assert_has(
        &run(&world, "job diff report app.aurora $BIND", 9),
        &["in prod"],
    );
}

#[test]
fn default_fits_200_instances_on_two_cores_and_plan_suits_its_reader() {
    let mut world = scheduler("no-cpu");
    let mut args = world.agent_args();
    args.push("-resources=cpus:2;mem:9000;disk:16000".to_owned());
    world.start_agent_as(args);
    let write = |fields: &str| {
        let job = format!("Service(command='exec sleep 600', isolate=False, {fields})");
        fs::write(world.path("app.aurora"), format!("jobs = [{job}]")).unwrap();
    };
    // With its executor, it reserves both cores.
    write("name='busy', cpu=1.99");
    let plan = run(&world, "deploy", 0);
    assert!(!plan.contains('\x1b'), "{plan}");
    write("name='free', cpu=0");
    run(&world, "deploy", 0);
    write("name='many', instances=200, cpu=0.05");
    assert_has(&run(&world, "deploy --dry-run", 4), &["Insufficient: CPU"]);
    write("name='many', instances=200");
    for no_color in ["", "1"] {
        let output = Command::new("python3")
            .args([
                "-c",
                "import pty, sys; pty.spawn(sys.argv[1:])",
                AURORA,
                "deploy",
                "--dry-run",
            ])
            .current_dir(&world.dir)
            .envs([("AURORA_CONFIG_ROOT", &world.dir), ("HOME", &world.dir)])
            .env("LOGNAME", role())
            .env("NO_COLOR", no_color)
            .output();
        let plan = text(&output.unwrap());
        assert!(
            plan.contains("200 instances") && !plan.contains("Insufficient"),
            "{plan}"
        );
        assert_eq!(
            plan.contains("\x1b[32m  create"),
            no_color.is_empty(),
            "{plan}"
        );
    }
}

#[test]
fn default_file_is_deployed_and_removed_only_on_purpose() {
    let world = scheduler("default-file");
    assert_has(&run(&world, "deploy", 2), &["aurora init"]);
    deploy(&world, JOBS, &["--dry-run"], 0);
    fs::create_dir(world.path("report")).unwrap();
    assert!(!run(&world, "deploy report $BIND", 0).contains("mail"));
    run(&world, "deploy $BIND", 0);
    run(&world, "deploy typo.aurora", 3);

    let remove = |more: &str, status| run(&world, &format!("remove $BIND {more}"), status);
    for more in ["", "--yes", "app.aurora"] {
        assert_has(
            &remove(&format!("--environment=prod {more}"), 2),
            &["would remove"],
        );
    }
    assert_has(&remove("--yes app.aurora", 6), &["several environments"]);
    remove("--environment=test report", 6);
    fs::copy(world.path("app.aurora"), world.path("other.aurora")).unwrap();
    assert_has(
        &run(&world, "deploy report", 2),
        &["app.aurora, other.aurora"],
    );
    assert_has(
        &remove("--yes --environment=prod other.aurora", 6),
        &["application 'app'"],
    );
    assert_has(&run(&world, "status", 0), &["prod/report", "prod/mail"]);
    remove("--yes --environment=prod app.aurora", 0);
    let left = run(&world, "status", 0);
    assert!(
        left.contains("test/mail") && !left.contains("prod/"),
        "{left}"
    );
}

#[test]
fn secrets_are_imported_into_the_default_scope() {
    let world = scheduler("secret-import");
    for (name, text) in [
        ("good", "export A=a=b\r\nKEY=\"x\r\ny\r\n\"\r\n"),
        ("bad", "A=1\nhush\n"),
        ("a", "a=b\n"),
        ("key", "x\ny\n"),
    ] {
        fs::write(world.path(name), text).unwrap();
    }
    assert!(!run(&world, "secret import bad", 6).contains("hush"));
    assert!(!run(&world, "secret import A=hush", 2).contains("hush"));
    assert_has(
        &run(&world, "secret set local/shop/prod < good", 2),
        &["secret import"],
    );
    assert_has(&run(&world, "secret list", 0), &["No secrets"]);
    run(&world, "secret import good", 0);
    for line in ["secret set A < a", "secret set KEY < key"] {
        assert_has(&run(&world, line, 0), &["/prod/", "unchanged"]);
    }
    assert_has(
        &run(&world, "secret import shop/test < good", 0),
        &["local/shop/test/KEY"],
    );
    assert_has(
        &run(&world, "secret set --environment=test A < a", 0),
        &["/test/A"],
    );
    run(&world, "secret remove --environment=prod shop/test/A", 2);
    assert_has(
        &run(&world, "secret set local/prod/db < a", 0),
        &["local/local/prod/db"],
    );
}

#[test]
fn second_project_does_not_replace_the_first() {
    let world = scheduler("two-projects");
    for project in ["shop", "blog"] {
        let job = format!(
            "Job(name='db', cron_schedule='0 3 1 1 *', command='{project}', env={{'A': Secret('A')}})"
        );
        fs::create_dir(world.path(project)).unwrap();
        fs::write(
            world.path(project).join("app.aurora"),
            format!("jobs = [{job}]"),
        )
        .unwrap();
        fs::write(world.path(project).join(".env"), format!("A={project}")).unwrap();
    }
    run(&world, "secret import < shop/.env", 0);
    run(&world, "deploy shop/app.aurora", 0);
    assert_has(
        &run(&world, "secret import < blog/.env", 6),
        &["already use A"],
    );
    // The rejected value was compared, but not stored.
    fs::write(world.path("shop/.env"), "A=shop\nB=new").unwrap();
    assert_has(
        &run(&world, "secret import < shop/.env", 0),
        &["/A is unchanged at version 1", "/B is now at version 1"],
    );
    assert_has(&run(&world, "deploy blog/app.aurora", 4), &["'shop.app'"]);
    assert_has(
        &run(&world, "remove --yes blog/app.aurora", 6),
        &["'shop.app'"],
    );
    run(&world, "secret import --replace < blog/.env", 0);
    run(&world, "deploy --adopt blog/app.aurora", 0);
    run(&world, "remove --yes blog/app.aurora", 0);
}

#[test]
fn plan_warns_about_a_secret_of_another_application() {
    let world = scheduler("foreign-secret");
    let plan = |application: &str, job: &str, value: &str| {
        let file = format!(
            "application = '{application}'
jobs = [Job(name='{job}', cron_schedule='0 3 1 1 *', command='true', env={{'URL': {value}}})]"
        );
        fs::write(world.path("app.aurora"), file).unwrap();
        run(&world, "deploy", 0)
    };
    fs::write(world.path("values"), "URL=1").unwrap();
    run(&world, "secret import values", 0);
    let imported = run(&world, "secret import --prefix blog- values", 0);
    assert_has(&imported, &["/blog-URL is now at version 1"]);
    assert_has(
        &run(&world, "secret import --prefix a/ values", 6),
        &["--prefix"],
    );

    let warning = "only the application 'shop' has used so far: URL.";
    // The first use, another job of the same application, and a secret of its own.
    for (application, job, value) in [
        ("shop", "report", "Secret('URL')"),
        ("shop", "renamed", "Secret('URL')"),
        ("blog", "feed", "Secret('blog-URL')"),
    ] {
        let output = plan(application, job, value);
        assert!(!output.contains("only the application"), "{output}");
    }
    assert_has(&plan("blog", "feed", "'a{{secret[URL]}}'"), &[warning]);
    let repeated = plan("blog", "feed", "Secret('URL')");
    assert!(!repeated.contains(warning), "{repeated}");
}
