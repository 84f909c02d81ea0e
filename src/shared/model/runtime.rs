//! The runtime settings of a task: environment, secrets, files, data directories and exposed ports.

use super::backup::{Backup, Incoming};
use super::bundle::Bundle;
use super::data_directory::{DataDirectory, DataLink};
use super::image_process::ImageProcess;
use super::job_build::Build;
use aurora_base::{tagged_enum, tagged_newtype, tagged_struct};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;
use std::time::Duration;

/// The job fields that Apache Aurora does not have. Empty for a job that uses none of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct RuntimeConfig {
    /// Environment variables. Values may contain the same references as a command line.
    pub env: BTreeMap<String, String>,
    /// Environment variables whose values are secrets.
    pub secrets: BTreeMap<String, SecretRef>,
    /// Archives that are unpacked into the working directory, in order. See [`Bundle::uploads`].
    pub files: Vec<Bundle>,
    /// Persistent directories of each instance.
    pub data: Vec<DataDirectory>,
    /// Ports that every host forwards to ready instances.
    pub expose: Vec<ExposedPort>,
    /// Maximum run time, after which the task fails; 0 means unlimited.
    pub timeout_secs: u32,
    /// Whether a process in the executor data has a `stop_signal`.
    pub has_stop_signal: bool,
    /// Set if the job has an image and no processes.
    pub image_process: Option<ImageProcess>,
    /// Time from the stop signal to SIGKILL; 0 means the default.
    pub stop_timeout_secs: u32,
    /// The network of a task with an image. Without a value it is the host's.
    pub network: Option<Network>,
    /// Whether the service has one instance on every host that satisfies its constraints, instead of a fixed number.
    pub is_per_host: bool,
    /// The resources that are only reserved, not limited.
    pub burst: Burst,
    /// Whether setuid programs and file capabilities grant no privileges.
    pub has_no_new_privileges: bool,
    /// Installs dependencies, once per host.
    pub build: Option<Build>,
    /// The secrets that `{{secret[NAME]}}` or a secret file refers to, sorted by name.
    pub named_secrets: Vec<SecretRef>,
    /// Private files in memory.
    pub secret_files: Vec<SecretFile>,
    /// Set by the scheduler for a task that serves one command of a client.
    pub temporary: Option<Temporary>,
    /// Instead of `build`: steps that run on one host, and whose results form the sandbox together with the uploads.
    pub build_steps: Vec<Build>,
    /// Set by `aurora deploy --rebuild`, and inherited by later versions. Only results with the same ID are reused.
    pub rebuild_id: u64,
    /// Set if a task without an image sees only the system and its own files.
    pub isolation: Option<Isolation>,
    /// Applies only to a private network.
    pub blocked: BlockedTraffic,
    pub backup: Option<Box<Backup>>,
    /// The names of the directories with `backup=False`.
    pub expendable_data: Vec<String>,
    /// The names under which the [edge](crate::edge) serves [`Self::domain_port`].
    pub domains: BTreeSet<String>,
    /// Paths in the sandbox or the image whose loss needs no warning.
    pub disposable: Vec<String>,
    /// Whether the working directory and `HOME` are separate subdirectories of the sandbox, apart from the logs.
    pub has_clean_workdir: bool,
    /// Whether the host closes every other TCP port that the task listens on. The scheduler sets it for each isolated
    /// task that is submitted. It is no part of the API, and is by itself no reason for an update.
    pub closes_other_ports: bool,
}

/// The exceptions of an isolated task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Isolation {
    /// Absolute paths of the host that the task sees too.
    pub paths: Vec<String>,
}

