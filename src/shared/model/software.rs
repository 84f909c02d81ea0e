//! What aurora assumes about other software: which ports, images, files and jobs belong to a database or a website.
//!
//! These are guesses. They may select a warning or an order, but must not reject a job or fail a command.

use crate::{ExposedPort, RuntimeConfig};

/// The usual ports of MySQL, PostgreSQL, Redis and MongoDB.
const DATABASE_PORTS: [u16; 4] = [3306, 5432, 6379, 27017];
const SQLITE_EXTENSIONS: [&str; 5] = ["db", "db3", "s3db", "sqlite", "sqlite3"];

/// From PostgreSQL 18 on, this is the image's volume, and each major version has a directory in it.
pub const POSTGRES_HOME: &str = "/var/lib/postgresql";
/// Parts of a server's options that move its database, or that name a configuration file, which may move it.
pub const DATABASE_PATH_OPTIONS: [&str; 6] = [
    "config",
    "data-directory",
    "data_directory",
    "datadir",
    "dbpath",
    "defaults-",
];

/// A database server whose official image has a known layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseImage {
    /// The database is always in this directory.
    Fixed(&'static str),
    /// The directory depends on `PGDATA` and on the major version.
    Postgres,
}

impl DatabaseImage {
    /// Recognizes the last part of a repository's name.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "mariadb" | "mysql" => Some(Self::Fixed("/var/lib/mysql")),
            "mongo" => Some(Self::Fixed("/data/db")),
            "pgvector" | "postgis" | "postgres" => Some(Self::Postgres),
            _ => None,
        }
    }
}

pub fn is_database_port(number: u16) -> bool {
    DATABASE_PORTS.contains(&number)
}

pub fn has_sqlite_extension(path: &str) -> bool {
    let extension = path.rsplit('.').next().unwrap_or(path);
    SQLITE_EXTENSIONS.contains(&extension)
}

/// Whether a job stops last when its host shuts down: it has data, and a port that is not a website's.
pub fn stops_as_database(runtime: &RuntimeConfig) -> bool {
    runtime.own_data().next().is_some() && !runtime.expose.iter().all(is_website)
}

/// Whether a restore waits for a job although a migration is due: it has data, and no port that is declared as HTTP.
pub fn is_restored_as_database(runtime: &RuntimeConfig) -> bool {
    runtime.own_data().next().is_some() && runtime.site().is_none()
}

pub fn is_web_port(number: u16) -> bool {
    [80, 443].contains(&number)
}

fn is_website(port: &ExposedPort) -> bool {
    // An image's port is not known to speak HTTP. Without a target, `http` is also the default name of any other port.
    let is_named = port.target.is_some() && port.name == "http";
    let is_public_site = port.is_public && !is_database_port(port.target.unwrap_or(port.port));
    port.speaks_http() || is_public_site || is_named || port.target == Some(80)
}
