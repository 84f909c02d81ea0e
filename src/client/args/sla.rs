//! The verbs of `aurora sla`.

use crate::duration::{BadDuration, Span};
use crate::names::JobName;
use argh::{ArgsInfo, FromArgs};
use std::str::FromStr;
use thiserror::Error;

/// Show the uptime of a job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "sla",
    example = "aurora sla get-job-uptime local/shop/prod/web"
)]
pub(crate) struct Sla {
    /// the subcommand
    #[argh(subcommand)]
    pub verb: SlaVerb,
}

/// The verbs of `aurora sla`.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand)]
pub(crate) enum SlaVerb {
    JobUptime(JobUptime),
    TaskUpCount(TaskUpCount),
}

/// Show the uptime of a job's instances at given percentiles.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "get-job-uptime",
    example = "aurora sla get-job-uptime --percentiles=99,50 local/shop/prod/web"
)]
pub(crate) struct JobUptime {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional, arg_name = "jobspec")]
    pub job: JobName,
    /// comma-separated percentiles (default: 99,95,90,85,75,60,50,30,10)
    #[argh(option, arg_name = "percentiles", default = "Percentiles::standard()")]
    pub percentiles: Percentiles,
}

/// Show the percentage of a job's instances that have been up for given durations.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "get-task-up-count",
    example = "aurora sla get-task-up-count --durations=10m,1h local/shop/prod/web"
)]
pub(crate) struct TaskUpCount {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional, arg_name = "jobspec")]
    pub job: JobName,
    /// comma-separated durations (default: 1m,10m,1h,12h,7d)
    #[argh(option, arg_name = "durations", default = "Durations::standard()")]
    pub durations: Durations,
}

/// Durations in ascending order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Durations(pub Vec<Span>);

impl Durations {
    fn standard() -> Self {
        Self([60, 600, 3_600, 43_200, 604_800].map(Span).to_vec())
    }
}

impl FromStr for Durations {
    type Err = BadDuration;

    fn from_str(text: &str) -> Result<Self, BadDuration> {
        let all: Result<Vec<Span>, _> = text.split(',').map(str::parse).collect();
        let mut all = all?;
        all.sort_unstable();
        Ok(Self(all))
    }
}

/// An invalid percentile.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("'{0}' is not a percentile: expected a number above 0 and below 100")]
pub(crate) struct InvalidPercentile(String);

/// Percentiles in descending order.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Percentiles(pub Vec<f64>);

impl Percentiles {
    fn standard() -> Self {
        Self(vec![99.0, 95.0, 90.0, 85.0, 75.0, 60.0, 50.0, 30.0, 10.0])
    }
}

impl FromStr for Percentiles {
    type Err = InvalidPercentile;

    fn from_str(text: &str) -> Result<Self, InvalidPercentile> {
        let one = |text: &str| {
            let number = text.trim().parse::<f64>().ok();
            let in_range = number.filter(|number| *number > 0.0 && *number < 100.0);
            in_range.ok_or_else(|| InvalidPercentile(text.to_owned()))
        };
        let all: Result<Vec<f64>, _> = text.split(',').map(one).collect();
        let mut all = all?;
        all.sort_by(|a, b| b.total_cmp(a));
        Ok(Self(all))
    }
}
