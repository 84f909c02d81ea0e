//! Images without an engine: the task's environment, with `docker run` as the oracle, and file ownership.

use super::containers;
use super::containers::{create, last_message, wait_for_terminal_task};
use aurora_harness::engine;
use aurora_harness::engine::Engine;
use aurora_harness::job::{id_of, job_of, status_of, tasks_with_retries};
use aurora_harness::world::{World, free_port, text, wait};
use aurora_testkit::skip;
use aurora_thrift::api::ScheduleStatus as S;
use rustix::fs::{XattrFlags, setxattr};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The ID of the role `nobody`.
const ROLE_ID: u32 = 65_534;

/// Prints the properties that must be equal under both runtimes. It omits the mount points of either runtime.
const PROBE: &str = r#"
id; pwd; umask
env | grep -v '^MESOS_SANDBOX=' | sort
grep -E '^(Cap|NoNewPrivs|Seccomp:)' /proc/self/status
/opt/capable /proc/self/status | grep -E '^Cap(Prm|Eff)'
/opt/setuid /proc/self/status | grep -E '^(Uid|CapEff)'
touch /app/made && chown 5:6 /app/made 2>&1
find /app /bin /etc /lib /opt /srv 2>/dev/null | grep -v '^/etc/mtab' | sort | xargs stat -c '%N %F %a %u:%g'
cat /etc/passwd
for name in null zero full random urandom tty ptmx shm mqueue; do stat -L -c '%n %F %a' /dev/$name; done
cd /sys/fs/cgroup
cat memory.max memory/memory.limit_in_bytes 2>/dev/null
awk '/cgroup(\/memory)? cgroup/ { print $2, $3, substr($4, 1, 2) }' /proc/mounts
unshare -U true 2>&1
linux64 -R true 2>&1
/opt/i386 2>/dev/null; echo "32-bit unshare: $?"
awk '$2 ~ /^\/(proc|sys)/ && $2 !~ /cgroup|thermal/ { print "mount", $2, $3, substr($4, 1, 2) }' /proc/mounts
"#;

/// A 32-bit program that exits with 100 plus the error number of `unshare(CLONE_NEWUSER)`.
const I386_SOURCE: &str = "
.globl _start
_start: mov $310, %eax; mov $0x10000000, %ebx; int $0x80
        mov $100, %ebx; sub %eax, %ebx; mov $1, %eax; int $0x80
";

/// Pushes the test image with users, owned directories, and programs that gain privileges.
fn push_image(engine: &Engine, configs: &[(&str, Value)]) {
    let root = engine.dir.join("layer");
    let set = |name: &str, owner: u32, mode: u32| {
        chown(root.join(name), Some(owner), Some(owner)).unwrap();
        fs::set_permissions(root.join(name), Permissions::from_mode(mode)).unwrap();
    };
    for (name, owner, mode) in [
        ("", 0, 0o755),
        ("app", 777, 0o750),
        ("bin", 0, 0o755),
        ("etc", 0, 0o755),
        ("opt", 0, 0o755),
    ] {
        fs::create_dir(root.join(name)).unwrap();
        set(name, owner, mode);
    }
    let applets = "awk chown find httpd linux64 sort stat su unshare xargs";
    for applet in applets.split(' ') {
        symlink("busybox", root.join("bin").join(applet)).unwrap();
    }
    let passwd = "root:x:0:0::/root:/bin/sh\napp:x:777:777::/app:/bin/sh\n";
    fs::write(root.join("etc/passwd"), passwd).unwrap();
    fs::write(
        root.join("etc/group"),
        "root:x:0:\napp:x:777:\naudio:x:29:app\n",
    )
    .unwrap();
    // Busybox would drop the privileges.
    for (name, mode) in [("opt/capable", 0o755), ("opt/setuid", 0o4755)] {
        fs::copy("/bin/cat", root.join(name)).unwrap();
        set(name, 0, mode);
    }
    if cfg!(target_arch = "x86_64") {
        fs::write(engine.dir.join("i386.s"), I386_SOURCE).unwrap();
        let mut cc = Command::new("cc");
        cc.args("-m32 -static -nostdlib -o layer/opt/i386 i386.s".split(' '));
        assert!(cc.current_dir(&engine.dir).status().unwrap().success());
    }
    // Revision 2 with the effective bit; CAP_CHOWN is permitted.
    let capability = [0x0200_0001_u32, 1, 0, 0, 0].map(u32::to_le_bytes).concat();
    let (path, flags) = (root.join("opt/capable"), XattrFlags::empty());
    setxattr(path, "security.capability", &capability, flags).unwrap();
    let mut tar = Command::new("tar");
    tar.args([
        "--xattrs",
        "--xattrs-include=security.capability",
        "-c",
        ".",
    ]);
    let layer = tar.current_dir(&root).output().unwrap();
    assert!(layer.status.success(), "{}", text(&layer));
    for (tag, config) in configs {
        engine.push_with_layer(tag, &layer.stdout, config);
    }
}