impl Isolation {
    /// What installed programs need. `/etc/resolv.conf` is last, because its target may be in one of the others.
    pub const SYSTEM: &[&str] = &[
        "/usr",
        "/etc",
        "/opt",
        "/bin",
        "/sbin",
        "/lib",
        "/lib32",
        "/lib64",
        "/gnu/store",
        "/nix/store",
        "/var/cache/fontconfig",
        "/var/cache/postgresql/dicts",
        "/var/lib/ca-certificates",
        "/var/lib/gems",
        "/var/lib/ghostscript",
        "/var/lib/sss/mc",
        "/var/lib/sss/pipes",
        "/var/lib/texmf",
        "/run/NetworkManager",
        "/run/netconfig",
        "/run/nslcd",
        "/run/resolvconf",
        "/run/systemd/resolve",
        "/etc/resolv.conf",
    ];

    /// Whether a task with these `paths` sees a path, symlinks aside.
    pub fn shows(&self, path: &Path) -> bool {
        let listed = self.paths.iter().map(String::as_str);
        listed
            .chain(Self::SYSTEM.iter().copied())
            .any(|it| path.starts_with(it))
    }

    /// Whether a path belongs to the host's mail server, which accepts mail only through a setuid or setgid program.
    pub fn is_mail_queue(path: &Path) -> bool {
        const MAIL_SERVERS: [&str; 8] = [
            "clientmqueue",
            "dma",
            "exim",
            "mqueue",
            "nullmailer",
            "postfix",
            "sendmail",
            "smtpd",
        ];
        let parents = ["/var/lib", "/var/log", "/var/spool"];
        let Some(rest) = parents.iter().find_map(|it| path.strip_prefix(it).ok()) else {
            return false;
        };
        let name = rest.iter().next().unwrap_or_default().to_string_lossy();
        let name = name.trim_end_matches(['4']).trim_end_matches("-client");
        MAIL_SERVERS.contains(&name)
    }

    /// Whether a path is a usual home, or has the keys or the session of a user, or programs that its login runs.
    pub fn is_personal(path: &Path) -> bool {
        let is_home = |it: &Path| {
            it == Path::new("/root") || it.starts_with("/home") && it.iter().count() <= 3
        };
        let in_home = path
            .ancestors()
            .find(|it| is_home(it))
            .and_then(|it| path.strip_prefix(it).ok());
        let sessions = ["/run/user", "/var/run/user"].map(Path::new);
        in_home.is_some_and(|it| {
            ["", "bin", ".config", ".local", ".local/bin"]
                .map(Path::new)
                .contains(&it)
        }) || sessions
            .iter()
            .any(|it| path.starts_with(it) || it.starts_with(path))
            || path.iter().any(|it| it == ".ssh")
    }
}

/// The outbound traffic that a private network does not pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct BlockedTraffic {
    /// To the host's addresses, except for name servers and exposed ports.
    pub host: bool,
    pub link_local: bool,
}

impl BlockedTraffic {
    /// The values of `network_allow` in a job file, in the order of the fields.
    pub const NAMES: [&str; 2] = ["host", "link-local"];

    pub fn is_empty(self) -> bool {
        self == Self::default()
    }
}

/// The resources of which a task may use more than it reserves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Burst {
    pub cpu: bool,
    pub ram: bool,
    pub disk: bool,
}

/// A file with the value of a secret.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SecretFile {
    /// One of [`RuntimeConfig::named_secrets`].
    pub name: String,
    /// Relative to the working directory or to `~/`, or absolute in an image.
    pub path: String,
    /// The environment variable that gets the file's absolute path.
    pub variable: Option<String>,
}

/// Marks a task that has the configuration of a job, but runs none of its processes and is not one of its instances.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Temporary {
    /// The name of that job, in the same role and environment.
    pub of: String,
    /// Set for a build or a probe. Read [`RuntimeConfig::kind`] instead.
    pub is_build: bool,
    /// That job's fixed ports. The task does not reserve them, but its command may listen there.
    pub targets: Vec<u16>,
    pub incoming: Option<Box<Incoming>>,
}

/// The network that a task uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Network {
    Host,
    /// Its own, in which only exposed ports are reachable.
    Private,
}

