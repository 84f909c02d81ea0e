//! Stores cluster settings, and accepts the options that result from them.

use crate::hosts::keys;
use crate::step::Step;
use crate::{Engine, EngineOptions};
use aurora_storage::Op;
use aurora_storage::settings::{Setting, SettingValue};
use std::sync::Arc;

/// Stores a setting, with a credential under the key of the last rotation.
pub(crate) fn store(step: &mut Step<'_>, setting: &Setting) {
    let mut setting = setting.clone();
    if let SettingValue::Sealed(secret) = &mut setting.value {
        *secret = keys::reseal(step, secret);
    }
    if step.tables.settings().get(&setting.name).map(Arc::as_ref) != Some(&setting) {
        step.apply(Op::SetSetting(Arc::new(setting)));
    }
}

impl Engine {
    /// Replaces the options. Those that are read only at the start of a term must not differ.
    pub fn set_options(&mut self, options: EngineOptions) {
        self.context.options = Arc::new(options);
        self.leader.routes.invalidate();
    }
}
