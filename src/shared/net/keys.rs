//! Key files, which determine which processes may connect to each other.
//!
//! A key file is one line: a header that names the kind, followed by 64 hexadecimal digits. A key of the wrong kind is
//! rejected, as is a world-readable file. A byte-order mark, blank lines and either style of line ending are tolerated,
//! because editors add them.

use super::host_key::HostKey;
use aurora_base::rng::{Rng, secret_bytes};
use aurora_base::sync::Mutex;
use aurora_base::{advice, config_file};
use smol::Async;
use snow::params::HashChoice;
use snow::resolvers::{CryptoResolver, DefaultResolver};
use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use thiserror::Error;

/// Length of a key in bytes.
pub const KEY_BYTES: usize = 32;

/// The mode of a key file: writable by its owner, and readable by its group, which includes the other daemon.
pub(crate) const KEY_FILE_MODE: u32 = 0o640;

/// Maximum number of bytes read from a key file.
const FILE_LIMIT: u64 = 256;

/// Length of a fingerprint in bytes.
const FINGERPRINT_BYTES: usize = 8;

/// The kind of a key, which identifies the processes that share it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeyKind {
    /// Agents and schedulers.
    Agent,
    /// Nobody: it identifies one daemon. See [`HostKey`].
    Host,
    /// The replicas of a log. Never leaves the scheduler hosts.
    Replica,
    /// One host and the schedulers: a [join token](crate::token) or a [ticket](crate::keyring).
    Token,
}

impl KeyKind {
    const ALL: [Self; 4] = [Self::Agent, Self::Host, Self::Replica, Self::Token];

    /// Returns the first word of a key file.
    const fn header(self) -> &'static str {
        match self {
            Self::Agent => "aurora-agent-key-1",
            Self::Host => "aurora-host-key-1",
            Self::Replica => "aurora-replica-key-1",
            Self::Token => "aurora-token-1",
        }
    }

    /// Returns the name used in messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Agent => "agent key",
            Self::Host => "host key",
            Self::Replica => "replica key",
            Self::Token => "token",
        }
    }
}

impl fmt::Display for KeyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A key in memory. Never printed, not even by `Debug`. Clones share its value, and so follow a rotation.
#[derive(Clone)]
pub struct SecretKey {
    kind: KeyKind,
    value: Arc<Mutex<Value>>,
    /// Sent in the clear before the handshake, if the acceptor has to select one of many keys.
    pub(super) id: Option<u64>,
    /// The identity that a dialer proves along with this key.
    pub(super) host: Option<Arc<HostKey>>,
}

struct Value {
    bytes: [u8; KEY_BYTES],
    /// The connections that authenticated with these bytes.
    streams: Vec<Weak<Async<TcpStream>>>,
}

impl SecretKey {
    /// Creates a key from raw bytes.
    pub fn from_bytes(kind: KeyKind, bytes: [u8; KEY_BYTES]) -> Self {
        let streams = Vec::new();
        Self {
            kind,
            value: Arc::new(Mutex::new(Value { bytes, streams })),
            id: None,
            host: None,
        }
    }

    pub(super) fn with_id(self, id: u64) -> Self {
        let id = Some(id);
        Self { id, ..self }
    }

    /// Makes a dialer prove that it is `host`.
    #[must_use]
    pub fn with_host(self, host: Option<Arc<HostKey>>) -> Self {
        Self { host, ..self }
    }

    /// Changes the value of all clones, and closes the connections that authenticated with the previous one.
    pub fn rotate(&self, bytes: [u8; KEY_BYTES]) {
        let mut value = self.value.lock();
        if std::mem::replace(&mut value.bytes, bytes) != bytes {
            for stream in value.streams.drain(..).filter_map(|it| it.upgrade()) {
                // It may already be closed.
                drop(stream.get_ref().shutdown(Shutdown::Both));
            }
        }
    }

    /// Closes `stream` at the next rotation. Call this before the handshake reads the key.
    pub(super) fn bind(&self, stream: &smol::net::TcpStream) {
        let streams = &mut self.value.lock().streams;
        if streams.len() == streams.capacity() {
            streams.retain(|it| it.strong_count() > 0);
        }
        streams.push(Arc::downgrade(&stream.clone().into()));
    }

    /// Generates a key from the operating system's entropy source.
    pub fn random(kind: KeyKind) -> Self {
        let mut bytes = [0; KEY_BYTES];
        secret_bytes(&mut bytes);
        Self::from_bytes(kind, bytes)
    }

    pub fn kind(&self) -> KeyKind {
        self.kind
    }

