//! The events from a master, limited to the fields that this driver uses.
//!
//! Every field is optional, because a newer master may have values that an older schema lacks, and omits them.

use aurora_model::Exit;
use aurora_protocol::driver::{EXIT_SIGNAL_LABEL, EXIT_STATUS_LABEL, FAILED_PROCESS_LABEL};
use serde::Deserialize;
use serde_json::{Map, Value};

/// An ID, which Mesos wraps in an object.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(default)]
pub(super) struct Id {
    pub(super) value: String,
}

/// One record of the stream. `type` determines which member is set.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Event {
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) subscribed: Subscribed,
    pub(super) offers: Offers,
    pub(super) rescind: Rescind,
    pub(super) update: Update,
    pub(super) failure: Failure,
    pub(super) error: Error,
    pub(super) inverse_offers: InverseOffers,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Subscribed {
    pub(super) framework_id: Id,
    pub(super) heartbeat_interval_seconds: f64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Offers {
    pub(super) offers: Vec<Offer>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Offer {
    pub(super) id: Id,
    pub(super) agent_id: Id,
    pub(super) hostname: String,
    pub(super) resources: Vec<Map<String, Value>>,
    pub(super) attributes: Vec<AttributeValue>,
    pub(super) unavailability: Option<Unavailability>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct AttributeValue {
    pub(super) name: String,
    pub(super) text: Option<TextValue>,
    pub(super) scalar: Option<ScalarValue>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct TextValue {
    pub(super) value: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ScalarValue {
    pub(super) value: f64,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(default)]
pub(super) struct Unavailability {
    pub(super) start: Nanoseconds,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(default)]
pub(super) struct Nanoseconds {
    pub(super) nanoseconds: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Rescind {
    pub(super) offer_id: Id,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Update {
    pub(super) status: Status,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Status {
    pub(super) task_id: Id,
    pub(super) state: String,
    pub(super) message: Option<String>,
    pub(super) reason: String,
    pub(super) agent_id: Option<Id>,
    /// In seconds.
    pub(super) timestamp: Option<f64>,
    /// Present if the update has to be acknowledged.
    pub(super) uuid: Option<String>,
    labels: Labels,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Labels {
    labels: Vec<Label>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Label {
    key: String,
    value: String,
}

impl Status {
    fn label(&self, key: &str) -> Option<&str> {
        let label = self.labels.labels.iter().find(|it| it.key == key)?;
        Some(&label.value)
    }

    pub(super) fn failed_process(&self) -> Option<String> {
        self.label(FAILED_PROCESS_LABEL).map(str::to_owned)
    }

    /// Returns the exit status from our executor's label, or from the message of an older executor.
    pub(super) fn exit(&self) -> Option<Exit> {
        let number = |key| self.label(key)?.parse().ok();
        let status = number(EXIT_STATUS_LABEL).map(Exit::Status);
        let exit = status.or_else(|| number(EXIT_SIGNAL_LABEL).map(Exit::Signal));
        exit.or_else(|| aurora_model::v1::exit(self.message.as_deref()?))
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Failure {
    pub(super) agent_id: Option<Id>,
    /// Absent if the entire agent is lost.
    pub(super) executor_id: Option<Id>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Error {
    pub(super) message: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct InverseOffers {
    pub(super) inverse_offers: Vec<InverseOffer>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct InverseOffer {
    pub(super) id: Id,
    pub(super) agent_id: Option<Id>,
    pub(super) unavailability: Unavailability,
}
