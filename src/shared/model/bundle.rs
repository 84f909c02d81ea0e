//! The archives that carry a job's `Files` and the inputs of its build.

use aurora_base::sha256::Sha256;
use aurora_base::{format, tagged_struct};

/// The content of one `Files(...)`, or a part of it: a tar archive with paths relative to the working directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Bundle {
    /// The file or directory that the bundle creates in the working directory.
    pub path: String,
    /// SHA-256 of the archive, as 64 lowercase hexadecimal digits.
    pub digest: String,
    /// Size of the archive in bytes.
    pub size: u64,
    /// An absolute path in the task's image, at which `path` appears too.
    pub to: Option<String>,
    /// Whether the bundle's files are templates, whose references are filled in when a task starts.
    pub is_rendered: bool,
    /// The modification time of the bundle's files, in Unix seconds; 0 means the time of unpacking. The scheduler sets
    /// this field.
    pub modified_secs: u64,
}

impl Bundle {
    /// The number of parts into which a large upload is cut. The parts share only directories.
    pub const PARTS_MAX: usize = 32;

    /// Groups a list of bundles by upload. The parts of an upload are adjacent, and differ only in their content.
    pub fn uploads(all: &[Self]) -> impl Iterator<Item = &[Self]> + Clone {
        all.chunk_by(|a, b| a.path == b.path && a.to == b.to && a.is_rendered == b.is_rendered)
    }

    /// Describes the parts of one upload.
    pub(crate) fn describe(parts: &[Self]) -> String {
        let digest = match parts {
            [only] => only.digest.clone(),
            _ => Sha256::of(String::from_iter(parts.iter().map(|it| &*it.digest))).hex(),
        };
        let size = parts.iter().map(|it| it.size).fold(0, u64::saturating_add);
        let is_rendered = parts.iter().any(|it| it.is_rendered);
        let rendered = if is_rendered { ", rendered" } else { "" };
        format!("{digest:.12} ({}){rendered}", format::bytes(size))
    }

    /// Whether the string is a valid digest, and therefore safe as a file name.
    pub fn is_digest(text: &str) -> bool {
        text.len() == 64 && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
    }
}

tagged_struct! {
    Bundle { 0 path, 1 digest, 2 size, 3 to since 6, 4 is_rendered since 6, 5 modified_secs since 6 }
}