/// An image configuration that runs a script.
fn script(user: &str, script: &str) -> Value {
    json!({"User": user, "Cmd": ["sh", "-c", script]})
}

/// Writes a file with one job of the role `nobody`. `job` and `task` are further arguments.
fn job_file(world: &World, name: &str, job: &str, task: &str) -> PathBuf {
    let path = world.path(&format!("{name}.aurora"));
    let text = format!(
        "task = Task(name='t', resources=Resources(cpu=0.1, ram=64*MB, disk=64*MB), {task})\n\
         jobs = [Job(cluster='local', role='nobody', environment='devel', name='{name}', task=task, {job})]\n"
    );
    fs::write(&path, text).unwrap();
    path
}

fn container(engine: &Engine, tag: &str, volumes: &str) -> String {
    let name = &engine.image.0;
    format!("container=Mesos(image=DockerImage(name='{name}', tag='{tag}'), volumes=[{volumes}])")
}

/// Creates a job and waits until its task runs. Returns the key of the task.
fn running(world: &World, file: &Path, name: &str) -> String {
    let created = create(world, file, name);
    wait(&format!("the start of {name}: {created}"), || {
        let tasks = tasks_with_retries(world);
        for task in &tasks {
            assert_ne!(status_of(task), S::Failed, "{}", last_message(task));
        }
        tasks.iter().any(|it| status_of(it) == S::Running)
    });
    format!("local/nobody/devel/{name}/0")
}

fn client(world: &World, words: &[&str]) -> String {
    let output = world.client(words);
    assert!(output.status.success(), "{words:?}: {}", text(&output));
    String::from_utf8(output.stdout).unwrap()
}

fn exec(world: &World, task: &str, script: &str) -> String {
    client(world, &["task", "exec", task, "--", "sh", "-c", script])
}

fn owner(path: &Path) -> u32 {
    path.metadata().unwrap().uid()
}

#[test]
fn task_environment_matches_docker_run() {
    let Some(engine) = engine::start("oracle") else {
        return;
    };
    let config = |user: &str, directory: &str| {
        let command = ["sh", "-c", PROBE];
        json!({"User": user, "WorkingDir": directory, "Env": ["KIND=a b"], "Cmd": command})
    };
    let images = [
        ("root", config("", "/srv/new")),
        ("named", config("app", "/app")),
        ("numeric", config("1234:29", "")),
    ];
    push_image(&engine, &images);
    let world = containers::world("isolation-oracle", &engine, &[], &[]);
    for (tag, _) in images {
        let file = job_file(&world, tag, &container(&engine, tag, ""), "processes=[]");
        let created = create(&world, &file, tag);
        let image = format!("{}:{tag}", engine.image.0);
        // The limit of a task includes 32 MB for its executor.
        let oracle = engine.try_docker(&["run", "--rm", "--network=host", "-m96m", &image]);
        assert!(oracle.status.success(), "{}", text(&oracle));
        let task = wait_for_terminal_task(&world, tag);
        assert_eq!(
            status_of(&task),
            S::Finished,
            "{created}{}",
            last_message(&task)
        );
        let directory = world.path("agent/tasks").join(id_of(&task));
        let ours = fs::read_to_string(directory.join("sandbox/.logs/main/0/stdout")).unwrap();
        let oracle = String::from_utf8(oracle.stdout).unwrap();
        let split = |output: &str| -> (BTreeSet<String>, Vec<String>) {
            let lines = output.lines().map(str::to_owned);
            let (mounts, rest): (Vec<_>, _) = lines.partition(|it| it.starts_with("mount "));
            (mounts.into_iter().collect(), rest)
        };
        let (ours, oracle) = (split(&ours), split(&oracle));
        for (index, line) in oracle.1.iter().enumerate() {
            assert_eq!(ours.1.get(index), Some(line), "{tag}: {:#?}", ours.1);
        }
        assert_eq!(ours.1.len(), oracle.1.len(), "{tag}");
        assert!(ours.1.contains(&(96 << 20).to_string()), "{tag}");
        // Older engines mask fewer paths. A masked file is a device of the host's /dev here.
        let paths = |mounts: &BTreeSet<String>| -> BTreeSet<String> {
            mounts
                .iter()
                .map(|it| it.replace("devtmpfs", "tmpfs"))
                .collect()
        };
        let (ours, oracle) = (paths(&ours.0), paths(&oracle.0));
        assert!(ours.is_superset(&oracle), "{tag}: {ours:#?}\n{oracle:#?}");
    }
}