impl Network {
    /// The name in job files and the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Host => "host",
            Self::Private => "private",
        }
    }

    /// The inverse of [`Network::name`].
    pub fn parse(name: &str) -> Option<Self> {
        let mut all = [Self::Host, Self::Private].into_iter();
        all.find(|it| it.name() == name)
    }
}

impl RuntimeConfig {
    /// The value of `instances` in a job file that sets [`Self::is_per_host`].
    pub const PER_HOST: &str = "per-host";

    /// Bounds how long one task can delay an update or a drain.
    pub const STOP_TIMEOUT_SECS_MAX: u32 = 86_400;

    /// Time from the stop signal to SIGKILL, unless the job has a `stop_timeout_secs`.
    pub const DEFAULT_STOP_TIMEOUT: Duration = Duration::from_secs(60);

    /// The valid values of a process's `stop_signal`.
    pub const STOP_SIGNALS: [&str; 10] = [
        "TERM", "INT", "QUIT", "HUP", "USR1", "USR2", "WINCH", "ABRT", "PWR", "KILL",
    ];

    /// Whether the job uses none of these fields.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The job's build, or its steps.
    pub fn builds(&self) -> impl Iterator<Item = &Build> + Clone {
        self.build.iter().chain(&self.build_steps)
    }

    pub fn has_build(&self) -> bool {
        self.builds().next().is_some()
    }

    /// Whether the sandbox consists of layers, and has the same path in all tasks and steps.
    pub fn has_build_steps(&self) -> bool {
        !self.build_steps.is_empty()
    }

    /// Whether hosts may keep results of builds or unpacked uploads for the job.
    pub fn uses_build_store(&self) -> bool {
        self.has_build() || self.has_clean_workdir && !self.files.is_empty()
    }

    pub fn is_isolated(&self) -> bool {
        self.isolation.is_some()
    }

    /// Whether the task is isolated, or its network blocks some traffic.
    pub fn is_restricted(&self) -> bool {
        self.is_isolated() || self.has_private_network() && !self.blocked.is_empty()
    }

    /// The job's `paths`.
    pub fn host_paths(&self) -> &[String] {
        self.isolation.as_ref().map_or(&[], |it| &it.paths)
    }

    /// Whether the job has a default that only the short form of job files sets. No job of Apache Aurora has such a
    /// default.
    pub fn is_short_form(&self) -> bool {
        self.has_no_new_privileges
            || self.image_process.is_some()
            || self.isolation.is_some()
            || self.burst != Burst::default()
    }

    /// The `files` that the result of the build depends on, which is independent of their times.
    pub fn build_files(&self) -> Vec<Bundle> {
        if !self.build_steps.iter().any(|it| it.sees_upload) {
            return Vec::new();
        }
        let without_time = |bundle: &Bundle| Bundle {
            modified_secs: 0,
            ..bundle.clone()
        };
        self.files.iter().map(without_time).collect()
    }

    /// All uploads that a task needs.
    pub fn bundles(&self) -> impl Iterator<Item = &Bundle> + Clone {
        let inputs = self.builds().flat_map(|it| &it.inputs);
        self.files.iter().chain(inputs)
    }

    /// All secrets that a task needs.
    pub fn secret_refs(&self) -> impl Iterator<Item = &SecretRef> {
        self.secrets.values().chain(&self.named_secrets)
    }

    /// The secrets that the build itself uses.
    pub fn build_secrets(&self) -> Vec<SecretRef> {
        let is_used = |secret: &&SecretRef| self.builds().any(|it| it.uses(secret));
        self.named_secrets.iter().filter(is_used).cloned().collect()
    }

    /// Whether a task needs any secret.
    pub fn has_secrets(&self) -> bool {
        self.secret_refs().next().is_some()
    }

    /// The names of the directories that the job owns.
    pub fn own_data(&self) -> impl Iterator<Item = &String> {
        self.data
            .iter()
            .filter(|it| it.of.is_none())
            .map(|it| &it.name)
    }

