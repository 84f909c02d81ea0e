//! Converts the scheduler's flags to the Mesos driver's options.

use super::{Values, containers, properties};
use crate::daemon::exit::Failure;
use aurora_base::config_file::{self, Json, ParseError};
use aurora_driver::mesos::{
    AURORA_EXECUTOR, Credentials, Executor, MasterAddress, MesosOptions, OfferRules, TaskInfos,
    Transport, aurora_executor, is_own_executor, volume,
};
use aurora_model::{ExecutorSetup, MilliCpus, Resources};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::ErrorKind;

/// Upstream's defaults for the resources of an executor.
const UPSTREAM_EXECUTOR_CPUS: MilliCpus = MilliCpus(250);
const UPSTREAM_EXECUTOR_RAM_MB: i64 = 128;

/// Flags that apply only to Mesos, and whether each is fatal without a master because ignoring it would change where
/// or how tasks run.
const MASTER_ONLY: &[(&str, bool)] = &[
    ("custom_executor_config", true),
    ("executor_user", false),
    ("framework_authentication_file", true),
    ("framework_failover_timeout", false),
    ("framework_name", false),
    ("hold_offers_forever", false),
    ("mesos_driver", false),
    ("mesos_role", true),
    ("min_offer_hold_time", false),
    ("offer_filter_duration", false),
    ("offer_hold_jitter_window", false),
    ("partition_aware", false),
    ("populate_discovery_info", false),
    ("thermos_home_in_sandbox", false),
    ("unavailability_threshold", false),
];

/// Warnings about flags that have no effect without a Mesos master.
///
/// # Errors
///
/// A flag that must not be ignored.
pub(super) fn check_without_master(flags: &Values) -> Result<Vec<String>, Failure> {
    let mut warnings = Vec::new();
    for (name, stops) in MASTER_ONLY {
        if !flags.is_changed(name) {
            continue;
        }
        if *stops {
            return Err(Failure::new(format!(
                "-{name} applies only to a Mesos cluster; set -mesos_master_address or remove the flag"
            )));
        }
        warnings.push(format!(
            "-{name} has no effect without -mesos_master_address"
        ));
    }
    Ok(warnings)
}

/// Warns if the flag selects one of upstream's older drivers.
///
/// # Errors
///
/// Fails on an unknown driver.
pub(super) fn check_driver(flags: &Values) -> Result<Option<String>, Failure> {
    const FLAG: &str = "mesos_driver";
    match flags.required(FLAG)? {
        // `SCHEDULER_DRIVER` is the default; the registration log line reports the API in use.
        "SCHEDULER_DRIVER" | "V1_DRIVER" => Ok(None),
        "V0_DRIVER" => Ok(Some(format!(
            "-{FLAG}=V0_DRIVER has no effect: the scheduler always uses the Mesos v1 HTTP API"
        ))),
        other => Err(Failure::of_flag(
            FLAG,
            format!("expected SCHEDULER_DRIVER, V0_DRIVER or V1_DRIVER, got {other}"),
        )),
    }
}

/// The options of the driver for the master at `master`.
///
/// # Errors
///
/// Fails if a flag, or a file that it refers to, is invalid.
pub(super) fn mesos_options(
    flags: &Values,
    master: &str,
    hostname: &str,
    setup: &ExecutorSetup,
    mut overhead: Resources,
) -> Result<MesosOptions, Failure> {
    if !is_own_executor(setup) {
        if !flags.given.contains_key("thermos_executor_cpu") {
            overhead.cpus = UPSTREAM_EXECUTOR_CPUS;
        }
        if !flags.given.contains_key("thermos_executor_ram") {
            overhead.ram_mb = UPSTREAM_EXECUTOR_RAM_MB;
        }
    }
    let login = credentials(flags)?;
    let mounts = containers::mounts(flags.text("global_container_mounts").unwrap_or_default())?;
    let mounts = mounts.iter().map(volume).collect();
    let mut executors = custom_executors(flags)?;
    let home = flags.is_on("thermos_home_in_sandbox");
    let own = aurora_executor(setup, overhead, home, mounts);
    if executors.insert(AURORA_EXECUTOR.to_owned(), own).is_some() {
        return Err(Failure::of_flag(
            "custom_executor_config",
            format!("the name {AURORA_EXECUTOR} is reserved"),
        ));
    }
    // The scheduler reserves the same overhead for every executor, so use the largest.
    let all = executors.values().map(|executor| executor.resources);
    let overhead = all.fold(Resources::default(), largest);
    let cluster = flags.required("cluster_name")?.to_owned();
    let hold = flags.time("min_offer_hold_time");
    let jitter = flags.time("offer_hold_jitter_window");
    Ok(MesosOptions {
        master: MasterAddress::parse(master)
            .map_err(|reason| Failure::of_flag("mesos_master_address", reason))?,
        transport: Transport::default(),
        framework: framework(flags, hostname, login.as_ref()),
        credentials: login,
        infos: TaskInfos {
            executors,
            revocable: ["enable_revocable_cpus", "enable_revocable_ram"]
                .map(|name| flags.is_on(name) && flags.is_on("receive_revocable_resources")),
            discovery: flags.is_on("populate_discovery_info").then_some(cluster),
        },
        offers: OfferRules {
            hold: (!flags.is_on("hold_offers_forever")).then_some((hold, hold + jitter)),
            filter: flags.time("offer_filter_duration"),
        },
        overhead,
    })
}

