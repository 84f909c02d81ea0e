//! Reports shared data whose permissions may not suit the user of an image.

use super::current::current_job;
use super::data::directories_of;
use super::pin::image_of;
use super::step::Step;
use crate::key::ClusterJob;
use crate::session::Session;
use crate::task::wire_runtime;
use aurora_thrift::api::JobConfiguration;

/// Adds the warnings to a plan.
pub(crate) fn plan(session: &mut Session<'_, '_>, steps: &mut [Step]) {
    for at in 0..steps.len() {
        let warnings = directories_of(&steps[at].job.config).filter_map(|it| {
            sharing_warning(
                session,
                &steps[at],
                steps,
                it.name.as_ref()?,
                it.of.as_ref()?,
            )
        });
        let warnings = Vec::from_iter(warnings);
        steps[at].warnings.extend(warnings);
    }
}

/// Returns `user` without its group: empty if the image chooses it, and `None` for a job that runs as its role.
fn user_of(job: &JobConfiguration) -> Option<&str> {
    let runtime = wire_runtime(job)?;
    let user = runtime.image_process.as_ref()?.user.as_deref();
    user.unwrap_or_default().split(':').next()
}

/// Warns unless the job is known to have access to the directory `name` of `owner`, or neither of them changes.
fn sharing_warning(
    session: &mut Session<'_, '_>,
    step: &Step,
    steps: &[Step],
    name: &str,
    owner: &str,
) -> Option<String> {
    let (image, user) = (image_of(&step.job.config)?, user_of(&step.job.config));
    let key = ClusterJob::new(&step.key.cluster, step.key.job.sibling(owner)?);
    let planned = steps.iter().find(|it| it.key == key);
    let has_change = step.action.is_change() || planned.is_some_and(|it| it.action.is_change());
    if !has_change || matches!(user, Some("0" | "root")) {
        return None;
    }
    let other = match planned {
        Some(planned) => planned.job.config.clone(),
        None => current_job(session, &key).ok()??,
    };
    let other_user = user_of(&other)?;
    // Each image has its own default user, and its own ID for a name.
    let is_comparable = other_user.parse::<u32>().is_ok() || image_of(&other) == Some(image);
    (!is_comparable || user != Some(other_user)).then(|| {
        format!(
            "data '{name}' belongs to the user of {owner}, and this job may run as another user, without access to \
             it. Give both jobs the same numeric user, or this one user='root' if it only reads"
        )
    })
}