    /// Whether the job owns a directory, and does not say that it can be lost.
    pub fn needs_data(&self, name: &String) -> bool {
        self.own_data().any(|it| it == name) && !self.expendable_data.contains(name)
    }

    /// The directories of other jobs, as the owner's name and the directory's name.
    pub fn shared_data(&self) -> impl Iterator<Item = (&String, &String)> {
        self.data
            .iter()
            .filter_map(|it| Some((it.of.as_ref()?, &it.name)))
    }

    /// The paths in the working directory that lead into data directories, each with the name of its directory.
    pub fn data_links(&self) -> impl Iterator<Item = (&String, &DataLink)> {
        let inner = self.data.iter().filter(|it| !it.is_workdir());
        inner.filter_map(|it| Some((&it.name, it.link.as_ref()?)))
    }

    /// The data directory that holds the working directory and `HOME`, if they are kept.
    pub fn kept_workdir(&self) -> Option<&DataDirectory> {
        self.data.iter().find(|it| it.is_workdir())
    }

    /// The job's own directories that start with the files at their path, each with its name.
    pub fn seeded_data(&self) -> impl Iterator<Item = (&String, &DataLink)> {
        // Without a clean working directory, every directory starts empty.
        let is_seeded = |it: &&DataDirectory| self.has_clean_workdir && it.of.is_none();
        let own = self.data.iter().filter(is_seeded);
        own.filter_map(|it| Some((&it.name, it.link.as_ref()?)))
    }

    /// Whether the job declares that a path may be lost with its task.
    pub fn is_disposable(&self, path: &Path) -> bool {
        let in_home = path.strip_prefix(crate::workdir::TILDE).unwrap_or(path);
        let mut all = self.disposable.iter();
        all.any(|it| path.starts_with(it) || in_home.starts_with(it))
    }

    /// The directory that the job backs up, as the owner's name and the directory's name.
    pub fn backed_up(&self) -> Option<(&String, &String)> {
        self.backup.as_ref().and(self.shared_data().next())
    }

    /// The name of the secret with the repository of a backup job.
    pub fn repository_secret(&self) -> Option<&String> {
        self.backup.as_ref()?;
        Some(&self.secrets.get(Backup::VARIABLE)?.name)
    }

    /// The name of the job that [`Self::own_data`] belongs to, for a task of `job`. A run creates them for its parent.
    pub fn data_owner<'a>(&'a self, job: &'a str) -> &'a str {
        self.temporary.as_ref().map_or(job, |it| &it.of)
    }

    /// Whether this is a run that takes the place of its job's first task.
    pub fn creates_data_of_parent(&self) -> bool {
        self.temporary.is_some() && self.own_data().next().is_some()
    }

    pub fn incoming(&self) -> Option<&Incoming> {
        self.temporary.as_ref()?.incoming.as_deref()
    }

    /// The name of the job whose directories the task gets new ones for.
    pub fn incoming_owner(&self) -> Option<&String> {
        let temporary = self.temporary.as_ref().filter(|it| it.incoming.is_some())?;
        Some(self.backed_up().map_or(&temporary.of, |(owner, _)| owner))
    }

    /// Whether the task gets a new directory in place of this one.
    pub fn is_incoming(&self, directory: &DataDirectory) -> bool {
        directory.of.is_some() && directory.of.as_ref() == self.incoming_owner()
    }

    /// The job's `stop_timeout_secs`, or zero. Every timeout that includes the stop of a task is extended by it.
    pub fn stop_timeout(&self) -> Duration {
        Duration::from_secs(self.stop_timeout_secs.into())
    }

    /// Whether the task has a network of its own. None of its ports is then a port of its host.
    pub fn has_private_network(&self) -> bool {
        self.network == Some(Network::Private)
    }

