//! Thrift types and codecs.
//!
//! One definition of the interface ([`api`], [`service`]) supports four encodings ([`protocol`]): the binary and
//! compact protocols, Thrift's JSON, and the plain JSON of `/apibeta`. [`message`] holds the envelope of calls and
//! replies, and [`convert`] the conversions to and from the model.
//!
//! Input is untrusted: readers never panic, allocate only in proportion to the input size, and report the offset and
//! field of an error.
#![forbid(unsafe_code)]

pub mod api;
pub mod catalog;
pub mod convert;
mod describe;
mod error;
pub mod message;
pub mod overlap;
mod payload;
pub mod protocol;
pub mod service;
mod shape;
pub mod storage;
pub mod stream;
mod value;

pub use error::ThriftError;
pub use message::{Call, Protocol};
pub use service::Request;
pub use value::{FieldHead, FieldInfo, Input, Kind, Output, Read, Value};

#[cfg(test)]
mod golden_tests;
#[cfg(test)]
mod tests;
