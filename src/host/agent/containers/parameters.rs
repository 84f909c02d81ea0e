//! Translates `docker run` parameters into fields of the engine's API.

use serde_json::{Map, Value, json};

/// The body of a request to create a container.
#[derive(Debug, Default)]
pub(super) struct Request {
    /// The container configuration.
    pub(super) container: Map<String, Value>,
    /// The `HostConfig` section.
    pub(super) host: Map<String, Value>,
}

/// Appends to a list member of a request, which is created if it is missing.
pub(super) fn append(
    map: &mut Map<String, Value>,
    name: &str,
    values: impl IntoIterator<Item: Into<Value>>,
) {
    let list = map.entry(name).or_insert_with(|| json!([]));
    if let Some(list) = list.as_array_mut() {
        list.extend(values.into_iter().map(Into::into));
    }
}

fn insert_pair(map: &mut Map<String, Value>, name: &str, value: &str) {
    let (key, value) = value.split_once('=').unwrap_or((value, ""));
    let pairs = map.entry(name).or_insert_with(|| json!({}));
    if let Some(pairs) = pairs.as_object_mut() {
        pairs.insert(key.to_owned(), json!(value));
    }
}

/// Parses a size with Docker's units, such as `512m` or `1g`.
fn bytes(value: &str) -> Option<i64> {
    let text = value.trim().to_ascii_lowercase();
    let text = text.strip_suffix('b').unwrap_or(&text);
    let shift = match text.chars().last()? {
        'g' => 30,
        'k' => 10,
        'm' => 20,
        't' => 40,
        _ => 0,
    };
    let number = if shift == 0 {
        text
    } else {
        &text[..text.len() - 1]
    };
    number.parse::<i64>().ok()?.checked_mul(1 << shift)
}

fn cores(value: &str) -> Option<i64> {
    let cores: f64 = value.parse().ok()?;
    (cores > 0.0 && cores < 1e6).then_some((cores * 1e9) as i64)
}

fn device(value: &str) -> Value {
    let mut parts = value.split(':');
    let outside = parts.next().unwrap_or_default();
    let inside = parts.next().unwrap_or(outside);
    json!({
        "PathOnHost": outside,
        "PathInContainer": inside,
        "CgroupPermissions": parts.next().unwrap_or("rwm"),
    })
}

fn limit(value: &str) -> Option<Value> {
    let (name, values) = value.split_once('=')?;
    let (soft, hard) = values.split_once(':').unwrap_or((values, values));
    let number = |text: &str| text.parse::<i64>().ok();
    Some(json!({"Name": name, "Soft": number(soft)?, "Hard": number(hard)?}))
}

/// API fields by parameter name: strings first, then lists of strings.
const STRING_FIELDS: &[(&str, &str)] = &[
    ("cpuset-cpus", "CpusetCpus"),
    ("ipc", "IpcMode"),
    ("net", "NetworkMode"),
    ("network", "NetworkMode"),
    ("pid", "PidMode"),
    ("runtime", "Runtime"),
];
const LIST_FIELDS: &[(&str, &str)] = &[
    ("add-host", "ExtraHosts"),
    ("cap-add", "CapAdd"),
    ("cap-drop", "CapDrop"),
    ("dns", "Dns"),
    ("dns-search", "DnsSearch"),
    ("group-add", "GroupAdd"),
    ("security-opt", "SecurityOpt"),
    ("volume", "Binds"),
];