fn largest(one: Resources, other: Resources) -> Resources {
    Resources {
        cpus: one.cpus.max(other.cpus),
        ram_mb: one.ram_mb.max(other.ram_mb),
        disk_mb: one.disk_mb.max(other.disk_mb),
        ..Resources::default()
    }
}

/// The `FrameworkInfo` to register with. The framework ID is stored in the log.
fn framework(flags: &Values, hostname: &str, credentials: Option<&Credentials>) -> Value {
    let capability = |flag: &str, name: &str| flags.is_on(flag).then(|| json!({"type": name}));
    let capabilities = [
        capability("receive_revocable_resources", "REVOCABLE_RESOURCES"),
        capability("allow_gpu_resource", "GPU_RESOURCES"),
        capability("partition_aware", "PARTITION_AWARE"),
    ];
    let mut info = json!({
        "name": flags.text("framework_name"),
        "user": flags.text("executor_user"),
        "checkpoint": true,
        "failover_timeout": flags.time("framework_failover_timeout").as_secs_f64(),
        "hostname": hostname,
        "capabilities": capabilities.into_iter().flatten().collect::<Vec<_>>(),
    });
    if let Some(role) = flags.text("mesos_role") {
        info["role"] = role.into();
    }
    // COMPAT: the master gives a libmesos framework the principal of its credentials, and rejects any change.
    if let Some(credentials) = credentials {
        info["principal"] = credentials.principal.clone().into();
    }
    info
}

/// Reads the credentials from a Java properties file.
fn credentials(flags: &Values) -> Result<Option<Credentials>, Failure> {
    const FLAG: &str = "framework_authentication_file";
    let Some(path) = flags.text("framework_authentication_file") else {
        return Ok(None);
    };
    let bytes = match config_file::read(path.as_ref()) {
        // Java's encoding is ISO 8859-1.
        Err(error) if error.kind() == ErrorKind::InvalidData => std::fs::read(path),
        read => read.map(String::into_bytes),
    };
    let bytes = bytes.map_err(|error| Failure::of_flag(FLAG, format!("{path}: {error}")))?;
    let mut values = properties::parse(&bytes).map_err(|line| {
        let reason = format!("{path}: line {line}: invalid \\u escape; write a backslash as \\\\");
        Failure::of_flag(FLAG, reason)
    })?;
    let mut value = |name: &str| {
        let missing = || Failure::of_flag(FLAG, format!("{path}: expected a line {name}=..."));
        values.remove(name).ok_or_else(missing)
    };
    Ok(Some(Credentials {
        principal: value("aurora_authentication_principal")?,
        secret: value("aurora_authentication_secret")?,
    }))
}

/// Reads `-custom_executor_config`: a list of executors, each as Mesos describes it.
fn custom_executors(flags: &Values) -> Result<BTreeMap<String, Executor>, Failure> {
    const FLAG: &str = "custom_executor_config";
    let Some(path) = flags.text("custom_executor_config") else {
        return Ok(BTreeMap::new());
    };
    config_file::load(path, parse_executors).map_err(|error| Failure::of_flag(FLAG, error))
}

