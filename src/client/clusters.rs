//! Cluster definitions from `clusters.json`.

use super::context::Settings;
use super::transport::learned::Learned;
use super::transport::tunnel;
use super::transport::tunnel::Destination;
use super::transport::zookeeper;
use aurora_base::address::{HostPort, UrlParts};
use aurora_base::config_file::{self, Json};
use aurora_base::secret::hide;
use aurora_zookeeper::Ensemble;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use thiserror::Error;

/// The default `-http_port`, used for web UI links of an `ssh://` cluster without a `proxy_url`.
const HTTP_PORT: u16 = 8081;
/// The file that `aurora host join` generates, relative to the system-wide cluster file.
const JOINED_FILE: &str = "joined/clusters.json";
/// The scheduler address in the packaged cluster file.
const PACKAGED_URI: &str = "http://127.0.0.1:8081";
/// The cluster of a new installation.
const LOCAL: &str = "local";
/// Its alias, for upstream's documented commands. The packaged file has it as a full entry, which other clients need.
const EXAMPLE: &str = "example";

/// An invalid cluster file or an unknown cluster.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ClusterError {
    /// A file exists but cannot be read.
    #[error("cannot read cluster file {}: {reason}", .path.display())]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// The OS error.
        reason: String,
    },
    /// A file is not a valid cluster file.
    #[error("cluster file {}: {reason}", .path.display())]
    Malformed {
        /// Path of the file.
        path: PathBuf,
        /// Description and location of the error.
        reason: String,
    },
    /// No cluster has this name.
    #[error("unknown cluster '{name}'; {known}")]
    Unknown {
        /// The requested name.
        name: String,
        /// Description of the known clusters.
        known: String,
    },
    /// A property of a cluster is missing or has the wrong type.
    #[error("cluster '{name}': {reason}")]
    Property {
        name: String,
        /// Description of the error.
        reason: String,
    },
}

/// A cluster and its properties.
#[derive(Clone, Debug, PartialEq)]
pub struct Cluster {
    pub name: String,
    /// All properties in the file, including unknown ones.
    pub properties: Map<String, Value>,
    /// File and line of the definition.
    location: String,
    /// Replaces a `scheduler_uri` that the packages or `aurora host join` have set.
    learned_uri: Option<String>,
}

