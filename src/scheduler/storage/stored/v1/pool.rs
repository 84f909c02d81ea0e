//! Strings and task configurations, written once per record.

use super::config::TaskConfigV1;
use crate::stored::{Interner, StoredError};
use arcstr::ArcStr;
use aurora_model::{JobKey, TaskConfig};
use foldhash::HashMap;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The strings and configurations that the ops of a record reference.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct PoolV1<'a> {
    #[serde(borrow)]
    texts: Vec<TextV1<'a>>,
    configs: Vec<TaskConfigV1>,
}

/// Encoded as a string, and decoded without copying.
#[derive(Debug, Serialize, Deserialize)]
struct TextV1<'a>(#[serde(borrow)] Cow<'a, str>);

/// Builds the pool while a record is encoded.
#[derive(Default)]
pub(super) struct Writer {
    pub(super) pool: PoolV1<'static>,
    texts: HashMap<String, u32>,
    configs: BTreeMap<JobKey, Vec<(Arc<TaskConfig>, u32)>>,
}

impl Writer {
    /// Returns the index of a string plus one, or zero for `None`.
    pub(super) fn optional(&mut self, text: Option<&str>) -> u32 {
        text.map_or(0, |text| self.text(text) + 1)
    }

    /// Returns the index of a string.
    pub(super) fn text(&mut self, text: &str) -> u32 {
        if let Some(number) = self.texts.get(text) {
            return *number;
        }
        let number = count(self.pool.texts.len());
        self.pool.texts.push(TextV1(text.to_owned().into()));
        self.texts.insert(text.to_owned(), number);
        number
    }

    /// Returns the index of a configuration.
    pub(super) fn config(&mut self, config: &Arc<TaskConfig>) -> u32 {
        let known = self.configs.entry(config.job.clone()).or_default();
        let alike = |(c, _): &&(Arc<TaskConfig>, u32)| Arc::ptr_eq(c, config) || c == config;
        if let Some((_, number)) = known.iter().find(alike) {
            return *number;
        }
        let number = count(self.pool.configs.len());
        self.pool.configs.push(TaskConfigV1::of(config));
        known.push((Arc::clone(config), number));
        number
    }
}

fn count(len: usize) -> u32 {
    u32::try_from(len).expect("the record size limit bounds the number of pool entries")
}

/// Looks up strings and configurations while a record is decoded.
pub(super) struct Reader {
    texts: Vec<ArcStr>,
    configs: Vec<Arc<TaskConfig>>,
}

impl Reader {
    pub(super) fn new(
        pool: PoolV1<'_>,
        interner: Option<&mut Interner>,
    ) -> Result<Self, StoredError> {
        let configs: Result<_, _> = pool
            .configs
            .into_iter()
            .map(|config| config.into_model().map(Arc::new))
            .collect();
        let texts = pool.texts.iter().map(|text| &*text.0);
        Ok(Self {
            texts: match interner {
                Some(interner) => texts.map(|text| interner.intern(text)).collect(),
                None => texts.map(ArcStr::from).collect(),
            },
            configs: configs?,
        })
    }

    pub(super) fn text(&self, number: u32) -> Result<ArcStr, StoredError> {
        let text = self.texts.get(number as usize).cloned();
        text.ok_or_else(|| invalid("string index", number))
    }

    pub(super) fn optional(&self, number: u32) -> Result<Option<ArcStr>, StoredError> {
        number.checked_sub(1).map(|n| self.text(n)).transpose()
    }

    pub(super) fn config(&self, number: u32) -> Result<Arc<TaskConfig>, StoredError> {
        let config = self.configs.get(number as usize).cloned();
        config.ok_or_else(|| invalid("configuration index", number))
    }
}

pub(super) fn invalid(what: &'static str, value: impl ToString) -> StoredError {
    StoredError::Value {
        what,
        value: value.to_string(),
    }
}
