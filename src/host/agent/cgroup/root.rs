//! The parent cgroup of all tasks.

use super::group::{PROCS, TaskCgroup, create_cgroup};
use super::mounts::{Hierarchy, hierarchies};
use super::settings::{Controller, Version};
use nix::errno::Errno;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use thiserror::Error;

/// The leaf cgroup that the agent moves into when its own cgroup becomes the parent of the tasks' cgroups.
const OWN_LEAF: &str = "agent";
/// Longest name that file systems allow, without the prefix.
const NAME_BYTES_MAX: usize = 250;
/// Maximum attempts to move all processes of a cgroup, where new ones may keep appearing.
const MOVES_MAX: u32 = 20;

/// The reason cgroups are unavailable.
#[derive(Debug, Error)]
pub enum CgroupError {
    /// The mount table cannot be read.
    #[error("cannot read the mount table: {0}")]
    Mounts(#[source] io::Error),
    /// No hierarchy has the memory controller.
    #[error("no cgroup hierarchy with the memory controller is mounted")]
    NotMounted,
    /// cgroups are mounted, but this agent cannot create any.
    #[error("cannot create a cgroup at {path}: {source}")]
    Create {
        /// The last directory that was tried.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

/// The cgroups of one agent.
#[derive(Clone, Debug)]
pub struct Cgroups {
    version: Version,
    /// The agent's directory for each controller; all are the same in cgroup v2.
    parents: BTreeMap<Controller, PathBuf>,
    /// The directory that the agent used when it was started differently, which may still contain tasks.
    earlier: Option<PathBuf>,
}

impl Cgroups {
    /// Creates the agent's parent cgroup, `root/agent`, in the first location that permits it: the delegated cgroup, if
    /// the agent runs in a child of it; the root of each hierarchy; the agent's own cgroup.
    ///
    /// # Errors
    ///
    /// cgroups are unavailable. Tasks then run without them.
    pub fn open(root: &str, agent: &str) -> Result<Self, CgroupError> {
        let mounts = fs::read_to_string("/proc/self/mountinfo").map_err(CgroupError::Mounts)?;
        let own = fs::read_to_string("/proc/self/cgroup").map_err(CgroupError::Mounts)?;
        let subtree = Path::new(root.trim_matches('/')).join(agent);
        open_in(&hierarchies(&mounts), &own, &subtree)
    }

    /// Returns the cgroup of a task, which may not exist yet.
    pub fn task(&self, task: &str) -> TaskCgroup {
        self.group(&name_of(task))
    }

    /// Returns all existing task cgroups, sorted by [`TaskCgroup::name`].
    pub(crate) fn leftovers(&self) -> Vec<TaskCgroup> {
        let mut names = std::collections::BTreeSet::new();
        for parent in self.parents.values().chain(&self.earlier) {
            for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
                let name = entry.file_name().into_string().unwrap_or_default();
                let is_task = name.starts_with("t-");
                if is_task && entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    names.insert(name);
                }
            }
        }
        names.iter().map(|name| self.group(name)).collect()
    }

    /// Returns the cgroup called `name`. One in the earlier directory stays there, because moving its processes would
    /// not move its counters.
    fn group(&self, name: &str) -> TaskCgroup {
        let earlier = self.earlier.as_ref().map(|it| it.join(name));
        let earlier = earlier.filter(|it| it.is_dir());
        let directory = |(it, parent): (&Controller, &PathBuf)| {
            (*it, earlier.clone().unwrap_or_else(|| parent.join(name)))
        };
        TaskCgroup::new(self.version, self.parents.iter().map(directory).collect())
    }

    /// Counts the tasks that the limits of the agent's unit do not cover, because they started before its delegation.
    pub(crate) fn count_outside_unit(&self) -> usize {
        let entries = self.earlier.iter().flat_map(fs::read_dir).flatten();
        entries.flatten().filter(|it| it.path().is_dir()).count()
    }

    /// Describes the version, controllers and path for the log.
    pub fn describe(&self) -> String {
        let names: Vec<&str> = self.parents.keys().map(|it| it.name()).collect();
        let subtree = self.parents.values().next();
        format!(
            "version {}, {} below {}",
            match self.version {
                Version::One => 1,
                Version::Two => 2,
            },
            names.join(", "),
            subtree
                .map(|it| it.display().to_string())
                .unwrap_or_default()
        )
    }

    /// Removes the agent's parent cgroups if they contain no task. Their ancestors are shared with other agents and are
    /// kept.
    pub fn remove_if_empty(&self) {
        for parent in self.parents.values().chain(&self.earlier) {
            // Usually fails because it is not empty: tasks outlive their agent.
            drop(fs::remove_dir(parent));
        }
    }
}

/// Returns the name of a task's cgroup. The prefix avoids collisions with the kernel's interface files. An overlong ID
/// is truncated in the middle, because its suffix makes it unique.
fn name_of(task: &str) -> String {
    if task.len() <= NAME_BYTES_MAX || !task.is_ascii() {
        return format!("t-{task}");
    }
    format!("t-{}~{}", &task[..120], &task[task.len() - 120..])
}

fn open_in(found: &[Hierarchy], own: &str, subtree: &Path) -> Result<Cgroups, CgroupError> {
    let mut last = CgroupError::NotMounted;
    for hierarchy in found.iter().filter(|it| it.version == Version::Two) {
        match open_v2(hierarchy, own, subtree) {
            Ok(groups) => return Ok(groups),
            Err(CgroupError::NotMounted) => {}
            Err(error) => last = error,
        }
    }
    match open_v1(found, own, subtree) {
        Err(CgroupError::NotMounted) => Err(last),
        other => other,
    }
}

fn create_error(path: &Path) -> impl FnOnce(io::Error) -> CgroupError + '_ {
    |source| CgroupError::Create {
        path: path.to_owned(),
        source,
    }
}

