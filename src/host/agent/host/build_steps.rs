//! Assembles the sandbox of a task from its uploads and the results of its build steps.
//!
//! For each step the leader names a host that has the result or is creating it, or else lets this one run it.

use super::build_store::layers::{self, Pointer};
use super::build_store::{BUILT, BuildStore, Purpose, Usage, order};
use super::builds::{Builder, Unbuilt, discard, fail, missing_output};
use super::local_task::Prepared;
use crate::fetch::{BuildLink, LeaderConnection};
use crate::timeouts;
use aurora_base::clock;
use aurora_executor::layout::SandboxLayout;
use aurora_model::{Build, Bundle};
use aurora_net::rt;
use aurora_protocol::builds::{Location, StepResult};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

const TRANSFERS_MAX: u32 = 30;

/// The progress of one task through the steps of its build.
pub(super) struct Steps<'a> {
    builder: &'a Builder<'a>,
    usage: Usage,
    /// The results so far.
    layers: Vec<String>,
    /// Keeps a poll from repeating its report.
    last_report: String,
}

impl<'a> Steps<'a> {
    pub(super) fn new(builder: &'a Builder<'a>) -> Self {
        Self {
            builder,
            usage: Usage::default(),
            layers: Vec::new(),
            last_report: String::new(),
        }
    }

    pub(super) async fn provide(mut self) -> Result<(), Unbuilt> {
        let Builder { task, order, .. } = *self.builder;
        self.builder.on_disk(BuildStore::has_overlay).await;
        let (mut recipe, mut earlier) = (String::new(), String::new());
        for step in &order.runtime.build_steps {
            let key = order::step_key(order, step, &earlier);
            let pointer = self.obtain(step, &key).await?;
            recipe = order::step_key(order, step, &recipe);
            earlier = key + &pointer.result.digest;
            self.layers.push(pointer.layer);
            debug_assert_eq!(
                self.usage.steps.len(),
                self.layers.len(),
                "each finished step has one log and one layer"
            );
        }
        if self.builder.only_builds() {
            return Ok(());
        }
        self.usage.since_ms = Some(clock::wall().as_ms());
        self.usage.identity = Some((recipe, earlier));
        self.usage
            .steps
            .iter_mut()
            .for_each(|(_, is_own)| *is_own = false);
        let layers = self
            .over_uploads(order::all_uploads(order, order.runtime.files.clone()))
            .await?;
        let store = self.builder.store();
        if store.mounts(order) {
            self.usage.mounted =
                Vec::from_iter(layers.iter().map(|it| (it.clone(), store.completed_at(it))));
            self.save_usage()?;
        }
        let (directory, order) = (task.directory.clone(), order.clone());
        Ok(self
            .builder
            .on_disk(move |store| store.assemble(&directory, &order, &layers))
            .await?)
    }

    fn number(&self) -> usize {
        self.layers.len() + 1
    }

    /// Names the current step in a message.
    fn name(&self) -> String {
        match self.builder.order.runtime.build_steps.len() {
            1 => "the build".to_owned(),
            count => format!("build step {} of {count}", self.number()),
        }
    }

    async fn report(&mut self, message: String) {
        if self.last_report != message {
            self.last_report.clone_from(&message);
            self.builder.report(message).await;
        }
    }

    fn save_usage(&self) -> io::Result<()> {
        self.builder.save_usage(&self.usage)
    }

