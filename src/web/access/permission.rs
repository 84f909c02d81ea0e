//! Permission strings, such as `thrift.AuroraSchedulerManager:killTasks:www-data`.

use serde::Deserialize;

/// A granted permission, made of colon-separated parts. Each part is a comma-separated list of alternatives, or the
/// wildcard `*`. Omitted trailing parts are also wildcards. Comparison is case-insensitive.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(try_from = "String")]
pub(super) struct Permission {
    /// An empty list of alternatives is a wildcard.
    pub(super) parts: Vec<Vec<String>>,
}

impl Permission {
    /// Parses a permission.
    ///
    /// # Errors
    ///
    /// If a part is empty.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let part = |part: &str| {
            let names: Vec<&str> = part.split(',').map(str::trim).collect();
            if names.iter().any(|name| name.is_empty()) {
                return Err(format!(
                    "permission '{text}' has an empty part; use * as a wildcard"
                ));
            }
            let is_any = names.contains(&"*");
            let names = names.into_iter().filter(|_| !is_any);
            Ok(names.map(str::to_owned).collect())
        };
        let parts = text.split(':').map(part).collect::<Result<_, _>>()?;
        Ok(Self { parts })
    }

    /// Whether this permission implies `required`, which has one value per part.
    pub(super) fn covers(&self, required: &str) -> bool {
        let mut required = required.split(':');
        self.parts.iter().all(|names| match required.next() {
            _ if names.is_empty() => true,
            Some(part) => names.iter().any(|name| name.eq_ignore_ascii_case(part)),
            None => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permission_covers_matching_and_narrower_requests() {
        let kill = "thrift.AuroraSchedulerManager:killTasks:ads:staging1:job";
        let quota = "thrift.AuroraAdmin:setQuota";
        for (granted, required, expected) in [
            ("*", kill, true),
            ("*", quota, true),
            ("thrift.AuroraSchedulerManager:*", kill, true),
            ("thrift.AuroraSchedulerManager:*", quota, false),
            ("thrift.AuroraSchedulerManager:*:ads", kill, true),
            ("thrift.AuroraSchedulerManager:*:ad", kill, false),
            ("thrift.AuroraSchedulerManager:*:adsx", kill, false),
            (kill, kill, true),
            ("thrift.aurorascheduleRMANAGER:KILLtasks:ADS", kill, true),
            (
                "thrift.AuroraSchedulerManager:createJob, killTasks:ads",
                kill,
                true,
            ),
            ("thrift.AuroraSchedulerManager:createJob", kill, false),
            ("*:*:ads:*:job", kill, true),
            ("*:*:ads:*:job2", kill, false),
            (
                "thrift.AuroraSchedulerManager:killTasks:ads:staging1:job:*",
                kill,
                true,
            ),
            (
                "thrift.AuroraSchedulerManager:killTasks:ads:staging1:job:x",
                kill,
                false,
            ),
            ("thrift.AuroraAdmin:setQuota", quota, true),
            ("thrift.AuroraAdmin:setQuota:www", quota, false),
        ] {
            let permission = Permission::parse(granted).unwrap();
            assert_eq!(
                permission.covers(required),
                expected,
                "{granted} {required}"
            );
        }
    }

    #[test]
    fn permission_with_empty_part_is_rejected() {
        for text in ["", ":", "a:", "a::b", "a:b,", " "] {
            assert!(Permission::parse(text).is_err(), "{text}");
        }
    }
}
