//! Job keys and instances, as written on the command line.

use aurora_model::JobKey;
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use thiserror::Error;

/// Error returned when parsing a key, instance list or binding fails.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KeyError {
    /// An instance list is too large to expand.
    #[error("too many instances in the list: the limit is {MAX_INSTANCES}")]
    TooManyInstances,
    /// The key has the wrong number of parts.
    #[error("'{text}' is not {wanted}")]
    Shape {
        /// The original input.
        text: String,
        /// The expected form.
        wanted: &'static str,
    },
    /// A part is not valid in a job key.
    #[error("'{text}': {reason}")]
    Part {
        /// The original input.
        text: String,
        /// Description of the error.
        reason: String,
    },
    /// The instance list is invalid.
    #[error("'{text}' is not a list of instances such as 0-3,5")]
    Instances {
        /// The original input.
        text: String,
    },
}

pub(crate) fn shape(text: &str, wanted: &'static str) -> KeyError {
    KeyError::Shape {
        text: text.to_owned(),
        wanted,
    }
}

/// Maximum number of instances in a list. Every scheduler has a lower limit.
pub(crate) const MAX_INSTANCES: usize = 1_000_000;

/// A job and its cluster: `CLUSTER/ROLE/ENV/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterJob {
    /// The name of the cluster.
    pub cluster: String,
    pub job: JobKey,
}

impl ClusterJob {
    /// Returns the names of those `keys` that have this job's cluster, role and environment.
    pub(crate) fn sibling_names<'a>(
        &self,
        keys: impl IntoIterator<Item = &'a Self>,
    ) -> Vec<String> {
        let scope = (&self.cluster, self.job.role(), self.job.environment());
        let siblings = keys
            .into_iter()
            .filter(|it| (&it.cluster, it.job.role(), it.job.environment()) == scope);
        siblings.map(|it| it.job.name().to_owned()).collect()
    }

    pub(crate) fn new(cluster: &str, job: JobKey) -> Self {
        let cluster = cluster.to_owned();
        Self { cluster, job }
    }
}

impl FromStr for ClusterJob {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        let [cluster, role, env, name] = text.split('/').collect::<Vec<_>>()[..] else {
            return Err(shape(text, "a job key of the form CLUSTER/ROLE/ENV/NAME"));
        };
        if cluster.is_empty() {
            return Err(shape(text, "a job key of the form CLUSTER/ROLE/ENV/NAME"));
        }
        let job = JobKey::new(role, env, name).map_err(|error| KeyError::Part {
            text: text.to_owned(),
            reason: error.to_string(),
        })?;
        Ok(Self::new(cluster, job))
    }
}

impl fmt::Display for ClusterJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.cluster, self.job)
    }
}

/// Instances of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InstanceSpec {
    pub key: ClusterJob,
    /// The instances; `None` for all.
    pub instances: Option<BTreeSet<u32>>,
}

/// Parses lists such as `0-3,5,7-9`. `1-3-5` means `1-5`, as in upstream's client.
pub(crate) fn parse_instances(text: &str) -> Result<BTreeSet<u32>, KeyError> {
    let bad = || KeyError::Instances {
        text: text.to_owned(),
    };
    let number = |text: &str| text.trim().parse::<u32>().map_err(|_| bad());
    let mut found = BTreeSet::new();
    for part in text.split(',') {
        let first = number(part.split('-').next().unwrap_or_default())?;
        let last = number(part.rsplit('-').next().unwrap_or_default())?;
        let size = last.checked_sub(first).ok_or_else(bad)?;
        if found.len() + size as usize >= MAX_INSTANCES {
            return Err(KeyError::TooManyInstances);
        }
        found.extend(first..=last);
    }
    Ok(found)
}

/// A pattern for jobs: `CLUSTER[/ROLE[/ENV[/NAME]]]`, with `*`, `?` and `[..]` in each part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartialKey {
    /// The cluster, or `*` for all.
    pub cluster: String,
    pub role: String,
    /// The environment.
    pub env: String,
    pub name: String,
}

