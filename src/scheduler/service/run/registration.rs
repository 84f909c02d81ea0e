//! Registration with an external resource manager, such as a Mesos master.
//!
//! Tasks there belong to a framework, identified by its id. The id is generated here and written to the log before the
//! driver first registers with it, so that all schedulers of a log permanently act as one framework.

use super::{Loop, RunError};
use crate::port::LogPort;
use aurora_base::clock::{Instant, Now};
use aurora_base::rng::Rng;
use aurora_engine::view::Lifecycle;
use aurora_protocol::driver::DriverEvent;

impl<L: LogPort> Loop<L> {
    /// Notifies the driver of a new term.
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

    fn set_registered(&mut self, is_registered: bool) {
        self.is_registered = is_registered;
        self.engine.set_receives_host_events(is_registered);
    }

    fn make_framework_id(&mut self, now: Now) {
        let id = Rng::from_os().uuid();
        log::info!("this cluster's framework id is {id}");
        self.engine.keep_framework_id(now, id);
    }

    pub(super) fn take_driver(&mut self, now: Now, event: DriverEvent) -> Result<(), RunError> {
        match event {
            DriverEvent::Failed(reason) => return Err(RunError::Driver(reason)),
            DriverEvent::Replaced(reason) => return Err(RunError::Replaced(reason)),
            DriverEvent::FrameworkNeeded { instead_of } => {
                // The driver repeats the request until the id is in the log. A second id would create a second
                // framework.
                if self.engine.head().framework_id() == instead_of.as_deref() {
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
