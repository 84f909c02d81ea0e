//! Arguments and results of the methods for cluster settings.

use super::SecretText;
use crate::describe::thrift_struct;

thrift_struct! {
    /// The arguments of `setSetting`. For a flag that names a file, the value is the file's content.
    SetSetting {
        1 name "name": opt String,
        2 value "value": opt SecretText,
    }

    /// The arguments of `unsetSetting`.
    UnsetSetting {
        1 name "name": opt String,
    }

    /// A host that does not follow a setting.
    SettingException {
        1 host "host": opt String,
        // The value of the host's own flag.
        2 value "value": opt String,
    }

    /// A flag that can be a cluster setting.
    SettingSummary {
        1 name "name": opt String,
        2 description "description": opt String,
        3 is_set "isSet": plain bool,
        // Absent for a credential.
        4 value "value": opt String,
        // Whether it is a credential that the leader cannot decrypt.
        5 is_unreadable "isUnreadable": plain bool,
        6 updated_ms "updatedMs": opt i64,
        7 user "user": opt String,
        8 exceptions "exceptions": list SettingException,
        // Whether the exceptions need attention.
        9 has_conflict "hasConflict": plain bool,
    }

    /// All settings, including those that are not set.
    ListSettingsResult {
        1 settings "settings": list SettingSummary,
    }

    /// The arguments of `resolveImage`.
    ResolveImage {
        1 image "image": opt String,
    }

    /// The digest of a tag. Absent if the cluster has no credentials for the image.
    ResolveImageResult {
        1 digest "digest": opt String,
    }
}
