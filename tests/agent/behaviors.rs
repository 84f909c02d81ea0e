//! Maps each behavior of upstream's executor to the test that covers it, or to the reason this executor differs.
//!
//! Entries of [`DIFFERENT`] are upstream defects that are not reproduced, or features that do not apply here. Each
//! gives the reason and, where possible, a test.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Pairs of a behavior and the test that covers it.
const SAME: &[(&str, &str)] = &[
    (
        "a task is announced in ZooKeeper for as long as it runs",
        "tasks_are_announced_only_while_running",
    ),
    (
        "a task that cannot be announced in time fails",
        "failed_announcement_is_reported",
    ),
    // Executor lifecycle.
    (
        "a second start of a task does nothing",
        "concurrent_or_later_executor_does_not_restart_the_task",
    ),
    (
        "invalid executor data fails the task with the field path",
        "invalid_task_fails_with_the_field_path",
    ),
    (
        "STARTING, RUNNING and the terminal state are reported in this order",
        "task_runs_in_its_sandbox_and_output_is_logged",
    ),
    (
        "a task that cannot be started is LOST with the reason",
        "missing_executor_is_reported_after_bounded_retries",
    ),
    (
        "a kill during initialization terminates the task",
        "kill_right_after_launch_is_not_lost",
    ),
    (
        "RUNNING is reported only when the task is healthy",
        "shell_check_decides_running_and_failed",
    ),
    (
        "a task without health checks is RUNNING once it has started",
        "task_runs_in_its_sandbox_and_output_is_logged",
    ),
    (
        "an executor that dies makes its task LOST",
        "killed_executor_loses_the_task_and_its_processes",
    ),
    (
        "'Instructed to kill task.'",
        "killed_task_leaves_no_processes",
    ),
    (
        "'Told to shut down executor.'",
        "sigterm_to_executor_stops_the_task_gracefully",
    ),
    (
        "a task does not run without its user",
        "disallowed_role_fails_and_unknown_role_is_rejected",
    ),
    // Planning.
    (
        "cycles, daemons and ephemerals as predecessors, mixed plans, unknown names are rejected",
        "invalid_orders_name_their_constraint",
    ),
    (
        "order constraints",
        "processes_start_in_order_and_task_finishes",
    ),
    (
        "a failed predecessor blocks its successors forever",
        "failed_process_blocks_its_successors",
    ),
    (
        "min_duration separates an exit from the next start",
        "failed_process_is_retried_after_min_duration",
    ),
    (
        "max_failures counts failed runs only, not those stopped with the task",
        "process_stopped_with_its_task_is_not_a_failure",
    ),
    (
        "an exhausted ephemeral process counts as finished",
        "exhausted_ephemeral_counts_as_finished",
    ),
    (
        "a daemon restarts after success; ephemerals are not waited for",
        "daemon_restarts_and_ephemerals_are_not_awaited",
    ),
    (
        "after 100 failed runs a process has failed",
        "crash_loop_stops_after_a_hundred_runs",
    ),
    ("max_concurrency", "concurrency_is_limited"),
    (
        "Task.max_failures",
        "tolerated_failures_do_not_fail_the_task",
    ),
    (
        "a failed task stops its remaining processes",
        "failed_task_stops_remaining_processes",
    ),
    (
        "every task terminates once and within its limits",
        "every_task_terminates_once_without_leftover_processes",
    ),
    // States.
    (
        "exit codes and signals of runs",
        "failed_process_is_retried_after_min_duration",
    ),
    (
        "final processes run last and cannot fail the task",
        "final_processes_run_last_and_cannot_fail_the_task",
    ),
    (
        "final processes are skipped when cleaning exhausts the budget",
        "final_processes_are_skipped_when_cleaning_exhausts_budget",
    ),
    (
        "a kill has its own time budget",
        "kill_replaces_budget_and_waits_for_orphans",
    ),
    (
        "orphans get SIGTERM, then SIGKILL",
        "sigterm_ignoring_and_detached_processes_are_killed",
    ),
    (
        "background children are killed with their process",
        "background_processes_are_killed_when_task_finishes",
    ),
    (
        "a PID is signaled only if it has not been reused",
        "reboot_loses_tasks_and_invalidates_recorded_pids",
    ),
    // Kill escalation.
    (
        "/quitquitquit, /abortabortabort, then signals",
        "http_checks_and_shutdown_endpoints_are_called",
    ),
    (
        "an unreachable endpoint gets no grace period",
        "shutdown_endpoints_are_called_before_signals",
    ),
    (
        "an executor that fails to stop its task is killed",
        "stopped_executor_does_not_block_a_kill",
    ),
    // Health checks.
    (
        "grace period and consecutive failures",
        "failures_count_only_after_grace_period",
    ),
    (
        "a success resets the failure count",
        "success_resets_the_failure_count",
    ),
    (
        "'Not enough successful health checks in time.'",
        "flapping_task_runs_out_of_attempts",
    ),
    (
        "bodies and status codes, truncated to ten characters in messages",
        "responses_are_checked_by_body_and_status",
    ),
    (
        "an HTTP check that fails",
        "unexpected_response_fails_the_task",
    ),
    (
        "a shell check that hangs",
        "hanging_shell_check_times_out_and_is_killed",
    ),
    // Sandbox and environment.
    (
        "HOME, USER, working directory",
        "task_runs_in_its_sandbox_and_output_is_logged",
    ),
    ("role user and groups", "task_runs_as_its_role_and_finishes"),
    (
        "no descriptor is inherited",
        "file_descriptors_are_neither_inherited_nor_leaked",
    ),
    // The checkpoint.
    (
        "a truncated record is ignored",
        "tail_returns_new_records_and_skips_torn_ones",
    ),
    (
        "a terminal task cannot be run again",
        "terminated_task_is_never_restarted",
    ),
    (
        "a restarted runner recovers its task",
        "running_task_outlives_the_agent_and_is_adopted",
    ),
    (
        "a task whose order cannot be read is LOST",
        "corrupt_order_of_unstarted_task_is_reported_lost",
    ),
    // Logs.
    (
        "output is logged byte for byte",
        "very_long_line_is_logged_exactly",
    ),
    (
        "rotation by size, with backups",
        "rotated_logs_keep_the_latest_complete_lines",
    ),
    (
        "the cluster's flags apply to processes without a logger; file, console, both, none",
        "cluster_flags_apply_to_processes_without_a_logger",
    ),
    (
        "a process's logger replaces the default entirely",
        "process_logger_replaces_the_default_entirely",
    ),
    // Flags.
    (
        "--execute-as-user, --nosetuid",
        "executor_flags_can_select_another_user",
    ),
    ("--preserve_env", "preserve_env_keeps_the_environment"),
    (
        "cached files: keyed by user and URI, never revalidated, cleared at startup",
        "cached_file_is_reused_until_the_agent_restarts",
    ),
    (
        "concurrent fetches of a cached file share one download",
        "concurrent_requests_share_one_fetch",
    ),
    (
        "a file that does not fit bypasses the cache",
        "leased_file_is_kept_and_new_file_bypasses_full_cache",
    ),
    (
        "unknown flags are rejected",
        "unknown_flag_prevents_the_start",
    ),
    // Status.
    (
        "RUNNING requires all checks to pass, and any check can fail the task",
        "all_checks_must_pass_and_any_can_fail_the_task",
    ),
    (
        "'Disk limit exceeded.' with the reserved and used bytes",
        "disk_limit_failure_reports_reserved_and_used",
    ),
    (
        "the snooze file",
        "snoozed_check_passes_until_the_file_is_removed",
    ),
    // Sandbox and environment, continued.
    (
        ".thermos_profile is sourced by each shell; the sandbox is private to the role",
        "sandbox_is_private_and_its_profile_is_sourced",
    ),
    (
        "only PATH and the locale are inherited from the agent",
        "processes_have_rlimits_and_a_minimal_environment",
    ),
    // Ports.
    (
        "the port map: assigned ports, and announce.portmap resolved over them",
        "job_is_parsed_with_defaults_and_substitutions",
    ),
];

