//! The four encodings, each as an [`Output`](super::Output) and an [`Input`](super::Input).

pub mod binary;
pub(crate) mod compact;
mod frames;
pub mod plain_json;
mod reader;
mod scanner;
pub(crate) mod tagged_json;
mod text;
