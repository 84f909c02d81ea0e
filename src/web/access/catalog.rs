//! The permissions that requests can require. Only warnings depend on this list; access decisions do not.

use super::permission::Permission;

/// Methods whose permissions have the same form.
struct Group {
    service: &'static str,
    /// Separated by spaces. A test compares them with the methods of the API.
    methods: &'static str,
    /// The number of parts, including the service and method.
    part_count: usize,
    /// Validates a name in a part after the method.
    is_name: fn(&str) -> bool,
}

const GROUPS: [Group; 4] = [
    Group {
        service: "thrift.AuroraSchedulerManager",
        methods: "abortJobUpdate addInstances applySecrets createJob descheduleCronJob killTasks moveData \
            pauseJobUpdate pulseJobUpdate removeData removeJob replaceCronTemplate restartJob restartShards \
            resumeJobUpdate revertJob rollbackJobUpdate scaleJob scheduleCronJob setJobApplication startCronJob \
            startJob startJobUpdate startRestore startRun stopJob taskCopy taskExec taskOutput uploadFiles",
        part_count: 5,
        is_name: aurora_model::is_identifier,
    },
    Group {
        service: "thrift.AuroraSchedulerManager",
        methods: "listSecrets removeSecret setSecret",
        part_count: 4,
        is_name: aurora_model::is_identifier,
    },
    Group {
        service: "thrift.AuroraAdmin",
        methods: "abortabortabort commitRecovery deleteRecoveryTasks downloadBackup drainHosts endMaintenance \
            forceTaskState inviteHost listBackups logconfig maintenanceStatus performBackup pruneTasks \
            queryRecovery quitquitquit removeHost rotateKeys setQuota slaDrainHosts snapshot stageRecovery \
            startMaintenance triggerExplicitTaskReconciliation triggerImplicitTaskReconciliation \
            unloadRecovery uploadBackup verifyKey startClusterBackup getClusterBackup disableClusterBackup \
            setSetting unsetSetting",
        part_count: 2,
        is_name: |_| false,
    },
    Group {
        service: "aurora",
        methods: "actFor",
        part_count: 3,
        is_name: super::is_name,
    },
];

impl Group {
    fn accepts(&self, index: usize, name: &str) -> bool {
        match index {
            0 => self.service.eq_ignore_ascii_case(name),
            1 => self
                .methods
                .split(' ')
                .any(|it| it.eq_ignore_ascii_case(name)),
            _ => index < self.part_count && (self.is_name)(name),
        }
    }
}

/// Explains why a permission, or one of its alternatives, can match no request.
pub(super) fn mismatch(permission: &Permission) -> Option<String> {
    let mut groups = Vec::from_iter(&GROUPS);
    let parts = permission.parts.iter().enumerate();
    for (index, names) in parts.filter(|(_, names)| !names.is_empty()) {
        if let Some(name) = unmatched(&groups, index, names) {
            return Some(explain(&groups, index, name));
        }
        groups.retain(|group| names.iter().any(|name| group.accepts(index, name)));
    }
    let method = unmatched(&groups, 1, permission.parts.get(1)?)?;
    Some(format!(
        "'{method}' matches nothing with the parts that follow it; grant it separately"
    ))
}

fn unmatched<'a>(groups: &[&Group], index: usize, names: &'a [String]) -> Option<&'a String> {
    names
        .iter()
        .find(|name| !groups.iter().any(|it| it.accepts(index, name)))
}

fn explain(groups: &[&Group], index: usize, name: &str) -> String {
    let owner = GROUPS.iter().find(|it| it.accepts(1, name));
    let reason = match (index, owner) {
        // The name is not quoted: if a user was appended below [roles], it is a password.
        (0, None) => {
            return "its service matches nothing; expected thrift.AuroraSchedulerManager, thrift.AuroraAdmin or \
                    aurora. A permission with commas needs double quotes, and users belong below [users]"
                .to_owned();
        }
        (0, Some(_)) => {
            "the service must come first, and a permission with commas needs double quotes"
        }
        (1, Some(owner)) => &format!("that method belongs to {}", owner.service),
        _ if name.contains('*') => "* is a wildcard only as a whole part",
        (1, None) => "no method of that name has a permission; /apihelp lists the methods",
        _ if groups.iter().all(|it| index >= it.part_count) => &format!(
            "this permission cannot have more than {} parts",
            groups.iter().fold(0, |max, it| it.part_count.max(max))
        ),
        _ => "it is not a valid name; separate role, environment and job with colons",
    };
    format!("'{name}' matches nothing: {reason}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str) -> Option<String> {
        let text = text.replace("JOBS", GROUPS[0].service);
        mismatch(&Permission::parse(&text).unwrap())
    }

    #[test]
    fn permissions_that_can_match_have_no_warning() {
        for text in [
            "*",
            "*:*:www",
            "JOBS",
            "JOBS:*:www:prod:web:*",
            "JOBS:CREATEJOB,setSecret:www:prod",
            "JOBS:taskExec,taskCopy,taskOutput,uploadFiles",
            "thrift.auroraadmin:setQuota:*",
            "aurora:actFor:jim@EXAMPLE.COM",
        ] {
            assert_eq!(check(text), None, "{text}");
        }
    }

    #[test]
    fn warning_names_the_cause_but_no_misplaced_password() {
        for (text, cause) in [
            ("hunter2", "users belong below"),
            ("thrift.*", "its service"),
            ("killTasks:www", "double quotes"),
            ("JOBS:www", "no method"),
            ("JOBS:createJob,kilTasks", "'kilTasks'"),
            ("JOBS:setQuota", "belongs to thrift.AuroraAdmin"),
            ("JOBS:*:www-*", "whole part"),
            ("JOBS:*:www/prod", "colons"),
            ("JOBS:*:local:www:prod:web", "5 parts"),
            ("JOBS:setSecret:www:prod:web", "4 parts"),
            ("JOBS:createJob,setSecret:www:prod:web", "'setSecret'"),
            ("thrift.AuroraAdmin:setQuota:www", "2 parts"),
        ] {
            let warning = check(text).unwrap();
            assert!(
                warning.contains(cause) && !warning.contains("hunter2"),
                "{warning}"
            );
        }
    }
}