impl Cluster {
    /// Returns a string property.
    ///
    /// # Errors
    ///
    /// Fails if the property is not a string.
    pub fn text(&self, property: &str) -> Result<Option<&str>, ClusterError> {
        match self.properties.get(property) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(other) => {
                Err(self.property_error(format!("{property} must be a string, not {other}")))
            }
        }
    }

    /// Returns the scheduler URI with a trailing slash. Multiple URIs are comma-separated, and any of them may be the
    /// leader.
    ///
    /// # Errors
    ///
    /// Fails if there is no valid `scheduler_uri`.
    pub(crate) fn scheduler_uri(&self) -> Result<String, ClusterError> {
        let auth = self.text("auth_mechanism")?.unwrap_or("UNAUTHENTICATED");
        if !["UNAUTHENTICATED", "KERBEROS"].contains(&auth) {
            let reason = format!("auth_mechanism {auth} is neither UNAUTHENTICATED nor KERBEROS");
            return Err(self.property_error(reason));
        }
        if let Some(servers) = self.text("zk")? {
            return self.zookeeper(servers);
        }
        let Some(uri) = self.text("scheduler_uri")? else {
            return Err(self.property_error("neither scheduler_uri nor zk is set".to_owned()));
        };
        let uri = self.learned_uri.as_deref().unwrap_or(uri);
        let mut uris = Vec::new();
        let is_ssh = uri
            .split(',')
            .any(|it| it.trim().starts_with(tunnel::SCHEME));
        for uri in uri.split(',').map(str::trim) {
            if is_ssh {
                let invalid =
                    |why| self.property_error(format!("scheduler_uri '{}' {why}", hide(uri)));
                Destination::parse(uri).map_err(invalid)?;
            } else if !uri.starts_with("http://") && !uri.starts_with("https://") {
                let shown = hide(uri);
                let reason =
                    format!("scheduler_uri '{shown}' must start with http://, https:// or ssh://");
                return Err(self.property_error(reason));
            }
            if has_invalid_port(uri) {
                let reason = format!(
                    "the port in scheduler_uri '{}' is not a number from 1 to 65535",
                    hide(uri)
                );
                return Err(self.property_error(reason));
            }
            uris.push(format!("{}/", uri.trim_end_matches('/')));
        }
        Ok(uris.join(","))
    }

    /// Returns the ZooKeeper location of the leader, as `zk://host:port,host:port/path`.
    fn zookeeper(&self, servers: &str) -> Result<String, ClusterError> {
        let port = match self.properties.get("zk_port") {
            None | Some(Value::Null) => 2181,
            Some(port) => {
                let port = port.as_u64().and_then(|port| u16::try_from(port).ok());
                port.ok_or_else(|| self.property_error("zk_port must be a port number".to_owned()))?
            }
        };
        let path = self.text("scheduler_zk_path")?;
        let path =
            path.ok_or_else(|| self.property_error("zk requires scheduler_zk_path".to_owned()))?;
        let property_error =
            |(name, expected)| self.property_error(format!("{name}: expected {expected}"));
        let with_port = |server: &str| match HostPort::parse(server.trim()) {
            Some(HostPort { host, port: None }) => HostPort::new(host, port).to_string(),
            _ => server.to_owned(),
        };
        let servers: Vec<String> = servers.split(',').map(with_port).collect();
        let ensemble = Ensemble::parse(&servers.join(","));
        let ensemble = ensemble.map_err(|expected| property_error(("zk", expected)))?;
        let found = ensemble.below(path);
        let found = found.map_err(|expected| property_error(("scheduler_zk_path", expected)))?;
        Ok(format!("{}{found}", zookeeper::SCHEME))
    }

    /// Returns `settings` overridden by this cluster's `ca_file` and `auth_mechanism`.
    ///
    /// # Errors
    ///
    /// Fails if either is not a string.
    pub fn settings(&self, settings: &Settings) -> Result<Settings, ClusterError> {
        let own = self.text("ca_file")?.map(PathBuf::from);
        let uri = self.text("scheduler_uri").ok().flatten();
        Ok(Settings {
            ca_bundle: own.or_else(|| settings.ca_bundle.clone()),
            scheduler_uri: uri.map(str::to_owned),
            netrc_alias: uri.is_none().then(|| format!("aurora:{}", self.name)),
            is_kerberos: self.text("auth_mechanism")? == Some("KERBEROS"),
            ..settings.clone()
        })
    }

    /// Returns the URL of the web UI with a trailing slash.
    ///
    /// # Errors
    ///
    /// See [`Cluster::scheduler_uri`].
    pub(crate) fn display_uri(&self) -> Result<String, ClusterError> {
        match self.text("proxy_url")? {
            Some(url) => Ok(format!("{}/", url.trim_end_matches('/'))),
            None => {
                let uris = zookeeper::web_ui_url(self.scheduler_uri()?);
                let first = uris.split(',').next().unwrap_or_default();
                Ok(match Destination::parse(first) {
                    Ok(ssh) => format!("http://{}/", HostPort::new(&ssh.host, HTTP_PORT)),
                    Err(_) => first.to_owned(),
                })
            }
        }
    }

    /// Returns whether the cluster has the address of the packaged default entries.
    fn is_packaged(&self) -> bool {
        self.text("scheduler_uri") == Ok(Some(PACKAGED_URI))
    }

    fn has_address_of(&self, other: &Self) -> bool {
        ["scheduler_uri", "zk", "zk_port", "scheduler_zk_path"]
            .into_iter()
            .all(|key| self.properties.get(key) == other.properties.get(key))
    }

    fn learned(&self) -> Option<Learned> {
        Learned::read(self.text("slave_root").ok()??.as_ref())
    }

    fn property_error(&self, reason: String) -> ClusterError {
        ClusterError::Property {
            name: self.name.clone(),
            reason: format!("{reason} (defined in {})", self.location),
        }
    }
}

/// All clusters, by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clusters {
    known: BTreeMap<String, Cluster>,
    files: Vec<PathBuf>,
}

impl Clusters {
    /// Reads those of `files` that exist. Later files override clusters of the same name.
    ///
    /// # Errors
    ///
    /// Fails if a file is unreadable or invalid.
    pub(crate) fn load(files: &[PathBuf]) -> Result<Self, ClusterError> {
        let mut clusters = Self {
            known: BTreeMap::new(),
            files: files.to_vec(),
        };
        let Some((system, others)) = files.split_first() else {
            return Ok(clusters);
        };
        clusters.read(system)?;
        let aliased = clusters.aliased_by_example();
        clusters.read_joined(&system.with_file_name(JOINED_FILE))?;
        if aliased.is_some() {
            clusters.known.remove(EXAMPLE);
        }
        for path in others {
            clusters.read(path)?;
        }
        if let Some(target) = aliased {
            clusters.add_alias(EXAMPLE, &target);
        }
        Ok(clusters)
    }