    /// Returns the raw key bytes.
    pub fn bytes(&self) -> [u8; KEY_BYTES] {
        self.value.lock().bytes
    }

    /// Derives a key for the purpose named by `label`, using HMAC-BLAKE2s.
    pub fn derive(&self, label: &str) -> [u8; KEY_BYTES] {
        let hash = DefaultResolver.resolve_hash(&HashChoice::Blake2s);
        let mut hash = hash.expect("BLAKE2s is available, as the handshake uses it");
        let mut derived = [0; KEY_BYTES];
        hash.hmac(&self.bytes(), label.as_bytes(), &mut derived);
        derived
    }

    /// Returns a short hash that identifies this key. It reveals nothing about the key and may be displayed and stored.
    pub fn fingerprint(&self) -> String {
        let hash = DefaultResolver.resolve_hash(&HashChoice::Blake2s);
        let mut hash = hash.expect("BLAKE2s is available, as the handshake uses it");
        let mut digest = [0; 32];
        hash.input(self.kind.header().as_bytes());
        hash.input(&self.bytes());
        hash.result(&mut digest);
        hex::encode(&digest[..FINGERPRINT_BYTES])
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretKey({})", self.kind)
    }
}

/// The reason why a key file cannot be used.
#[derive(Debug, Error)]
pub enum KeyError {
    /// The file already exists. A key in use is never replaced.
    #[error("{} already exists and will not be replaced", .path.display())]
    Exists {
        /// The path of the file.
        path: PathBuf,
    },
    /// A file operation failed.
    #[error("cannot {action} {}: {}", .path.display(), explain(.path, .source))]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The path of the file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The file is accessible to other users, or writable by its group.
    #[error(
        "{} has mode {mode:04o}, which lets other users read or change the key; run: chmod 0640 {0}",
        .path.display()
    )]
    Exposed {
        /// The path of the file.
        path: PathBuf,
        /// The file mode.
        mode: u32,
    },
    /// The file contains a key of a different kind.
    #[error("{} holds the {found}, but the {wanted} is required", .path.display())]
    WrongKind {
        /// The path of the file.
        path: PathBuf,
        /// The kind in the file.
        found: KeyKind,
        /// The required kind.
        wanted: KeyKind,
    },
    #[error(
        "{} is not a key file: expected '{}' and 64 hexadecimal digits on one line",
        .path.display(), .wanted.header()
    )]
    Malformed {
        /// The path of the file.
        path: PathBuf,
        /// The required kind.
        wanted: KeyKind,
    },
}

/// Explains an error in terms of the file, or of its directory if the file does not exist.
fn explain(path: &Path, error: &io::Error) -> String {
    let directory = path.parent().filter(|_| !path.exists());
    advice::explain(directory.unwrap_or(path), error)
}

fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> KeyError {
    let path = path.to_owned();
    move |source| KeyError::Io {
        action,
        path,
        source,
    }
}

/// Generates a key, and durably writes it to `path` with mode 0640.
///
/// The file is created atomically, already owned by the user and group in `owner`.
///
/// # Errors
///
/// If `path` already exists, or on an I/O error.
pub fn generate_for(
    path: &Path,
    kind: KeyKind,
    owner: Option<(u32, u32)>,
) -> Result<SecretKey, KeyError> {
    let key = SecretKey::random(kind);
    save(path, &key, owner)?;
    Ok(key)
}

/// Writes `key` to a new file, as [`generate_for`] does.
///
/// # Errors
///
/// As for [`generate_for`].
pub fn save(path: &Path, key: &SecretKey, owner: Option<(u32, u32)>) -> Result<(), KeyError> {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{}.new", Rng::from_os().next_u64()));
    let temp_path = path.with_file_name(name);
    let set_owner = |()| match owner {
        Some((user, group)) => chown(&temp_path, Some(user), Some(group))
            .map_err(io_error("change the owner of", &temp_path)),
        None => Ok(()),
    };
    let written = write_new(&temp_path, key)
        .and_then(set_owner)
        .and_then(|()| publish(&temp_path, path));
    if let Err(error) = fs::remove_file(&temp_path)
        && error.kind() != io::ErrorKind::NotFound
    {
        return written.and(Err(io_error("remove", &temp_path)(error)));
    }
    written
}

