//! Version 1 of the order file. It is only read: the tasks that have one may still be running.

use super::metadata_v1::Embedded;
use super::{Identity, Order, Uri};
use serde::Deserialize;

/// The sequence numbers that version 1 reserves for the agent if a task has a container.
const RESERVED_FOR_CONTAINERS: u64 = 999;

#[derive(Deserialize)]
enum Envelope {
    Plain(OrderV1),
    /// With the indexes of the cached URIs.
    Cached(OrderV1, Vec<u32>),
}

#[derive(Deserialize)]
struct OrderV1 {
    task: String,
    role: String,
    environment: String,
    job: String,
    instance: u32,
    executor: String,
    data: String,
    cpus_milli: i64,
    ram_mb: i64,
    disk_mb: i64,
    gpus: i64,
    ports: Vec<(String, u16)>,
    metadata: Vec<(String, String)>,
    hostname: String,
    /// User, uid, gid, groups, home and `is_switched`.
    identity: (String, u32, u32, Vec<u32>, String, bool),
    kill_wait_ms: u64,
    taken_at_ms: i64,
    flags: String,
    wrapper: Option<String>,
    wrapper_files: Vec<String>,
    /// Value, extract, output file.
    uris: Vec<(String, bool, Option<String>)>,
}

pub(super) fn decode(payload: &[u8]) -> Option<Order> {
    let (mut order, cached) = match postcard::take_from_bytes(payload).ok()? {
        (Envelope::Plain(order), []) => (order, Vec::new()),
        (Envelope::Cached(order, cached), []) => (order, cached),
        _ => return None,
    };
    let embedded = Embedded::split(&mut order.metadata)?;
    let uri = |(value, extract, output_file)| Uri {
        value,
        extract,
        output_file,
        is_cached: false,
    };
    let mut uris: Vec<Uri> = order.uris.into_iter().map(uri).collect();
    for index in cached {
        uris.get_mut(index as usize)?.is_cached = true;
    }
    let (user, uid, gid, groups, home, is_switched) = order.identity;
    let is_plain = embedded.container.is_plain();
    Some(Order {
        task: order.task,
        role: order.role,
        environment: order.environment,
        job: order.job,
        instance: order.instance,
        executor: order.executor,
        data: order.data,
        cpus_milli: order.cpus_milli,
        ram_mb: order.ram_mb,
        disk_mb: order.disk_mb,
        gpus: order.gpus,
        ports: order.ports,
        metadata: order.metadata,
        hostname: order.hostname,
        identity: Identity {
            user,
            uid,
            gid,
            groups,
            home,
            is_switched,
        },
        kill_wait_ms: order.kill_wait_ms,
        taken_at_ms: order.taken_at_ms,
        flags: order.flags,
        wrapper: order.wrapper,
        wrapper_files: order.wrapper_files,
        uris,
        container: embedded.container,
        mounts: embedded.mounts,
        is_revocable: embedded.is_revocable,
        reserved_sequence: if is_plain { 0 } else { RESERVED_FOR_CONTAINERS },
        ..Order::default()
    })
}