fn open_v2(hierarchy: &Hierarchy, own: &str, subtree: &Path) -> Result<Cgroups, CgroupError> {
    let top = &hierarchy.mounted_at;
    if !controllers(top).iter().any(|it| it == "memory") {
        return Err(CgroupError::NotMounted);
    }
    let own = hierarchy.own_cgroup(own);
    let first = top.join(subtree);
    let is_in_leaf = own.as_ref().is_some_and(|it| it.ends_with(OWN_LEAF));
    if let Some(given) = own.as_deref().and_then(delegated) {
        let parent = given.join(subtree);
        let created = match create_v2(given, subtree) {
            // An agent without `DelegateSubgroup=` has left processes in the unit's cgroup, such as the forwarder.
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy && is_in_leaf => {
                create_v2_after_moving_all(given, subtree)
            }
            other => other,
        };
        match created {
            Ok(()) => return Ok(of_v2(parent, Some(first).filter(|it| it.is_dir()))),
            Err(error) => log::warn!(
                "cannot create {}, so the limits of that unit may not cover tasks: {error}",
                parent.display()
            ),
        }
    }
    let own = own.map(without_leaf);
    let created = create_v2(top, subtree).map_err(create_error(&first));
    let parent = match (created, own) {
        (Ok(()), _) => first,
        (Err(_), Some(own)) if own != *top => {
            let second = own.join(subtree);
            create_v2_below_self(&own, subtree).map_err(create_error(&second))?;
            second
        }
        // Only the host's root cgroup may both contain processes and enable controllers for its children, so this is
        // the root of a container.
        (Err(CgroupError::Create { source, .. }), _)
            if source.kind() == io::ErrorKind::ResourceBusy =>
        {
            create_v2_after_moving_all(top, subtree).map_err(create_error(&first))?;
            first
        }
        (Err(error), _) => return Err(error),
    };
    Ok(of_v2(parent, None))
}

fn of_v2(parent: PathBuf, earlier: Option<PathBuf>) -> Cgroups {
    let available = controllers(&parent);
    let parents = Controller::ALL
        .into_iter()
        .filter(|it| available.iter().any(|name| name == it.name()))
        .map(|it| (it, parent.clone()))
        .collect();
    Cgroups {
        version: Version::Two,
        parents,
        earlier,
    }
}

