//! Task queries, as defined by the API.

use super::tables::Tables;
use aurora_model::{InstanceId, JobKey, ScheduleStatus, ScheduledTask, TaskId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A conjunction of task filters. Absent and empty filters match everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskQuery {
    pub role: Option<String>,
    pub environment: Option<String>,
    pub job_name: Option<String>,
    /// Matches any of these IDs.
    pub task_ids: BTreeSet<TaskId>,
    /// Matches any of these states.
    pub statuses: BTreeSet<ScheduleStatus>,
    /// Matches any of these instances.
    pub instances: BTreeSet<InstanceId>,
    /// Matches tasks on any of these hosts.
    pub hosts: BTreeSet<String>,
    /// Matches tasks of any of these jobs.
    pub jobs: BTreeSet<JobKey>,
    /// Number of matches to skip.
    pub offset: usize,
    /// Maximum number of tasks to return; zero for no limit.
    pub limit: usize,
}

impl TaskQuery {
    pub fn of_job(job: &JobKey) -> Self {
        Self {
            jobs: BTreeSet::from([job.clone()]),
            ..Self::default()
        }
    }

    /// Returns whether `task` matches every filter.
    pub fn matches(&self, task: &ScheduledTask) -> bool {
        fn text(want: Option<&String>, have: &str) -> bool {
            want.is_none_or(|w| w == have)
        }
        fn any<T: Ord>(want: &BTreeSet<T>, have: &T) -> bool {
            want.is_empty() || want.contains(have)
        }
        let job = task.job();
        // Upstream ignores a blank role, too.
        let role = self.role.as_ref().filter(|r| !r.trim().is_empty());
        text(role, job.role())
            && text(self.environment.as_ref(), job.environment())
            && text(self.job_name.as_ref(), job.name())
            && any(&self.task_ids, &task.id)
            && any(&self.statuses, &task.status)
            && any(&self.instances, &task.instance)
            && any(&self.jobs, job)
            && (self.hosts.is_empty()
                || task
                    .host
                    .as_ref()
                    .is_some_and(|h| self.hosts.contains(&**h)))
    }

    /// Returns the job, if role, environment and name are all given.
    fn named_job(&self) -> Option<JobKey> {
        let (role, env, name) = (&self.role, &self.environment, &self.job_name);
        JobKey::new(role.as_ref()?, env.as_ref()?, name.as_ref()?).ok()
    }

    /// Returns the name of the index that the query uses, as it appears in metrics.
    pub fn index(&self) -> &'static str {
        if !self.task_ids.is_empty() {
            "by_id"
        } else if !self.jobs.is_empty() || self.named_job().is_some() {
            "by_job"
        } else if !self.hosts.is_empty() {
            "by_host"
        } else {
            "all"
        }
    }

    fn candidates<'a>(
        &'a self,
        tables: &'a Tables,
    ) -> Box<dyn Iterator<Item = &'a Arc<ScheduledTask>> + 'a> {
        if !self.task_ids.is_empty() {
            return Box::new(self.task_ids.iter().filter_map(|id| tables.task(id)));
        }
        if !self.jobs.is_empty() {
            return Box::new(self.jobs.iter().flat_map(|job| tables.tasks_of_job(job)));
        }
        if let Some(job) = self.named_job() {
            let tasks: Vec<_> = tables.tasks_of_job(&job).collect();
            return Box::new(tasks.into_iter());
        }
        if !self.hosts.is_empty() {
            return Box::new(
                self.hosts
                    .iter()
                    .flat_map(|host| tables.tasks_on_host(host)),
            );
        }
        Box::new(tables.tasks())
    }

    /// Returns the matching tasks, using the most selective index.
    pub fn run(&self, tables: &Tables) -> Vec<Arc<ScheduledTask>> {
        let limit = if self.limit == 0 {
            usize::MAX
        } else {
            self.limit
        };
        self.candidates(tables)
            .filter(|task| self.matches(task))
            .skip(self.offset)
            .take(limit)
            .cloned()
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Op;
    use aurora_base::clock::Timestamp;
    use aurora_model::{AgentId, TaskEvent};
    use std::collections::BTreeMap;

    fn event(status: ScheduleStatus) -> TaskEvent {
        TaskEvent::new(Timestamp(1), status)
    }

    fn add(tables: &mut Tables, role: &str, env: &str, name: &str) {
        let job = JobKey::new(role, env, name).unwrap();
        let id = |i: InstanceId| TaskId::new(&format!("{role}-{env}-{name}-{i}"));
        let config = aurora_testkit::tasks::minimal_config(job.clone());
        let ops = [
            Op::AddTasks {
                config: Arc::new(config),
                tasks: (0..2).map(|i| (i, id(i))).collect(),
                event: event(ScheduleStatus::Pending),
            },
            Op::Assign {
                task: id(1),
                agent: AgentId::new("agent"),
                host: format!("host-{name}").as_str().into(),
                ports: BTreeMap::new(),
                event: event(ScheduleStatus::Assigned),
            },
        ];
        ops.iter().for_each(|op| tables.apply(op).unwrap());
    }

    fn tables() -> Tables {
        let mut tables = Tables::default();
        for (role, env, name) in [
            ("a", "prod", "x"),
            ("a", "prod", "y"),
            ("a", "test", "x"),
            ("ab", "prod", "x"),
            ("b", "prod", "x"),
        ] {
            add(&mut tables, role, env, name);
        }
        tables
    }

    fn found(query: &TaskQuery) -> usize {
        let tables = tables();
        let found = query.run(&tables);
        assert!(found.iter().all(|task| query.matches(task)));
        let scanned = tables.tasks().filter(|task| query.matches(task)).count();
        if (query.offset, query.limit) == (0, 0) {
            assert_eq!(
                found.len(),
                scanned,
                "index lookup and full scan returned different tasks"
            );
        }
        found.len()
    }

    fn some(text: &str) -> Option<String> {
        Some(text.to_owned())
    }

    fn role(role: &str) -> TaskQuery {
        TaskQuery {
            role: some(role),
            ..TaskQuery::default()
        }
    }

    #[test]
    fn absent_or_blank_filter_matches_everything() {
        let job_name = some("x");
        let of_name = TaskQuery {
            job_name,
            ..TaskQuery::default()
        };
        assert_eq!(found(&TaskQuery::default()), 10);
        assert_eq!(found(&role("a")), 6);
        assert_eq!(found(&role("  ")), 10);
        assert_eq!(found(&role("c")), 0);
        assert_eq!(found(&of_name), 8);
    }

    #[test]
    fn all_filters_must_match() {
        let job = TaskQuery {
            environment: some("prod"),
            job_name: some("x"),
            ..role("a")
        };
        let assigned = TaskQuery {
            statuses: BTreeSet::from([ScheduleStatus::Assigned]),
            ..job.clone()
        };
        let seventh = TaskQuery {
            instances: BTreeSet::from([7]),
            ..job.clone()
        };
        let on_host = |query: &TaskQuery| TaskQuery {
            hosts: BTreeSet::from(["host-y".to_owned()]),
            ..query.clone()
        };
        assert_eq!(found(&job), 2);
        assert_eq!(found(&assigned), 1);
        assert_eq!(found(&seventh), 0);
        assert_eq!(found(&on_host(&TaskQuery::default())), 1);
        assert_eq!(found(&on_host(&job)), 0);
    }

    #[test]
    fn tasks_are_found_by_id_by_job_and_by_page() {
        let by_id = TaskQuery {
            task_ids: BTreeSet::from([TaskId::new("b-prod-x-0"), TaskId::new("gone")]),
            ..TaskQuery::default()
        };
        let portion = |offset, limit| TaskQuery {
            offset,
            limit,
            ..TaskQuery::default()
        };
        assert_eq!(found(&by_id), 1);
        let job = JobKey::new("b", "prod", "x").unwrap();
        assert_eq!(found(&TaskQuery::of_job(&job)), 2);
        assert_eq!(found(&portion(8, 0)), 2);
        assert_eq!(found(&portion(1, 3)), 3);
    }

    #[test]
    fn jobs_of_role_excludes_other_roles() {
        let tables = tables();
        let names = |role: &str| -> Vec<String> {
            tables.jobs_of_role(role).map(ToString::to_string).collect()
        };
        assert_eq!(names("a"), ["a/prod/x", "a/prod/y", "a/test/x"]);
        assert_eq!(names("ab"), ["ab/prod/x"]);
        assert!(names("aa").is_empty() && names("no such role").is_empty());
    }
}
