# Alert rules for aurora. Add this file to `rule_files` in prometheus.yml; see monitoring.md in the manual.
#
# Every scheduler reports the whole cluster, so `max without (instance)` yields one alert however many are scraped.
groups:
  # One rule for each kind of problem of `aurora doctor`. The scheduler already ignores short-lived conditions, so
  # these rules have no `for`. Each series carries its own `severity` label: `warning` or `critical`.
  - name: aurora-problems
    rules:
      - alert: AuroraNoLeader
        expr: max without (instance) (aurora_problem{kind="no_leader"})
        annotations:
          summary: "A scheduler has no leader"
          description: &doctor Run `aurora doctor` for the cause and the remedy.
      - alert: AuroraQuorumAtRisk
        expr: max without (instance) (aurora_problem{kind="quorum_at_risk"})
        annotations:
          summary: "The next scheduler failure loses the quorum"
          description: *doctor
      - alert: AuroraMemberDown
        expr: max without (instance) (aurora_problem{kind="member_down"})
        annotations:
          summary: "Scheduler {{ $labels.subject }} is unreachable"
          description: *doctor
      - alert: AuroraNoAgent
        expr: max without (instance) (aurora_problem{kind="no_agent"})
        annotations:
          summary: "No host can run a task, and the leader has rejected an agent"
          description: *doctor
      - alert: AuroraHostDown
        expr: max without (instance) (aurora_problem{kind="host_down"})
        annotations:
          summary: "Host {{ $labels.subject }} is down"
          description: *doctor
      - alert: AuroraLowDisk
        expr: max without (instance) (aurora_problem{kind="low_disk"})
        annotations:
          summary: "{{ $labels.subject }} is low on disk space"
          description: *doctor
      - alert: AuroraCrashLoop
        expr: max without (instance) (aurora_problem{kind="crash_loop"})
        annotations:
          summary: "Job {{ $labels.subject }} is in a crash loop"
          description: *doctor
      - alert: AuroraInstancesMissing
        expr: max without (instance) (aurora_problem{kind="instances_missing"})
        annotations:
          summary: "Job {{ $labels.subject }} runs fewer instances than desired"
          description: *doctor
      - alert: AuroraDuplicateHost
        expr: max without (instance) (aurora_problem{kind="duplicate_host"})
        annotations:
          summary: "Several hosts are named {{ $labels.subject }}"
          description: *doctor
      - alert: AuroraKeysNotRevoked
        expr: max without (instance) (aurora_problem{kind="keys_not_revoked"})
        annotations:
          summary: "The removed host {{ $labels.subject }} still holds the cluster's keys"
          description: *doctor
      - alert: AuroraKeyNotSaved
        expr: max without (instance) (aurora_problem{kind="key_not_saved"})
        annotations:
          summary: "No copy of the rotated replica key was verified"
          description: *doctor
      - alert: AuroraFormerScheduler
        expr: max without (instance) (aurora_problem{kind="former_scheduler"})
        annotations:
          summary: "A former scheduler is running beside the restored cluster: {{ $labels.subject }}"
          description: *doctor
      - alert: AuroraAddressUnreachable
        expr: max without (instance) (aurora_problem{kind="address_unreachable"})
        annotations:
          summary: "Some hosts cannot connect to the address of the scheduler {{ $labels.subject }}"
          description: *doctor
      - alert: AuroraKeysFromImage
        expr: max without (instance) (aurora_problem{kind="keys_from_image"})
        annotations:
          summary: "Every copy of a disk image has the cluster's keys"
          description: *doctor
      - alert: AuroraDataUnusable
        expr: max without (instance) (aurora_problem{kind="data_unusable"})
        annotations:
          summary: "A data directory of {{ $labels.subject }} cannot be used"
          description: *doctor
      - alert: AuroraDataCopies
        expr: max without (instance) (aurora_problem{kind="data_copies"})
        annotations:
          summary: "A data directory of {{ $labels.subject }} exists on several hosts"
          description: *doctor
      - alert: AuroraDataBackup
        expr: max without (instance) (aurora_problem{kind="data_backup"})
        annotations:
          summary: "The backup {{ $labels.subject }} has failed or is overdue"
          description: *doctor
      - alert: AuroraPortBlocked
        expr: max without (instance) (aurora_problem{kind="port_blocked"})
        annotations:
          summary: "An exposed port of {{ $labels.subject }} is blocked"
          description: *doctor
      - alert: AuroraPortOpen
        expr: max without (instance) (aurora_problem{kind="port_open"})
        annotations:
          summary: "A task port of {{ $labels.subject }} is open to other machines"
          description: *doctor
      - alert: AuroraDomain
        expr: max without (instance) (aurora_problem{kind="domain"})
        annotations:
          summary: "A domain of {{ $labels.subject }} is not served, or its certificate expires soon"
          description: *doctor
      - alert: AuroraSharedMemoryAtRisk
        expr: max without (instance) (aurora_problem{kind="shared_memory_at_risk"})
        annotations:
          summary: "logind may have deleted the shared memory of {{ $labels.subject }}"
          description: *doctor
      - alert: AuroraCronFailed
        expr: max without (instance) (aurora_problem{kind="cron_failed"})
        annotations:
          summary: "The last run of cron job {{ $labels.subject }} failed"
          description: *doctor
      - alert: AuroraCronMissed
        expr: max without (instance) (aurora_problem{kind="cron_missed"})
        annotations:
          summary: "Cron job {{ $labels.subject }} missed a run"
          description: *doctor
      - alert: AuroraRunFailed
        expr: max without (instance) (aurora_problem{kind="run_failed"})
        annotations:
          summary: "Batch job {{ $labels.subject }} failed"
          description: *doctor
      - alert: AuroraRollback
        expr: max without (instance) (aurora_problem{kind="rollback"})
        annotations:
          summary: "An update of {{ $labels.subject }} failed or was rolled back"
          description: *doctor
      - alert: AuroraFilesLost
        expr: max without (instance) (aurora_problem{kind="files_lost"})
        annotations:
          summary: "The Files of {{ $labels.subject }} are lost"
          description: *doctor
      - alert: AuroraFilesCopiesMissing
        expr: max without (instance) (aurora_problem{kind="files_copies_missing"})
        annotations:
          summary: "Scheduler {{ $labels.subject }} lacks copies of Files"
          description: *doctor
      - alert: AuroraSecretsUnreadable
        expr: max without (instance) (aurora_problem{kind="secrets_unreadable"})
        annotations:
          summary: "The leader cannot decrypt some secrets"
          description: *doctor
      - alert: AuroraRuntimeMissing
        expr: max without (instance) (aurora_problem{kind="runtime_missing"})
        annotations:
          summary: "A host lacks the container runtime or the build of {{ $labels.subject }}"
          description: *doctor
      - alert: AuroraCannotStart
        expr: max without (instance) (aurora_problem{kind="cannot_start"})
        annotations:
          summary: "{{ $labels.subject }} could not be started or deployed again"
          description: *doctor
      - alert: AuroraRequestsFailing
        expr: max without (instance) (aurora_problem{kind="requests_failing"})
        annotations:
          summary: "{{ $labels.subject }} fails its HTTP requests"
          description: *doctor
      - alert: AuroraDatabaseNotPersistent
        expr: max without (instance) (aurora_problem{kind="database_not_persistent"})
        annotations:
          summary: "{{ $labels.subject }} has data that the next deploy or restart loses"
          description: *doctor
      - alert: AuroraNotSpread
        expr: max without (instance) (aurora_problem{kind="not_spread"})
        annotations:
          summary: "All instances of {{ $labels.subject }} run on one host"
          description: *doctor
      - alert: AuroraBuildsDiffer
        expr: max without (instance) (aurora_problem{kind="builds_differ"})
        annotations:
          summary: "The instances of {{ $labels.subject }} run different results of its build"
          description: *doctor
      - alert: AuroraDrainBlocked
        expr: max without (instance) (aurora_problem{kind="drain_blocked"})
        annotations:
          summary: "{{ $labels.subject }} blocks a drain, because no other host could start it"
          description: *doctor
      - alert: AuroraNotIsolated
        expr: max without (instance) (aurora_problem{kind="not_isolated"})
        annotations:
          summary: "{{ $labels.subject }} is not isolated as the cluster requires"
          description: *doctor
      - alert: AuroraBackupStale
        expr: max without (instance) (aurora_problem{kind="backup_stale"})
        annotations:
          summary: "The last backup failed or is too old"
          description: *doctor
      - alert: AuroraClusterBackup
        expr: max without (instance) (aurora_problem{kind="cluster_backup"})
        annotations:
          summary: "The cluster's backup to its repository failed, is overdue or is incomplete"
          description: *doctor
      - alert: AuroraClockSkew
        expr: max without (instance) (aurora_problem{kind="clock_skew"})
        annotations:
          summary: "The clock of {{ $labels.subject }} differs from the leader's"
          description: *doctor
      - alert: AuroraVersionSkew
        expr: max without (instance) (aurora_problem{kind="version_skew"})
        annotations:
          summary: "Schedulers and agents run different releases"
          description: *doctor
      - alert: AuroraSecurityFile
        expr: max without (instance) (aurora_problem{kind="security_file"})
        annotations:
          summary: "The security file is invalid, or has entries that grant nothing"
          description: *doctor
      - alert: AuroraFlagsDiffer
        expr: max without (instance) (aurora_problem{kind="flags_differ"})
        annotations:
          summary: "Schedulers have different security or policy flags"
          description: *doctor
      - alert: AuroraCertificateExpiring
        expr: max without (instance) (aurora_problem{kind="certificate_expiring"})
        annotations:
          summary: "The TLS certificate of {{ $labels.subject }} expires soon or has expired"
          description: *doctor
      - alert: AuroraProblemsOmitted
        expr: max without (instance) (aurora_problem{kind="problems_omitted"})
        annotations:
          summary: "Some problems of jobs are not reported"
          description: *doctor
      - alert: AuroraNotificationFailed
        expr: max without (instance) (aurora_problem{kind="notification_failed"})
        annotations:
          summary: "A notification cannot be delivered"
          description: *doctor

  - name: aurora-metrics
    rules:
      - alert: AuroraUnreachable
        expr: absent(aurora_has_leader)
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: Prometheus cannot scrape any scheduler
          description: No other aurora alert can fire. Run `aurora doctor` on a scheduler's host.
      - alert: AuroraClusterMetricsMissing
        expr: max without (instance) (aurora_cluster_metrics_up) == 0 and max without (instance) (aurora_has_leader) == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: No scraped scheduler can fetch the leader's metrics
          description: The leader is unreachable, or rejects Prometheus' credentials.
      - alert: AuroraMemberLagging
        expr: max without (instance) (aurora_member_lag_entries > 1000 and aurora_member_up == 1)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Scheduler {{ $labels.member }} is {{ $value }} log entries behind"
          description: Check its disk latency and its network link to the leader.
      - alert: AuroraJobMemoryNearLimit
        expr: >-
          max without (instance) (aurora_job_memory_used_bytes / (aurora_job_memory_reserved_bytes > 0)) > 0.95
          unless ignoring (instance, resource) aurora_job_burst{resource="memory"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Job {{ $labels.aurora_role }}/{{ $labels.aurora_environment }}/{{ $labels.aurora_job }} is near its memory limit"
          description: Tasks that exceed it are killed. Raise `ram` in the job file.
      - alert: AuroraJobDiskNearLimit
        expr: >-
          max without (instance) (aurora_job_disk_used_bytes / (aurora_job_disk_reserved_bytes > 0)) > 0.9
          unless ignoring (instance, resource) aurora_job_burst{resource="disk"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Job {{ $labels.aurora_role }}/{{ $labels.aurora_environment }}/{{ $labels.aurora_job }} is near its disk limit"
          description: Tasks that exceed it are killed. Raise `disk` in the job file, or rotate the logs sooner.
