//! A real Docker engine and a real registry, with a small image in both.

use crate::world::{free_ports, kill_all_below, wait};
use aurora_base::sha256::Sha256;
use aurora_testkit::skip;
use aurora_testkit::temp_dir;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

/// The busybox applets in the image.
const APPLETS: &[&str] = &[
    "basename", "cat", "chmod", "dirname", "echo", "env", "false", "grep", "id", "kill", "ln",
    "ls", "mkdir", "mount", "mv", "printf", "ps", "rm", "seq", "setsid", "sh", "sleep", "stty",
    "tar", "touch", "true", "tty", "wget",
];

/// Finds a program, also in the sbin directories where Docker may be installed.
fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let usual = ["/usr/sbin", "/sbin"].map(PathBuf::from);
    let mut places = std::env::split_paths(&path).chain(usual);
    places.find_map(|place| Some(place.join(program)).filter(|it| it.is_file()))
}

/// An engine and a registry that are stopped on drop.
pub struct Engine {
    pub dir: PathBuf,
    /// Name and tag of the image in the registry.
    pub image: (String, String),
    /// Port of the same registry with authentication (user `me`, password `secret`).
    pub private: u16,
    network: &'static str,
    daemon: Option<Child>,
    registries: Vec<Child>,
}

/// The htpasswd hash of the password `secret`.
const SECRET: &str = "$2y$05$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a";

/// Returns Podman settings for a host without systemd and with hybrid cgroups, which its default runtime does not
/// support.
fn podman_settings() -> String {
    let runc = find("runc").unwrap();
    format!(
        "[engine]\ncgroup_manager = \"cgroupfs\"\nevents_logger = \"file\"\nruntime = \"runc\"\n\
         [engine.runtimes]\nrunc = [{runc:?}]\n\
         [containers]\nlog_driver = \"k8s-file\"\n\
         default_ulimits = [\"nofile=1024:1024\", \"nproc=4096:4096\"]\n"
    )
}

/// `AURORA_TEST_ENGINE=podman` runs the tests with Podman, which implements Docker's API.
fn is_podman() -> bool {
    std::env::var("AURORA_TEST_ENGINE").is_ok_and(|it| it == "podman")
}

/// Starts the engine and the registry, or skips the test.
pub fn start(name: &str) -> Option<Engine> {
    start_with_network(name, "--bridge=none")
}

/// `network` is the option of `dockerd` that configures its bridge.
pub fn start_with_network(name: &str, network: &'static str) -> Option<Engine> {
    let daemon = if is_podman() { "podman" } else { "dockerd" };
    let programs = [daemon, "docker", "docker-registry", "busybox"];
    let missing: Vec<&str> = programs
        .into_iter()
        .filter(|it| find(it).is_none())
        .collect();
    let reason = if !nix::unistd::Uid::effective().is_root() {
        "needs root".to_owned()
    } else if !missing.is_empty() {
        format!("not installed: {}", missing.join(", "))
    } else {
        // Kept after a failure.
        let dir = temp_dir(&format!("engine-{name}")).keep();
        let [port, private] = free_ports();
        let mut engine = Engine {
            dir,
            image: (format!("127.0.0.1:{port}/tools/box"), "1".to_owned()),
            private,
            network,
            daemon: None,
            registries: Vec::new(),
        };
        engine.start_daemon();
        engine.start_registry(port, "");
        let users = engine.dir.join("users");
        fs::write(&users, format!("me:{SECRET}\n")).unwrap();
        let login = format!(
            "auth: {{htpasswd: {{realm: r, path: {}}}}}\n",
            users.display()
        );
        engine.start_registry(private, &login);
        engine.import(&engine.name());
        engine.docker(&["push", &engine.name()]);
        return Some(engine);
    };
    skip(reason);
    None
}

impl Engine {
    pub fn socket(&self) -> PathBuf {
        self.dir.join("docker.sock")
    }

    /// Returns the full image reference.
    pub fn name(&self) -> String {
        format!("{}:{}", self.image.0, self.image.1)
    }

    fn spawn(&self, program: &str, args: &[String]) -> Child {
        self.spawn_with(program, args, [])
    }

