//! Pins image tags to digests, so that a moved tag is a planned change.
//!
//! A pinned image is `NAME:TAG@DIGEST`. Docker, Mesos and agents of every release pull it by digest.

use super::current::{current_job, current_version, versions};
use crate::exit::{CommandError, Outcome};
use crate::images;
use crate::jobfile::LoadedJob;
use crate::key::ClusterJob;
use crate::session::Session;
use aurora_registry::Reference;
use aurora_thrift::api::{Container, Image, JobConfiguration};
use serde_json::Value;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// JSON pointers to the copies of the image in the executor data.
const DATA_POINTERS: [&str; 3] = [
    "/container/docker/image",
    "/container/image/tag",
    "/container/image",
];

/// Pins the image of each job. A tag that cannot be resolved usually causes only a warning: agents may have access
/// or credentials that this client lacks, and an engine may have the image already.
pub(crate) fn pin_all(
    session: &mut Session<'_, '_>,
    jobs: &mut [(ClusterJob, LoadedJob)],
    is_dry_run: bool,
) -> Outcome<()> {
    // One request per tag, so that all jobs get the same digest.
    let mut digests = BTreeMap::new();
    for (key, job) in jobs {
        let Some(name) = image_of(&job.config) else {
            continue;
        };
        let Some(image) = Reference::parse(&name).ok().filter(|it| !it.is_digest()) else {
            continue;
        };
        let resolved = match digests.entry((key.cluster.clone(), image.to_string())) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let options = images::registry_options(session.cluster(&key.cluster)?);
                let options = options.map_err(CommandError::configuration)?;
                entry.insert(images::digest(session, &key.cluster, &image, options))
            }
        };
        match resolved {
            Ok(digest) => pin(&mut job.config, digest),
            Err(unresolved) => {
                let reason = &unresolved.message;
                let deployed = deployed_image(session, key)?;
                let deployed = deployed.as_deref().and_then(|it| it.split_once('@'));
                let is_unusable =
                    unresolved.is_missing && is_unusable_tag(&job.config, &image, deployed);
                if is_unusable && !is_dry_run {
                    return Err(CommandError::configuration(format!(
                        "Cannot update {key} to image {name}: {reason}. Nothing was changed.\nCorrect the tag, or push \
                         the image first. If the hosts get it from elsewhere, deploy with --no-pin."
                    )));
                }
                // Dropping the digest would restart an unchanged job.
                let outcome = match deployed.filter(|(tagged, _)| *tagged == name) {
                    // A dry run only warns, because a CI pipeline may check the job file before pushing the image.
                    _ if is_unusable => "can be updated only once that image is pushed".to_owned(),
                    Some((_, digest)) => {
                        pin(&mut job.config, digest);
                        format!(
                            "keeps its deployed digest {digest}; --no-pin deploys the tag instead"
                        )
                    }
                    None => {
                        "uses the tag, so each host runs the image that it has or pulls".to_owned()
                    }
                };
                let warning = format!(
                    "Warning: cannot resolve image {name} to a digest: {reason}.\n  {key} {outcome}."
                );
                session.ctx.print_error_block(&warning);
            }
        }
    }
    Ok(())
}

pub(super) fn image_of(config: &JobConfiguration) -> Option<String> {
    match config.task_config.as_ref()?.container.as_ref()? {
        Container::Docker(docker) => docker.image.clone(),
        Container::Mesos(mesos) => match mesos.image.as_ref()? {
            Image::Docker(image) => {
                let (name, tag) = (image.name.as_ref()?, image.tag.as_ref()?);
                // A digest in place of the tag makes this reference invalid, but needs no pinning.
                Some(format!("{name}:{tag}"))
            }
            Image::Appc(_) => None,
        },
    }
}

/// Returns the image of a job's deployed version.
fn deployed_image(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<Option<String>> {
    let versions = versions(session, key)?;
    Ok(match versions.as_ref().and_then(current_version) {
        Some(config) => image_of(config),
        None => current_job(session, key)?.as_ref().and_then(image_of),
    })
}

/// Whether deploying a tag that the registry lacks would only stop the running task. This holds if the `deployed` image
/// name and digest come from the same repository, and no container engine could have the image already.
fn is_unusable_tag(
    config: &JobConfiguration,
    image: &Reference,
    deployed: Option<(&str, &str)>,
) -> bool {
    let container = config
        .task_config
        .as_ref()
        .and_then(|it| it.container.as_ref());
    let old = deployed.and_then(|(name, _)| Reference::parse(name.trim_end_matches(':')).ok());
    matches!(container, Some(Container::Mesos(_)))
        && old
            .is_some_and(|it| it.repository() == image.repository() && it.version != image.version)
}

fn pin(config: &mut JobConfiguration, digest: &str) {
    let task = config.task_config.get_or_insert_default();
    let tag = match &mut task.container {
        Some(Container::Docker(docker)) => docker.image.as_mut(),
        Some(Container::Mesos(mesos)) => match &mut mesos.image {
            Some(Image::Docker(image)) => image.tag.as_mut(),
            _ => None,
        },
        None => None,
    };
    let Some(tag) = tag else {
        return;
    };
    *tag = format!("{tag}@{digest}");
    // Plans and diffs compare the executor data.
    if let Some(data) = task
        .executor_config
        .as_mut()
        .and_then(|it| it.data.as_mut())
        && let Ok(mut json) = serde_json::from_str::<Value>(data)
        && let Some(pointer) = DATA_POINTERS.iter().find(|it| json.pointer(it).is_some())
        && let Some(field) = json.pointer_mut(pointer)
    {
        *field = tag.as_str().into();
        *data = json.to_string();
    }
}

/// Formats the job's image for a plan, with an abbreviated digest.
pub(crate) fn describe(config: &JobConfiguration) -> Option<String> {
    let image = image_of(config)?;
    let (name, digits) = image.split_once("@sha256:")?;
    Some(format!("{} ({digits:.12})", name.trim_end_matches(':')))
}
