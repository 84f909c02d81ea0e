//! Validates `isolate` and `paths`, and applies the operator's policy for them.

use super::runtime::{ITEMS_MAX, check_count, is_relative_path, quoted};
use super::{Invalid, reject};
use aurora_model::{Container, DockerParameter, TaskConfig, is_identifier};
use std::path::Path;

const ALL_ROLES: &str = "*";

/// The roles whose jobs must be isolated, and what they may still see.
#[derive(Clone, Debug, Default)]
pub struct IsolationPolicy {
    roles: Vec<String>,
    /// Roles and directories.
    paths: Vec<(String, String)>,
    /// The operator's own, which are added to jobs.
    docker_parameters: Vec<DockerParameter>,
}

impl IsolationPolicy {
    /// Takes the items of `-require_isolation`, `-allow_paths` and `-default_docker_parameters`.
    ///
    /// # Errors
    ///
    /// Names the flag and its invalid item.
    pub fn new(
        roles: &[&str],
        paths: &[&str],
        docker_parameters: Vec<DockerParameter>,
    ) -> Result<Self, Invalid> {
        let mut policy = Self {
            docker_parameters,
            ..Self::default()
        };
        let is_role = |it: &str| it == ALL_ROLES || is_identifier(it);
        for role in roles {
            // `-require_isolation=true` would name a role called `true`, and silently leave all others unrestricted.
            if !is_role(role) || ["true", "false"].contains(role) {
                return reject(format!(
                    "-require_isolation: expected roles, or * for all, got {}",
                    quoted(role)
                ));
            }
            policy.roles.push((*role).to_owned());
        }
        for item in paths {
            match item.trim_end_matches('/').split_once(':') {
                Some((role, path)) if is_role(role) && is_absolute(path) && !path.contains('*') => {
                    policy.paths.push((role.to_owned(), path.to_owned()))
                }
                _ => {
                    return reject(format!(
                        "-allow_paths: expected ROLE:/PATH or *:/PATH with an exact path, got {}",
                        quoted(item)
                    ));
                }
            }
        }
        Ok(policy)
    }

    pub fn is_required(&self, role: &str) -> bool {
        self.roles.iter().any(|it| applies(it, role))
    }

    /// # Errors
    ///
    /// The job's role must be isolated, and the job asks for more.
    pub fn check(&self, config: &TaskConfig) -> Result<(), Invalid> {
        let role = config.job.role();
        if !self.is_required(role) {
            return Ok(());
        }
        let required = format!("This cluster requires isolation for role {role}");
        if !config.container.has_image() && !config.runtime.is_isolated() {
            return reject(format!("{required}. Set isolate=True, and no setuid=True."));
        }
        let mut paths = Vec::from_iter(config.runtime.host_paths().iter().map(String::as_str));
        // A local URI also exposes a host path, because the agent copies that file into the sandbox.
        let uris = config
            .fetcher_uris
            .iter()
            .map(|it| it.value.trim_start_matches("file://"));
        paths.extend(uris.filter(|it| it.starts_with('/')));
        match &config.container {
            Container::Mesos { volumes, .. } => {
                paths.extend(volumes.iter().map(|it| it.host_path.as_str()))
            }
            Container::Docker { parameters, .. }
                if parameters
                    .iter()
                    .all(|it| self.docker_parameters.contains(it)) => {}
            Container::Docker { .. } => {
                return reject(format!(
                    "{required}, which Docker parameters can undo. Remove them."
                ));
            }
        }
        // Require an exact match: a task could replace a subdirectory of an allowed path with a
        // symlink, which a volume would follow.
        let is_listed = |path: &str| {
            self.paths
                .iter()
                .any(|it| applies(&it.0, role) && Path::new(&it.1) == Path::new(path))
        };
        let Some(path) = paths.into_iter().find(|it| !is_listed(it)) else {
            return Ok(());
        };
        let others = String::from_iter(
            self.paths
                .iter()
                .flat_map(|(role, path)| [",", role, ":", path]),
        );
        Err(Invalid::lifted_by(
            "allow_paths",
            format!("{role}:{path}{others}"),
            format!("{required}, and does not allow the path {}.", quoted(path)),
        ))
    }
}

fn applies(pattern: &str, role: &str) -> bool {
    pattern == ALL_ROLES || pattern == role
}

fn is_absolute(path: &str) -> bool {
    path.strip_prefix('/').is_some_and(is_relative_path)
}

pub(super) fn check(config: &TaskConfig) -> Result<(), Invalid> {
    if config.runtime.is_isolated() && config.container.has_image() {
        return reject("isolate and paths apply only to a job without an image.");
    }
    let paths = config.runtime.host_paths();
    check_count("paths", paths.len(), ITEMS_MAX)?;
    for path in paths {
        let is_below = |top| Path::new(path).starts_with(top);
        if path == "/" || path == "/dev" || is_below("/proc") || is_below("/sys") {
            return reject(format!(
                "paths cannot contain {}, of which an isolated task has its own. Name a single directory or device, \
                 or set isolate=False.",
                quoted(path)
            ));
        }
        if !is_absolute(path) {
            return reject(format!(
                "The path {} must be absolute, without ~ or '..', such as '/srv/media'.",
                quoted(path)
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{Isolation, JobKey, Volume, VolumeMode};

    fn job(role: &str, path: Option<&str>) -> TaskConfig {
        let mut config = TaskConfig::empty(JobKey::new(role, "prod", "web").unwrap());
        config.runtime.isolation = path.map(|it| Isolation {
            paths: vec![it.to_owned()],
        });
        config
    }

    #[test]
    fn policy_admits_only_listed_paths_of_its_roles() {
        let policy =
            IsolationPolicy::new(&["a", "b"], &["a:/srv/a/", "*:/srv/all"], Vec::new()).unwrap();
        for (role, path, is_allowed) in [
            ("a", None, false),
            ("c", None, true),
            ("a", Some("/srv/a"), true),
            ("a", Some("/srv/a/link"), false),
            ("b", Some("/srv/a"), false),
            ("b", Some("/srv/all"), true),
        ] {
            assert_eq!(
                policy.check(&job(role, path)).is_ok(),
                is_allowed,
                "{role} {path:?}"
            );
        }
        let mut config = job("a", Some("/srv/a"));
        let volumes = vec![Volume {
            container_path: "/srv/a".into(),
            host_path: "/home".into(),
            mode: VolumeMode::ReadOnly,
        }];
        config.container = Container::Mesos {
            image: None,
            volumes,
        };
        let remedy = policy.check(&config).unwrap_err().remedy.unwrap();
        assert!(
            remedy.ends_with("allow_paths 'a:/home,a:/srv/a,*:/srv/all'"),
            "{remedy}"
        );
        let parameters = vec![DockerParameter {
            name: "privileged".into(),
            value: "true".into(),
        }];
        config.container = Container::Docker {
            image: "a".into(),
            parameters,
        };
        assert!(policy.check(&config).is_err());
    }

    #[test]
    fn invalid_flags_and_paths_are_rejected() {
        assert!(IsolationPolicy::new(&["true"], &[], Vec::new()).is_err());
        assert!(IsolationPolicy::new(&["*"], &["/srv"], Vec::new()).is_err());
        for path in ["/", "/dev", "/proc/1", "~/a", "a", "/a/../b", "/a\n"] {
            assert!(check(&job("a", Some(path))).is_err(), "{path}");
        }
        assert!(check(&job("a", Some("/dev/dri"))).is_ok());
    }
}
