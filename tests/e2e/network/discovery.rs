//! Service discovery and webhooks, with third-party consumers and the packaged examples.

use aurora_harness::job::{call, create, kill};
use aurora_harness::program::Program;
use aurora_harness::prometheus::Prometheus;
use aurora_harness::world::{World, free_port, text, wait};
use std::fs;
use std::path::Path;
use std::process::Command;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/examples/discovery");

/// Writes a job file for a service that announces its port and exports its release as a Prometheus metric.
fn service(world: &World, release: u32) -> String {
    let role = aurora_harness::job::key("").role.unwrap();
    let file = world.path(&format!("web{release}.aurora"));
    let job = format!(
        r#"
serve = Process(name = 'serve', cmdline =
  'echo "release {release}" > metrics; exec python3 -m http.server {{{{thermos.ports[http]}}}}')
jobs = [Service(cluster = 'local', role = '{role}', environment = 'devel', name = 'web', instances = 3,
  announce = Announcer(portmap = {{'stats': 'http'}}),
  task = SequentialTask(processes = [serve], resources = Resources(cpu = 0.05, ram = 32*MB, disk = 8*MB)),
  lifecycle = DisableLifecycle,
  health_check_config = HealthCheckConfig(initial_interval_secs = 60, interval_secs = 0.2, timeout_secs = 60,
    health_checker = HealthCheckerConfig(shell = ShellHealthChecker(
      shell_command = 'test -s metrics'))),
  update_config = UpdateConfig(batch_size = 1, watch_secs = 1))]
"#
    );
    fs::write(&file, job).unwrap();
    file.display().to_string()
}

#[test]
fn prometheus_scrapes_every_task_while_a_job_is_updated() {
    let mut world = World::new("http-sd");
    world.start_all();
    let role = aurora_harness::job::key("").role.unwrap();
    let key = format!("local/{role}/devel/web");
    let old = service(&world, 1);
    let done = world.client(&["job", "create", "--wait-until=RUNNING", &key, &old]);
    assert!(done.status.success(), "{}", text(&done));

    let example = fs::read_to_string(format!("{EXAMPLES}/prometheus.yml")).unwrap();
    let example = example.replace("localhost:8081", &format!("127.0.0.1:{}", world.http_port));
    let example = example.replace("refresh_interval: 10s", "refresh_interval: 1s");
    let often = "global: {scrape_interval: 200ms, scrape_timeout: 200ms}\n";
    let Some(prometheus) = Prometheus::start(&world, &format!("{often}{example}")) else {
        return;
    };

    let has = |release: &str| {
        let values = prometheus.query("release");
        let instances: std::collections::BTreeSet<String> = values
            .iter()
            .filter(|it| it["value"][1] == release)
            .map(|it| it["metric"]["aurora_instance"].to_string())
            .collect();
        instances.len() == 3
    };
    wait("Prometheus to scrape all instances", || has("1"));
    let new = service(&world, 2);
    let done = world.client(&["update", "start", "--wait", &key, &new]);
    assert!(done.status.success(), "{}", text(&done));
    wait("Prometheus to scrape the new release", || has("2"));
    // Only running tasks are targets.
    wait("the old targets to be removed", || {
        let targets = prometheus.query("up{job='aurora-tasks'}");
        targets.len() == 3 && targets.iter().all(|it| it["value"][1] == "1")
    });
}

#[test]
fn examples_maintain_upstream_list_and_report_failures() {
    let mut world = World::new("examples-discovery");
    let port = free_port();
    let hook = fs::read_to_string(format!("{EXAMPLES}/webhook.json")).unwrap();
    let file = world.path("webhook.json");
    fs::write(&file, hook.replace("8090", &port.to_string())).unwrap();
    world.flags = vec![format!("-webhook_config={}", file.display())];
    let failures = world.path("failures.txt");
    let _receiver = python(
        "failures.py",
        &[&port.to_string(), "tee", "-a", path(&failures)],
    );
    world.start_all();

    let role = aurora_harness::job::key("").role.unwrap();
    let (list, reloaded) = (world.path("web.conf"), world.path("reloaded"));
    let scheduler = format!("http://127.0.0.1:{}", world.http_port);
    let job = format!("{role}/devel/web");
    let args = [&scheduler, &job, path(&list), "touch", path(&reloaded)];
    let _upstreams = python("upstreams.py", &args);
    let file = service(&world, 1);
    let done = world.client(&["job", "create", &format!("local/{job}"), &file]);
    assert!(done.status.success(), "{}", text(&done));
    let servers = || {
        let text = fs::read_to_string(&list).unwrap_or_default();
        text.matches("    server 127.0.0.1:").count()
    };
    wait("the list of servers", || {
        servers() == 3 && reloaded.exists()
    });
    let done = world.client(&["job", "kill", &format!("local/{job}/1")]);
    assert!(done.status.success(), "{}", text(&done));
    wait("the killed server to be removed", || servers() == 2);

    call(
        &world,
        &create("nightly", 1, false, "echo no; exit 3"),
        None,
    );
    wait("the message", || {
        fs::read_to_string(&failures)
            .is_ok_and(|text| text.contains("/devel/nightly FAILED on 127.0.0.1 at "))
    });
    call(&world, &kill("web"), None);
}

fn path(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn python(script: &str, args: &[&str]) -> Program {
    let script = format!("{EXAMPLES}/{script}");
    Program::start(Command::new("python3").arg(script).args(args))
}