    /// The targets of its exposed ports.
    pub fn targets(&self) -> impl Iterator<Item = u16> + '_ {
        self.expose.iter().filter_map(|it| it.target)
    }

    /// The fixed ports of its host that the task listens on. No other task there may have them.
    pub fn fixed_ports(&self) -> impl Iterator<Item = u16> + '_ {
        self.targets().filter(|_| !self.has_private_network())
    }

    /// Whether the task itself listens on this port of its host, so that clients reach it directly.
    pub fn bypasses_forwarder(&self, exposed: &ExposedPort) -> bool {
        self.fixed_ports().any(|port| port == exposed.port)
    }

    /// The [fixed ports](Self::fixed_ports) of the task's job, also for a temporary task.
    pub fn job_targets(&self) -> Vec<u16> {
        match &self.temporary {
            Some(temporary) => temporary.targets.clone(),
            None => self.fixed_ports().collect(),
        }
    }

    /// Whether a task may itself listen on a port of its host that another version exposes. One with named ports is
    /// assumed to use those, unless its executor's `data` or its environment mentions the number.
    pub fn may_listen_on(&self, port: u16, has_named_ports: bool, data: &str) -> bool {
        let texts = self.env.values().map(String::as_str).chain([data]);
        let mut numbers = texts.flat_map(|it| it.split(|it: char| !it.is_ascii_digit()));
        let (number, is_exposed) = (
            port.to_string(),
            self.expose.iter().any(|it| it.port == port),
        );
        !self.has_private_network()
            && (!has_named_ports || !is_exposed && numbers.any(|it| it == number))
    }

    /// Whether an exposed port has [`ExposedPort::is_http`].
    pub fn has_http_port(&self) -> bool {
        self.expose.iter().any(|it| it.is_http)
    }

    /// The exposed port that gets the requests for the job's domains.
    pub fn site(&self) -> Option<&ExposedPort> {
        self.expose.iter().find(|it| it.speaks_http())
    }

    /// The port number of [`Self::site`].
    pub fn domain_port(&self) -> Option<u16> {
        self.site().map(|it| it.port)
    }

    /// Returns a human-readable description of each setting, keyed by a name such as `env[HOME]`.
    pub fn describe(&self) -> Vec<(String, String)> {
        let mut all = Vec::new();
        let mut add = |field: &str, name: &str, text| all.push((format!("{field}[{name}]"), text));
        for (variable, value) in &self.env {
            add("env", variable, value.clone());
        }
        for (variable, secret) in &self.secrets {
            add("env", variable, secret.describe());
        }
        for secret in &self.named_secrets {
            add("secret", &secret.name, secret.describe());
        }
        for it in &self.secret_files {
            add("files", &it.path, format!("secret {}", it.name));
            if let Some(variable) = &it.variable {
                add("env", variable, format!("path of {}", it.path));
            }
        }
        for parts in Bundle::uploads(&self.files) {
            let path = parts[0].to.as_ref().unwrap_or(&parts[0].path);
            add("files", path, Bundle::describe(parts));
        }
        let Burst { cpu, ram, disk } = self.burst;
        for (name, _) in [("cpu", cpu), ("ram", ram), ("disk", disk)]
            .iter()
            .filter(|it| it.1)
        {
            add("limit", name, "none".to_owned());
        }
        for it in &self.data {
            add("data", &it.name, it.describe());
        }
        for path in &self.disposable {
            add("disposable", path, "true".to_owned());
        }
        for it in &self.expose {
            let mut parts = vec![format!("port {}", it.port)];
            parts.extend(it.target.map(|port| format!("target {port}")));
            parts.push(if it.is_public { "public" } else { "loopback" }.to_owned());
            parts.extend(it.users.iter().map(|user| format!("user {user}")));
            parts.extend(it.is_http.then(|| "HTTP".to_owned()));
            parts.extend(it.check.as_ref().map(|path| format!("check {path}")));
            parts.extend(it.uses_proxy_protocol.then(|| "PROXY protocol".to_owned()));
            parts.push(format!("drain {}s", it.drain_secs));
            add("expose", &it.name, parts.join(", "));
        }
        let timeouts = [
            ("timeout_secs", self.timeout_secs),
            ("stop_timeout_secs", self.stop_timeout_secs),
        ];
        let timeouts = timeouts.into_iter().filter(|(_, secs)| *secs > 0);
        all.extend(timeouts.map(|(name, secs)| (name.to_owned(), secs.to_string())));
        all.extend(
            self.network
                .map(|it| ("network".to_owned(), it.name().to_owned())),
        );
        let per_host = || ("instances".to_owned(), Self::PER_HOST.to_owned());
        all.extend(self.is_per_host.then(per_host));
        all.extend(self.image_process.iter().flat_map(ImageProcess::describe));
        all.extend(self.build.iter().flat_map(|it| it.describe("build")));
        for (at, step) in self.build_steps.iter().enumerate() {
            all.extend(step.describe(&format!("build[{at}]")));
        }
        if self.rebuild_id != 0 {
            all.push(("rebuild".to_owned(), format!("{:x}", self.rebuild_id)));
        }
        all.extend(self.describe_protection());
        all
    }

    fn describe_protection(&self) -> Vec<(String, String)> {
        let flags = [
            (self.has_no_new_privileges, "setuid", "false"),
            (self.is_isolated(), "isolate", "true"),
            (self.has_clean_workdir, "clean_workdir", "true"),
            (self.blocked.host, "network_allow[host]", "false"),
            (
                self.blocked.link_local,
                "network_allow[link-local]",
                "false",
            ),
        ];
        let flags = flags.into_iter().filter(|(is_set, ..)| *is_set);
        let mut all =
            Vec::from_iter(flags.map(|(_, name, value)| (name.to_owned(), value.to_owned())));
        for path in self.host_paths() {
            all.push((format!("paths[{path}]"), "visible".to_owned()));
        }
        for name in &self.domains {
            all.push((format!("domain[{name}]"), "public, HTTPS".to_owned()));
        }
        all.extend(self.backup.iter().flat_map(|it| it.describe()));
        for name in &self.expendable_data {
            all.push((format!("backup[{name}]"), "false".to_owned()));
        }
        all
    }
}