/// Atomically replaces or creates a key file. It keeps its owner, and its group if this process may set that.
///
/// # Errors
///
/// On an I/O error.
pub fn replace(path: &Path, key: &SecretKey) -> Result<(), KeyError> {
    let path = &fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let temp_path = with_suffix(path, &format!("{}.new", Rng::from_os().next_u64()));
    let replaced = write_new(&temp_path, key).and_then(|()| {
        if let Ok(old) = fs::metadata(path) {
            // Ignore failures: only root can change the owner, and any other writer can still read the new file.
            drop(chown(&temp_path, None, Some(old.gid())));
            drop(chown(&temp_path, Some(old.uid()), None));
        }
        fs::rename(&temp_path, path).map_err(io_error("replace", path))
    });
    replaced.inspect_err(|_| drop(fs::remove_file(&temp_path)))?;
    sync_parent(path)
}

/// Like [`replace`], but leaves a file alone that already has the key.
///
/// # Errors
///
/// See [`replace`].
pub fn update(path: &Path, key: &SecretKey) -> Result<(), KeyError> {
    match load(path, key.kind()) {
        Ok(old) if old.bytes() == key.bytes() => Ok(()),
        _ => replace(path, key),
    }
}

/// The subdirectory of a log directory that holds the keys if they cannot be stored next to the log directory, as with
/// a mount point.
pub const LOG_KEYS_DIRECTORY: &str = "keys";

/// Returns the path next to which the keys and other small files of the log in `log` are stored.
pub fn key_base_path(log: &Path) -> PathBuf {
    let inside = log.join(LOG_KEYS_DIRECTORY);
    if inside.is_dir() {
        return inside.join("db");
    }
    log.to_owned()
}

/// Returns the default path of a key file of the log in `log`.
pub fn file_of_log(log: &Path, name: &str) -> PathBuf {
    let anchor = key_base_path(log);
    anchor.parent().unwrap_or(Path::new("/")).join(name)
}

/// Appends an extension, and keeps the existing one.
pub(super) fn with_suffix(path: &Path, extension: &str) -> PathBuf {
    let mut name = path.components().as_path().as_os_str().to_owned();
    name.push(format!(".{extension}"));
    name.into()
}

/// Writes `key` to a new file.
fn write_new(temp_path: &Path, key: &SecretKey) -> Result<(), KeyError> {
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(KEY_FILE_MODE)
        .open(temp_path)
        .map_err(io_error("create", temp_path))?;
    let line = format!("{} {}\n", key.kind.header(), hex::encode(key.bytes()));
    // The umask may have removed the group read permission, which the other daemon needs.
    file.set_permissions(fs::Permissions::from_mode(KEY_FILE_MODE))
        .and_then(|()| file.write_all(line.as_bytes()))
        .and_then(|()| file.sync_all())
        .map_err(io_error("write", temp_path))
}

/// Publishes the temporary file with a hard link, which unlike a rename never replaces an existing file.
fn publish(temp_path: &Path, path: &Path) -> Result<(), KeyError> {
    fs::hard_link(temp_path, path).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => KeyError::Exists {
            path: path.to_owned(),
        },
        _ => io_error("create", path)(error),
    })?;
    sync_parent(path)
}

fn sync_parent(path: &Path) -> Result<(), KeyError> {
    let parent = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    aurora_base::durable::sync_directory(parent).map_err(io_error("sync", parent))
}