    /// Returns the name of the cluster for which `example` is an alias, unless that entry has a setting of its own.
    fn aliased_by_example(&self) -> Option<String> {
        let example = self.known.get(EXAMPLE)?;
        // The operator may have renamed `local`.
        let is_twin = |other: &&Cluster| other.name != EXAMPLE && other.has_address_of(example);
        let target = self.known.get(LOCAL).or_else(|| self.all().find(is_twin))?;
        let packaged = json!({
            "name": EXAMPLE,
            "scheduler_uri": PACKAGED_URI,
            "auth_mechanism": "UNAUTHENTICATED",
            "slave_root": "/var/lib/aurora/agent",
            "slave_run_directory": "latest",
        });
        for (key, value) in &example.properties {
            if packaged.get(key) != Some(value) && target.properties.get(key) != Some(value) {
                return None;
            }
        }
        // An `example` entry without `slave_root` may come from upstream's documentation, and is not an alias.
        let is_from_package = example.properties.contains_key("slave_root");
        is_from_package.then(|| target.name.clone())
    }

    /// Adds a second name for a cluster, unless a cluster has that name.
    fn add_alias(&mut self, name: &str, target: &str) {
        let Some(mut alias) = self.known.get(target).cloned() else {
            return;
        };
        name.clone_into(&mut alias.name);
        alias.properties.insert("name".to_owned(), name.into());
        self.known.entry(name.to_owned()).or_insert(alias);
    }

    fn read(&mut self, path: &Path) -> Result<(), ClusterError> {
        match config_file::read(path) {
            Ok(text) => self.add(path, &text),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(ClusterError::Unreadable {
                path: path.to_owned(),
                reason: error.to_string(),
            }),
        }
    }

    /// Points the packaged default entries at the cluster that this host has joined, and adds that cluster by name.
    /// Entries with any other address were set by the operator and are left unchanged.
    fn read_joined(&mut self, path: &Path) -> Result<(), ClusterError> {
        let mut joined = Self::default();
        joined.read(path)?;
        for own in self.known.values_mut().filter(|it| it.is_packaged()) {
            own.learned_uri = own.learned().and_then(|learned| {
                // The agent may belong to another cluster than the local scheduler.
                let is_member = learned.includes_local_scheduler();
                let uri = learned.update(PACKAGED_URI, is_member);
                uri.filter(|_| {
                    is_member || !super::transport::local::has_trusted_scheduler(PACKAGED_URI)
                })
            });
        }
        // On a scheduler's host, always keep the first address, because it leads to the local socket.
        let is_scheduler = path.with_file_name("scheduler.flags").exists();
        for (name, mut cluster) in joined.known {
            let uri = cluster.text("scheduler_uri").ok().flatten();
            let uri = uri.filter(|it| it.starts_with("http"));
            cluster.learned_uri = uri.and_then(|it| cluster.learned()?.update(it, is_scheduler));
            let settings = cluster.properties.iter().filter(|it| it.0 != "name");
            for own in self.known.values_mut().filter(|it| it.is_packaged()) {
                let settings = settings
                    .clone()
                    .map(|(key, value)| (key.clone(), value.clone()));
                own.properties.extend(settings);
                own.location.clone_from(&cluster.location);
                own.learned_uri.clone_from(&cluster.learned_uri);
            }
            self.known.entry(name).or_insert(cluster);
        }
        Ok(())
    }

    /// Returns the cluster if there is exactly one. Entries that differ only in name count as one cluster, and `local`
    /// stands for all entries with its address. On a host without a scheduler, such as a laptop, the packaged entries
    /// are ignored if there are others.
    pub(crate) fn sole(&self, has_scheduler: impl FnOnce() -> bool) -> Option<&Cluster> {
        let (packaged, mut all): (Vec<_>, Vec<_>) = self.all().partition(|it| it.is_packaged());
        if all.is_empty() || !packaged.is_empty() && has_scheduler() {
            all.extend(packaged);
        }
        let settings = |cluster: &Cluster| {
            let mut properties = cluster.properties.clone();
            properties.remove("name");
            properties
        };
        let first = *all.iter().min_by_key(|it| it.name != LOCAL)?;
        let is_same = |other: &&Cluster| {
            if first.name == LOCAL {
                other.has_address_of(first)
            } else {
                settings(other) == settings(first)
            }
        };
        all.iter().all(is_same).then_some(first)
    }

