//! This project's additions to a task's configuration.

use crate::describe::thrift_struct;

thrift_struct! {
    /// The job fields that Apache Aurora does not have.
    RuntimeConfig {
        1 env "env": map String,
        2 secrets "secrets": list SecretVariable,
        3 files "files": list Bundle,
        4 data "data": list DataDirectory,
        5 expose "expose": list ExposedPort,
        6 timeout_secs "timeoutSecs": plain i32,
        7 has_stop_signal "hasStopSignal": plain bool,
        8 image_process "imageProcess": opt ImageProcess,
        9 stop_timeout_secs "stopTimeoutSecs": opt i32,
        10 network "network": opt String,
        11 is_per_host "isPerHost": opt bool,
        12 burst "burst": opt Burst,
        13 has_no_new_privileges "hasNoNewPrivileges": opt bool,
        14 build "build": opt Build,
        15 named_secrets "namedSecrets": opt NamedSecrets,
        16 temporary "temporary": opt Temporary,
        17 build_steps "buildSteps": opt BuildSteps,
        // If it is unset, a submitted job keeps that of its current version.
        18 rebuild_id "rebuildId": opt i64,
        19 isolation "isolation": opt Isolation,
        20 blocked "blocked": opt BlockedTraffic,
        21 backup "backup": opt Backup,
        22 domains "domains": opt Domains,
        23 disposable "disposable": opt Disposable,
        24 has_clean_workdir "hasCleanWorkdir": opt bool,
    }

    /// The paths whose loss with a task needs no warning.
    Disposable {
        1 paths "paths": list String,
    }

    /// The names under which a job is served over HTTPS.
    Domains {
        1 names "names": list String,
    }

    /// Makes a cron job back up the one directory that it shares.
    Backup {
        1 dump "dump": opt String,
        2 restore "restore": opt String,
        3 is_offline "isOffline": plain bool,
        4 allows_changes "allowsChanges": plain bool,
        5 keep_daily "keepDaily": plain i32,
        6 keep_weekly "keepWeekly": plain i32,
        7 keep_monthly "keepMonthly": plain i32,
        8 runs_in_sharer "runsInSharer": opt bool,
        // `postgres` or `mariadb`.
        9 database "database": opt String,
    }

    /// Makes a task without an image see only the system, its own files and `paths`.
    Isolation {
        1 paths "paths": list String,
    }

    /// The outbound traffic that a private network does not pass.
    BlockedTraffic {
        1 host "host": plain bool,
        2 link_local "linkLocal": plain bool,
    }

    /// The resources of which a task may use more than it reserves.
    Burst {
        1 cpu "cpu": plain bool,
        2 ram "ram": plain bool,
        3 disk "disk": plain bool,
    }

    /// The command that installs a job's dependencies on each host, or one of its steps.
    Build {
        1 command "command": opt String,
        2 inputs "inputs": list Bundle,
        3 outputs "outputs": list String,
        4 env "env": map String,
        5 sees_upload "seesUpload": opt bool,
    }

    /// A build that runs on one host, and whose result is the whole sandbox.
    BuildSteps {
        1 steps "steps": list Build,
    }

    /// The secrets in files and values. The entries of `secrets` have no variable.
    NamedSecrets {
        1 secrets "secrets": list SecretVariable,
        2 files "files": list SecretFile,
    }

    /// A file with the value of a secret.
    SecretFile {
        1 name "name": opt String,
        2 path "path": opt String,
        3 variable "variable": opt String,
    }

    /// Marks the task of a build or of `aurora run`.
    Temporary {
        1 of "of": opt String,
        2 is_build "isBuild": plain bool,
    }

    /// The process of a job with an image and no processes. Fields that are set override the image's configuration.
    ImageProcess {
        1 has_entrypoint "hasEntrypoint": plain bool,
        2 entrypoint "entrypoint": list String,
        3 command "command": list String,
        4 user "user": opt String,
        5 workdir "workdir": opt String,
        6 stop_signal "stopSignal": opt String,
        7 init "init": opt bool,
    }

    /// An environment variable whose value is a secret.
    SecretVariable {
        1 variable "variable": opt String,
        2 name "name": opt String,
        3 version "version": plain i64,
    }

    /// An uploaded archive that is unpacked into the sandbox.
    Bundle {
        1 path "path": opt String,
        2 digest "digest": opt String,
        3 size "size": plain i64,
        4 to "to": opt String,
        5 is_rendered "isRendered": opt bool,
        6 modified_secs "modifiedSecs": opt i64,
    }

    /// A persistent directory of each instance.
    DataDirectory {
        1 name "name": opt String,
        2 path "path": opt String,
        3 of "of": opt String,
        4 is_expendable "isExpendable": opt bool,
    }

    /// A port that every host forwards to ready instances.
    ExposedPort {
        1 name "name": opt String,
        2 port "port": plain i32,
        3 is_public "isPublic": plain bool,
        4 check "check": opt String,
        5 uses_proxy_protocol "usesProxyProtocol": plain bool,
        6 drain_secs "drainSecs": plain i32,
        7 target "target": opt i32,
        8 is_http "isHttp": opt bool,
        9 users "users": list String,
    }
}

impl RuntimeConfig {
    /// The job's build, or its steps.
    pub fn builds(&self) -> impl Iterator<Item = &Build> {
        let steps = self.build_steps.iter().flat_map(|it| &it.steps);
        self.build.iter().chain(steps)
    }

    pub fn builds_mut(&mut self) -> impl Iterator<Item = &mut Build> {
        let steps = self.build_steps.iter_mut().flat_map(|it| &mut it.steps);
        self.build.iter_mut().chain(steps)
    }
}
