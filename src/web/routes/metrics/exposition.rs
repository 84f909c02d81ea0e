//! Prometheus' text format.

use std::collections::BTreeMap;
use std::fmt::{self, Write};

/// Label names and values.
pub(super) type Labels<'a> = [(&'a str, &'a str)];

/// A metric family. Unless it is a histogram, it is a counter if its name ends in `_total`, and else a gauge.
#[derive(Clone, Copy, Debug)]
pub(super) struct Metric {
    /// Without the prefix `aurora_`.
    pub(super) name: &'static str,
    pub(super) help: &'static str,
}

/// Samples, grouped by family as the format requires.
#[derive(Debug, Default)]
pub(super) struct Exposition(BTreeMap<String, String>);

impl Exposition {
    pub(super) fn add(&mut self, metric: Metric, labels: &Labels<'_>, value: f64) {
        let kind = if metric.name.ends_with("_total") {
            "counter"
        } else {
            "gauge"
        };
        self.add_sample(metric, kind, "", labels, value);
    }

    /// Adds a histogram from the upper bound and the count of each bucket. The last bound is infinite.
    pub(super) fn add_histogram(
        &mut self,
        metric: Metric,
        labels: &Labels<'_>,
        buckets: impl Iterator<Item = (f64, u64)>,
        sum: f64,
    ) {
        let mut total = 0.0;
        for (bound, count) in buckets {
            total += count as f64;
            let bound = if bound.is_finite() {
                bound.to_string()
            } else {
                "+Inf".to_owned()
            };
            let labels = [labels, &[("le", &bound)]].concat();
            self.add_sample(metric, "histogram", "_bucket", &labels, total);
        }
        self.add_sample(metric, "histogram", "_sum", labels, sum);
        self.add_sample(metric, "histogram", "_count", labels, total);
    }

    fn add_sample(
        &mut self,
        metric: Metric,
        kind: &str,
        suffix: &str,
        labels: &Labels<'_>,
        value: f64,
    ) {
        let Metric { name, help } = metric;
        let name = format!("aurora_{name}");
        let header = || format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
        let text = self.0.entry(name.clone()).or_insert_with(header);
        text.extend([&name, suffix]);
        for (index, (label, value)) in labels.iter().enumerate() {
            let value = value.replace('\\', "\\\\").replace('"', "\\\"");
            let separator = if index == 0 { '{' } else { ',' };
            write!(
                text,
                "{separator}{label}=\"{}\"",
                value.replace('\n', "\\n")
            )
            .unwrap_or_default();
        }
        let close = if labels.is_empty() { "" } else { "}" };
        writeln!(text, "{close} {value}").unwrap_or_default();
    }

    /// Parses the output of another scheduler.
    pub(super) fn parse(text: &str) -> Self {
        let mut families: BTreeMap<String, String> = BTreeMap::new();
        let mut name = "";
        for line in text.split_inclusive('\n') {
            if let Some(rest) = line.strip_prefix("# HELP ") {
                name = rest.split(' ').next().unwrap_or_default();
            }
            families.entry(name.to_owned()).or_default().push_str(line);
        }
        Self(families)
    }

    pub(super) fn has(&self, full_name: &str) -> bool {
        self.0.contains_key(full_name)
    }
}

impl fmt::Display for Exposition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.values().try_for_each(|text| f.write_str(text))
    }
}

/// Declares metric families.
macro_rules! metrics {
    ($($constant:ident $name:literal $help:literal,)+) => { $(
        const $constant: $crate::metrics::exposition::Metric =
            $crate::metrics::exposition::Metric { name: $name, help: $help };
    )+ };
}
pub(super) use metrics;

#[cfg(test)]
mod tests {
    use super::*;

    metrics! {
        EVENTS "events_total" "Events.",
        UP "up" "Up.",
    }

    #[test]
    fn labels_are_escaped_and_parsed_families_can_be_extended() {
        let mut leader = Exposition::default();
        leader.add(EVENTS, &[("a", "x\"\\\n"), ("b", "")], 1.0);
        leader.add(UP, &[], 0.5);
        let mut follower = Exposition::parse(&leader.to_string());
        follower.add(EVENTS, &[("a", "y")], 2.0);
        let expected = r#"# HELP aurora_events_total Events.
# TYPE aurora_events_total counter
aurora_events_total{a="x\"\\\n",b=""} 1
aurora_events_total{a="y"} 2
# HELP aurora_up Up.
# TYPE aurora_up gauge
aurora_up 0.5
"#;
        assert_eq!(follower.to_string(), expected);
    }
}