    /// Returns the result of a step once this host has it. The step runs in the directory `step_key`.
    async fn obtain(&mut self, step: &Build, step_key: &str) -> Result<Pointer, Unbuilt> {
        let (builder, store) = (self.builder, self.builder.store());
        let Some(key) = order::shared_key(builder.order, step, step_key, builder.secrets) else {
            return Err(Unbuilt(Prepared::Lost(crate::secrets::LOST.to_owned())));
        };
        let is_missing = store.pointer(&key).is_none();
        let is_started = is_missing && store.is_claimed(step_key);
        self.usage.steps.push((step_key.to_owned(), is_started));
        self.usage
            .kept
            .push((step_key.to_owned(), Purpose::Log(self.number()).to_string()));
        self.usage
            .kept
            .push((key.clone(), Purpose::Step(self.number()).to_string()));
        self.save_usage()?;
        if is_started {
            self.report(format!(
                "Waiting for {}, which another task has started. If it hangs, deploy with --rebuild.",
                self.name()
            ))
            .await;
        } else if is_missing && !store.is_complete(&order::cache_key(builder.order)) {
            // This host lacks the job's build cache. Wait, so that one that has it asks first and runs the step.
            builder.pause(timeouts::BUILD_POLL_MIN).await?;
        }
        let _claims = (builder.claim(step_key).await?, builder.claim(&key).await?);
        if !store.is_complete(step_key)
            && store
                .directory(step_key)
                .is_executor_alive()
                .unwrap_or(false)
        {
            // The step still runs from before a restart of the agent, and nothing would collect its result.
            discard(
                &builder.task.shared,
                &store.directory(step_key),
                builder.watcher,
            )
            .await?;
        }
        self.find_or_run(step, step_key, &key).await
    }

    async fn find_or_run(
        &mut self,
        step: &Build,
        step_key: &str,
        key: &str,
    ) -> Result<Pointer, Unbuilt> {
        let (builder, link, start) = (self.builder, self.builder.task.link(key)?, clock::now());
        let (mut excluded, mut transfers, mut answered_at) = (Vec::new(), 0, clock::now());
        loop {
            let (location, connection) = self.locate(&link, &excluded).await;
            let is_any_host_silent =
                matches!(&location, Location::Unknown(silent) if !silent.is_empty());
            if !is_any_host_silent {
                answered_at = clock::now();
            }
            match location {
                Location::Nowhere => {
                    // ORDER: announce the step before closing the connection. The leader then answers other hosts,
                    // which must find the step running.
                    let _running = builder.store().announce(key);
                    drop(connection);
                    return self.run(step, step_key, key).await;
                }
                Location::Unknown(silent)
                    if clock::now().since(answered_at) > timeouts::BUILD_SILENCE =>
                {
                    excluded.extend(silent)
                }
                Location::Unknown(_) => {}
                Location::Running { host } => {
                    self.report(format!("Waiting for {} on {host}.", self.name()))
                        .await
                }
                Location::Failed { host, message } => {
                    return Err(Unbuilt(Prepared::Failed(format!(
                        "{message} It ran on {host}."
                    ))));
                }
                Location::Stored {
                    agent,
                    host,
                    result,
                } => match self.adopt(&link, &agent, &host, result).await? {
                    Ok(pointer) => return Ok(pointer),
                    Err(error) if error.kind() == ErrorKind::InvalidData => {
                        self.report(format!("The copy on {host} is damaged: {error}."))
                            .await;
                        excluded.push(agent);
                    }
                    Err(error)
                        if error.kind() == ErrorKind::NotConnected && transfers < TRANSFERS_MAX =>
                    {
                        transfers += 1;
                        builder.pause(timeouts::BUILD_TRANSFER_RETRY_DELAY).await?;
                    }
                    Err(error) => {
                        return Err(io::Error::other(format!(
                            "cannot receive it from {host}: {error}"
                        ))
                        .into());
                    }
                },
            }
            // The leader forwards each poll to all hosts, so polls get rarer during a long step.
            let delay = clock::now().since(start) / 10;
            builder
                .pause(delay.clamp(timeouts::BUILD_POLL_MIN, timeouts::BUILD_POLL_MAX))
                .await?;
        }
    }