impl PartialKey {
    /// Returns the cluster, or `None` for all clusters.
    pub(crate) fn one_cluster(&self) -> Option<&str> {
        (self.cluster != "*").then_some(&self.cluster)
    }

    /// Returns the role, or `None` if it is a pattern.
    pub(crate) fn one_role(&self) -> Option<&str> {
        (!self.role.contains('*')).then_some(&self.role)
    }

    /// Returns the job if the key is not a pattern.
    ///
    /// # Errors
    ///
    /// Fails if a part is not valid in a job key.
    pub(crate) fn one_job(&self) -> Result<Option<ClusterJob>, KeyError> {
        let parts = [&self.cluster, &self.role, &self.env, &self.name];
        if parts.iter().any(|part| part.contains('*')) {
            return Ok(None);
        }
        self.to_string().parse().map(Some)
    }

    pub(crate) fn matches(&self, job: &JobKey) -> bool {
        glob(&self.role, job.role())
            && glob(&self.env, job.environment())
            && glob(&self.name, job.name())
    }
}

impl FromStr for PartialKey {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        let mut parts: Vec<&str> = text.split('/').collect();
        if parts.len() > 4 || parts[0].is_empty() {
            return Err(shape(text, "of the form CLUSTER[/ROLE[/ENV[/NAME]]]"));
        }
        parts.resize(4, "*");
        let part = |i: usize| parts[i].to_owned();
        Ok(Self {
            cluster: part(0),
            role: part(1),
            env: part(2),
            name: part(3),
        })
    }
}

impl fmt::Display for PartialKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            cluster,
            role,
            env,
            name,
        } = self;
        write!(f, "{cluster}/{role}/{env}/{name}")
    }
}

/// Path of a web UI page: `CLUSTER[/ROLE[/ENV[/NAME]]]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PageKey {
    pub cluster: String,
    /// Role, environment and name, where specified.
    pub path: Vec<String>,
}

impl FromStr for PageKey {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        let mut parts = text.split('/').filter(|p| !p.is_empty()).map(str::to_owned);
        let wanted = "of the form CLUSTER[/ROLE[/ENV[/NAME]]]";
        let cluster = parts.next().ok_or_else(|| shape(text, wanted))?;
        let path: Vec<String> = parts.collect();
        if path.len() > 3 {
            return Err(shape(text, wanted));
        }
        Ok(Self { cluster, path })
    }
}

/// A role: `CLUSTER/ROLE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RoleKey {
    pub cluster: String,
    pub role: String,
}

impl FromStr for RoleKey {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        match text.split('/').collect::<Vec<_>>().as_slice() {
            [cluster, role] if !cluster.is_empty() && !role.is_empty() => Ok(Self {
                cluster: (*cluster).to_owned(),
                role: (*role).to_owned(),
            }),
            _ => Err(shape(text, "a role of the form CLUSTER/ROLE")),
        }
    }
}

/// A job file binding: `name=value`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Binding {
    /// The name, such as `profile.x`.
    pub name: String,
    pub value: String,
}

impl FromStr for Binding {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        match text.split_once('=') {
            Some((name, value)) if !name.is_empty() => Ok(Self {
                name: name.to_owned(),
                value: value.to_owned(),
            }),
            _ => Err(shape(text, "a binding of the form NAME=VALUE")),
        }
    }
}

/// Returns whether `text` matches a shell-style glob with `*`, `?` and `[..]`.
pub(crate) fn glob(pattern: &str, text: &str) -> bool {
    let pattern: Vec<char> = pattern.chars().collect();
    let text: Vec<char> = text.chars().collect();
    let (mut p, mut t) = (0, 0);
    // Where to resume after the last star: positions in the pattern and in the text.
    let mut star: Option<(usize, usize)> = None;
    while t < text.len() {
        let one = match pattern.get(p) {
            Some('*') => {
                star = Some((p + 1, t));
                p += 1;
                continue;
            }
            Some('?') => Some(p + 1),
            Some('[') => match class(&pattern[p..], text[t]) {
                Some((true, length)) => Some(p + length),
                Some((false, _)) => None,
                None => (text[t] == '[').then_some(p + 1),
            },
            Some(c) => (*c == text[t]).then_some(p + 1),
            None => None,
        };
        match (one, &mut star) {
            (Some(next), _) => (p, t) = (next, t + 1),
            (None, Some((after_star, swallowed))) => {
                *swallowed += 1;
                (p, t) = (*after_star, *swallowed);
            }
            (None, None) => return false,
        }
    }
    pattern[p..].iter().all(|c| *c == '*')
}

