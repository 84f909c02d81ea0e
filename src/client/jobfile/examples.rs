//! Valid examples of job fields, which complete the errors about their values.

use super::{FileError, FileErrorKind};

const EXAMPLES: &str = include_str!("examples.txt");

/// Returns an example of the field at fault, unless the message already has a remedy.
pub(super) fn for_error(error: &FileError) -> Option<&'static str> {
    let is_json = error.file.as_ref()?.ends_with(".json");
    let has_remedy = ["write ", "remove "]
        .iter()
        .any(|it| error.message.contains(it));
    if error.kind != FileErrorKind::Type || is_json || has_remedy {
        return None;
    }
    of_field(error.field.as_ref()?)
}

/// Looks up a path such as `Job.expose[0].check` or `Expose.check`, and prefers an example of its last attribute.
fn of_field(path: &str) -> Option<&'static str> {
    let steps = Vec::from_iter(path.split('.').filter_map(|it| it.split('[').next()));
    let found = Vec::from_iter(EXAMPLES.lines().filter(|line| match steps[..] {
        ["Job" | "jobs", field, ..] => line.starts_with(&format!("{field}=")),
        [name, ..] => line.contains(&format!("{name}(")),
        [] => false,
    }));
    let attribute = format!("{}=", steps.last()?);
    let exact = found.iter().find(|it| it.contains(&attribute));
    exact.or(found.first()).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn example_shows_the_attribute_at_fault() {
        assert_eq!(of_field("Job.expose[0].port"), Some("expose=8000"));
        for path in ["jobs[1].expose[0].check", "Expose.check"] {
            assert!(of_field(path).unwrap().contains("check="), "{path}");
        }
        assert_eq!(of_field("Job.unknown"), None);
    }
}