/// One version of a secret in the job's role and environment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SecretRef {
    pub name: String,
    /// Starts at 1. The scheduler sets it to the current version whenever a job is submitted.
    pub version: u64,
}

impl SecretRef {
    fn describe(&self) -> String {
        match self.version {
            0 => format!("secret {}", self.name),
            version => format!("secret {}, version {version}", self.name),
        }
    }
}

/// The plaintext of a secret. `Debug` redacts it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SecretValue(pub Vec<u8>);

impl fmt::Debug for SecretValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(aurora_base::secret::HIDDEN)
    }
}

/// A fixed TCP port that every host forwards to a named port of the job's ready instances.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ExposedPort {
    /// The task's named port.
    pub name: String,
    /// The port that hosts listen on.
    pub port: u16,
    /// Whether hosts listen on all addresses instead of loopback.
    pub is_public: bool,
    /// An HTTP path that returns 2xx when the instance is ready. Without it, a successful TCP connection suffices.
    pub check: Option<String>,
    /// Whether connections to instances begin with a PROXY protocol header.
    pub uses_proxy_protocol: bool,
    /// How long a stopping instance may keep its connections before it gets the stop signal.
    pub drain_secs: u32,
    /// The fixed number of the task's named port. Without it, the scheduler assigns one.
    pub target: Option<u16>,
    /// Whether the port speaks HTTP/1. Without `check`, a new task is then ready once `/` answers.
    pub is_http: bool,
    /// The users that may connect to a [restricted](Self::is_restricted) port, besides the job's role and root.
    pub users: Vec<String>,
}

impl ExposedPort {
    const DEFAULT_DRAIN_SECS: u32 = 10;