    /// Asks the leader, and falls back on this host's own result. The connection comes with [`Location::Nowhere`].
    async fn locate(
        &mut self,
        link: &BuildLink,
        excluded: &[String],
    ) -> (Location, Option<LeaderConnection>) {
        let Builder { task, order, .. } = self.builder;
        let (agent, host) = (task.shared.agent_id.to_string(), order.hostname.clone());
        let own = self.builder.store().pointer(&link.key);
        let is_damaged = excluded.contains(&agent);
        let (link, age_ms, excluded) = (link.clone(), self.builder.age_ms(), excluded.to_vec());
        let asking = rt::unblock(move || link.locate(age_ms, excluded));
        if let Some(Pointer { result, .. }) = own
            && !is_damaged
        {
            let left = timeouts::BUILD_CONFIRM.saturating_sub(Duration::from_millis(age_ms));
            return match rt::timeout(left.max(timeouts::BUILD_CONFIRM_MIN), asking).await {
                Ok(Ok((stored @ Location::Stored { .. }, _))) => (stored, None),
                _ => (
                    Location::Stored {
                        agent,
                        host,
                        result,
                    },
                    None,
                ),
            };
        }
        match asking.await {
            Ok((Location::Nowhere, connection)) => (Location::Nowhere, Some(connection)),
            Ok((location, _)) => (location, None),
            Err(error) => {
                self.report(format!("Waiting for the leading scheduler: {error}."))
                    .await;
                (Location::Unknown(Vec::new()), None)
            }
        }
    }

    fn reserve_layer(&mut self, key: &str, result: StepResult) -> io::Result<Pointer> {
        let pointer = self
            .builder
            .store()
            .point_to(self.builder.order, key, result);
        self.usage.kept.push((
            pointer.layer.clone(),
            Purpose::Result(self.number()).to_string(),
        ));
        self.save_usage().map(|()| pointer)
    }

    /// Makes a result the one of this host. The inner error is that of the transfer.
    async fn adopt(
        &mut self,
        link: &BuildLink,
        agent: &str,
        host: &str,
        result: StepResult,
    ) -> Result<io::Result<Pointer>, Unbuilt> {
        let (builder, key) = (self.builder, link.key.clone());
        let (store, pointer) = (builder.store(), self.reserve_layer(&key, result)?);
        let _claim = builder.claim(&pointer.layer).await?;
        if !store.is_complete(&pointer.layer) {
            self.report(format!("Receiving {} from {host}.", self.name()))
                .await;
            let (link, agent, pointer) = (link.clone(), agent.to_owned(), pointer.clone());
            let user = builder.order.identity.clone();
            if let Err(error) = builder
                .on_disk(move |it| it.receive(&link, &agent, &pointer, &user))
                .await
            {
                return Ok(Err(error));
            }
        }
        if store
            .pointer(&key)
            .is_none_or(|it| it.layer != pointer.layer)
        {
            let pointer = pointer.clone();
            builder
                .on_disk(move |it| it.set_pointer(&key, &pointer))
                .await?;
        }
        Ok(Ok(pointer.clone()))
    }

    /// Runs a step, and keeps only its log and its result.
    async fn run(&mut self, step: &Build, step_key: &str, key: &str) -> Result<Pointer, Unbuilt> {
        let message = match self.builder.order.runtime.build_steps.len() {
            1 => "Building.".to_owned(),
            count => format!("Building step {} of {count}.", self.number()),
        };
        self.report(message).await;
        let outcome = self.execute(step, step_key, key).await;
        let sandbox = self.builder.store().directory(step_key).sandbox();
        // If this fails, the garbage collector deletes the files later, along with the step's directory.
        rt::unblock(move || layers::clear(&sandbox))
            .await
            .unwrap_or_default();
        outcome
    }

