//! The ETag of pages, derived from the state that they show.

use aurora_base::clock::Timestamp;
use aurora_base::version;
use aurora_engine::view::View;
use aurora_model::Problem;
use aurora_storage::Tables;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The browser updates ages itself, but what counts as recent changes over time.
const BUCKET_MS: i64 = 60_000;

/// Returns the ETag of all pages rendered from this state for `user`.
pub(super) fn tag_of(
    tables: &Tables,
    view: &View,
    problems: &[Problem],
    now: Timestamp,
    user: &str,
) -> String {
    let mut hasher = DefaultHasher::new();
    let out = &mut hasher;
    (version::version(), now.as_ms() / BUCKET_MS, user).hash(out);
    (view.lifecycle, view.replica, &view.obstacle, &view.leader).hash(out);
    problems.hash(out);
    for group in &view.pending {
        (&group.config.job, group.tasks.len(), &group.reasons).hash(out);
    }
    for agent in view.agents.iter() {
        (
            &agent.host,
            agent.agent.as_str(),
            agent.connected,
            agent.mode,
        )
            .hash(out);
        (agent.total, agent.free, &agent.attributes).hash(out);
    }
    format!("W/\"{}-{:016x}\"", tables.version(), hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etag_changes_with_state_and_every_minute() {
        let view = View::default();
        let tables = Tables::default();
        let tag =
            |tables: &Tables, view: &View, ms| tag_of(tables, view, &[], Timestamp(ms), "sally");
        let first = tag(&tables, &view, 60_000);
        assert_eq!(first, tag(&tables, &view.clone(), 119_999));
        assert_ne!(first, tag(&tables, &view, 120_000));
        let mut later = tables.clone();
        later.advance();
        assert_ne!(first, tag(&later, &view, 60_000));
        let led = View {
            leader: Some("there:8081".to_owned()),
            ..View::default()
        };
        assert_ne!(first, tag(&tables, &led, 60_000));
    }
}