/// Returns the cgroup that systemd has delegated to a process in `own`: the unit's cgroup, if the process was started
/// in a child of it. systemd does that with `DelegateSubgroup=`, and only for units with delegation.
///
/// A process in the unit's own cgroup does not qualify: systemd could not restart the agent in a cgroup that has
/// controllers enabled for running tasks.
fn delegated(own: &Path) -> Option<&Path> {
    let unit = own.parent()?;
    let name = unit.file_name()?.to_str()?;
    let is_unit = name.ends_with(".service") || name.ends_with(".scope");
    (is_unit && own.file_name()? != ".control").then_some(unit)
}

fn controllers(directory: &Path) -> Vec<String> {
    let text = fs::read_to_string(directory.join("cgroup.controllers")).unwrap_or_default();
    text.split_ascii_whitespace().map(str::to_owned).collect()
}

/// Creates each cgroup on the path to `subtree`, and enables the controllers for its children.
fn create_v2(top: &Path, subtree: &Path) -> io::Result<()> {
    let mut directory = top.to_owned();
    enable_controllers(&directory)?;
    for part in subtree {
        directory.push(part);
        create_cgroup(&directory)?;
        enable_controllers(&directory)?;
    }
    Ok(())
}

/// Returns the agent's own cgroup, or its parent if an earlier call moved the agent into the leaf.
fn without_leaf(own: PathBuf) -> PathBuf {
    let above = own.parent().filter(|_| own.ends_with(OWN_LEAF));
    let given = |above: &&Path| fs::read_to_string(above.join("cgroup.subtree_control"));
    let is_given = |above: &&Path| given(above).is_ok_and(|text| text.contains("memory"));
    above.filter(is_given).map(Path::to_owned).unwrap_or(own)
}

/// Creates `subtree` in the agent's own cgroup. The agent moves into a leaf if necessary, because a cgroup that enables
/// controllers for its children may contain no processes.
fn create_v2_below_self(own: &Path, subtree: &Path) -> io::Result<()> {
    match create_v2(own, subtree) {
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {}
        other => return other,
    }
    let leaf = own.join(OWN_LEAF);
    create_cgroup(&leaf)?;
    fs::write(leaf.join(PROCS), std::process::id().to_string())?;
    create_v2(own, subtree)
}

/// Creates `subtree` in the cgroup of a container or a unit, after moving all its processes into a leaf.
fn create_v2_after_moving_all(top: &Path, subtree: &Path) -> io::Result<()> {
    let leaf = top.join(OWN_LEAF);
    create_cgroup(&leaf)?;
    for _ in 0..MOVES_MAX {
        for pid in fs::read_to_string(top.join(PROCS))?.lines() {
            match fs::write(leaf.join(PROCS), pid) {
                // The process has already exited.
                Err(error) if error.raw_os_error() == Some(Errno::ESRCH as i32) => {}
                moved => moved?,
            }
        }
        match create_v2(top, subtree) {
            // New processes have appeared.
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {}
            created => return created,
        }
    }
    Err(io::Error::from(io::ErrorKind::ResourceBusy))
}

fn enable_controllers(directory: &Path) -> io::Result<()> {
    let available = controllers(directory);
    let file = directory.join("cgroup.subtree_control");
    let given = fs::read_to_string(&file)?;
    let missing: Vec<String> = Controller::ALL
        .into_iter()
        .map(Controller::name)
        .filter(|name| available.iter().any(|it| it == name))
        .filter(|name| given.split_ascii_whitespace().all(|it| it != *name))
        .map(|name| format!("+{name}"))
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    // Use a single write: in a cgroup that contains processes, the kernel would accept only the threaded controllers,
    // after which its children could only hold threads.
    fs::write(&file, missing.join(" "))
}

fn open_v1(found: &[Hierarchy], own: &str, subtree: &Path) -> Result<Cgroups, CgroupError> {
    let mut parents = BTreeMap::new();
    let mut last = CgroupError::NotMounted;
    for controller in Controller::ALL {
        let hierarchy = found
            .iter()
            .filter(|it| it.version == Version::One)
            .find(|it| it.has(controller));
        let Some(hierarchy) = hierarchy else {
            continue;
        };
        let below = std::iter::once(hierarchy.mounted_at.clone()).chain(hierarchy.own_cgroup(own));
        for top in below {
            let parent = top.join(subtree);
            match create_v1(&top, subtree) {
                Ok(()) => {
                    parents.insert(controller, parent);
                    break;
                }
                Err(source) => last = create_error(&parent)(source),
            }
        }
    }
    if parents.contains_key(&Controller::Memory) {
        Ok(Cgroups {
            version: Version::One,
            parents,
            earlier: None,
        })
    } else {
        Err(last)
    }
}

