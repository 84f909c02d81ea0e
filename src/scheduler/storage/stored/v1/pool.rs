//! Strings and task configurations, stored once per record.

use super::config::TaskConfigV1;
use crate::stored::{Interner, StoredError};
use arcstr::ArcStr;
use aurora_model::TaskConfig;
use serde::Deserialize;
use std::sync::Arc;

/// The strings and configurations that the ops of a record reference.
#[derive(Debug, Deserialize)]
pub(super) struct PoolV1<'a> {
    #[serde(borrow)]
    texts: Vec<&'a str>,
    configs: Vec<TaskConfigV1>,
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
        let texts = pool.texts.into_iter();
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
