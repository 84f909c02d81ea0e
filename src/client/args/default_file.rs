//! The job file of a command that names none.

use crate::exit::{CommandError, Outcome};
use crate::names::JobSelector;
use aurora_base::argv::Arg;
use std::fs;

/// The suffix of a job file.
pub(crate) const SUFFIX: &str = ".aurora";

/// Returns whether `path` exists and is not a directory. A pipe counts as a file.
pub(crate) fn is_file(path: &str) -> bool {
    fs::metadata(path).is_ok_and(|it| !it.is_dir())
}

/// Returns whether an argument names a job file rather than a job.
pub(crate) fn is_job_file(path: &str) -> bool {
    path.ends_with(SUFFIX) && is_file(path)
}

/// Returns the sorted names in a directory, except hidden ones such as the lock files of editors.
pub(crate) fn visible_entries(directory: &str) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.filter_map(|it| it.file_name().into_string().ok());
    let mut names = Vec::from_iter(names.filter(|it| !it.starts_with('.')));
    names.sort();
    names
}

/// Returns the job files in the working directory.
pub(crate) fn candidates() -> Vec<String> {
    let names = visible_entries(".").into_iter();
    names.filter(|it| is_job_file(it)).collect()
}

/// Returns the only job file in the working directory. `remedy` completes the error if there is none.
pub(crate) fn find(remedy: &str) -> Outcome<String> {
    let problem = match candidates().as_slice() {
        [only] => return Ok(only.clone()),
        [] => format!("no {SUFFIX} file. {remedy}"),
        several => format!("several job files. Specify one of: {}", several.join(", ")),
    };
    Err(CommandError::usage(format!("This directory has {problem}")))
}

/// Inserts the default file into the arguments of `deploy`, unless they start with a file.
pub(super) fn insert(args: &mut Vec<Arg>) -> Outcome<()> {
    let first = args.iter().find_map(|arg| match arg {
        Arg::Word(word) => Some(word.as_str()),
        Arg::Flag { .. } => None,
    });
    // A word that looks like a path counts even if it does not exist, so that a typo is reported as a missing file.
    let is_path = |word: &str| {
        is_file(word)
            || word.starts_with('.')
            || [SUFFIX, ".json"].iter().any(|it| word.ends_with(it))
            || word.parse::<JobSelector>().is_err()
            || candidates().is_empty()
    };
    if !first.is_some_and(is_path) {
        let file = find("Specify a job file, or create one with \"aurora init\".")?;
        args.insert(0, Arg::Word(file));
    }
    Ok(())
}
