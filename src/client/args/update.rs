//! `aurora update`.

use crate::key::{Binding, PageKey};
use crate::names::{JobName, PrefixOrJob};
use argh::{ArgsInfo, FromArgs};
use aurora_thrift::api::JobUpdateStatus;
use std::str::FromStr;

/// Start, monitor and control rolling updates.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "update",
    example = "aurora update start --wait local/shop/prod/web shop.aurora"
)]
pub(crate) struct Update {
    /// the subcommand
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

/// Start a rolling update of a job from a job file.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "start",
    example = "aurora update start --wait local/shop/prod/web shop.aurora",
    example = "aurora update start local/shop/prod/web/0-1 shop.aurora"
)]
pub(crate) struct UpdateStart {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME[/INSTANCES], and the job file
    #[argh(positional, arg_name = "jobspec config_file")]
    pub target: Vec<String>,
    /// apply a plan from 'aurora job plan' instead of a job and its file; fails if the job or
    /// its file has changed
    #[argh(option, arg_name = "id")]
    pub plan: Option<String>,
    /// bind a template variable of the job file; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// read the job file as JSON
    #[argh(switch)]
    pub read_json: bool,
    /// message to record in the update history
    #[argh(option, short = 'm', arg_name = "message")]
    pub message: Option<String>,
    /// wait for the update to finish
    #[argh(switch)]
    pub wait: bool,
    /// open the job's page in a browser
    #[argh(switch)]
    pub open_browser: bool,
    /// ignored; accepted for compatibility
    #[argh(option, default = "3", arg_name = "seconds")]
    pub healthcheck_interval_seconds: u32,
    /// ignored; accepted for compatibility
    #[argh(switch)]
    pub strict: bool,
}

/// Declares verbs that take a job and a message.
macro_rules! changes {
    ($( $verb:ident $name:tt $doc:tt $example:tt, )+) => { $(
        #[doc = $doc]
        #[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
        #[argh(subcommand, name = $name, example = $example)]
        pub(crate) struct $verb {
            /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
            #[argh(positional, arg_name = "jobspec")]
            pub key: JobName,
            /// message to record in the update history
            #[argh(option, short = 'm', arg_name = "message")]
            pub message: Option<String>,
        }
    )+ };
}

changes! {
    UpdatePause "pause" "Pause the active update of a job." "aurora update pause local/shop/prod/web",
    UpdateResume "resume" "Resume a paused update." "aurora update resume local/shop/prod/web",
    UpdateAbort "abort" "Abort the active update of a job without rolling it back."
        "aurora update abort local/shop/prod/web",
}

/// Roll back the active update of a job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "rollback",
    example = "aurora update rollback --wait local/shop/prod/web"
)]
pub(crate) struct UpdateRollback {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: JobName,
    /// message to record in the update history
    #[argh(option, short = 'm', arg_name = "message")]
    pub message: Option<String>,
    /// wait for the update to finish
    #[argh(switch)]
    pub wait: bool,
}

/// List job updates.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "list",
    example = "aurora update list --status=active local/shop"
)]
pub(crate) struct UpdateList {
    /// the jobs, as CLUSTER[/ROLE[/ENV[/NAME]]] or [ROLE/ENV/]NAME
    #[argh(positional, arg_name = "filter")]
    pub filter: PrefixOrJob<PageKey>,
    /// filter by update state, or by one of active, all, blocked, failed, inactive, paused, succeeded; may be repeated
    #[argh(option, arg_name = "state")]
    pub status: Vec<States>,
    /// list only updates started by this user
    #[argh(option, arg_name = "username")]
    pub user: Option<String>,
}

/// Show the status and events of an update.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "info",
    example = "aurora update info local/shop/prod/web"
)]
pub(crate) struct UpdateInfo {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: JobName,
    /// the update ID (default: the active update, or else the latest)
    #[argh(positional, arg_name = "id")]
    pub id: Option<String>,
}

/// Wait for an update to finish.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "wait",
    example = "aurora update wait local/shop/prod/web"
)]
pub(crate) struct UpdateWait {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: JobName,
    /// the update ID (default: the active update)
    #[argh(positional, arg_name = "id")]
    pub id: Option<String>,
}

/// The update states that one `--status` value selects.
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
            "choose from active, all, blocked, failed, inactive, paused, succeeded, or a state \
             name such as ROLLING_FORWARD"
                .to_owned(),
        )
        }
    }
}
