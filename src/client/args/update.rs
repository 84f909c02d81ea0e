//! `aurora update`.

use crate::key::{Binding, ClusterJob, PageKey};
use argh::{ArgsInfo, FromArgs};
use aurora_thrift::api::JobUpdateStatus;
use std::str::FromStr;

/// Start job updates, follow them, and end them.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "update")]
pub(crate) struct Update {
    /// what to do
    #[argh(subcommand)]
    pub verb: UpdateVerb,
}

/// The verbs of `aurora update`.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand)]
pub(crate) enum UpdateVerb {
    Start(UpdateStart),
    Pause(UpdatePause),
    Resume(UpdateResume),
    Abort(UpdateAbort),
    Rollback(UpdateRollback),
    List(UpdateList),
    Info(UpdateInfo),
    Wait(UpdateWait),
}

/// Start an update of a job to what a configuration file says.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "start")]
pub(crate) struct UpdateStart {
    /// the job, as CLUSTER/ROLE/ENV/NAME[/INSTANCES], and the file that describes it
    #[argh(positional, arg_name = "jobspec config_file")]
    pub target: Vec<String>,
    /// carry out a plan of "aurora job plan", unless the job or its file has changed since; it needs
    /// no jobspec and no config_file
    #[argh(option, arg_name = "id")]
    pub plan: Option<String>,
    /// a value for {{NAME}} in the file, as NAME=VALUE; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// the file is JSON
    #[argh(switch)]
    pub read_json: bool,
    /// why, for the update's history
    #[argh(option, short = 'm', arg_name = "message")]
    pub message: Option<String>,
    /// wait until the update has ended
    #[argh(switch)]
    pub wait: bool,
    /// open the job's page in a browser
    #[argh(switch)]
    pub open_browser: bool,
    /// accepted for old scripts; has no effect
    #[argh(option, default = "3", arg_name = "seconds")]
    pub healthcheck_interval_seconds: u32,
    /// accepted for old scripts; has no effect
    #[argh(switch)]
    pub strict: bool,
}

/// Declares verbs that take a job and a message.
macro_rules! changes {
    ($( $verb:ident $name:tt $doc:tt, )+) => { $(
        #[doc = $doc]
        #[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
        #[argh(subcommand, name = $name)]
        pub(crate) struct $verb {
            /// the job, as CLUSTER/ROLE/ENV/NAME
            #[argh(positional, arg_name = "jobspec")]
            pub key: ClusterJob,
            /// why, for the update's history
            #[argh(option, short = 'm', arg_name = "message")]
            pub message: Option<String>,
        }
    )+ };
}

changes! {
    UpdatePause "pause" "Stop a job's update for a while.",
    UpdateResume "resume" "Let a job's update go on.",
    UpdateAbort "abort" "End a job's update where it stands.",
}

/// Roll back the update of a job that is under way.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "rollback")]
pub(crate) struct UpdateRollback {
    /// the job, as CLUSTER/ROLE/ENV/NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: ClusterJob,
    /// why, for the update's history
    #[argh(option, short = 'm', arg_name = "message")]
    pub message: Option<String>,
    /// wait until the update has ended
    #[argh(switch)]
    pub wait: bool,
}

/// List job updates.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "list")]
pub(crate) struct UpdateList {
    /// the jobs, as CLUSTER[/ROLE[/ENV[/NAME]]]
    #[argh(positional, arg_name = "filter")]
    pub filter: PageKey,
    /// a state, or one of active, all, blocked, failed, inactive, paused, succeeded; may be repeated
    #[argh(option, arg_name = "state")]
    pub status: Vec<States>,
    /// only updates that this user started
    #[argh(option, arg_name = "username")]
    pub user: Option<String>,
}

/// Show what an update has done.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "info")]
pub(crate) struct UpdateInfo {
    /// the job, as CLUSTER/ROLE/ENV/NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: ClusterJob,
    /// the update; default: the active one, or else the latest
    #[argh(positional, arg_name = "id")]
    pub id: Option<String>,
}

/// Wait until an update has ended.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "wait")]
pub(crate) struct UpdateWait {
    /// the job, as CLUSTER/ROLE/ENV/NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: ClusterJob,
    /// the update; default: the one that is under way
    #[argh(positional, arg_name = "id")]
    pub id: Option<String>,
}

/// States of updates under one name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct States(pub Vec<JobUpdateStatus>);

impl FromStr for States {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        use JobUpdateStatus as S;
        use aurora_thrift::api::{ACTIVE_JOB_UPDATE_STATES, AWAITING_PULSE_JOB_UPDATE_STATES};
        let all = (0..11).filter_map(S::from_number);
        let is_active = |s: &S| ACTIVE_JOB_UPDATE_STATES.contains(s);
        let states: Vec<S> = match text {
            "active" => ACTIVE_JOB_UPDATE_STATES.to_vec(),
            "all" => all.collect(),
            "blocked" => AWAITING_PULSE_JOB_UPDATE_STATES.to_vec(),
            "failed" => vec![S::Error, S::Failed, S::RolledBack],
            "inactive" => all.filter(|s| !is_active(s)).collect(),
            "paused" => vec![S::RollForwardPaused, S::RollBackPaused],
            "succeeded" => vec![S::RolledForward],
            name => all.filter(|s| s.name() == name).collect(),
        };
        if !states.is_empty() {
            Ok(Self(states))
        } else {
            Err(
            "choose from active, all, blocked, failed, inactive, paused, succeeded, or a state's \
             name such as ROLLING_FORWARD"
                .to_owned(),
        )
        }
    }
}
