//! Applications, and the conditions under which a deploy changes a job.

use super::{JobKey, JobUpdateKey, JobUpdateSettings, PlanRevertResult};
use crate::describe::thrift_struct;

thrift_struct! {
    /// The application that deployed a job. `isExplicit` is false if the name is only that of the job file.
    Application {
        1 name "name": opt String,
        2 is_explicit "isExplicit": plain bool,
    }

    /// Marks a call as part of a deploy. The call is rejected unless the job still has `revision`.
    Deployment {
        1 revision "revision": opt String,
        2 application "application": opt Application,
        // The job starts with an empty data directory in place of an earlier one.
        3 replaces_data "replacesData": plain bool,
        // The same in all calls of one deploy. It is recorded for each job that they change.
        4 id "id": opt String,
        // For later restarts and reverts of a service whose task configuration stays the same.
        5 update_settings "updateSettings": opt JobUpdateSettings,
        // The user's description of the deploy, which is stored with a new version.
        6 message "message": opt String,
        // The names of the deploy's jobs in this role and environment. They may transfer their domains to this job.
        7 siblings "siblings": list String,
        // The names of the jobs that the deploy has yet to change, including this job.
        8 remaining "remaining": list String,
        // Nothing names the job's role, so it is that of the caller. Only `populateJobConfig` reads this.
        9 has_default_role "hasDefaultRole": plain bool,
    }

    /// The arguments of `undoDeploy`. Only the listed jobs can be rolled back. Without a failure, the call is a revert.
    UndoDeploy {
        1 deploy_id "deployId": opt String,
        2 jobs "jobs": list JobKey,
        3 failure "failure": opt DeployFailure,
        4 dry_run "dryRun": plain bool,
    }

    /// The job at which a deploy has failed.
    DeployFailure {
        1 job "job": opt JobKey,
        // The deploy has only checked the failed job, without changing it.
        2 is_unchanged "isUnchanged": plain bool,
        // The deploy has run a batch job, possibly in another cluster.
        3 has_run_batch "hasRunBatch": plain bool,
        // The jobs that the deploy has changed.
        4 changed "changed": list JobKey,
    }

    /// What the undo of a deploy does with one job.
    UndoneJob {
        1 job "job": opt JobKey,
        // The version that the job returns to. Unset if the job is removed or left unchanged.
        2 version "version": opt i32,
        3 update "update": opt JobUpdateKey,
        // The update is the deploy's own, and succeeds by rolling back.
        4 is_rollback "isRollback": plain bool,
        // Why the job is not rolled back. The text follows the word "because".
        5 obstacle "obstacle": opt String,
        // Set by the dry run of a revert.
        6 plan "plan": opt PlanRevertResult,
    }

    UndoDeployResult {
        1 jobs "jobs": list UndoneJob,
    }

    /// The arguments of `removeJob` and `setJobApplication`.
    DeployedJob {
        1 job "job": opt JobKey,
        2 deployment "deployment": opt Deployment,
    }

    /// The arguments of `getApplication`.
    GetApplication {
        1 role "role": opt String,
        2 environment "environment": opt String,
        3 name "name": opt String,
    }

    ApplicationJob {
        1 key "key": opt JobKey,
        2 is_explicit "isExplicit": plain bool,
        3 revision "revision": opt String,
        // The caller lacks the permission to remove the job.
        4 is_protected "isProtected": plain bool,
    }

    /// The jobs of an application, ordered by key. `isRecorded` is always true, and a client may require it.
    GetApplicationResult {
        1 jobs "jobs": list ApplicationJob,
        2 is_recorded "isRecorded": plain bool,
    }
}