/// Matches `c` against the class at the start of `pattern`, such as `[a-z]`. Returns the result and
/// the length of the class, or `None` if it is not closed.
fn class(pattern: &[char], c: char) -> Option<(bool, usize)> {
    let negated = pattern.get(1) == Some(&'!');
    let start = if negated { 2 } else { 1 };
    // A leading `]` is a literal member.
    let length = pattern[start..].iter().skip(1).position(|c| *c == ']')? + 1;
    let members = &pattern[start..start + length];
    let mut found = false;
    let mut at = 0;
    while at < members.len() {
        if members.get(at + 1) == Some(&'-') && at + 2 < members.len() {
            found |= (members[at]..=members[at + 2]).contains(&c);
            at += 3;
        } else {
            found |= members[at] == c;
            at += 1;
        }
    }
    Some((found != negated, start + length + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn instances(text: &str) -> Result<Vec<u32>, KeyError> {
        parse_instances(text).map(|set| set.into_iter().collect())
    }

    #[test]
    fn job_keys_have_four_parts() {
        let key: ClusterJob = "west/www-data/prod/hello".parse().unwrap();
        assert_eq!(key.cluster, "west");
        assert_eq!(key.to_string(), "west/www-data/prod/hello");
        for bad in [
            "",
            "a/b/c",
            "a/b/c/d/e",
            "/b/c/d",
            "a/b/c/",
            "a/b/c/d e",
            "a//c/d",
        ] {
            assert!(bad.parse::<ClusterJob>().is_err(), "{bad}");
        }
        let error = "a/b/c".parse::<ClusterJob>().unwrap_err().to_string();
        assert_eq!(
            error,
            "'a/b/c' is not a job key of the form CLUSTER/ROLE/ENV/NAME"
        );
    }

    #[test]
    fn instances_are_lists_of_numbers_and_ranges() {
        assert_eq!(instances("0-3,5,7-9,2"), Ok(vec![0, 1, 2, 3, 5, 7, 8, 9]));
        assert_eq!(instances("1-3-5"), Ok(vec![1, 2, 3, 4, 5]));
        for bad in ["", "a", "3-1", "1,", "-1", "0-4000000000"] {
            assert!(instances(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn omitted_key_parts_match_everything() {
        let key: PartialKey = "west/www*".parse().unwrap();
        assert_eq!(key.to_string(), "west/www*/*/*");
        assert_eq!(key.one_role(), None);
        assert_eq!(key.one_job(), Ok(None));
        assert!(key.matches(&JobKey::new("www-data", "prod", "x").unwrap()));
        assert!(!key.matches(&JobKey::new("data", "prod", "x").unwrap()));
        let full: PartialKey = "west/a/b/c".parse().unwrap();
        assert_eq!(full.one_job().unwrap().unwrap().to_string(), "west/a/b/c");
        assert!("a/b/c/d/e".parse::<PartialKey>().is_err());
    }

    #[test]
    fn globs_match_like_shell_patterns() {
        for (pattern, text, expected) in [
            ("*", "", true),
            ("a*c", "abbc", true),
            ("a*c", "abb", false),
            ("*a*b", "xaybzb", true),
            ("a?c", "abc", true),
            ("a?c", "ac", false),
            ("[a-c]x", "bx", true),
            ("[!a-c]x", "bx", false),
            ("[]]", "]", true),
            ("[x", "[x", true),
            ("", "a", false),
        ] {
            assert_eq!(glob(pattern, text), expected, "{pattern} {text}");
        }
    }
}