    /// Formats the port as a job file's `Expose(...)`, for advice that changes one field.
    pub fn to_job_file(&self) -> String {
        let mut fields = vec![format!("'{}', {}", self.name, self.port)];
        fields.extend(self.target.map(|it| format!("target={it}")));
        match &self.check {
            Some(check) => fields.push(format!("check={check:?}")),
            None if self.is_http => fields.push("http=True".to_owned()),
            // A job file would infer the protocol from the port name `http`.
            None if self.name == "http" => fields.push("http=False".to_owned()),
            None => {}
        }
        if self.is_public {
            fields.push("public=True".to_owned());
        }
        if !self.users.is_empty() {
            fields.push(format!("users=['{}']", self.users.join("', '")));
        }
        if self.uses_proxy_protocol {
            fields.push("proxy_protocol=True".to_owned());
        }
        if self.drain_secs != Self::DEFAULT_DRAIN_SECS {
            fields.push(format!("drain_secs={}", self.drain_secs));
        }
        format!("Expose({})", fields.join(", "))
    }

    /// Whether forwarders may read its requests and responses.
    pub fn speaks_http(&self) -> bool {
        self.is_http || self.check.is_some()
    }

    /// Whether only the job's role, root and [`Self::users`] may connect. An HTTP port is open to proxies of any user.
    pub fn is_restricted(&self) -> bool {
        // IANA has assigned these numbers to HTTP. The name `http` proves nothing: messages suggest it for any port.
        let is_site = self.users.is_empty() && matches!(self.target, Some(80 | 443 | 8080));
        !self.is_public && !self.speaks_http() && !is_site
    }

    /// Whether the task listens on a fixed port that clients are not told, so that they need the forwarder.
    pub fn has_hidden_target(&self) -> bool {
        self.target.is_some_and(|it| it != self.port)
    }

    /// Whether a download or an upload may delay the stop of its task. A job that sets `drain_secs` has chosen a limit.
    pub fn may_finish_transfers(&self) -> bool {
        self.speaks_http() && self.drain_secs == Self::DEFAULT_DRAIN_SECS
    }
}

/// What happens to the forwarded connections of a task that is being stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopMode {
    /// The task's replacement is serving, so the stop waits for transfers that are making progress.
    FinishTransfers,
    /// The task's replacement is waiting for the stop, so idle connections and streams are closed after the drain.
    CloseConnections,
}

impl StopMode {
    /// How long transfers can delay a stop.
    pub const TRANSFERS_MAX: Duration = Duration::from_secs(300);
}

tagged_newtype!(SecretValue);
tagged_enum!(Network { 0 Host, 1 Private });
tagged_enum!(StopMode { 0 FinishTransfers, 1 CloseConnections });
tagged_struct! {
    RuntimeConfig optional {
        0 env, 1 secrets, 2 files, 3 data, 4 expose, 5 timeout_secs, 6 has_stop_signal, 7 image_process since 5,
        8 stop_timeout_secs since 6, 9 network since 6, 10 is_per_host since 6, 11 burst since 6,
        12 has_no_new_privileges since 6, 13 build since 6, 14 named_secrets since 6, 15 secret_files since 6,
        16 temporary since 6, 17 build_steps since 7, 18 rebuild_id since 7, 19 isolation since 7,
        20 blocked since 7, 21 backup since 7, 22 expendable_data since 7, 23 domains since 7,
        24 disposable since 8, 25 has_clean_workdir since 9, 26 closes_other_ports since 10,
    }
    Isolation optional { 0 paths }
    BlockedTraffic optional { 0 host, 1 link_local }
    Burst optional { 0 cpu, 1 ram, 2 disk }
    SecretFile { 0 name, 1 path, 2 variable }
    Temporary { 0 of, 1 is_build, 2 targets since 7, 3 incoming since 7 }
    SecretRef { 0 name, 1 version }
    ExposedPort {
        0 name, 1 port, 2 is_public, 3 check, 4 uses_proxy_protocol, 5 drain_secs, 6 target since 5,
        7 is_http since 7, 8 users since 10,
    }
}
