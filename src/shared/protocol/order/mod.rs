//! The order file, which holds everything that an executor needs to run its task. The agent writes it once.
//!
//! The first byte of its frame is 0 or 1 for version 1, which is only read, and 2 or 3 for version 2, which is
//! [`Order`] in the [`tagged`](aurora_base::tagged) encoding.

mod metadata_v1;
mod v1;

use aurora_base::tagged::{Decoder, Encoder};
use aurora_base::{frame, tagged_struct};
use aurora_model::{Container, RuntimeConfig, Volume};
use thiserror::Error;

/// Maximum size of an order, in bytes.
const ORDER_BYTES_MAX: usize = 16 << 20;

/// The first byte of version 2.
const V2: u8 = 2;
/// The same encoding. A wrapper may start an older executor, which must not run the task without its restrictions.
const V2_RESTRICTED: u8 = 3;

/// The user that the processes run as.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The user name.
    pub user: String,
    /// The user ID.
    pub uid: u32,
    /// The primary group ID.
    pub gid: u32,
    /// The IDs of all the user's groups.
    pub groups: Vec<u32>,
    /// The home directory from the user database.
    pub home: String,
    /// Whether the executor must switch to the user, which requires root.
    pub is_switched: bool,
}

/// A file that is fetched into the sandbox before the executor starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Uri {
    /// The location of the file.
    pub value: String,
    /// Whether to extract an archive.
    pub extract: bool,
    /// The file name in the sandbox. Defaults to the last component of `value`.
    pub output_file: Option<String>,
    /// Whether the file is cached for other tasks.
    pub is_cached: bool,
}

/// A task to run, and its user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Order {
    /// The task ID.
    pub task: String,
    /// The job's role.
    pub role: String,
    /// The job's environment.
    pub environment: String,
    /// The job's name.
    pub job: String,
    /// The instance ID.
    pub instance: u32,
    /// The executor's name.
    pub executor: String,
    /// The job as JSON.
    pub data: String,
    /// Thousandths of a core.
    pub cpus_milli: i64,
    /// Memory in MiB.
    pub ram_mb: i64,
    /// Disk in MiB.
    pub disk_mb: i64,
    /// Number of GPUs.
    pub gpus: i64,
    /// The assigned ports, by name.
    pub ports: Vec<(String, u16)>,
    /// Key-value pairs for display.
    pub metadata: Vec<(String, String)>,
    /// The host name.
    pub hostname: String,
    /// The user that the processes run as.
    pub identity: Identity,
    /// Grace period after SIGTERM for the processes of a killed task, in milliseconds.
    pub kill_wait_ms: u64,
    /// Time when the agent accepted the task, in milliseconds since the epoch.
    pub taken_at_ms: i64,
    /// Flags for the executor, as a single string.
    pub flags: String,
    /// A wrapper program that runs instead of the executor and starts it.
    pub wrapper: Option<String>,
    /// Files that are copied next to the wrapper.
    pub wrapper_files: Vec<String>,
    /// Files that are fetched into the sandbox before the executor starts.
    pub uris: Vec<Uri>,
    /// The task's container.
    pub container: Container,
    /// The cluster's volumes, if the task has an image.
    pub mounts: Vec<Volume>,
    /// Whether the task runs on revocable resources.
    pub is_revocable: bool,
    /// The highest sequence number reserved for the agent's progress reports. The executor's reports follow it.
    pub reserved_sequence: u64,
    /// The cluster's feature level; zero on Mesos. Executors up to 0.9.0 choose the version of their states by it.
    pub feature_level: u32,
    /// The task's environment, files, data directories and exposed ports. Secrets are referenced only by name.
    pub runtime: RuntimeConfig,
    /// The path of each data directory as the task sees it, by name.
    pub data_paths: Vec<(String, String)>,
    /// The data directories that an earlier task created.
    pub existing_data: Vec<String>,
    /// Whether the task starts beside the one that it replaces.
    pub is_secondary: bool,
    /// Whether an update has yet to accept its version. Its HTTP ports must then answer without an error.
    pub is_on_trial: bool,
    /// Whether the task's update has stopped a working version, so that no instance is serving.
    pub is_outage: bool,
    /// The expected identity and generation of each data directory, by name.
    pub data_claims: std::collections::BTreeMap<String, aurora_model::DataClaim>,
    /// The name of the directory with the result of its build, if it has one.
    pub build_key: String,
    /// Whether it runs one of the build steps, for another task.
    pub is_build_step: bool,
    /// The stopped task whose files the new data directories start with.
    pub seed_task: Option<String>,
    /// For a backup, the start of its round, which tags its snapshot.
    pub round: Option<aurora_base::clock::Timestamp>,
    /// Whether the executor starts the task again after a crash that no leader learns of.
    pub restarts_without_leader: bool,
}

