//! Invitations of new hosts: the arguments and result of `inviteHost`.

use crate::describe::thrift_struct;

thrift_struct! {
    /// The arguments of `inviteHost`.
    InviteHost {
        1 is_scheduler "scheduler": plain bool,
        2 lifetime_secs "lifetimeSecs": plain i64,
    }

    /// A single-use token, and the peer address of a scheduler that accepts it.
    InviteHostResult {
        1 address "address": opt String,
        2 token "token": opt String,
        3 expires_ms "expiresMs": plain i64,
    }
}
