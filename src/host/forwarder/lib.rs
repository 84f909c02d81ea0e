//! Forwards the exposed ports of one host to ready tasks.
//!
//! The forwarder is a mode of `aurora-executor`: one thread, one epoll loop, no privileges and no DNS. The agent binds
//! the listeners, resolves host names, and passes both over the [`control`] socket. Without an agent the forwarder
//! keeps its last routes, until a public one fails. It exits when it has no listeners, placeholders, connections or
//! closed ports.
//!
//! A connection to another host goes over an encrypted link to the forwarder there, which connects to the task.
//!
//! It never modifies the data. On HTTP ports it tracks message boundaries (`http`), because a busy keep-alive
//! connection never closes on its own, and can move to another backend only between two requests. It also counts
//! what becomes of requests (`counts`), by which a version is judged. `stops` lets the transfers of a stopping task
//! finish, and closes its streams.

mod connection;
pub mod control;
mod counts;
mod dial;
pub mod dummy;
mod exchange;
pub mod http;
mod link;
mod networks;
pub mod nft;
mod os;
mod pool;
mod privileges;
mod server;
mod socket;
mod source;
mod stops;
#[cfg(test)]
mod tests;
mod timeouts;
mod trust;

pub use networks::{HELPER_MODE, Networks, serve_sockets};
pub use os::TcpInfo;
pub use privileges::{UID, drop_privileges};
pub use server::Forwarder;
pub use socket::{is_listening, listen, reserve_address};
pub use source::host_addresses;

/// The first argument that selects this mode of `aurora-executor`.
pub const MODE: &str = "forward";
