//! The ports of a task by all their names, and what it announces of them.

use serde_json::Value;
use std::collections::BTreeMap;

/// What a job says about its announcement (`announce = Announcer(...)`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Announcement {
    /// The name of the port under which the task is found.
    pub primary: String,
    /// Further names: each leads to another one, or to a number.
    pub portmap: BTreeMap<String, String>,
    /// The ZooKeeper path to announce it under instead of the usual one.
    pub zk_path: Option<String>,
}

impl Announcement {
    /// Reads it from a job as the executor gets it. `None` if the job announces nothing.
    pub fn of_job(job: &Value) -> Option<Self> {
        let announce = job.get("announce")?.as_object()?;
        let text = |name: &str| announce.get(name).and_then(Value::as_str);
        Some(Self {
            primary: text("primary_port").unwrap_or("http").to_owned(),
            portmap: portmap(job),
            zk_path: text("zk_path").map(str::to_owned),
        })
    }

    /// The same, from the job's text.
    pub fn of_text(job: &str) -> Option<Self> {
        // Most jobs announce nothing, and a whole job takes its time to parse.
        if !job.contains("\"announce\"") {
            return None;
        }
        Self::of_job(&serde_json::from_str(job).ok()?)
    }
}

/// The port map of a job, with numbers as text.
pub fn portmap(job: &Value) -> BTreeMap<String, String> {
    let portmap = job.get("announce").and_then(|it| it.get("portmap"));
    let entries = portmap.and_then(Value::as_object).into_iter().flatten();
    let text = |target: &Value| match target {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    entries
        .map(|(name, target)| (name.clone(), text(target)))
        .collect()
}

/// The assigned ports, with the names of `portmap` that lead to a number. An assigned port counts for more than a
/// name that equals its own.
pub fn resolve(
    assigned: &BTreeMap<String, u16>,
    portmap: &BTreeMap<String, String>,
) -> BTreeMap<String, u16> {
    let mut ports = assigned.clone();
    // Each round resolves at least one name or is the last.
    for _ in 0..portmap.len() {
        let known = ports.len();
        for (name, target) in portmap {
            let number = target.parse().ok().or_else(|| ports.get(target).copied());
            if let Some(number) = number {
                ports.entry(name.clone()).or_insert(number);
            }
        }
        if ports.len() == known {
            break;
        }
    }
    ports
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lead_to_numbers_over_other_names() {
        let job = r#"{"announce": {"primary_port": "web", "portmap":
            {"a": "b", "b": "web", "stats": "8080", "admin": 81, "lost": "nowhere", "web": "1"}}}"#;
        let found = Announcement::of_text(job).unwrap();
        assert_eq!(found.primary, "web");
        let ports = resolve(&BTreeMap::from([("web".into(), 31_000)]), &found.portmap);
        let named = [("a", 31_000), ("admin", 81), ("b", 31_000), ("stats", 8080)];
        let named = named.into_iter().chain([("web", 31_000)]);
        let named: BTreeMap<_, _> = named.map(|(name, port)| (name.to_owned(), port)).collect();
        assert_eq!(ports, named);
    }

    #[test]
    fn a_job_that_announces_nothing_has_no_announcement() {
        for job in [
            "{}",
            r#"{"announce": null}"#,
            r#"{"x": "\"announce\""}"#,
            "no JSON",
        ] {
            assert_eq!(Announcement::of_text(job), None, "{job}");
        }
        let empty = Announcement::of_text(r#"{"announce": {}}"#).unwrap();
        assert_eq!(empty.primary, "http");
    }
}