/// Upstream's behavior, this executor's behavior with the reason, and the test that covers it, if any.
const DIFFERENT: &[(&str, &str, Option<&str>)] = &[
    (
        "a run killed by a signal is restarted without counting, up to 100 times",
        "it counts as a failure, so that completed work is not repeated indefinitely",
        Some("death_by_signal_counts_as_failure"),
    ),
    (
        "successful runs of a daemon count toward the limit of 100",
        "they do not, so that a periodic helper does not fail its task",
        Some("daemon_with_many_runs_has_bounded_records_and_logs"),
    ),
    (
        "only the shell and processes orphaned before the stop get SIGTERM",
        "all processes do, top-level ones first",
        Some("orphans_and_awaited_children_are_signaled"),
    ),
    (
        "tasks run in the POSIX locale",
        "they inherit the agent's locale, or default to C.UTF-8",
        Some("locale_is_inherited_or_defaults_to_utf8"),
    ),
    (
        "the message is only 'Task failed.'",
        "the process and its exit status are appended",
        Some("failure_message_includes_process_and_exit"),
    ),
    (
        "a health check is restarted while one is in progress",
        "a check has one round at a time",
        Some("restart_does_not_duplicate_check_in_progress"),
    ),
    (
        "checkpoints as streams of Thrift structures, one file per process",
        "frames of frozen records in one file, with disk space preallocated for the terminal state",
        Some("terminal_state_is_reported_on_a_full_disk"),
    ),
    (
        "memory is a gauge only",
        "a limit, enforced by a cgroup or by sampling, with the peak in the message",
        Some("oom_kill_reports_limit_and_peak"),
    ),
    (
        "files of unknown size are not cached; files larger than announced are deleted afterwards",
        "space is reserved incrementally; only responses with undetectable truncation are not cached",
        Some("response_without_length_is_used_but_not_cached"),
    ),
    (
        "processes of Docker containers run as root, or as the image's user",
        "they run as the job's role, unless operators allow the parameter `user`",
        Some("job_behaves_identically_on_host_in_docker_and_in_image"),
    ),
    (
        "--nosetuid-health-checks",
        "rejected: no check runs with more privileges than its task",
        Some("invalid_flags_are_reported"),
    ),
    (
        "[bug] the start continues after 'Task killed during initialization.'",
        "a verdict is written under the executor's lock: nothing starts after it",
        Some("verdict_prevents_the_start"),
    ),
    (
        "[bug] failed runs lose their exit code and stop time",
        "all exits are recorded the same way",
        Some("json_matches_upstream_format"),
    ),
    (
        "[bug] the observer's sandbox check mistakes 'sandbox2' for 'sandbox'",
        "the kernel confines path resolution to the sandbox",
        Some("only_files_inside_the_sandbox_are_readable"),
    ),
    (
        "[bug] the observer's disk interval is used as a timeout",
        "nothing is polled: the flag is accepted and has no effect",
        None,
    ),
    (
        "the terminal message is the health check's even if the task had already terminated",
        "state and message are decided together",
        Some("killed_task_reports_killed_and_leaves_no_processes"),
    ),
    (
        "a coordinator process between runner and shell, and the runner as a separate process",
        "the executor is the only parent; its death kills the shells",
        Some("shells_die_with_their_executor"),
    ),
    (
        "a task may leave processes behind that changed their session",
        "the executor is a subreaper, and reports the terminal state only when no process is left",
        Some("daemon_without_environment_is_killed"),
    ),
    (
        "SIGINT and SIGPIPE are ignored in children",
        "children start with default dispositions and an empty mask",
        Some("child_starts_with_default_signals"),
    ),
    (
        "polling at intervals of 0.5 to 15 seconds",
        "the executor sleeps until an event occurs",
        None,
    ),
];

fn collect(dir: &Path, names: &mut BTreeSet<String>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            collect(&path, names);
        } else if path.extension().is_some_and(|it| it == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            let mut is_test = false;
            for line in text.lines().map(str::trim) {
                if line == "#[test]" {
                    is_test = true;
                } else if let Some(rest) = line.strip_prefix("fn ").filter(|_| is_test) {
                    names.insert(rest.split('(').next().unwrap().to_owned());
                    is_test = false;
                }
            }
        }
    }
}

#[test]
fn all_referenced_tests_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut names = BTreeSet::new();
    collect(&root.join("src"), &mut names);
    collect(&root.join("tests"), &mut names);
    let same = SAME.iter().map(|(what, test)| (*what, *test));
    let different = DIFFERENT
        .iter()
        .filter_map(|(what, _, test)| test.map(|test| (*what, test)));
    let missing: Vec<_> = same
        .chain(different)
        .filter(|(_, test)| !names.contains(*test))
        .collect();
    assert!(missing.is_empty(), "{missing:?}");
    assert!(DIFFERENT.iter().all(|(_, reason, _)| !reason.is_empty()));
}