fn parse_executors(text: &str) -> Result<BTreeMap<String, Executor>, ParseError> {
    let json = Json::new(text);
    let list: Value = json.parse()?;
    let list = list
        .as_array()
        .ok_or_else(|| json.error(&[], "expected a list"))?;
    let mut executors = BTreeMap::new();
    for (index, entry) in list.iter().enumerate() {
        let bad = |reason: &str| json.error(&[&index.to_string(), "executor"], reason);
        let info = &entry["executor"];
        let name = info["name"].as_str().filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| bad("an executor has no name"))?;
        let command = &info["command"];
        if command["value"].as_str().is_none_or(str::is_empty) {
            return Err(bad(&format!("the executor {name} has no command.value")));
        }
        let volumes = entry["volume_mounts"].as_array().cloned();
        let executor = Executor {
            command: command.clone(),
            resources: resources(&info["resources"]),
            prefix: entry["task_prefix"].as_str().unwrap_or_default().to_owned(),
            volumes: volumes.unwrap_or_default(),
            mounts_volumes: false,
        };
        if executors.insert(name.to_owned(), executor).is_some() {
            return Err(bad(&format!("duplicate executor name {name}")));
        }
    }
    Ok(executors)
}

fn resources(list: &Value) -> Resources {
    let amount = |name: &str| {
        let all = list.as_array().into_iter().flatten();
        let named = all.filter(|it| it["name"] == name);
        named.filter_map(|it| it["scalar"]["value"].as_f64()).sum()
    };
    Resources {
        cpus: MilliCpus::from_cores(amount("cpus")),
        ram_mb: amount("mem").ceil() as i64,
        disk_mb: amount("disk").ceil() as i64,
        ..Resources::default()
    }
}

#[cfg(test)]
mod tests {
    use super::super::SCHEDULER_FLAGS;
    use super::*;

    fn values(args: &[&str]) -> Values {
        let mut all = vec!["-cluster_name=main".to_owned()];
        all.extend(args.iter().map(|arg| (*arg).to_owned()));
        Values::parse(SCHEDULER_FLAGS, &all).unwrap()
    }

    fn options(args: &[&str]) -> Result<MesosOptions, Failure> {
        let (setup, overhead) = (ExecutorSetup::default(), Resources::default());
        mesos_options(&values(args), "m:5050", "here", &setup, overhead)
    }

    /// Credentials and custom executors require files; the tests with a real master cover them.
    #[test]
    fn every_mesos_flag_changes_the_driver_options() {
        let without = format!("{:?}", options(&[]).unwrap());
        for flag in [
            "-allow_gpu_resource",
            "-executor_user=nobody",
            "-framework_failover_timeout=1hrs",
            "-framework_name=other",
            "-global_container_mounts=/a:/b:ro",
            "-hold_offers_forever",
            "-mesos_role=aurora",
            "-min_offer_hold_time=1secs",
            "-offer_filter_duration=1secs",
            "-offer_hold_jitter_window=1secs",
            "-partition_aware",
            "-populate_discovery_info",
            "-receive_revocable_resources",
            "-thermos_home_in_sandbox",
        ] {
            assert_ne!(
                format!("{:?}", options(&[flag]).unwrap()),
                without,
                "{flag}"
            );
        }
    }

    #[test]
    fn custom_executor_overhead_defaults_to_upstream_value() {
        let given = Resources {
            ram_mb: 8,
            ..Resources::default()
        };
        for (path, flag, ram_mb) in [
            ("/bin/thermos_executor", "-partition_aware", 128),
            ("/bin/thermos_executor", "-thermos_executor_ram=8MB", 8),
            ("/opt/aurora-executor", "-partition_aware", 8),
        ] {
            let setup = ExecutorSetup {
                path: Some(path.to_owned()),
                ..ExecutorSetup::default()
            };
            let options = mesos_options(&values(&[flag]), "m:5050", "here", &setup, given);
            assert_eq!(options.unwrap().overhead.ram_mb, ram_mb, "{path} {flag}");
        }
    }

    #[test]
    fn upstream_drivers_are_accepted_and_v0_warns() {
        for (driver, warns) in [
            ("SCHEDULER_DRIVER", false),
            ("V1_DRIVER", false),
            ("V0_DRIVER", true),
        ] {
            let warning = check_driver(&values(&[&format!("-mesos_driver={driver}")]));
            assert_eq!(warning.unwrap().is_some(), warns, "{driver}");
        }
        let error = check_driver(&values(&["-mesos_driver=V2_DRIVER"])).unwrap_err();
        assert!(error.to_string().contains("V1_DRIVER"), "{error}");
    }

    #[test]
    fn credentials_without_a_secret_are_rejected_with_the_path() {
        let temp = aurora_testkit::temp_dir("mesos");
        let path = temp.path().join("credentials");
        std::fs::write(&path, "aurora_authentication_principal=me\n").unwrap();
        let flag = format!("-framework_authentication_file={}", path.display());
        let error = options(&[&flag]).unwrap_err().to_string();
        assert!(error.contains("aurora_authentication_secret="), "{error}");
        assert!(error.contains(&path.display().to_string()), "{error}");
    }
}