#[test]
fn job_with_processes_is_restricted_and_mounts_single_files() {
    let Some(engine) = engine::start("restricted") else {
        return;
    };
    push_image(&engine, &[("users", json!({}))]);
    let flags = ["-allow_container_volumes=true"];
    let world = containers::world("isolation-restricted", &engine, &flags, &[]);
    let setting = world.path("setting");
    fs::write(&setting, "value\n").unwrap();
    let volume = |inside: &str| {
        let outside = setting.display();
        format!("Volume(host_path='{outside}', container_path='{inside}', mode='RO')")
    };
    let probe = "id -un; cat /etc/new/setting setting; \
                 /opt/setuid /proc/self/status | grep -E \"^(Uid|CapEff|CapBnd|NoNewPrivs|Seccomp):\"";
    let processes = format!(
        "processes=[Process(name='p', cmdline='({probe}) >new; mv new seen; exec sleep 600')]"
    );
    let volumes = [volume("/etc/new/setting"), volume("setting")].join(",");
    let file = job_file(
        &world,
        "own",
        &container(&engine, "users", &volumes),
        &processes,
    );
    let task = running(&world, &file, "own");
    let expected = "nobody\nvalue\nvalue\nUid:\t65534\t65534\t65534\t65534\nCapEff:\t0000000000000000\n\
                    CapBnd:\t00000000a80425fb\nNoNewPrivs:\t1\nSeccomp:\t2\n";
    let seen = "until test -e seen; do sleep 0.1; done; cat seen";
    assert_eq!(exec(&world, &task, seen), expected);
    assert_eq!(exec(&world, &task, probe), expected);
    for (name, inside, reason) in [
        ("directory", "/app", "the volume is a file"),
        ("reserved", "/proc/version", "choose another path"),
    ] {
        let container = container(&engine, "users", &volume(inside));
        let created = create(
            &world,
            &job_file(&world, name, &container, &processes),
            name,
        );
        let failure = last_message(&wait_for_terminal_task(&world, name));
        assert!(failure.contains(reason), "{created}{failure}");
    }
}

