//! Opens the files of a log while it may be rotated.
//!
//! Rotation only ever increases a file's number, and a rotated file is never written again. The files are therefore
//! opened from newest to oldest: none is missed during renames, and all but the newest are complete.

use super::log::Segment;
use std::collections::BTreeSet;

/// The name of a file after `number` rotations.
pub fn rotated_name(name: &str, number: u32) -> String {
    match number {
        0 => name.to_owned(),
        number => format!("{name}.{number}"),
    }
}

/// Returns the files that `open` finds by their number, oldest first. Starts at the file with the ID `wanted` if that
/// still exists.
pub fn open_rotated(wanted: Option<u64>, open: impl Fn(u32) -> Option<Segment>) -> Vec<Segment> {
    let mut segments = scan(wanted, &open);
    if wanted.is_some() && segments.last().map(|it| it.id) != wanted {
        // A second pass finds a file that was just being renamed.
        segments = scan(wanted, &open);
    }
    // A file renamed during the scan was opened more than once. Its last name determines its position.
    let mut seen = BTreeSet::new();
    segments.reverse();
    segments.retain(|segment| seen.insert(segment.id));
    segments
}

fn scan(wanted: Option<u64>, open: &impl Fn(u32) -> Option<Segment>) -> Vec<Segment> {
    let mut segments: Vec<Segment> = Vec::new();
    let mut is_after_gap = false;
    for number in 0.. {
        match open(number) {
            Some(segment) => {
                segments.push(segment);
                is_after_gap = false;
            }
            // During rotation, one number is temporarily unused.
            None if !is_after_gap => is_after_gap = true,
            None => break,
        }
        if segments.last().is_some_and(|it| Some(it.id) == wanted) {
            break;
        }
    }
    segments
}