tagged_struct! {
    Identity { 0 user, 1 uid, 2 gid, 3 groups, 4 home, 5 is_switched }
    Uri { 0 value, 1 extract, 2 output_file, 3 is_cached }
    Order {
        0 task, 1 role, 2 environment, 3 job, 4 instance, 5 executor, 6 data, 7 cpus_milli, 8 ram_mb,
        9 disk_mb, 10 gpus, 11 ports, 12 metadata, 13 hostname, 14 identity, 15 kill_wait_ms,
        16 taken_at_ms, 17 flags, 18 wrapper, 19 wrapper_files, 20 uris, 21 container, 22 mounts,
        23 is_revocable, 24 reserved_sequence, 25 feature_level, 26 runtime,
        27 data_paths, 28 existing_data, 29 is_secondary, 30 data_claims since 6, 31 build_key since 6,
        32 is_on_trial since 7, 33 is_build_step since 7, 34 seed_task since 9, 35 round since 9,
        36 is_outage since 9, 37 restarts_without_leader since 10,
    }
}

/// An error decoding an order file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum OrderError {
    /// The frame is corrupt.
    #[error("order is corrupt")]
    Frame(#[from] frame::FrameError),
    /// The file is truncated or has trailing bytes.
    #[error("order of {0} bytes is not exactly one frame")]
    Length(usize),
    /// The content cannot be decoded.
    #[error("order is malformed or has an unsupported version")]
    Malformed,
}

impl Order {
    /// Whether the task sees only those files of the agent that are mounted for it.
    pub fn has_own_root(&self) -> bool {
        self.container.has_image() || self.runtime.is_isolated()
    }

    /// The path of a data directory as the task sees it.
    pub fn data_path(&self, name: &str) -> Option<&std::path::Path> {
        let (_, path) = self.data_paths.iter().find(|it| it.0 == name)?;
        Some(path.as_ref())
    }

    /// Encodes the order file.
    pub fn encode(&self) -> Vec<u8> {
        let version = if self.runtime.is_restricted() {
            V2_RESTRICTED
        } else {
            V2
        };
        let payload = Encoder::message(vec![version]).finish(self);
        let mut bytes = Vec::new();
        frame::encode(&payload, &mut bytes);
        bytes
    }