#[test]
fn data_keeps_its_owners_and_the_role_keeps_its_files() {
    let Some(engine) = engine::start("owners") else {
        return;
    };
    let entrypoint = "test -e /data/state || { touch /data/state; chown -R app:app /data; }; \
                      exec su app -c 'cat $MESOS_SANDBOX/site/page; exec sleep 600'";
    let images = [
        ("root", script("", entrypoint)),
        ("app", script("app", "exec sleep 600")),
    ];
    push_image(&engine, &images);
    let flags = ["-allow_container_volumes=true"];
    let world = containers::world("isolation-owners", &engine, &flags, &[]);
    for name in ["site", "shared"] {
        fs::create_dir(world.path(name)).unwrap();
    }
    fs::write(world.path("site/page"), "welcome\n").unwrap();
    chown(world.path("shared"), Some(ROLE_ID), Some(ROLE_ID)).unwrap();
    let shared = world.path("shared").display().to_string();
    let volume = format!("Volume(host_path='{shared}', container_path='/shared', mode='RW')");
    let key = "local/nobody/devel/db";
    let start = |tag: &str, processes: &str| {
        drop(world.client(&["job", "killall", "--no-batching", key]));
        let check = "ShellHealthChecker(shell_command='test -w /data')";
        let job = format!(
            "{}, data=[Data('d', path='/data')], files=[Files('site')], service=True, \
             health_check_config=HealthCheckConfig(health_checker=HealthCheckerConfig(shell={check}), \
             initial_interval_secs=60, interval_secs=1, timeout_secs=60)",
            container(&engine, tag, &volume)
        );
        let task = format!("processes=[{processes}]");
        running(&world, &job_file(&world, "db", &job, &task), "db")
    };
    let state = world.path("agent-data/nobody/devel/db/0/d/state");

    let task = start("root", "");
    wait("the page", || {
        client(&world, &["task", "logs", key]).contains("welcome")
    });
    let ranges = fs::read_to_string(world.path("agent-data/.id-ranges")).unwrap();
    let first: u32 = ranges.split(':').nth(1).unwrap().parse().unwrap();
    let map = exec(
        &world,
        &task,
        "xargs </proc/self/uid_map; touch /shared/by-root",
    );
    assert_eq!(map, format!("0 {first} 65536\n"));
    assert_eq!(owner(&state), first + 777);
    assert_eq!(owner(&world.path("shared/by-root")), ROLE_ID);
    // Only the image's root can write there.
    let page = world.path("site/page").display().to_string();
    client(&world, &["task", "cp", &page, &format!("{task}:/app/page")]);
    assert_eq!(exec(&world, &task, "stat -c %u /app/page"), "0\n");
    let id = tasks_with_retries(&world)
        .into_iter()
        .find(|it| job_of(it) == "db");
    let directory = world.path("agent/tasks").join(id_of(&id.unwrap()));
    assert_eq!(owner(&directory.join("sandbox/.logs")), ROLE_ID);
    for private in [&*directory, state.ancestors().nth(2).unwrap()] {
        assert_eq!(private.metadata().unwrap().mode() & 0o7, 0, "{private:?}");
    }

    let owners = "id -u; stat -c %u /data/state /shared/by-root $MESOS_SANDBOX/site/page";
    let task = start("app", "");
    assert_eq!(exec(&world, &task, owners), "777\n".repeat(4));
    let task = start("app", "Process(name='p', cmdline='exec sleep 600')");
    assert_eq!(exec(&world, &task, owners), "65534\n".repeat(4));
    let task = start("app", "");
    assert_eq!(exec(&world, &task, owners), "777\n".repeat(4));
    assert_eq!(owner(&state), first + 777);
}

#[test]
fn image_binds_only_its_declared_privileged_port() {
    let limit = fs::read_to_string("/proc/sys/net/ipv4/ip_unprivileged_port_start");
    if limit.is_ok_and(|it| it.trim() != "1024") {
        return skip("ports below 1024 are not privileged on this host");
    }
    let Some(engine) = engine::start("low-port") else {
        return;
    };
    let mut free = (700..1_000_u16).filter(|it| TcpListener::bind(("127.0.0.1", *it)).is_ok());
    let (declared, other) = (free.next().unwrap(), free.next().unwrap());
    let serve = format!(
        "httpd -p 127.0.0.1:{other} 2>&1; exec su app -c 'exec httpd -f -h /etc -p 127.0.0.1:{declared}'"
    );
    push_image(&engine, &[("web", script("", &serve))]);
    let flag = format!("-allow_privileged_ports=nobody:{declared},nobody:{other}");
    let world = containers::world("isolation-port", &engine, &[&flag], &[]);
    let port = free_port();
    let job = format!(
        "{}, service=True, expose=[Expose('http', {port}, target={declared})]",
        container(&engine, "web", "")
    );
    running(
        &world,
        &job_file(&world, "web", &job, "processes=[]"),
        "web",
    );
    wait("the server", || {
        let response = aurora_harness::world::exchange(port, b"GET /passwd HTTP/1.0\r\n\r\n");
        response.is_ok_and(|it| it.0 == 200)
    });
    let logs = client(&world, &["task", "logs", "local/nobody/devel/web"]);
    assert!(logs.contains("bind: Permission denied"), "{logs}");
}