/// Reads a key of the given kind from `path`.
///
/// # Errors
///
/// If the file is accessible to other users or writable by its group, holds a different kind of key, or is malformed.
/// The message includes the remedy.
pub fn load(path: &Path, wanted: KeyKind) -> Result<SecretKey, KeyError> {
    let file = File::open(path).map_err(io_error("open", path))?;
    let metadata = file.metadata().map_err(io_error("stat", path))?;
    if metadata.is_dir() {
        return Err(io_error("read", path)(io::ErrorKind::IsADirectory.into()));
    }
    let mode = metadata.mode() & 0o7777;
    if mode & 0o027 != 0 {
        return Err(KeyError::Exposed {
            path: path.to_owned(),
            mode,
        });
    }
    let text = config_file::read_from(file.take(FILE_LIMIT)).map_err(io_error("read", path))?;
    let malformed = || KeyError::Malformed {
        path: path.to_owned(),
        wanted,
    };
    let line = text.trim();
    let (header, digits) = line.split_once(' ').ok_or_else(malformed)?;
    let found = KeyKind::ALL
        .into_iter()
        .find(|kind| kind.header() == header)
        .ok_or_else(malformed)?;
    if found != wanted {
        return Err(KeyError::WrongKind {
            path: path.to_owned(),
            found,
            wanted,
        });
    }
    let bytes = hex::FromHex::from_hex(digits).map_err(|_| malformed())?;
    Ok(SecretKey::from_bytes(found, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::temp_dir;

    #[test]
    fn generated_key_loads_and_is_never_replaced() {
        let temp = temp_dir("keys");
        let path = temp.path().join("key");
        let key = generate_for(&path, KeyKind::Agent, None).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, KEY_FILE_MODE);
        assert_eq!(load(&path, KeyKind::Agent).unwrap().bytes(), key.bytes());
        let before = fs::read(&path).unwrap();
        assert!(matches!(
            generate_for(&path, KeyKind::Agent, None),
            Err(KeyError::Exists { .. })
        ));
        assert_eq!(fs::read(&path).unwrap(), before);
        let entries = fs::read_dir(path.parent().unwrap()).unwrap().count();
        assert_eq!(entries, 1, "no temporary file may remain");
    }

    #[test]
    fn key_of_wrong_kind_is_rejected() {
        let temp = temp_dir("keys");
        let path = temp.path().join("key");
        generate_for(&path, KeyKind::Replica, None).unwrap();
        let error = load(&path, KeyKind::Agent).unwrap_err();
        assert!(
            error.to_string().contains("holds the replica key"),
            "{error}"
        );
    }

    #[test]
    fn exposed_key_is_rejected_with_remedy() {
        let temp = temp_dir("keys");
        let path = temp.path().join("key");
        generate_for(&path, KeyKind::Agent, None).unwrap();
        for mode in [0o644, 0o660, 0o641] {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
            let error = load(&path, KeyKind::Agent).unwrap_err().to_string();
            assert!(error.contains("chmod 0640"), "{error}");
        }
        fs::set_permissions(&path, fs::Permissions::from_mode(0o400)).unwrap();
        assert!(load(&path, KeyKind::Agent).is_ok());
    }

    #[test]
    fn corrupt_key_files_are_rejected() {
        let temp = temp_dir("keys");
        let path = temp.path().join("key");
        generate_for(&path, KeyKind::Agent, None).unwrap();
        let good = fs::read(&path).unwrap();
        for cut in 0..good.len() - 1 {
            fs::write(&path, &good[..cut]).unwrap();
            assert!(load(&path, KeyKind::Agent).is_err(), "truncated at {cut}");
        }
        for bad in ["", "\u{e9}", "aurora-agent-key-1 +1", &"x".repeat(4096)] {
            fs::write(&path, bad).unwrap();
            assert!(load(&path, KeyKind::Agent).is_err(), "{bad}");
        }
        let directory = load(path.parent().unwrap(), KeyKind::Agent).unwrap_err();
        assert!(matches!(directory, KeyError::Io { .. }), "{directory}");
    }

    #[test]
    fn surrounding_whitespace_and_bom_are_ignored() {
        let temp = temp_dir("keys");
        let path = temp.path().join("key");
        let key = generate_for(&path, KeyKind::Agent, None).unwrap();
        let line = fs::read_to_string(&path).unwrap().trim().to_owned();
        for text in [
            format!("\u{feff}{line}\r\n"),
            format!("{line}\r\n\r\n"),
            format!("\n{line}\n\n"),
            line,
        ] {
            fs::write(&path, &text).unwrap();
            let read = load(&path, KeyKind::Agent).unwrap();
            assert_eq!(read.bytes(), key.bytes(), "{text:?}");
        }
    }

    #[test]
    fn fingerprints_are_distinct_and_stable() {
        let key = |kind, byte| SecretKey::from_bytes(kind, [byte; KEY_BYTES]).fingerprint();
        // The fingerprint is stored, so a different value for the same key would prevent every scheduler from becoming
        // the leader.
        assert_eq!(key(KeyKind::Agent, 1), "64cea3619ae32624");
        assert_ne!(key(KeyKind::Agent, 1), key(KeyKind::Agent, 2));
        assert_ne!(key(KeyKind::Agent, 1), key(KeyKind::Replica, 1));
    }

    #[test]
    fn derived_keys_never_change() {
        // Stored secrets depend on it. The expected value comes from Python's hmac module.
        let derived = SecretKey::from_bytes(KeyKind::Replica, [1; KEY_BYTES]).derive("label");
        let expected = "23204f889204b639e01a9120196b5b0e6881fa06a9d6cac6909a423c5f0a7aa5";
        assert_eq!(hex::encode(derived), expected);
    }

    #[test]
    fn debug_output_hides_key() {
        let key = SecretKey::from_bytes(KeyKind::Agent, [0xab; KEY_BYTES]);
        assert_eq!(format!("{key:?}"), "SecretKey(agent key)");
    }
}