impl Request {
    /// Adds a parameter. Returns `None` if it is unknown or its value is invalid.
    pub(super) fn add(&mut self, name: &str, value: &str) -> Option<()> {
        let host = &mut self.host;
        let mut set = |field: &str, value: Value| drop(host.insert(field.to_owned(), value));
        let flag = || value.parse::<bool>().ok();
        if let Some((_, field)) = STRING_FIELDS.iter().find(|it| it.0 == name) {
            set(field, json!(value));
            return Some(());
        }
        if let Some((_, field)) = LIST_FIELDS.iter().find(|it| it.0 == name) {
            append(host, field, [value]);
            return Some(());
        }
        match name {
            "cpu-shares" => set("CpuShares", json!(value.parse::<i64>().ok()?)),
            "cpus" => set("NanoCpus", json!(cores(value)?)),
            "device" => append(host, "Devices", [device(value)]),
            "env" => append(&mut self.container, "Env", [value]),
            "hostname" => drop(self.container.insert("Hostname".to_owned(), json!(value))),
            "init" => set("Init", json!(flag()?)),
            "label" => insert_pair(&mut self.container, "Labels", value),
            "memory" => set("Memory", json!(bytes(value)?)),
            "memory-swap" => set("MemorySwap", json!(bytes(value)?)),
            "pids-limit" => set("PidsLimit", json!(value.parse::<i64>().ok()?)),
            "privileged" => set("Privileged", json!(flag()?)),
            "publish" => self.publish(value)?,
            "read-only" => set("ReadonlyRootfs", json!(flag()?)),
            "shm-size" => set("ShmSize", json!(bytes(value)?)),
            "sysctl" => insert_pair(host, "Sysctls", value),
            "tmpfs" => {
                let (path, options) = value.split_once(':').unwrap_or((value, ""));
                insert_pair(host, "Tmpfs", &format!("{path}={options}"));
            }
            "ulimit" => append(host, "Ulimits", [limit(value)?]),
            // The executor starts as root, and switches to this user itself.
            "user" => {}
            "workdir" => drop(self.container.insert("WorkingDir".to_owned(), json!(value))),
            _ => return None,
        }
        Some(())
    }

    /// Publishes a port: `[ip:]port:port[/protocol]`.
    fn publish(&mut self, value: &str) -> Option<()> {
        let (outside, inside) = value.rsplit_once(':')?;
        let inside = if inside.contains('/') {
            inside.to_owned()
        } else {
            format!("{inside}/tcp")
        };
        let (ip, port) = outside.rsplit_once(':').unwrap_or(("", outside));
        let bindings = self.host.entry("PortBindings").or_insert_with(|| json!({}));
        let binding = json!([{"HostIp": ip, "HostPort": port}]);
        bindings.as_object_mut()?.insert(inside.clone(), binding);
        let exposed = self
            .container
            .entry("ExposedPorts")
            .or_insert_with(|| json!({}));
        exposed.as_object_mut()?.insert(inside, json!({}));
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::DockerParameter;

    #[test]
    fn all_allowed_parameters_are_supported() {
        for name in DockerParameter::KNOWN {
            let fits = ["true", "3", "a=3", "1:2"];
            let taken = |value: &&str| Request::default().add(name, value).is_some();
            assert!(fits.iter().any(taken), "{name}");
        }
        assert!(Request::default().add("rm", "true").is_none());
    }

    #[test]
    fn values_use_docker_run_syntax() {
        let mut request = Request::default();
        for (name, value) in [
            ("env", "A=b=c"),
            ("env", "D"),
            ("memory", "1g"),
            ("cpus", "1.5"),
            ("tmpfs", "/run:size=1m"),
            ("tmpfs", "/tmp"),
            ("ulimit", "nofile=7:8"),
            ("publish", "127.0.0.1:80:8080"),
            ("volume", "/a:/b:ro"),
        ] {
            assert!(request.add(name, value).is_some(), "{name}={value}");
        }
        let container = json!({"Env": ["A=b=c", "D"], "ExposedPorts": {"8080/tcp": {}}});
        assert_eq!(Value::Object(request.container), container);
        let host = json!({
            "Memory": 1 << 30,
            "NanoCpus": 1_500_000_000,
            "Tmpfs": {"/run": "size=1m", "/tmp": ""},
            "Ulimits": [{"Name": "nofile", "Soft": 7, "Hard": 8}],
            "PortBindings": {"8080/tcp": [{"HostIp": "127.0.0.1", "HostPort": "80"}]},
            "Binds": ["/a:/b:ro"],
        });
        assert_eq!(Value::Object(request.host), host);
        for (name, value) in [("memory", "much"), ("privileged", "yes"), ("cpus", "-1")] {
            assert!(
                Request::default().add(name, value).is_none(),
                "{name}={value}"
            );
        }
    }
}