    fn add(&mut self, path: &Path, text: &str) -> Result<(), ClusterError> {
        let malformed = |reason: String| ClusterError::Malformed {
            path: path.to_owned(),
            reason,
        };
        let json = Json::new(text);
        let invalid = |at: &[&str], reason: &str| malformed(json.error(at, reason).to_string());
        let document = json.parse().map_err(|e| malformed(e.to_string()))?;
        let entries: Vec<(String, Value)> = match document {
            Value::Array(entries) => (0_usize..)
                .map(|index| index.to_string())
                .zip(entries)
                .collect(),
            Value::Object(entries) => entries.into_iter().collect(),
            _ => return Err(invalid(&[], "must be a list of clusters")),
        };
        for (key, entry) in entries {
            let Value::Object(mut properties) = entry else {
                return Err(invalid(
                    &[&key],
                    &format!("a cluster must be an object, not {entry}"),
                ));
            };
            let name = match properties.get("name") {
                Some(Value::String(name)) => name.clone(),
                None => continue,
                Some(other) => {
                    let reason = format!("a cluster's name must be a string, not {other}");
                    return Err(invalid(&[&key, "name"], &reason));
                }
            };
            // A relative path is resolved against the directory of the cluster file.
            if let (Some(Value::String(file)), Some(dir)) =
                (properties.get_mut("ca_file"), path.parent())
            {
                *file = dir.join(&*file).display().to_string();
            }
            let location = format!("{}, line {}", path.display(), json.line(&[&key]));
            let cluster = Cluster {
                name,
                properties,
                location,
                learned_uri: None,
            };
            self.known.insert(cluster.name.clone(), cluster);
        }
        Ok(())
    }

    /// Returns the cluster called `name`.
    ///
    /// # Errors
    ///
    /// Fails if the cluster is unknown. The message lists the known clusters.
    pub(crate) fn get(&self, name: &str) -> Result<&Cluster, ClusterError> {
        self.known.get(name).ok_or_else(|| {
            let known = if self.known.is_empty() {
                let files: Vec<_> = self.files.iter().map(|f| f.display().to_string()).collect();
                format!("no clusters are configured in {}", files.join(" or "))
            } else {
                let names: Vec<_> = self.known.keys().map(String::as_str).collect();
                format!("known clusters: {}", names.join(", "))
            };
            ClusterError::Unknown {
                name: name.to_owned(),
                known,
            }
        })
    }

    /// Returns all clusters, sorted by name.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Cluster> {
        self.known.values()
    }
}

