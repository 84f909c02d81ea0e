//! The warnings and notes that a dry run adds to a plan.

use super::PopulateJobResult;
use crate::describe::{thrift_enum, thrift_struct};

thrift_enum! {
    /// What a finding is about. A client does not have to recognize any of these kinds.
    FindingKind {
        // The job's hosts need different builds.
        Build "BUILD" = 0,
        // The cluster weakens the job's isolation.
        Isolation "ISOLATION" = 1,
        // Nothing would serve the job's domains.
        Domain "DOMAIN" = 2,
        // Replacing the job's tasks would lose a database or other files.
        Database "DATABASE" = 3,
        // Lists the files of the running tasks that are copied into the job's new data directory.
        TakenOver "TAKEN_OVER" = 5,
        // Ports of the running tasks are open, and will be closed.
        ClosedPorts "CLOSED_PORTS" = 6,
    }

    /// How a plan shows a finding. A client treats an unknown value as a warning.
    FindingSeverity {
        Note "NOTE" = 0,
        Warning "WARNING" = 1,
    }
}

thrift_struct! {
    /// One line of a plan.
    Finding {
        1 kind "kind": opt FindingKind,
        2 severity "severity": opt FindingSeverity,
        3 text "text": opt String,
    }

    /// All findings of a dry run, in the order of the plan.
    Findings {
        1 items "items": list Finding,
    }
}

impl FindingKind {
    /// Returns a finding of this kind, if there is a text.
    pub fn with(self, text: Option<String>) -> Option<Finding> {
        let severity = match self {
            Self::Build | Self::Isolation | Self::TakenOver => FindingSeverity::Note,
            Self::Domain | Self::Database | Self::ClosedPorts => FindingSeverity::Warning,
        };
        Some(Finding {
            kind: Some(self),
            severity: Some(severity),
            text: Some(text?),
        })
    }
}

// The API also has one field for each of four kinds. A new kind needs no such field.
impl PopulateJobResult {
    /// Creates a result with these findings.
    pub fn of_findings(items: Vec<Finding>) -> Self {
        let text = |kind| items.iter().find(|it| it.kind == Some(kind))?.text.clone();
        Self {
            build_note: text(FindingKind::Build),
            isolation_note: text(FindingKind::Isolation),
            domain_warning: text(FindingKind::Domain),
            database_warning: text(FindingKind::Database),
            findings: Some(Findings { items }),
            ..Self::default()
        }
    }

    /// Returns the findings of a dry run.
    pub fn into_findings(self) -> Vec<Finding> {
        self.findings.unwrap_or_default().items
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_fields_repeat_the_findings() {
        let finding = |kind: &FindingKind| kind.with(Some(kind.to_string()));
        let items = Vec::from_iter(FindingKind::ALL[..4].iter().filter_map(finding));
        let result = PopulateJobResult::of_findings(items.clone());
        assert_eq!(result.database_warning.as_deref(), Some("DATABASE"));
        assert_eq!(result.into_findings(), items);
    }

    #[test]
    fn finding_of_an_unknown_kind_is_kept() {
        let items = vec![Finding {
            text: Some("new".to_owned()),
            ..Finding::default()
        }];
        assert_eq!(
            PopulateJobResult::of_findings(items.clone()).into_findings(),
            items
        );
    }
}
