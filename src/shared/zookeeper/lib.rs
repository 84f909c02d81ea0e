//! A minimal ZooKeeper client that can maintain one node and watch a list of nodes. It supports neither TLS nor SASL.
//!
//! It is implemented here because the executor maintains its task's node, and has no async runtime, threads or name
//! resolution. A node maintained by the agent would disappear whenever the agent is down for longer than the session
//! timeout, although its tasks keep running. The scheduler and the command-line client use the same code, to avoid a
//! second implementation.
//!
//! - [`session`] is the sans-IO protocol, with no clock or socket of its own.
//! - [`connection`] is a non-blocking connection to one of several servers.
//! - [`Registration`] maintains a node across lost connections and sessions, until it leaves.
//! - [`RegistrationThread`] does so on a dedicated thread.
//! - [`read_children`] reads the nodes of a directory once, and [`Watch`] whenever they change.
//! - [`access`] holds credentials and ACLs, [`ensemble`] the servers, and [`member`] upstream's node format.
#![forbid(unsafe_code)]

mod access;
mod connection;
mod directory;
pub mod ensemble;
pub mod member;
mod read;
mod registration;
mod session;
mod thread;
mod timeouts;
mod watch;
mod wire;

pub use access::Access;
pub use directory::{ConnectionState, Directory, WatchEvent};
pub use ensemble::Ensemble;
pub use member::Member;
pub use read::{ReadError, read_children};
pub use registration::{Node, Registration, RegistrationEvent};
pub use thread::RegistrationThread;
pub use watch::Watch;
