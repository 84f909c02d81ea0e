//! One hour of history for every numeric metric.

use super::formula::{self, Formula};
use aurora_base::clock::Timestamp;
use aurora_base::stats::Value as Number;
use aurora_base::sync::Mutex;
use std::collections::{BTreeMap, VecDeque};

pub use crate::timeouts::GRAPH_SAMPLE_INTERVAL as INTERVAL;

pub const SAMPLES: usize = 360;
/// Maximum number of metrics. A limit is needed because some are named after jobs.
const SERIES_MAX: usize = 2_000;
/// Maximum number of curves on a page.
const CURVES_MAX: usize = 20;

/// One hour of history for every numeric metric.
#[derive(Debug, Default)]
pub struct Series(Mutex<Samples>);

#[derive(Debug, Default)]
struct Samples {
    times: VecDeque<Timestamp>,
    /// One value per sample time; NaN before the metric existed.
    values: BTreeMap<String, VecDeque<f64>>,
}

impl Series {
    pub fn record(&self, at: Timestamp, now: &BTreeMap<String, Number>) {
        let mut kept = self.0.lock();
        let before = kept.times.len();
        for (name, value) in now {
            let value = match value {
                Number::Count(value) => *value as f64,
                Number::Float(value) => *value,
                Number::Int(value) => *value as f64,
                Number::Text(_) => continue,
            };
            if !kept.values.contains_key(name) && kept.values.len() >= SERIES_MAX {
                continue;
            }
            let series = kept.values.entry(name.clone()).or_default();
            series.resize(before, f64::NAN);
            series.push_back(value);
        }
        kept.times.push_back(at);
        let (excess, length) = (kept.times.len().saturating_sub(SAMPLES), kept.times.len());
        kept.times.drain(..excess);
        for series in kept.values.values_mut() {
            series.resize(length, f64::NAN);
            series.drain(..excess);
        }
        // A metric that no longer exists is dropped after an hour.
        kept.values
            .retain(|_, series| series.iter().any(|v| !v.is_nan()));
    }

    pub fn names(&self) -> Vec<String> {
        self.0.lock().values.keys().cloned().collect()
    }

    /// Returns the times and values of one metric.
    pub fn of(&self, name: &str) -> Option<Vec<(Timestamp, f64)>> {
        let kept = self.0.lock();
        let series = kept.values.get(name)?;
        let pairs = kept.times.iter().copied().zip(series.iter().copied());
        Some(pairs.collect())
    }

    /// Evaluates the formulas in `text`, and returns each curve with its source text.
    pub fn evaluate(&self, text: &str) -> Result<Vec<(String, Curve)>, QueryError> {
        let kept = self.0.lock();
        let begins = |text: &str| {
            // A prefix of the text sorts between its first character and the text itself.
            let first = text.chars().next()?.to_string();
            let names = kept.values.range(first..=text.to_owned());
            let longest = names
                .rev()
                .find(|(name, _)| text.starts_with(name.as_str()));
            longest.map(|(name, _)| name.len())
        };
        let formulas = formula::parse_all(text, &begins).map_err(QueryError::Text)?;
        let times: Vec<i64> = kept.times.iter().map(|at| at.as_ms()).collect();
        let of = |name: &str| Some(kept.values.get(name)?.iter().copied().collect());
        let curve = |(text, formula): (&str, Formula)| {
            let values = formula.values(&times, &of).map_err(QueryError::Unknown)?;
            let curve = kept.times.iter().copied().zip(values).collect();
            Ok((text.to_owned(), curve))
        };
        formulas.into_iter().take(CURVES_MAX).map(curve).collect()
    }
}

/// Times and values.
pub(crate) type Curve = Vec<(Timestamp, f64)>;

/// An error in a graph query.
#[derive(Debug)]
pub enum QueryError {
    /// The query is not a valid formula.
    Text(String),
    /// No metric has this name.
    Unknown(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_is_bounded_and_padded_with_nan() {
        let series = Series::default();
        let at = |n: i64| Timestamp(n * 10_000);
        let with = |names: &[(&str, i64)]| {
            let pairs = names
                .iter()
                .map(|(name, v)| ((*name).to_owned(), Number::Int(*v)));
            pairs.collect::<BTreeMap<_, _>>()
        };
        series.record(at(0), &with(&[("a", 1)]));
        series.record(at(1), &with(&[("a", 2), ("b", 7)]));
        let b = series.of("b").unwrap();
        assert!(b[0].1.is_nan() && b[1] == (at(1), 7.0));
        for n in 2..500 {
            series.record(at(n), &with(&[("a", n)]));
        }
        let a = series.of("a").unwrap();
        assert_eq!(
            (a.len(), a[0], a[359]),
            (360, (at(140), 140.0), (at(499), 499.0))
        );
        assert_eq!(
            series.of("b"),
            None,
            "the metric has been absent for an hour"
        );
    }

    #[test]
    fn nanosecond_counter_rates_keep_precision() {
        let series = Series::default();
        for n in 0..10_i64 {
            let names = [
                ("nanos", 4_000_000_000_000_000 + 20_000 * n),
                ("events", 1_000_000 + 10 * n),
                ("tasks_LOST_r/e/j", n),
            ];
            let now = names.map(|(name, value)| (name.to_owned(), Number::Int(value)));
            series.record(Timestamp(n * 10_000), &now.into());
        }
        let last = |text: &str| {
            let curves = series.evaluate(text);
            curves.map(|curves| curves.last().map(|(_, points)| points[9].1))
        };
        assert_eq!(last("rate(nanos)/rate(events)/1e3").unwrap(), Some(2.0));
        assert_eq!(last("events,rate( tasks_LOST_r/e/j )").unwrap(), Some(0.1));
        assert_eq!(last("").unwrap(), None);
        assert!(matches!(last("rate(no)"), Err(QueryError::Unknown(name)) if name == "no"));
        assert!(matches!(last("rate("), Err(QueryError::Text(_))));
    }
}
