//! Decoding of calls within a bounded amount of memory.
//!
//! A call holds its decoded and converted arguments while it waits for the log, and lists of tiny elements take many
//! times their size on the wire. Large calls therefore run one at a time.

use super::{Api, Outcome, authorize};
use crate::timeouts;
use aurora_access::Caller;
use aurora_net::rt;
use aurora_thrift::service::Scope;
use aurora_thrift::{Input, Read, Request};
use smol::lock::{Mutex, MutexGuard};
use std::cell::Cell;
use std::time::Duration;

/// A call is large if its body or the elements of its lists exceed these sizes.
const SMALL_CALL_BYTES: usize = 64 << 10;
const SMALL_LISTS_BYTES: usize = 8 << 10;
/// Maximum memory for the elements of all lists in a call: 2 million instances, or 349,000 strings.
const LISTS_BYTES_MAX: usize = 8 << 20;

/// The right to run a large call. There are two, so that anonymous callers cannot delay authenticated ones.
#[derive(Debug, Default)]
pub(super) struct Turns {
    anonymous: Mutex<()>,
    authenticated: Mutex<()>,
}

/// Reads the arguments of a method, like [`Request::read`].
pub(super) type ReadArguments<'a> = &'a dyn Fn(&str, &mut dyn Input) -> Read<Option<Request>>;

/// A decoded call.
pub(super) struct Decoded<'a, T> {
    pub(super) call: Read<T>,
    /// Set if the caller may not use the method with any arguments. `call` then has no request.
    pub(super) rejection: Option<Outcome>,
    /// Kept until the response is encoded.
    pub(super) _turn: Option<MutexGuard<'a, ()>>,
}

impl Api {
    /// Decodes a body of `size` bytes with `decode`. Returns `None` if a large call did not get its turn.
    pub(super) async fn decode<T>(
        &self,
        caller: &Caller,
        size: usize,
        decode: impl Fn(ReadArguments<'_>) -> Read<T>,
    ) -> Option<Decoded<'_, T>> {
        if size <= SMALL_CALL_BYTES
            && let Ok(call) = decode(&|method, input| read_within(SMALL_LISTS_BYTES, method, input))
        {
            return Some(Decoded {
                call: Ok(call),
                rejection: None,
                _turn: None,
            });
        }
        let turns = if caller.is_authenticated() {
            &self.turns.authenticated
        } else {
            &self.turns.anonymous
        };
        let reads = self.admit_to_scope(caller, Scope::Open).await;
        let changes = self.admit_to_scope(caller, Scope::Job).await;
        let turn = rt::timeout(timeouts::DECODE_TURN, turns.lock())
            .await
            .ok()?;
        let (call, denied) = {
            let denied = Cell::new(None);
            let call = decode(&|method, input| {
                let doc = Request::DOCS.iter().find(|it| it.name == method);
                let admitted = doc.map(|it| {
                    (
                        it,
                        if it.scope == Scope::Open {
                            &reads
                        } else {
                            &changes
                        },
                    )
                });
                let Some((doc, Err(error))) = admitted else {
                    return read_within(LISTS_BYTES_MAX, method, input);
                };
                denied.set(Some(((doc.name, doc.scope), authorize::rejected(error))));
                Ok(None)
            });
            (call, denied.into_inner())
        };
        let rejection = match denied {
            Some((method, outcome)) => Some(
                self.conclude(caller, method, (method.0, None), outcome, Duration::ZERO)
                    .await,
            ),
            None => None,
        };
        Some(Decoded {
            call,
            rejection,
            _turn: Some(turn),
        })
    }
}

fn read_within(bytes: usize, method: &str, input: &mut dyn Input) -> Read<Option<Request>> {
    input.limit_memory(bytes);
    Request::read(method, input)
}