/// Returns whether the port is out of range. The HTTP client would silently use the default port instead.
fn has_invalid_port(uri: &str) -> bool {
    let address = UrlParts::split(uri).host_port();
    address.is_none_or(|it| it.port == Some(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(text: &str) -> Result<Clusters, ClusterError> {
        let mut clusters = Clusters::default();
        clusters.add(Path::new("clusters.json"), text)?;
        Ok(clusters)
    }

    #[test]
    fn documented_example_with_trailing_comma_parses() {
        let text = r#"[{
          "name": "example",
          "scheduler_uri": "http://localhost:55555",
        }]"#;
        let clusters = load(text).unwrap();
        let uri = clusters.get("example").unwrap().scheduler_uri().unwrap();
        assert_eq!(uri, "http://localhost:55555/");
        let odd = r#"{"a": {"name": "x,]", "n": [1, 2, ], "s": "\",}"}, }"#;
        let clusters = load(odd).unwrap();
        assert_eq!(clusters.get("x,]").unwrap().properties["s"], "\",}");
        assert!(load("[,]").is_ok() && load("[1,,2]").is_err());
    }

    #[test]
    fn joined_cluster_replaces_only_the_packaged_address() {
        let temp = aurora_testkit::temp_dir("joined");
        let file = temp.path().join("clusters.json");
        let packaged = include_str!("../../packaging/clusters.json");
        let joined = r#"[{"name": "prod", "scheduler_uri": "http://one:1"}]"#;
        std::fs::create_dir(temp.path().join("joined")).unwrap();
        std::fs::write(temp.path().join(JOINED_FILE), joined).unwrap();
        std::fs::write(&file, packaged.replacen("127.0.0.1", "edited", 1)).unwrap();
        let clusters = Clusters::load(&[file]).unwrap();
        let uri = |name| clusters.get(name).unwrap().scheduler_uri().unwrap();
        let expected = [
            "http://edited:8081/",
            "http://edited:8081/",
            "http://one:1/",
        ];
        assert_eq!(["local", "example", "prod"].map(uri), expected);
    }

    /// Loads the packaged file after `edit`, a generated file and a user's file.
    fn load_edited(edit: impl FnOnce(&mut Value), joined: &str, user: &str) -> Clusters {
        let temp = aurora_testkit::temp_dir("edited");
        let mut system =
            serde_json::from_str(include_str!("../../packaging/clusters.json")).unwrap();
        edit(&mut system);
        let files = ["clusters.json", "user.json"].map(|it| temp.path().join(it));
        std::fs::create_dir(temp.path().join("joined")).unwrap();
        std::fs::write(temp.path().join(JOINED_FILE), joined).unwrap();
        std::fs::write(&files[0], system.to_string()).unwrap();
        std::fs::write(&files[1], user).unwrap();
        Clusters::load(&files).unwrap()
    }

    #[test]
    fn example_follows_every_edit_of_local() {
        for (key, value) in [
            ("docker_registry", "http://registry"),
            ("scheduler_uri", "https://one:8443"),
            ("auth_mechanism", "KERBEROS"),
            ("zk", "one"),
        ] {
            let mut own = json!([{"name": "local", "scheduler_uri": PACKAGED_URI}]);
            own[0][key] = value.into();
            for clusters in [
                load_edited(|system| system[0][key] = value.into(), "[]", "[]"),
                load_edited(|_| (), "[]", &own.to_string()),
            ] {
                assert_eq!(clusters.sole(|| true).unwrap().name, "local", "{key}");
                let example = clusters.get("example").unwrap();
                assert_eq!(example.text(key), Ok(Some(value)));
                assert_eq!(example.text("name"), Ok(Some("example")));
            }
        }
    }

    #[test]
    fn edit_keeps_the_default_of_a_joined_or_renamed_cluster() {
        let add = |system: &mut Value| system[0]["proxy_url"] = "http://proxy".into();
        let joined = r#"[{"name": "prod", "scheduler_uri": "http://one:1"}]"#;
        let clusters = load_edited(add, joined, "[]");
        let sole = clusters.sole(|| true).unwrap();
        assert_eq!(sole.scheduler_uri().unwrap(), "http://one:1/");
        assert_eq!(sole.display_uri().unwrap(), "http://proxy/");

        let rename = |system: &mut Value| {
            add(system);
            system[0]["name"] = "prod".into();
        };
        let clusters = load_edited(rename, "[]", "[]");
        let sole = clusters.sole(|| true).unwrap();
        assert_eq!(sole.display_uri().unwrap(), "http://proxy/");
    }

    #[test]
    fn example_with_its_own_address_is_another_cluster() {
        let own = r#"[{"name": "example", "scheduler_uri": "http://two"}]"#;
        let edit = |system: &mut Value| system[1]["scheduler_uri"] = "http://two".into();
        for clusters in [
            load_edited(edit, "[]", "[]"),
            load_edited(|_| (), "[]", own),
        ] {
            let uri = clusters.get("example").unwrap().scheduler_uri();
            assert_eq!(uri.unwrap(), "http://two/");
            assert_eq!(clusters.sole(|| true), None);
        }
    }

    #[test]
    fn aliases_resolve_to_one_cluster() {
        let packaged = include_str!("../../packaging/clusters.json");
        assert_eq!(
            load(packaged).unwrap().sole(|| false).unwrap().name,
            "local"
        );
    }

    #[test]
    fn packaged_entries_count_only_on_scheduler_hosts() {
        let packaged = include_str!("../../packaging/clusters.json");
        let remote = r#"[{"name": "prod", "scheduler_uri": "ssh://one"},"#;
        let clusters = load(&packaged.replacen('[', remote, 1)).unwrap();
        assert_eq!(clusters.sole(|| true), None);
        assert_eq!(clusters.sole(|| false).unwrap().name, "prod");
    }

    #[test]
    fn cluster_can_list_multiple_schedulers() {
        let clusters =
            load(r#"[{"name": "a", "scheduler_uri": "http://one, https://two/"}]"#).unwrap();
        let cluster = clusters.get("a").unwrap();
        assert_eq!(cluster.scheduler_uri().unwrap(), "http://one/,https://two/");
        assert_eq!(cluster.display_uri().unwrap(), "http://one/");
        let odd = load(r#"[{"name": "a", "scheduler_uri": "http://one,two"}]"#).unwrap();
        assert!(odd.get("a").unwrap().scheduler_uri().is_err());
    }

    #[test]
    fn errors_name_invalid_property() {
        let clusters =
            load(r#"[{"name": "west", "zk": "a"}, {"name": "odd", "zk": 1}, {}]"#).unwrap();
        let error = |name: &str| match clusters.get(name) {
            Ok(cluster) => cluster.scheduler_uri().unwrap_err().to_string(),
            Err(error) => error.to_string(),
        };
        assert_eq!(
            error("east"),
            "unknown cluster 'east'; known clusters: odd, west"
        );
        assert!(error("west").contains("zk requires scheduler_zk_path"));
        assert_eq!(
            error("odd"),
            "cluster 'odd': zk must be a string, not 1 (defined in clusters.json, line 1)"
        );
        let text = load("[{").unwrap_err().to_string();
        assert!(
            text.starts_with("cluster file clusters.json: line 1: EOF"),
            "{text}"
        );
        assert!(load("3").is_err() && load("[3]").is_err());
    }

    #[test]
    fn netrc_entry_with_the_name_of_a_zookeeper_cluster_covers_any_leader() {
        let temp = aurora_testkit::temp_dir("netrc");
        let netrc = temp.path().join("netrc");
        std::fs::write(
            &netrc,
            "machine west login x password y machine aurora:west login a password b",
        )
        .unwrap();
        let settings = Settings {
            netrc: Some(netrc),
            ..Settings::from_env()
        };
        for (property, expected) in [("zk", Some("Basic YTpi")), ("scheduler_uri", None)] {
            let clusters = load(&format!(r#"[{{"name": "west", "{property}": "one"}}]"#)).unwrap();
            let settings = clusters.get("west").unwrap().settings(&settings).unwrap();
            let found = crate::transport::auth::Authentication::for_scheduler(
                &settings,
                "http://two:1/",
                &[],
            );
            assert_eq!(found.header(), expected);
        }
    }

    #[test]
    fn zookeeper_cluster_resolves_to_zk_uri() {
        let uri = |more: &str| {
            let text = format!(r#"[{{"name": "a", "zk": "one, two:99", {more}}}]"#);
            load(&text).unwrap().get("a").unwrap().scheduler_uri()
        };
        let place = uri(r#""scheduler_zk_path": "/aurora/scheduler""#).unwrap();
        assert_eq!(place, "zk://one:2181,two:99/aurora/scheduler");
        let place = uri(r#""scheduler_zk_path": "/a", "zk_port": 7, "scheduler_uri": "http://b""#);
        assert_eq!(place.unwrap(), "zk://one:7,two:99/a");
        assert!(uri(r#""scheduler_zk_path": "a""#).is_err());
        assert!(uri(r#""scheduler_zk_path": "/a", "zk_port": "7""#).is_err());
    }

    #[test]
    fn invalid_port_is_rejected() {
        for (uri, is_right) in [
            ("http://one:8081", true),
            ("http://[::1]:8081/", true),
            ("http://[::1]", true),
            ("http://me:secret@one", true),
            ("http://one:80811", false),
            ("http://one:0", false),
            ("http://one:808l/", false),
        ] {
            let text = serde_json::json!([{ "name": "a", "scheduler_uri": uri }]).to_string();
            let found = load(&text).unwrap().get("a").unwrap().scheduler_uri();
            assert_eq!(found.is_ok(), is_right, "{uri}: {found:?}");
        }
    }

    #[test]
    fn later_entry_overrides_earlier_entry() {
        let mut clusters = load(r#"[{"name": "a", "scheduler_uri": "http://one"}]"#).unwrap();
        let path = Path::new("other.json");
        let second =
            r#"{"x": {"name": "a", "scheduler_uri": "http://two/", "proxy_url": "http://p"}}"#;
        clusters.add(path, second).unwrap();
        let cluster = clusters.get("a").unwrap();
        assert_eq!(cluster.scheduler_uri().unwrap(), "http://two/");
        assert_eq!(cluster.display_uri().unwrap(), "http://p/");
    }
}
