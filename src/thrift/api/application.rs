//! Applications, and the conditions under which a deploy changes a job.

use super::{JobKey, JobUpdateSettings};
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

    /// The jobs of an application, ordered by key. `isRecorded` is false below feature level 6.
    GetApplicationResult {
        1 jobs "jobs": list ApplicationJob,
        2 is_recorded "isRecorded": plain bool,
    }
}