fn create_v1(top: &Path, subtree: &Path) -> io::Result<()> {
    let mut directory = top.to_owned();
    for part in subtree {
        directory.push(part);
        create_cgroup(&directory)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cgroup::mounts::hierarchies;
    use aurora_testkit::{TempDir, temp_dir};

    /// A temporary directory tree that mimics cgroupfs.
    struct Tree(TempDir);

    impl Tree {
        fn new(groups: &[&str]) -> Self {
            let tree = Self(temp_dir("groups"));
            for group in [""].iter().chain(groups) {
                let mut path = tree.0.path().to_owned();
                for part in Path::new(group) {
                    path.push(part);
                }
                fs::create_dir_all(&path).unwrap();
                for file in ["cgroup.controllers", "cgroup.subtree_control"] {
                    fs::write(path.join(file), "cpu memory pids").unwrap();
                }
            }
            tree
        }

        fn open(&self, own: &str) -> Cgroups {
            let mount = format!(
                "41 31 0:38 / {} rw - cgroup2 cgroup2 rw",
                self.0.path().display()
            );
            open_in(
                &hierarchies(&mount),
                &format!("0::{own}\n"),
                Path::new("aurora/a1"),
            )
            .unwrap()
        }

        fn subtree(&self, groups: &Cgroups, task: &str) -> String {
            let group = groups.task(task);
            let path = group.memory().unwrap().strip_prefix(self.0.path()).unwrap();
            path.display().to_string()
        }
    }

    const UNIT: &str = "system.slice/aurora-agent.service";

    #[test]
    fn delegated_cgroup_is_preferred() {
        let below = ["", "/agent", "/aurora", "/aurora/a1"].map(|it| format!("{UNIT}{it}"));
        let below: Vec<&str> = below
            .iter()
            .map(String::as_str)
            .chain(["aurora", "aurora/a1"])
            .collect();
        let tree = Tree::new(&below);
        let groups = tree.open(&format!("/{UNIT}/agent"));
        assert_eq!(tree.subtree(&groups, "x"), format!("{UNIT}/aurora/a1/t-x"));
        // No delegation from the unit's own cgroup, outside a unit, or from a control process.
        for own in [
            format!("/{UNIT}"),
            "/".into(),
            "/user/agent".into(),
            format!("/{UNIT}/.control"),
        ] {
            let groups = tree.open(&own);
            assert_eq!(tree.subtree(&groups, "x"), "aurora/a1/t-x", "{own}");
        }
    }

    #[test]
    fn tasks_keep_their_cgroups_when_agent_placement_changes() {
        let below = ["", "/agent", "/aurora", "/aurora/a1", "/aurora/a1/t-new"]
            .map(|it| format!("{UNIT}{it}"));
        let old = ["aurora", "aurora/a1", "aurora/a1/t-old"];
        let below: Vec<&str> = below.iter().map(String::as_str).chain(old).collect();
        let tree = Tree::new(&below);
        let groups = tree.open(&format!("/{UNIT}/agent"));
        assert_eq!(tree.subtree(&groups, "old"), "aurora/a1/t-old");
        assert_eq!(
            tree.subtree(&groups, "new"),
            format!("{UNIT}/aurora/a1/t-new")
        );
        assert_eq!(
            tree.subtree(&groups, "next"),
            format!("{UNIT}/aurora/a1/t-next")
        );
        let names: Vec<_> = groups
            .leftovers()
            .iter()
            .map(|it| it.name().map(str::to_owned))
            .collect();
        assert_eq!(names, [Some("t-new".to_owned()), Some("t-old".to_owned())]);
        assert!(groups.leftovers().iter().all(TaskCgroup::exists));
        assert_eq!(groups.count_outside_unit(), 1);
    }
}
