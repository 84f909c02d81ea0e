//! The scheduler's identity towards machines that another program manages, such as those of a Mesos cluster.
//!
//! Tasks there belong to a framework, which is known by its id. The id is made here and written into the log before
//! the driver first registers with it, so that all schedulers of a log are one framework, for good.

use super::{Loop, RunError};
use crate::port::LogPort;
use aurora_base::clock::{Instant, Now};
use aurora_base::rng::Rng;
use aurora_engine::command::Command;
use aurora_engine::command::{AdminCommand, Restored};
use aurora_engine::view::Lifecycle;
use aurora_model::CronJob;
use aurora_protocol::driver::DriverEvent;
use aurora_storage::{Op, Tables};
use std::sync::Arc;

/// The framework's id in a log; `None` if it has none, or belonged to our own agents.
pub fn framework_id(tables: &Tables) -> Option<&str> {
    let id = tables.framework_id()?;
    (!id.starts_with(super::agents_key::PREFIX)).then_some(id)
}

impl<L: LogPort> Loop<L> {
    /// Gives the driver the term.
    pub(super) fn begin_term(&mut self, term: u64) {
        let registers = self.options.awaits_master.is_some();
        let engine = &self.engine;
        self.driver.recall(&|| engine.known_work());
        self.driver.lead(term);
        self.set_registered(!registers);
        if !registers {
            self.enter(Lifecycle::Active);
        }
    }

    /// The command itself, but cron jobs of a backup without time zones get this cluster's: Apache Aurora has one for
    /// all jobs, by a flag.
    pub(super) fn with_own_zone(&self, command: Command) -> Command {
        let Command::Admin(AdminCommand::Restore(Restored(tables))) = &command else {
            return command;
        };
        let without = tables.cron_jobs().filter(|cron| cron.zone.is_empty());
        let without: Vec<Arc<CronJob>> = without.cloned().collect();
        if without.is_empty() {
            return command;
        }
        let mut tables = Tables::clone(tables);
        for cron in without {
            let mut cron = CronJob::clone(&cron);
            cron.zone = Arc::clone(&self.options.engine.cron_zone);
            let set = tables.apply(&Op::SetCronJob(Arc::new(cron)));
            set.expect("it needs nothing that could be missing");
        }
        Command::Admin(AdminCommand::Restore(Restored(Arc::new(tables))))
    }

    fn set_registered(&mut self, is_registered: bool) {
        self.is_registered = is_registered;
        self.engine.set_hears_machines(is_registered);
    }

    fn make_framework_id(&mut self, now: Now) {
        let id = Rng::from_os().uuid();
        log::info!("this cluster's framework id is {id}");
        self.engine.keep_framework_id(now, id);
    }

    pub(super) fn take_driver(&mut self, now: Now, event: DriverEvent) -> Result<(), RunError> {
        match event {
            DriverEvent::Failed(why) => return Err(RunError::Driver(why)),
            DriverEvent::Replaced(why) => return Err(RunError::Replaced(why)),
            DriverEvent::FrameworkNeeded { instead_of } => {
                // It is asked for until it is in the log: a second id would make a second framework.
                if framework_id(self.engine.head()) == instead_of.as_deref() {
                    self.make_framework_id(now);
                }
            }
            DriverEvent::Registered => {
                self.set_registered(true);
                if let Some(term) = &mut self.term {
                    term.registered_by = None;
                    self.enter(Lifecycle::Active);
                }
            }
            DriverEvent::Unregistered => self.set_registered(false),
            event => self.engine.handle_driver(now, event),
        }
        Ok(())
    }

    /// Fails if the scheduler has not been registered in time.
    pub(super) fn check_registration(&self, now: Instant) -> Result<(), RunError> {
        let registered_by = self.term.as_ref().and_then(|term| term.registered_by);
        if registered_by.is_some_and(|at| at <= now) {
            Err(RunError::NotRegistered)
        } else {
            Ok(())
        }
    }
}
