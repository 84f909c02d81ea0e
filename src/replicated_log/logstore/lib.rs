//! The durable state of one log replica: record format, write-ahead file and evidence file.
//!
//! Files and the database are behind the [`raw_file::RawFile`] and [`store::Store`] traits, so the simulator runs
//! this code on a simulated disk. Threads and fjall belong to `aurora-replog`.
#![forbid(unsafe_code)]

pub mod append;
pub mod cursor;
pub mod disk;
pub mod evidence;
pub mod raw_file;
pub mod store;
pub mod stored;
pub mod wal;
