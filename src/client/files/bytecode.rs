//! Recognizes Python bytecode that would be stale in a sandbox.

use std::fs::File;
use std::io::Read;
use std::path::Path;

/// Whether the regular file is cached bytecode that records the modification time of its source, which an upload does
/// not preserve.
pub(super) fn is_stale(path: &Path) -> bool {
    let cache = path.parent().filter(|it| it.ends_with("__pycache__"));
    let name = path
        .file_name()
        .and_then(|it| it.to_str()?.strip_suffix(".pyc"));
    let (Some(cache), Some(name)) = (cache, name) else {
        return false;
    };
    // Both the module's name and the interpreter's tag may contain dots.
    let mut modules = name.match_indices('.').filter_map(|(at, _)| name.get(..at));
    modules.any(|it| cache.with_file_name(format!("{it}.py")).is_file()) && !is_hash_based(path)
}

/// See PEP 552.
fn is_hash_based(path: &Path) -> bool {
    let mut header = [0; 8];
    let read = File::open(path).and_then(|mut it| it.read_exact(&mut header));
    read.is_ok() && matches!(header, [.., 1 | 3, 0, 0, 0])
}
