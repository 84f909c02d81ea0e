//! The parts of the log's service that need no threads and no fibers.

#[path = "../../../src/replog/append.rs"]
mod append;
#[path = "../../../src/replog/cursor.rs"]
pub mod cursor;
#[path = "../../../src/replog/disk.rs"]
pub mod disk;
#[path = "../../../src/replog/evidence.rs"]
pub mod evidence;
#[path = "../../../src/replog/raw_file.rs"]
pub mod raw_file;
#[path = "../../../src/replog/store.rs"]
pub mod store;
#[path = "../../../src/replog/stored.rs"]
pub mod stored;
#[path = "../../../src/replog/wal/mod.rs"]
pub mod wal;
