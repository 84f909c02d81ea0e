//! The table of cluster settings.

use crate::Tables;
use crate::secrets::{SecretCipher, StoredSecret};
use aurora_base::clock::Timestamp;
use aurora_base::{tagged_enum, tagged_struct};
use std::collections::BTreeMap;
use std::sync::Arc;

/// All settings, by name. Every change replaces the `Arc` of tables that have been cloned.
pub type Settings = Arc<BTreeMap<String, Arc<Setting>>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The name of its flag.
    pub name: String,
    pub value: SettingValue,
    pub at: Timestamp,
    /// The user who set it.
    pub user: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingValue {
    Plain(String),
    /// A credential. It is encrypted like a secret, but no job can refer to it.
    Sealed(Arc<StoredSecret>),
}

impl Setting {
    /// Returns the value, unless it is a credential that `cipher` cannot decrypt.
    pub fn open(&self, cipher: Option<&SecretCipher>) -> Option<String> {
        match &self.value {
            SettingValue::Plain(text) => Some(text.clone()),
            SettingValue::Sealed(secret) => String::from_utf8(cipher?.open(secret)?.0).ok(),
        }
    }
}

impl Tables {
    /// Returns all versions of secrets, and the credentials among the settings.
    pub fn sealed_values(&self) -> impl Iterator<Item = &Arc<StoredSecret>> {
        let credentials = self.settings().values().filter_map(|it| match &it.value {
            SettingValue::Plain(_) => None,
            SettingValue::Sealed(secret) => Some(secret),
        });
        self.secrets()
            .all()
            .chain(self.secrets().superseded())
            .chain(credentials)
    }
}

tagged_struct!(Setting { 0 name, 1 value, 2 at, 3 user });
tagged_enum!(SettingValue { 0 Plain(text), 1 Sealed(secret) });