    fn spawn_with<const N: usize>(
        &self,
        program: &str,
        args: &[String],
        variables: [(&str, String); N],
    ) -> Child {
        let mut options = fs::File::options();
        let log = options.create(true).append(true);
        let log = log.open(self.dir.join(format!("{program}.log")));
        Command::new(find(program).unwrap())
            .args(args)
            .env(
                "PATH",
                "/usr/sbin:/usr/bin:/sbin:/bin:".to_owned() + &std::env::var("PATH").unwrap(),
            )
            .envs(variables)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log.unwrap())
            .spawn()
            .unwrap()
    }

    /// Starts or restarts the engine.
    pub fn start_daemon(&mut self) {
        let place = |name: &str| self.dir.join(name).display().to_string();
        if is_podman() {
            let (config, registries) = (place("containers.conf"), place("registries.conf"));
            fs::write(&config, podman_settings()).unwrap();
            let insecure = ["127.0.0.1", "localhost"]
                .map(|host| format!("[[registry]]\nlocation = \"{host}\"\ninsecure = true\n"));
            fs::write(&registries, insecure.concat()).unwrap();
            let args = [
                "--root".to_owned(),
                place("data"),
                "--runroot".to_owned(),
                place("exec"),
                "system".to_owned(),
                "service".to_owned(),
                "--time=0".to_owned(),
                format!("unix://{}", self.socket().display()),
            ];
            let variables = [
                ("CONTAINERS_CONF", config),
                ("CONTAINERS_REGISTRIES_CONF", registries),
            ];
            self.daemon = Some(self.spawn_with("podman", &args, variables));
            return self.wait_for_daemon();
        }
        // Remove stale PID files of a killed engine, since the PIDs may have been reused.
        for name in ["docker.pid", "exec/containerd/containerd.pid"] {
            drop(fs::remove_file(self.dir.join(name)));
        }
        let args = [
            format!("--data-root={}", place("data")),
            format!("--exec-root={}", place("exec")),
            format!("--pidfile={}", place("docker.pid")),
            format!("--host=unix://{}", self.socket().display()),
            "--iptables=false".to_owned(),
            self.network.to_owned(),
        ];
        self.daemon = Some(self.spawn("dockerd", &args));
        self.wait_for_daemon();
    }

    fn wait_for_daemon(&self) {
        wait("the engine", || {
            self.try_docker(&["version"]).status.success()
        });
    }

    /// Kills the engine and waits for it to exit. Its containers keep running.
    pub fn kill_daemon(&mut self) {
        if let Some(mut child) = self.daemon.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    fn start_registry(&mut self, port: u16, login: &str) {
        let config = self.dir.join(format!("registry-{port}.yml"));
        let text = format!(
            "version: 0.1\nlog: {{level: warn}}\nstorage: {{filesystem: {{rootdirectory: {}}}}}\nhttp: {{addr: '127.0.0.1:{port}'}}\n{login}",
            self.dir.join("registry").display()
        );
        fs::write(&config, text).unwrap();
        let args = ["serve".to_owned(), config.display().to_string()];
        let child = self.spawn("docker-registry", &args);
        self.registries.push(child);
        wait("the registry", || {
            let request = b"GET /v2/ HTTP/1.0\r\n\r\n";
            crate::world::exchange(port, request).is_ok()
        });
    }

    /// The port of the registry without authentication.
    pub fn port(&self) -> u16 {
        let (host, _) = self.image.0.split_once('/').unwrap();
        host.split_once(':').unwrap().1.parse().unwrap()
    }

    /// Serves the same images with a self-signed certificate, and returns the port.
    pub fn start_tls_registry(&mut self) -> u16 {
        let args = "req -x509 -newkey rsa:2048 -nodes -subj /CN=other -keyout tls.key -out tls.pem";
        let mut openssl = Command::new("openssl");
        let made = openssl
            .args(args.split(' '))
            .current_dir(&self.dir)
            .output();
        assert!(made.unwrap().status.success());
        let ([port], place) = (free_ports(), |name: &str| {
            self.dir.join(name).display().to_string()
        });
        let variables = [
            ("REGISTRY_HTTP_ADDR", format!("127.0.0.1:{port}")),
            ("REGISTRY_HTTP_TLS_CERTIFICATE", place("tls.pem")),
            ("REGISTRY_HTTP_TLS_KEY", place("tls.key")),
        ];
        let args = [
            "serve".to_owned(),
            place(&format!("registry-{}.yml", self.port())),
        ];
        let child = self.spawn_with("docker-registry", &args, variables);
        self.registries.push(child);
        wait("the registry", || {
            std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
        port
    }

    pub fn stop_registries(&mut self) {
        for mut child in self.registries.drain(..) {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    pub fn try_docker(&self, args: &[&str]) -> Output {
        Command::new(find("docker").unwrap())
            .env("DOCKER_HOST", format!("unix://{}", self.socket().display()))
            .env("DOCKER_CONFIG", &self.dir)
            .args(args)
            .stdin(Stdio::null())
            .output()
            .unwrap()
    }

    /// Runs the `docker` client and returns its output.
    pub fn docker(&self, args: &[&str]) -> String {
        let output = self.try_docker(args);
        let printed = crate::world::text(&output);
        assert!(output.status.success(), "docker {args:?}: {printed}");
        printed.trim().to_owned()
    }

    /// Builds a busybox image. It includes the test binary's shared libraries, which an unpackaged executor needs.
    fn import(&self, name: &str) {
        let root = self.dir.join("root");
        for place in ["bin", "lib", "lib64", "etc", "tmp"] {
            fs::create_dir_all(root.join(place)).unwrap();
        }
        fs::copy(find("busybox").unwrap(), root.join("bin/busybox")).unwrap();
        for applet in APPLETS {
            symlink("busybox", root.join("bin").join(applet)).unwrap();
        }
        let maps = fs::read_to_string("/proc/self/maps").unwrap();
        let libraries = maps
            .lines()
            .filter_map(|line| line.split_whitespace().nth(5));
        let libraries: BTreeSet<&str> = libraries.filter(|it| it.contains(".so")).collect();
        for library in libraries {
            let name = Path::new(library).file_name().unwrap();
            for place in ["lib", "lib64"] {
                fs::copy(library, root.join(place).join(name)).unwrap();
            }
        }
        let archive = self.dir.join("root.tar");
        let mut tar = Command::new("tar");
        tar.arg("-C").arg(&root).arg("-cf").arg(&archive).arg(".");
        assert!(tar.status().unwrap().success());
        let change = [
            "--change",
            "ENV KIND=image",
            "--change",
            "CMD [\"/bin/echo\", \"own words\"]",
        ];
        let archive = archive.display().to_string();
        self.docker(&[&["import"], &change[..], &[&archive, name]].concat());
    }

    /// Adds a blob to the registry and returns its digest.
    fn upload(&self, bytes: &[u8]) -> String {
        let digest = Sha256::of(bytes).hex();
        let post = self.registry_request("POST", "blobs/uploads/", "text/plain", b"");
        let place = post
            .1
            .lines()
            .find_map(|line| line.strip_prefix("Location: "));
        let (_, place) = place.unwrap().split_once("/tools/box/").unwrap();
        let target = format!("{place}&digest=sha256:{digest}");
        let put = self.registry_request("PUT", &target, "application/octet-stream", bytes);
        assert_eq!(put.0, 201, "{}", put.1);
        format!("sha256:{digest}")
    }

    /// Sends a request to the image's repository.
    fn registry_request(
        &self,
        method: &str,
        target: &str,
        kind: &str,
        body: &[u8],
    ) -> (u16, String, Vec<u8>) {
        let (host, _) = self.image.0.split_once('/').unwrap();
        let port = self.port();
        let length = body.len();
        let head = format!(
            "{method} /v2/tools/box/{target} HTTP/1.0\r\nHost: {host}\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\n\r\n"
        );
        crate::world::exchange(port, &[head.as_bytes(), body].concat()).unwrap()
    }

    /// Pushes the same image with a zstd-compressed layer, which this engine cannot produce. Returns its tag.
    pub fn push_zstd(&self) -> &'static str {
        let archive = fs::read(self.dir.join("root.tar")).unwrap();
        let layer = compress_to_vec(archive.as_slice(), CompressionLevel::Fastest);
        let config = br#"{"architecture":"amd64","os":"linux","config":{"Env":["KIND=image"]}}"#;
        self.push("zstd", config, "layer.v1.tar+zstd", &[&layer]);
        "zstd"
    }

    /// Pushes the image with an additional uncompressed layer and its own configuration.
    pub fn push_with_layer(&self, tag: &str, layer: &[u8], config: &Value) {
        self.push_with_layers(tag, &[layer], config);
    }

    /// Like [`Self::push_with_layer`], the lowest layer first.
    pub fn push_with_layers(&self, tag: &str, layers: &[&[u8]], config: &Value) {
        let base = fs::read(self.dir.join("root.tar")).unwrap();
        let layers = [&[base.as_slice()], layers].concat();
        let digests = layers
            .iter()
            .map(|it| format!("sha256:{}", Sha256::of(it).hex()));
        let digests: Vec<_> = digests.collect();
        let rootfs = json!({"type": "layers", "diff_ids": digests});
        let config =
            json!({"architecture": "amd64", "os": "linux", "config": config, "rootfs": rootfs});
        self.push(tag, config.to_string().as_bytes(), "layer.v1.tar", &layers);
    }

    fn push(&self, tag: &str, config: &[u8], layer_kind: &str, layers: &[&[u8]]) {
        let part = |kind: &str, bytes: &[u8]| {
            let (digest, size) = (self.upload(bytes), bytes.len());
            let kind = format!("application/vnd.oci.image.{kind}");
            format!(r#"{{"mediaType": "{kind}", "digest": "{digest}", "size": {size}}}"#)
        };
        let layers: Vec<_> = layers.iter().map(|it| part(layer_kind, it)).collect();
        let kind = "application/vnd.oci.image.manifest.v1+json";
        let manifest = format!(
            r#"{{"schemaVersion": 2, "mediaType": "{kind}", "config": {}, "layers": [{}]}}"#,
            part("config.v1+json", config),
            layers.join(",")
        );
        let put = self.registry_request(
            "PUT",
            &format!("manifests/{tag}"),
            kind,
            manifest.as_bytes(),
        );
        assert_eq!(put.0, 201, "{}", String::from_utf8_lossy(&put.2));
    }

    /// Pushes these images of `tests/images` to the registry, and returns their common prefix: an image is
    /// `PREFIX/NAME:latest`. Skips the test if the images have not been built.
    pub fn push_real_images(&self, names: &[&str]) -> Option<String> {
        let root = aurora_testkit::repository();
        let layout = std::env::var_os("AURORA_TEST_IMAGES");
        let layout = layout.map_or_else(|| root.join("target/tests/images"), PathBuf::from);
        if !layout.join("index.json").exists() {
            skip("no test images: run python3 tests/images/build.py");
            return None;
        }
        let (registry, _) = self.image.0.split_once('/').unwrap();
        let mut push = Command::new("python3");
        push.arg("-B").arg(root.join("tests/images/push.py"));
        let output = push.arg(registry).args(names).output().unwrap();
        assert!(output.status.success(), "{}", crate::world::text(&output));
        Some(format!("{registry}/library"))
    }

    /// Moves the image's tag to another image.
    pub fn move_tag(&self) {
        let archive = self.dir.join("root.tar").display().to_string();
        let change = "--change=ENV KIND=another";
        self.docker(&["import", change, &archive, &self.name()]);
        self.docker(&["push", &self.name()]);
    }

    /// Returns the names of all containers, running or not.
    pub fn containers(&self) -> Vec<String> {
        let output = self.docker(&["ps", "--all", "--format", "{{.Names}}"]);
        output.lines().map(str::to_owned).collect()
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        if self.daemon.is_some() && !std::thread::panicking() {
            for name in self.containers() {
                drop(self.try_docker(&["rm", "--force", &name]));
            }
        }
        for mut child in self
            .daemon
            .take()
            .into_iter()
            .chain(self.registries.drain(..))
        {
            // SIGTERM lets the engine remove its mounts.
            let pid = nix::unistd::Pid::from_raw(i32::try_from(child.id()).unwrap());
            nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM).unwrap_or_default();
            drop(child.wait());
        }
        kill_all_below(&self.dir);
        let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let places = mounts.lines().filter_map(|line| line.split(' ').nth(1));
        for place in places.filter(|it| Path::new(it).starts_with(&self.dir)) {
            let flags = nix::mount::MntFlags::MNT_DETACH;
            nix::mount::umount2(place, flags).unwrap_or_default();
        }
        if !std::thread::panicking() {
            drop(fs::remove_dir_all(&self.dir));
        }
    }
}