    /// Decodes an order file.
    ///
    /// # Errors
    ///
    /// If the bytes are not exactly one valid order.
    pub fn decode(bytes: &[u8]) -> Result<Self, OrderError> {
        let (payload, end) =
            frame::decode(bytes, 0, ORDER_BYTES_MAX)?.ok_or(OrderError::Length(bytes.len()))?;
        if end != bytes.len() {
            return Err(OrderError::Length(bytes.len()));
        }
        let order = match payload {
            [V2 | V2_RESTRICTED, rest @ ..] => Decoder::message(rest).finish().ok(),
            _ => v1::decode(payload),
        };
        order.ok_or(OrderError::Malformed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(data: &str) -> Order {
        Order {
            task: "www-prod-web-0-x".to_owned(),
            role: "www".to_owned(),
            environment: "prod".to_owned(),
            job: "web".to_owned(),
            instance: 3,
            executor: "AuroraExecutor".to_owned(),
            data: data.to_owned(),
            cpus_milli: 250,
            ram_mb: 64,
            disk_mb: 128,
            gpus: 0,
            ports: vec![("http".to_owned(), 31_000)],
            metadata: vec![("k".to_owned(), "v".to_owned())],
            hostname: "one.example".to_owned(),
            identity: Identity {
                user: "www".to_owned(),
                uid: 33,
                gid: 33,
                groups: vec![33, 4],
                home: "/srv".to_owned(),
                is_switched: true,
            },
            kill_wait_ms: 60_000,
            taken_at_ms: 1_700_000_000_000,
            flags: "--nosetuid".to_owned(),
            wrapper: Some("/opt/wrap".to_owned()),
            wrapper_files: vec!["/opt/executor".to_owned()],
            uris: vec![Uri {
                value: "/f.tar".to_owned(),
                extract: true,
                output_file: Some("g".to_owned()),
                is_cached: false,
            }],
            ..Order::default()
        }
    }

    #[test]
    fn order_round_trips_and_corruption_is_detected() {
        let bytes = order("{}").encode();
        assert_eq!(Order::decode(&bytes), Ok(order("{}")));
        for cut in 0..bytes.len() {
            assert!(Order::decode(&bytes[..cut]).is_err());
        }
        for at in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 0x20;
            assert!(Order::decode(&bad).is_err(), "byte {at}");
        }
    }

    /// The order file in a fixture of a task directory.
    fn stored(fixture: &str) -> Vec<u8> {
        let line = fixture.lines().find_map(|it| it.strip_prefix("order "));
        hex::decode(line.unwrap()).unwrap()
    }

    #[test]
    fn version_1_is_read_with_and_without_cached_files() {
        let bytes = stored(include_str!("../../../../tests/fixtures/executor_v1.hex"));
        let mut expected = order("{}");
        assert_eq!(Order::decode(&bytes), Ok(expected.clone()));
        let with_cached = |index| {
            let payload = [&[1], &bytes[frame::HEADER_BYTES + 1..], &[1, index]].concat();
            let mut file = Vec::new();
            frame::encode(&payload, &mut file);
            Order::decode(&file)
        };
        expected.uris[0].is_cached = true;
        assert_eq!(with_cached(0), Ok(expected));
        assert_eq!(with_cached(1), Err(OrderError::Malformed));
    }

    #[test]
    fn version_1_of_a_mesos_task_is_read() {
        let fixture = include_str!("../../../../tests/fixtures/executor_mesos_v1.hex");
        let read = Order::decode(&stored(fixture)).unwrap();
        let job: serde_json::Value = serde_json::from_str(&read.data).unwrap();
        assert_eq!(job["task"]["processes"][0]["name"], "main");
        let expected = Order {
            task: "nobody-prod-web-0-68a6c356-4f1a-43e8-b58d-aea6780bfcda".to_owned(),
            role: "nobody".to_owned(),
            instance: 0,
            ports: vec![("http".to_owned(), 31_273)],
            hostname: "localhost".to_owned(),
            identity: Identity {
                user: "nobody".to_owned(),
                uid: 65_534,
                gid: 65_534,
                groups: vec![65_534],
                home: "/nonexistent".to_owned(),
                is_switched: true,
            },
            taken_at_ms: 1_799_512_333_294,
            flags: "--runner-logger-destination=file".to_owned(),
            wrapper: None,
            wrapper_files: Vec::new(),
            uris: Vec::new(),
            ..order(&read.data)
        };
        assert_eq!(read, expected);
    }

    #[test]
    fn version_2_is_frozen_and_separates_metadata_from_container() {
        let order = Order {
            metadata: vec![("org.apache.aurora.container".into(), "{".into())],
            container: Container::Docker {
                image: "n:1".to_owned(),
                parameters: Vec::new(),
            },
            is_revocable: true,
            reserved_sequence: 5,
            feature_level: 2,
            ..order("{}")
        };
        let golden = include_str!("../../../../tests/fixtures/order_v2.hex").trim();
        assert_eq!(hex::encode(order.encode()), golden);
        assert_eq!(Order::decode(&hex::decode(golden).unwrap()), Ok(order));
    }
}
