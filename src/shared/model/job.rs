//! Job keys and job configurations.

use super::identifier::{IdentifierError, check_identifier};
use super::task::TaskConfig;
use aurora_base::tagged::{DecodeError, Decoder, Encoder, Tagged};
use aurora_base::{tagged_enum, tagged_struct};
use std::fmt;
use std::sync::Arc;

/// The key of a job within its cluster: `role/environment/name`. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JobKey(Arc<Parts>);

/// The parts joined by NUL, which sorts before every character of an identifier: one comparison
/// orders keys by their parts.
#[derive(PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Parts {
    text: Box<str>,
    role_end: usize,
    environment_end: usize,
}

impl JobKey {
    /// Returns the key of another job in the same role and environment, if the name is valid.
    pub fn sibling(&self, name: &str) -> Option<Self> {
        Self::new(self.role(), self.environment(), name).ok()
    }

    /// Creates a key from its components.
    ///
    /// # Errors
    ///
    /// Fails if a component is not an identifier.
    pub fn new(role: &str, environment: &str, name: &str) -> Result<Self, IdentifierError> {
        check_identifier("role", role)?;
        check_identifier("environment", environment)?;
        check_identifier("job name", name)?;
        let role_end = role.len();
        Ok(Self(Arc::new(Parts {
            text: format!("{role}\0{environment}\0{name}").into(),
            role_end,
            environment_end: role_end + 1 + environment.len(),
        })))
    }

    /// Returns a string that starts with the role and has the same sort order as the key.
    pub fn sort_key(&self) -> &str {
        &self.0.text
    }

    fn part(&self, from: usize, to: usize) -> &str {
        // The offsets are component boundaries, so this cannot fail.
        self.0.text.get(from..to).unwrap_or_default()
    }

    /// The role that owns the job, which is also the user its tasks run as.
    pub fn role(&self) -> &str {
        self.part(0, self.0.role_end)
    }

    /// The environment, such as `prod` or `devel`.
    pub fn environment(&self) -> &str {
        self.part(self.0.role_end + 1, self.0.environment_end)
    }

    /// The name within role and environment.
    pub fn name(&self) -> &str {
        self.part(self.0.environment_end + 1, self.0.text.len())
    }
}

impl fmt::Display for JobKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.role(), self.environment(), self.name())
    }
}

impl fmt::Debug for JobKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The policy for a cron job whose previous run is still active when the next one is due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CronCollisionPolicy {
    /// The running tasks are killed first.
    #[default]
    KillExisting,
    /// The new run is dropped.
    CancelNew,
    /// Both runs are active. Rejected when a job is created.
    RunOverlap,
}

/// The configuration of a job: its task template and instance count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobConfiguration {
    pub key: JobKey,
    /// The submitting user, if the client provided one.
    pub owner: Option<String>,
    /// The cron schedule as it was submitted, for cron jobs only.
    pub cron_schedule: Option<String>,
    /// The policy for runs that collide.
    pub cron_collision_policy: CronCollisionPolicy,
    /// The task configuration of every instance.
    pub task: Arc<TaskConfig>,
    /// Number of instances.
    pub instance_count: u32,
    /// The time zone of the schedule. Overrides the cluster's.
    pub cron_timezone: Option<String>,
}

tagged_struct! {
    JobConfiguration {
        0 key, 1 owner, 2 cron_schedule, 3 cron_collision_policy, 4 task, 5 instance_count,
        6 cron_timezone since 3,
    }
}
tagged_enum!(CronCollisionPolicy { 0 KillExisting, 1 CancelNew, 2 RunOverlap });

impl Tagged for JobKey {
    fn encode(&self, out: &mut Encoder) {
        out.scalar(&(self.role(), self.environment(), self.name()));
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let (role, environment, name) = input.scalar()?;
        Self::new(role, environment, name).map_err(|_| DecodeError::Invalid("job key"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_sort_by_component_and_round_trip() {
        let parts = ["a", "a-b", "a.b", "aa", "A", "b", "_", "0"];
        let mut keys = Vec::new();
        for role in parts {
            for environment in parts {
                for name in parts {
                    let key = JobKey::new(role, environment, name).unwrap();
                    assert_eq!(
                        (key.role(), key.environment(), key.name()),
                        (role, environment, name)
                    );
                    keys.push(key);
                }
            }
        }
        let mut by_parts = keys.clone();
        by_parts.sort_by_key(|key| {
            let parts = [key.role(), key.environment(), key.name()];
            parts.map(str::to_owned)
        });
        keys.sort();
        assert_eq!(keys, by_parts);
    }
}
