//! The scheduler's flags: all of upstream's, and our additions.

table! {
    /// The flags of `aurora-scheduler`, by name.
    SCHEDULER_FLAGS
    agent_key_file: Text = "", supported,
        "File with the key that agents authenticate with, created by aurora-log initialize; default: agent.key next to the log directory";
    agent_key_replaces: Text = "", supported,
        "Fingerprint of the previous agent key, to confirm a key rotation; the scheduler logs it when it is required";
    agent_timeout: Time = "10secs" [> 0], supported,
        "Timeout after which a silent agent is considered disconnected; a value below 3secs is raised to that";
    allow_burst: Bool = "true", supported,
        "Allow jobs without a CPU, memory or disk limit";
    allow_container_volumes: Bool = "false", supported,
        "Allow jobs to mount host volumes in containers that the agent creates";
    allow_docker_parameters: Bool = "false", supported,
        "Allow jobs to pass parameters to Docker, which can give them full access to the host";
    allow_gpu_resource: Bool = "false", supported,
        "Allow jobs to request GPUs";
    allow_paths: Text = "", supported,
        "Paths that roles may use despite -require_isolation, as comma-separated ROLE:PATH pairs; * is any role";
    allow_privileged_ports: Text = "", supported,
        "Ports below 1024 that roles may expose, as comma-separated ROLE:PORT pairs: shop:80,shop:443";
    allow_public_networks: Text = "all", supported,
        "Public addresses and networks whose anonymous callers get more than health checks: a comma-separated list, all or none; the packages use none";
    allowed_container_types: Text = "MESOS", supported,
        "Comma-separated container types that jobs may use: MESOS, DOCKER";
    allowed_job_environments: Text = "^(prod|devel|test|staging\\d*)$", supported,
        "Regular expression that the entire environment name of a new job must match";
    async_slot_stat_update_interval: Time = "1mins" [> 0], supported,
        "Interval between updates of the empty slot metrics";
    async_task_stat_update_interval: Time = "1hrs" [> 0], supported,
        "Interval between updates of the resource consumption metrics";
    async_worker_threads: Int = "8" [> 0], ignored("this scheduler has no such thread pool"),
        "Number of threads for events and timers";
    audit_log: Text = "", supported,
        "Destination of the audit log, one JSON line per requested change: a file (rotated automatically), journal or journal:SOCKET";
    backup_dir: Text = "", supported,
        "Directory for backups; default: backups next to the log directory";
    backup_interval: Time = "1hrs", supported,
        "Interval between backups; 0 means -dlog_snapshot_interval";
    close_task_ports: Bool = "false", supported,
        "Close the ports of tasks to other machines, and those without HTTP to other roles; the packages enable it";
    cluster_name: Text = "", supported,
        "Name of the cluster, as shown to clients and in the web UI; required";
    cron_catch_up_window: Time = "15mins", supported,
        "Maximum age of a missed cron run that is still started";
    cron_scheduler_num_threads: Int = "10" [> 0], ignored("this scheduler has no such thread pool"),
        "Number of threads for cron jobs";
    cron_scheduling_max_batch_size: Int = "10" [> 0], ignored("writes are batched automatically"),
        "Maximum number of cron runs per write";
    cron_start_initial_backoff: Time = "5secs" [> 0, <= cron_start_max_backoff], ignored("a waiting run starts as soon as the previous one terminates"),
        "Initial backoff while a cron run waits for the previous run to terminate";
    cron_start_max_backoff: Time = "1mins", ignored("a waiting run starts as soon as the previous one terminates"),
        "Maximum backoff while a cron run waits for the previous run to terminate";
    cron_timezone: Text = "GMT", supported,
        "Default time zone of newly scheduled cron jobs";
    custom_executor_config: Text = "", supported,
        "JSON file that defines custom executors for a Mesos cluster";
    db_lock_timeout: Time = "1mins", ignored("this scheduler has no SQL database"),
        "Timeout for table locks of the H2 database";
    db_max_active_connection_count: Int = "", ignored("this scheduler has no SQL database"),
        "Maximum number of active connections to the H2 database";
    db_max_idle_connection_count: Int = "", ignored("this scheduler has no SQL database"),
        "Maximum number of idle connections to the H2 database";
    db_row_gc_interval: Time = "2hrs", ignored("this scheduler has no SQL database"),
        "Interval between removals of unused rows of the H2 database";
    default_docker_parameters: Text = "", supported,
        "Docker parameters for jobs that specify none, such as read-only=true,tmpfs=/tmp,tmpfs=/run";
    dlog_max_entry_size: Data = "512KB", ignored("entries are never split: snapshots are written in small chunks, and batches are limited to 2 MB"),
        "Size above which a log entry is split";
    dlog_shutdown_grace_period: Time = "2secs", ignored("the scheduler always closes its log before it exits"),
        "Grace period for snapshots at shutdown";
    dlog_snapshot_interval: Time = "1hrs" [> 0], supported,
        "Interval between snapshots in the replicated log";
    empty_notice_interval: Time = "5secs" [> 0], supported,
        "Interval between warnings that the replicated log is not initialized";
    enable_cors_for: Text = "", supported,
        "Origin that may call /api from a browser (Access-Control-Allow-Origin)";
    enable_db_metrics: Bool = "true", ignored("this scheduler has no SQL database"),
        "Export timing metrics of the H2 database";
    enable_h2_console: Bool = "false", ignored("this scheduler has no SQL database"),
        "Serve the console of the H2 database";
    enable_mesos_fetcher: Bool = "false", supported,
        "Allow jobs to specify URIs to fetch into their sandboxes";
    enable_preemptor: Bool = "true", supported,
        "Preempt tasks of a lower tier or priority to free capacity for pending tasks";
    enable_revocable_cpus: Bool = "true", supported,
        "Use revocable CPU for tasks of revocable tiers";
    enable_revocable_ram: Bool = "false", supported,
        "Use revocable memory for tasks of revocable tiers";
    enable_update_affinity: Bool = "false", supported,
        "Reschedule updated instances on their previous host if they fit";
    executor_user: Text = "root", supported,
        "User that Mesos agents run the executor as";
    exit_with_parent: Bool = "false", supported,
        "Exit when the parent process exits";
    feature_level_delay: Time = "12hrs", supported,
        "Delay before the leader raises the feature level after an upgrade; a downgrade is possible until then";
    files_grace_period: Time = "1hrs" [> 0], supported,
        "Retention period of uploaded Files that no job references";
    first_schedule_delay: Time = "1ms" [> 0], supported,
        "Delay before the first attempt to schedule a new task";
    flags_dir: Text = "", supported,
        "Directory of *.flags files with one flag per line; the packages pass /etc/aurora/scheduler.d, see configuration.md";
    flapping_task_threshold: Time = "5mins", supported,
        "Run time below which a task counts as flapping and is rescheduled with a backoff";
    forward_api_requests: Bool = "false", supported,
        "Make followers proxy API requests to the leader instead of redirecting them, for use behind a load balancer";
    framework_announce_principal: Bool = "false", ignored("the principal of -framework_authentication_file is always announced"),
        "Announce the principal to the Mesos master";
    framework_authentication_file: Text = "", supported,
        "File with credentials for the Mesos master: aurora_authentication_principal=NAME and aurora_authentication_secret=PASSWORD";
    framework_failover_timeout: Time = "21days", supported,
        "Time that the Mesos master waits for a scheduler failover before it kills all tasks";
    framework_name: Text = "Aurora", supported,
        "Framework name to register with the Mesos master";
    global_container_mounts: Text = "", supported,
        "Comma-separated host directories to mount in every task with an image, as host_path:container_path[:ro|rw]";
    history_max_per_job_threshold: Int = "100" [>= 0], supported,
        "Maximum number of terminal tasks to retain per job; successes are evicted first";
    history_min_retention_threshold: Time = "1hrs", supported,
        "Minimum retention period of a terminal task";
    history_prune_threshold: Time = "7days", supported,
        "Maximum retention period of a terminal task; agents keep its output at least as long";
    hold_offers_forever: Bool = "false", supported,
        "Never decline Mesos offers";
    host_maintenance_polling_interval: Time = "1mins" [> 0], supported,
        "Interval between checks of draining hosts";
    hostname: Text = "", supported,
        "Hostname to advertise to clients, agents and other schedulers; default: the system hostname";
    http_authentication_mechanism: Text = "NONE", supported,
        "HTTP authentication: NONE, BASIC (user name and password) or NEGOTIATE (Kerberos)";
    http_port: Int = "8081", supported,
        "Port of the API and the web UI; 0 for any free port";
    initial_flapping_task_delay: Time = "1secs" [> 0, <= max_flapping_task_delay], supported,
        "Initial backoff of a flapping task; doubles on each restart";
    initial_schedule_penalty: Time = "1secs" [> 0, <= max_schedule_penalty], supported,
        "Initial backoff after a failed scheduling attempt; doubles on each failure";
    initial_task_kill_retry_interval: Time = "15secs" [> 0], supported,
        "Initial backoff before a kill is retried; doubles on each retry";
    ip: Text = "", supported,
        "IP address to listen on; default: all addresses";
    job_update_history_per_job_threshold: Int = "10" [>= 0], supported,
        "Maximum number of completed updates to retain per job";
    job_update_history_pruning_interval: Time = "15mins" [> 0], supported,
        "Interval between prunings of the update history";
    job_update_history_pruning_threshold: Time = "30days", supported,
        "Maximum retention period of a completed update";
    kerberos_debug: Bool = "false", ignored("set KRB5_TRACE=/dev/stderr in the environment instead"),
        "Log Kerberos debug messages";
    join_file: Text = "", supported,
        "File of flags generated by aurora host join; the packages pass it on a joined host, see hosts.md";
    kerberos_server_keytab: Text = "", supported,
        "Keytab with the scheduler's Kerberos key";
    kerberos_server_principal: Text = "", supported,
        "Kerberos principal of the scheduler, as HTTP/HOST@REALM";
    local_socket: Text = "", supported,
        "Unix socket for local clients, which are authenticated by their Unix user";
    local_users_own_roles: Bool = "", supported,
        "With HTTP authentication, let each user on -local_socket control the role of the same name, as in protected mode; default: false";
    log_level: Text = "INFO", supported,
        "Log level: OFF, ERROR, WARN, INFO, DEBUG or TRACE; /logconfig changes it at run time";
    max_files_size: Data = "256MB", supported,
        "Maximum size of one Files() of a job, as an uncompressed tar archive";
    max_flapping_task_delay: Time = "5mins", supported,
        "Maximum backoff of a flapping task";
    max_leading_duration: Time = "1days" [> 0], supported,
        "Time after which the leader steps down in favor of another scheduler; a standalone scheduler keeps leading";
    max_parallel_coordinated_maintenance: Int = "10" [> 0], supported,
        "Maximum number of concurrent requests to SLA coordinators";
    max_registration_delay: Time = "1mins", supported,
        "Timeout for the registration with the Mesos master, after which the scheduler exits";
    max_reschedule_task_delay_on_startup: Time = "0secs", supported,
        "Period over which the first scheduling attempts are spread after startup (30secs in Apache Aurora)";
    max_role_storage: Data = "128MB", supported,
        "Maximum size of the job versions of one role, and separately of its secrets";
    max_saved_backups: Int = "48" [> 0], supported,
        "Maximum number of backups to retain";
    max_schedule_attempts_per_sec: Float = "" [> 0], supported,
        "Maximum number of scheduling attempts per second, each for one group of tasks; default: unlimited";
    max_schedule_penalty: Time = "1mins", supported,
        "Maximum backoff after a failed scheduling attempt";
    max_sla_duration_secs: Time = "2hrs" [> 0], supported,
        "Maximum duration in an SLA policy";
    max_status_update_batch_size: Int = "1000" [> 0], ignored("writes are batched automatically"),
        "Maximum number of status updates per write";
    max_task_event_batch_size: Int = "300" [> 0], ignored("writes are batched automatically"),
        "Maximum number of task events per write";
    max_tasks_per_job: Int = "4000" [> 0], supported,
        "Maximum number of instances per job";
    max_tasks_per_schedule_attempt: Int = "100" [> 0], supported,
        "Maximum number of tasks per scheduling attempt; defaults to 5 if -max_schedule_attempts_per_sec is set";
    max_update_instance_failures: Int = "20000" [> 0], supported,
        "Maximum number of failures that an update may tolerate, summed over all instances";
    mesos_driver: Text = "SCHEDULER_DRIVER", supported,
        "SCHEDULER_DRIVER, V0_DRIVER or V1_DRIVER; all of them use the Mesos v1 HTTP API";
    mesos_master_address: Text = "", supported,
        "Run tasks on Mesos and reject aurora agents: [master@]HOST:PORT, zk://HOST:PORT,HOST:PORT/PATH, or file://PATH of a file with either";
    mesos_role: Text = "", supported,
        "Role to register with the Mesos master";
    min_offer_hold_time: Time = "5mins", supported,
        "Minimum time to hold a Mesos offer";
    min_required_instances_for_sla_check: Int = "20" [>= 0], supported,
        "Minimum number of instances of a job with an SLA policy";
    native_log_election_retries: Int = "20" [>= 0], ignored("the log manages its own retries and timeouts"),
        "Maximum number of election attempts";
    native_log_election_timeout: Time = "15secs", ignored("the log manages its own retries and timeouts"),
        "Timeout for an election";
    native_log_file_path: Text = "", supported,
        "Directory of the replicated log; required";
    native_log_join: Text = "", supported,
        "Comma-separated peer addresses (HOST:PORT) of a running ensemble, through which an uninitialized replica joins it";
    native_log_peers: Text = "", supported,
        "Comma-separated peer addresses (HOST:PORT) of all replicas, including this one";
    native_log_quorum_size: Int = "1", supported,
        "Number of replicas that must store a write; at least a majority";
    native_log_read_timeout: Time = "5secs", ignored("the log manages its own retries and timeouts"),
        "Timeout for a log read";
    native_log_write_timeout: Time = "3secs", ignored("the log manages its own retries and timeouts"),
        "Timeout for a log write";
    native_log_zk_group_path: Text = "", supported,
        "ZooKeeper path for replica discovery; ignored if -native_log_peers is set";
    notify_allowed_addresses: Text = "", supported,
        "Comma-separated IP:PORT pairs that a job's URLs may use even if they are loopback, link-local or on the scheduler's host";
    notify_format: Text = "", supported,
        "Format of the messages to -notify_url: json (the default; also for Slack, Mattermost and Discord), ntfy, google-chat or teams";
    notify_url: Text = "", supported,
        "Webhook to notify when any problem starts or clears";
    offer_filter_duration: Time = "5secs", supported,
        "Time for which the Mesos master withholds declined resources";
    offer_hold_jitter_window: Time = "1mins", supported,
        "Maximum random time added to -min_offer_hold_time";
    offer_order: Text = "RANDOM", supported,
        "Order in which hosts are considered, comma-separated: CPU, MEMORY, DISK, REVOCABLE_CPU (least free first) or RANDOM (round-robin)";
    offer_order_modules: Text = "", unsupported("change how tasks are placed"),
        "Java classes that order offers";
    offer_reservation_duration: Time = "3mins", supported,
        "Time for which capacity freed by preemption is reserved for the pending task";
    offer_set_module: Text = "", unsupported("change how tasks are placed"),
        "Java class that orders offers";
    offer_static_ban_cache_max_size: Int = "9223372036854775807" [>= 0], ignored("this scheduler has no such cache"),
        "Maximum number of cached mismatches between a host and a task group";
    partition_aware: Bool = "false", supported,
        "Register with the Mesos master as partition-aware";
    peer_ip: Text = "", supported,
        "IP address to listen on for agents and other schedulers; default: LIBPROCESS_IP, or else -ip";
    peer_port: Int = "8083", supported,
        "Port for agents and other schedulers; LIBPROCESS_PORT overrides the default";
    populate_discovery_info: Bool = "false", supported,
        "Publish the ports of tasks in Mesos DiscoveryInfo";
    preemption_delay: Time = "3mins" [> 0], supported,
        "Time that a task must be pending before it can preempt others";
    preemption_reservation_max_batch_size: Int = "5" [> 0], supported,
        "Maximum number of pending tasks per preemption search";
    preemption_slot_finder_modules: Text = "", unsupported("change how tasks are placed"),
        "Java classes that search for tasks to preempt";
    preemption_slot_hold_time: Time = "5mins" [> 0], ignored("preemption slots are used immediately"),
        "Time for which a preemption slot is cached";
    preemption_slot_search_initial_delay: Time = "3mins" [> 0], supported,
        "Delay before the first preemption search";
    preemption_slot_search_interval: Time = "1mins" [> 0], supported,
        "Interval between preemption searches";
    private_image_networks: Bool = "false", supported,
        "Default to network='private' for new jobs with an image and no processes; the packages enable it";
    protected_mode: Bool = "false", supported,
        "Without HTTP authentication, accept changes only on -local_socket: from each Unix user for the role of the same name, and from root for all roles";
    public_reads: Bool = "true", supported,
        "Allow anonymous reads of configuration, output and sandboxes; if false, only of health, metrics, endpoints and job states. With authentication, output and sandboxes are public only if you set it to true. The packages set it to false";
    receive_revocable_resources: Bool = "false", supported,
        "Use the -revocable_resources of agents; otherwise tasks of revocable tiers stay pending";
    reconciliation_explicit_batch_interval: Time = "5secs" [> 0], supported,
        "Interval between the batches of an explicit reconciliation";
    reconciliation_explicit_batch_size: Int = "1000" [> 0], supported,
        "Number of tasks per batch of an explicit reconciliation";
    reconciliation_explicit_interval: Time = "60mins" [> 0], supported,
        "Interval between explicit reconciliations, which query the state of all known active tasks";
    reconciliation_implicit_interval: Time = "60mins" [> 0], supported,
        "Interval between implicit reconciliations, in which agents report all their tasks";
    reconciliation_initial_delay: Time = "1mins", supported,
        "Delay before the first reconciliation";
    reconciliation_schedule_spread: Time = "30mins", supported,
        "Delay between the first explicit and the first implicit reconciliation";
    replica_key_file: Text = "", supported,
        "File with the key that replicas authenticate with, created by aurora-log initialize; default: replica.key next to the log directory";
    require_docker_use_executor: Bool = "true", supported,
        "Reject Docker jobs without an executor";
    require_isolation: Text = "", supported,
        "Comma-separated roles whose jobs must have isolate=True or an image; * is all roles";
    require_login_to_read: Bool = "false", supported,
        "Require authentication for reads; task output then also requires a permission for the job";
    rotate_task_logs: Bool = "false", supported,
        "Rotate the logs of processes without a Logger, within half of the task's disk limit. The packages set it to true";
    scheduling_max_batch_size: Int = "3" [> 0], ignored("writes are batched automatically"),
        "Maximum number of scheduling attempts per write";
    serverset_endpoint_name: Text = "http", supported,
        "Name of the scheduler's endpoint in ZooKeeper";
    serverset_path: Text = "", supported,
        "ZooKeeper path at which the leader advertises itself to clients";
    shiro_after_auth_filter: Text = "", unsupported("skip the filter (for impersonation, use the permission aurora:actFor:USER and the header X-Aurora-Act-For)"),
        "Java class for impersonation; use the permission aurora:actFor:USER instead";
    shiro_credentials_matcher: Text = "", unsupported("skip the matcher (password hashes are detected by their prefix)"),
        "Java class that verifies passwords; hash formats are detected by their prefix instead";
    shiro_ini_path: Text = "", supported,
        "File of users and roles, in INI or JSON; reloaded when it changes";
    shiro_realm_modules: Text = "INI_AUTHNZ", supported,
        "Comma-separated authentication and authorization realms: INI_AUTHNZ (-shiro_ini_path), KERBEROS5_AUTHN, or the absolute path of an executable";
    sla_aware_action_max_batch_size: Int = "300" [> 0], ignored("writes are batched automatically"),
        "Maximum number of SLA-aware kills per write";
    sla_aware_kill_non_prod: Bool = "false", supported,
        "Allow SLA policies for jobs of all tiers, not only production jobs";
    sla_aware_kill_retry_max_delay: Time = "5mins", supported,
        "Maximum backoff before a kill that an SLA policy blocked is retried";
    sla_aware_kill_retry_min_delay: Time = "1mins" [> 0, <= sla_aware_kill_retry_max_delay], supported,
        "Initial backoff before a kill that an SLA policy blocked is retried";
    sla_coordinator_timeout: Time = "1mins" [> 0], supported,
        "Timeout for requests to an SLA coordinator";
    sla_non_prod_metrics: Text = "", supported,
        "SLA metrics of non-production jobs; see -sla_prod_metrics";
    sla_prod_metrics: Text = "JOB_UPTIMES,PLATFORM_UPTIME,MEDIANS", supported,
        "Comma-separated SLA metrics of production jobs: JOB_UPTIMES, PLATFORM_UPTIME, MEDIANS";
    sla_stat_refresh_interval: Time = "1mins" [> 0], supported,
        "Interval between updates of the SLA metrics";
    slow_query_log_threshold: Time = "25ms", ignored("this scheduler has no SQL database"),
        "Duration above which storage queries are logged";
    snapshot_hydrate_stores: Text = "", ignored("snapshots always contain all data"),
        "Stores of the H2 database that snapshots also hold as Thrift";
    stat_retention_period: Time = "1hrs" [> 0], ignored("metrics are sampled every 10 seconds and retained for an hour; scrape /metrics for a longer history"),
        "Retention period of metric samples";
    stat_sampling_interval: Time = "1secs" [> 0], ignored("metrics are sampled every 10 seconds and retained for an hour; scrape /metrics for a longer history"),
        "Interval between metric samples";
    task_assigner_modules: Text = "", unsupported("change how tasks are placed"),
        "Java classes that assign tasks to hosts";
    thermos_executor_cpu: Float = "0.01" [>= 0], supported,
        "CPU cores to reserve for each executor, in addition to its task";
    thermos_executor_flags: Text = "", supported,
        "Flags to pass to every executor, such as --runner-logger-mode=rotate";
    thermos_executor_path: Text = "", supported,
        "Path on the agents of an executable that starts the executor; default: the agent's own executor";
    thermos_executor_ram: Data = "8MB", supported,
        "Memory to reserve for each executor, in addition to its task";
    thermos_executor_resources: Text = "", supported,
        "Comma-separated files on the agents to place next to -thermos_executor_path";
    thermos_home_in_sandbox: Bool = "false", supported,
        "Set the executor's HOME to the sandbox on a Mesos cluster";
    thermos_observer_root: Text = "/var/run/thermos", ignored("checkpoints are stored with the sandbox of each task"),
        "Directory of checkpoints for the observer";
    thrift_method_interceptor_modules: Text = "", unsupported("run without the interceptors"),
        "Java classes that intercept API calls";
    tier_config: Text = "", supported,
        "JSON file that defines the tiers, as {\"default\": name, \"tiers\": {name: {\"preemptible\": bool, \"revocable\": bool}}}; default: preferred, preemptible and revocable";
    tls_certificate_file: Text = "", supported,
        "PEM certificate chain for HTTPS, server certificate first; reloaded when it changes";
    tls_key_file: Text = "", supported,
        "PEM private key of -tls_certificate_file";
    transient_task_state_timeout: Time = "5mins" [> 0], supported,
        "Timeout after which a task in ASSIGNED, KILLING, RESTARTING, PREEMPTING or DRAINING becomes LOST";
    trusted_proxies: Text = "", supported,
        "Addresses or networks of reverse proxies whose X-Forwarded-* headers are trusted, such as 127.0.0.1,10.0.0.0/8";
    unavailability_threshold: Time = "6mins", supported,
        "Lead time for draining a host before a maintenance window that the Mesos master announces";
    unreachable_agent_grace: Time = "75secs", supported,
        "Grace period after which the tasks of a disconnected agent become PARTITIONED";
    update_affinity_reservation_hold_time: Time = "3mins", supported,
        "Time for which a host is reserved for an instance during an update";
    use_beta_db_task_store: Bool = "false", ignored("this scheduler has no SQL database"),
        "Store tasks in the H2 database";
    viz_job_url_prefix: Text = "", supported,
        "URL prefix of external job dashboards, reported to clients as ServerInfo.statsUrlPrefix";
    webhook_config: Text = "", supported,
        "JSON file that configures a webhook for task state changes";
    zk_chroot_path: Text = "", supported,
        "ZooKeeper chroot for -serverset_path";
    zk_connection_timeout: Time = "10secs", ignored("it is derived from -zk_session_timeout, so that every server can be tried"),
        "Timeout for connecting to ZooKeeper";
    zk_digest_credentials: Text = "", supported,
        "ZooKeeper digest credentials, as USER:PASSWORD";
    zk_endpoints: Text = "", supported,
        "Comma-separated ZooKeeper servers, as HOST:PORT";
    zk_in_proc: Bool = "false", supported,
        "Apache Aurora's embedded ZooKeeper server; true is rejected, because ZooKeeper is not required";
    zk_session_timeout: Time = "15secs" [> 0], supported,
        "ZooKeeper session timeout";
    zk_use_curator: Bool = "true", ignored("there is only one ZooKeeper client"),
        "Use Apache Curator as the ZooKeeper client";
}
