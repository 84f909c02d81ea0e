//! What start scripts for Apache Aurora rely on besides plain flags: libprocess variables and default Java classes.

use super::{FlagError, Source, Values, find};

/// The variables that substitute for flags.
const VARIABLES: [(&str, &str); 2] = [
    ("LIBPROCESS_IP", "peer_ip"),
    ("LIBPROCESS_PORT", "peer_port"),
];

/// Variables of libprocess that change an address, and that have no counterpart here.
const IGNORED_VARIABLES: [&str; 2] = ["LIBPROCESS_ADVERTISE_IP", "LIBPROCESS_ADVERTISE_PORT"];

const PACKAGE: &str = "org.apache.aurora.scheduler.";

/// The default classes of module flags in any upstream release, without [`PACKAGE`].
const DEFAULT_CLASSES: [(&str, &str); 8] = [
    (
        "offer_order_modules",
        "offers.OffersModule$OfferOrderModule",
    ),
    (
        "offer_set_module",
        "offers.OfferManagerModule$OfferSetModule",
    ),
    ("offer_set_module", "offers.OfferSetModule"),
    (
        "preemption_slot_finder_modules",
        "preemptor.PendingTaskProcessorModule",
    ),
    (
        "preemption_slot_finder_modules",
        "preemptor.PreemptionVictimFilterModule",
    ),
    (
        "shiro_credentials_matcher",
        "org.apache.shiro.authc.credential.SimpleCredentialsMatcher",
    ),
    ("task_assigner_modules", "scheduling.TaskAssignerImplModule"),
    ("task_assigner_modules", "state.FirstFitTaskAssignerModule"),
];

/// Whether `value` names only classes that upstream uses by default for `flag`.
pub(super) fn is_default_class(flag: &str, value: &str) -> bool {
    value.split(',').map(str::trim).all(|class| {
        DEFAULT_CLASSES.contains(&(flag, class.strip_prefix(PACKAGE).unwrap_or(class)))
    })
}

impl Values {
    /// Reads the peer address from the environment, unless flags set it. Also returns warnings.
    ///
    /// # Errors
    ///
    /// A variable is invalid.
    pub(crate) fn with_libprocess(
        mut self,
        lookup: &dyn Fn(&str) -> Option<String>,
    ) -> Result<(Self, Vec<String>), FlagError> {
        let lookup = |name: &str| lookup(name).filter(|value| !value.is_empty());
        for (variable, name) in VARIABLES {
            let flag = find(self.table, name).filter(|_| !self.given.contains_key(name));
            let (Some(flag), Some(value)) = (flag, lookup(variable)) else {
                continue;
            };
            let (is_valid, expected) = match name {
                "peer_ip" => (value.parse::<std::net::IpAddr>().is_ok(), "an IP address"),
                _ => (value.parse::<u16>().is_ok(), "a port"),
            };
            if !is_valid {
                return Err(FlagError::Variable {
                    variable,
                    value,
                    expected,
                });
            }
            self.set(flag, value, &Source::Shell(variable.to_owned()))?;
        }
        let ignored = IGNORED_VARIABLES
            .iter()
            .filter(|name| lookup(name).is_some());
        let warn =
            |name| format!("{name} has no effect: peers connect to -hostname and -peer_port");
        Ok((self, ignored.map(warn).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::flags::{OBSERVER_FLAGS, SCHEDULER_FLAGS};

    fn parse(line: &str) -> Result<Values, FlagError> {
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        Values::parse(SCHEDULER_FLAGS, &args)
    }

    #[test]
    fn flags_override_libprocess_variables() {
        let port = |line, value: &str| {
            let lookup = |name: &str| (name == "LIBPROCESS_PORT").then(|| value.to_owned());
            let flags = parse(line).unwrap().with_libprocess(&lookup);
            flags.map(|(flags, _)| flags.int("peer_port"))
        };
        assert_eq!(port("", "9000"), Ok(9000));
        assert_eq!(port("", ""), Ok(8083));
        assert_eq!(port("-peer_port=8083", "9000"), Ok(8083));
        let error = port("", "70000").unwrap_err().to_string();
        assert_eq!(error, "LIBPROCESS_PORT=70000: expected a port");
    }

    #[test]
    fn old_flags_and_default_classes_only_warn() {
        let line = "-db_lock_timeout=1mins -db_row_gc_interval=2hrs -dlog_shutdown_grace_period=2secs \
            -enable_h2_console -slow_query_log_threshold=25ms -thermos_observer_root=/var/run/thermos \
            -use_beta_db_task_store=true -zk_use_curator=true \
            -offer_set_module=org.apache.aurora.scheduler.offers.OfferManagerModule$OfferSetModule \
            -shiro_credentials_matcher=org.apache.shiro.authc.credential.SimpleCredentialsMatcher";
        assert_eq!(parse(line).unwrap().warnings().len(), 10);
        let mixed = "-task_assigner_modules=org.apache.aurora.scheduler.state.FirstFitTaskAssignerModule,my.Module";
        assert!(matches!(parse(mixed), Err(FlagError::Unsupported { .. })));
        let observer = Values::parse(
            OBSERVER_FLAGS,
            &["--enable_mesos_disk_collector".to_owned()],
        );
        assert_eq!(observer.unwrap().warnings().len(), 1);
    }
}