    async fn execute(
        &mut self,
        step: &Build,
        step_key: &str,
        key: &str,
    ) -> Result<Pointer, Unbuilt> {
        let (builder, parent) = (self.builder, self.builder.order);
        let (store, key) = (builder.store(), key.to_owned());
        debug_assert!(
            store.is_claimed(step_key),
            "a step runs only in a claimed directory"
        );
        let (directory, cache) = (store.directory(step_key), self.provide_cache().await?);
        let order = order::derive_step(parent, step, step_key, &store.directory(&cache).sandbox());
        let order = builder.create(order, &directory).await?;
        self.usage.steps[self.layers.len()].1 = true;
        let lower = self.over_uploads(order::step_uploads(parent, step)).await?;
        let (own, own_order, own_lower) = (directory.clone(), order.clone(), lower.clone());
        let assembling = builder.on_disk(move |store| {
            store.assemble(&own, &own_order, &own_lower)?;
            // overlayfs records what the step changes. In a copy, only a comparison with this scan shows that.
            if store.mounts(&own_order) {
                return Ok(None);
            }
            layers::scan(&own.sandbox()).map(Some)
        });
        let before = assembling.await?;
        let cause = builder.execute(&order, &directory).await?;
        let layout = SandboxLayout::of(&order);
        let is_earlier = |path: &Path| store.has_path(&lower, path);
        if let Some(cause) = cause.or_else(|| missing_output(step, &directory, layout, is_earlier))
        {
            return self.fail(&key, &cause).await;
        }
        let sandbox = directory.sandbox();
        let listing = builder.on_disk(move |store| {
            let manifest = store.changes(&sandbox, &lower, before.as_ref())?;
            layers::result_of(&manifest, order.taken_at_ms).map(|result| (manifest, result))
        });
        let (manifest, result) = listing.await?;
        if let Some(link) = manifest.link_through(&cache) {
            return self.fail(&key, &describe_cache_link(link)).await;
        }
        let is_empty = manifest
            .paths()
            .all(|it| layout.directories().contains(&it));
        if parent.container.has_image() && is_empty {
            self.report(format!(
                "Warning: {} wrote nothing to the sandbox, and changes to the image are not kept. Install into the \
                 working directory, as with a virtual environment.",
                self.name()
            ))
            .await;
        }
        let pointer = self.reserve_layer(&key, result)?;
        let layer = pointer.layer.clone();
        let _claim = builder.claim(&layer).await?;
        let keeping = builder.on_disk(move |store| {
            if !store.is_complete(&pointer.layer) {
                store.keep(
                    &directory.sandbox(),
                    &pointer.layer,
                    &order.identity,
                    &manifest,
                )?;
            }
            // With this marker, the garbage collector keeps the step's log for as long as its result.
            directory.write_file(BUILT, &[])?;
            store.release_cache(&cache)?;
            store.set_pointer(&key, &pointer).map(|()| pointer)
        });
        Ok(keeping.await?)
    }

    /// Records the failure of the current step, for the hosts that wait for it.
    async fn fail(&self, key: &str, cause: &str) -> Result<Pointer, Unbuilt> {
        let message = match self.builder.order.runtime.build_steps.len() {
            1 => format!("Build failed. {cause}"),
            _ => format!("Build failed in step {}. {cause}", self.number()),
        };
        let store = self.builder.store();
        store.create_private(key)?;
        Err(fail(store.directory(key), message).await)
    }

    /// Returns the key of the directory whose sandbox holds the caches of the job's package managers.
    async fn provide_cache(&mut self) -> Result<String, Unbuilt> {
        let (builder, key) = (self.builder, order::cache_key(self.builder.order));
        self.usage
            .scratch
            .push((key.clone(), Purpose::Cache.to_string()));
        self.save_usage()?;
        let _claim = builder.claim(&key).await?;
        let (own_key, order) = (key.clone(), builder.order.clone());
        builder
            .on_disk(move |store| store.open_cache(&own_key, &order))
            .await?;
        Ok(key.clone())
    }

    /// Unpacks uploads once for all tasks of this host. Returns their layers, followed by the results so far.
    async fn over_uploads(&mut self, uploads: Vec<Bundle>) -> Result<Vec<String>, Unbuilt> {
        let step = self.number();
        let lower = self.builder.unpack(&uploads, step, &mut self.usage).await?;
        Ok([lower.as_slice(), &self.layers].concat())
    }
}

fn describe_cache_link(link: &Path) -> String {
    format!(
        "'{}' is a symlink into $AURORA_BUILD_CACHE, which is not part of the result. Copy the files instead, or \
         remove the link at the end of the step.",
        link.display()
    )
}
