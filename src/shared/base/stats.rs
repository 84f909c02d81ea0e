//! Named metrics, as exported by `/vars`.
//!
//! A name is looked up once, when a component starts; each update is then a single atomic operation. [`global`] is the
//! process-wide registry; tests create their own.

use super::clock::Instant;
use super::sync::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Maximum number of names in a registry. Names derived from data (jobs, roles) must not exhaust memory.
const NAMES_MAX: usize = 1 << 16;

/// A monotonically increasing metric. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Counter(Arc<AtomicU64>);

impl Counter {
    /// Adds one.
    pub fn increment(&self) {
        self.add(1);
    }

    /// Adds `count`.
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// Returns the current count.
    pub fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A metric that can increase and decrease. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Gauge(Arc<AtomicI64>);

impl Gauge {
    /// Replaces the value.
    pub fn set(&self, value: i64) {
        self.0.store(value, Ordering::Relaxed);
    }

    /// Adds `change`, which may be negative.
    pub fn add(&self, change: i64) {
        self.0.fetch_add(change, Ordering::Relaxed);
    }

    /// Returns the current value.
    pub fn value(&self) -> i64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Tracks the number of events, the sum of their amounts, and the rates of both. Cheap to clone.
///
/// Exported as `NAME_events`, `NAME_UNIT_total`, `NAME_events_per_sec`, `NAME_UNIT_total_per_sec` and
/// `NAME_UNIT_per_event`. Rates cover the interval between the last two calls to [`Registry::sample`].
#[derive(Clone, Debug)]
pub struct Sliding(Arc<SlidingState>);

#[derive(Debug)]
struct SlidingState {
    unit: &'static str,
    events: AtomicU64,
    total: AtomicU64,
    rates: Mutex<Rates>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Rates {
    at: Option<Instant>,
    events: u64,
    total: u64,
    events_per_sec: f64,
    total_per_sec: f64,
    per_event: f64,
}

impl Sliding {
    fn new(unit: &'static str) -> Self {
        Self(Arc::new(SlidingState {
            unit,
            events: AtomicU64::new(0),
            total: AtomicU64::new(0),
            rates: Mutex::default(),
        }))
    }

    /// Records one event with the given amount.
    pub fn record(&self, amount: u64) {
        self.0.events.fetch_add(1, Ordering::Relaxed);
        self.0.total.fetch_add(amount, Ordering::Relaxed);
    }

    /// Records one event with the given duration, in nanoseconds.
    pub fn record_nanos(&self, took: Duration) {
        self.record(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Replaces both totals with values counted elsewhere. They must not decrease.
    pub fn set(&self, events: u64, total: u64) {
        self.0.events.store(events, Ordering::Relaxed);
        self.0.total.store(total, Ordering::Relaxed);
    }

    fn sample(&self, now: Instant) {
        let mut rates = self.0.rates.lock();
        let (events, total) = (
            self.0.events.load(Ordering::Relaxed),
            self.0.total.load(Ordering::Relaxed),
        );
        if let Some(at) = rates.at {
            let secs = now.since(at).as_secs_f64();
            let (more, much) = (
                events.saturating_sub(rates.events),
                total.saturating_sub(rates.total),
            );
            let per = |amount: u64| {
                if secs > 0.0 {
                    amount as f64 / secs
                } else {
                    0.0
                }
            };
            rates.events_per_sec = per(more);
            rates.total_per_sec = per(much);
            rates.per_event = if more == 0 {
                0.0
            } else {
                much as f64 / more as f64
            };
        }
        (rates.at, rates.events, rates.total) = (Some(now), events, total);
    }

    fn show(&self, name: &str, out: &mut BTreeMap<String, Value>) {
        let (state, unit) = (&self.0, self.0.unit);
        let rates = *state.rates.lock();
        let mut put = |suffix: String, value| out.insert(format!("{name}_{suffix}"), value);
        put(
            "events".to_owned(),
            Value::Count(state.events.load(Ordering::Relaxed)),
        );
        put(
            format!("{unit}_total"),
            Value::Count(state.total.load(Ordering::Relaxed)),
        );
        put(
            "events_per_sec".to_owned(),
            Value::Float(rates.events_per_sec),
        );
        put(
            format!("{unit}_total_per_sec"),
            Value::Float(rates.total_per_sec),
        );
        put(format!("{unit}_per_event"), Value::Float(rates.per_event));
    }
}

/// The value of a metric at one point in time.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A counter.
    Count(u64),
    /// A rate or ratio.
    Float(f64),
    /// A gauge.
    Int(i64),
    /// A constant string.
    Text(String),
}

impl std::fmt::Display for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Count(value) => write!(f, "{value}"),
            // Always include a decimal point, so that consumers can distinguish it from an integer.
            Self::Float(value) => write!(f, "{value:?}"),
            Self::Int(value) => write!(f, "{value}"),
            Self::Text(value) => f.write_str(value),
        }
    }
}

#[derive(Clone, Debug)]
enum Entry {
    Counter(Counter),
    Gauge(Gauge),
    Requests(RequestTimer),
    Sliding(Sliding),
    Text(String),
}

/// Request latency metrics. Exports a [`Sliding`] as `NAME_requests`, failure counts, and percentiles of the last
/// interval. Cheap to clone.
#[derive(Clone, Debug)]
pub struct RequestTimer {
    requests: Sliding,
    latest: Arc<Mutex<RecentLatencies>>,
}

#[derive(Debug, Default)]
struct RecentLatencies {
    /// Latencies in microseconds since the last sample, at most [`LATEST_MAX`].
    micros: Vec<u64>,
    /// Values of [`PERCENTILES`] for the last interval.
    percentiles: [u64; PERCENTILES.len()],
}

/// Maximum number of requests per interval that contribute to percentiles.
const LATEST_MAX: usize = 1_024;

/// The exported percentiles, in hundredths of a percent, with their names.
const PERCENTILES: [(usize, &str); 6] = [
    (1_000, "10_0"),
    (5_000, "50_0"),
    (9_000, "90_0"),
    (9_900, "99_0"),
    (9_990, "99_9"),
    (9_999, "99_99"),
];

impl Default for RequestTimer {
    fn default() -> Self {
        Self {
            requests: Sliding::new("micros"),
            latest: Arc::default(),
        }
    }
}

impl RequestTimer {
    pub fn record(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.requests.record(micros);
        let mut latest = self.latest.lock();
        if latest.micros.len() < LATEST_MAX {
            latest.micros.push(micros);
        }
    }

    fn sample(&self, now: Instant) {
        self.requests.sample(now);
        let mut latest = self.latest.lock();
        let mut micros = std::mem::take(&mut latest.micros);
        micros.sort_unstable();
        latest.percentiles = PERCENTILES.map(|(share, _)| {
            let rank = (micros.len() * share).div_ceil(10_000).max(1) - 1;
            micros.get(rank).copied().unwrap_or(0)
        });
    }

    fn show(&self, name: &str, out: &mut BTreeMap<String, Value>) {
        self.requests.show(&format!("{name}_requests"), out);
        let mut put = |suffix: &str, value| out.insert(format!("{name}_{suffix}"), value);
        // Failures are not recorded as requests; they are counted where they occur.
        for suffix in ["errors", "reconnects", "timeouts"] {
            put(suffix, Value::Count(0));
        }
        for suffix in [
            "error_rate",
            "timeout_rate",
            "errors_per_sec",
            "timeouts_per_sec",
        ] {
            put(suffix, Value::Float(0.0));
        }
        let per_sec = self.requests.0.rates.lock().events_per_sec;
        put("requests_per_sec", Value::Float(per_sec));
        let latest = self.latest.lock();
        for ((_, share), micros) in PERCENTILES.iter().zip(latest.percentiles) {
            put(&format!("{share}_percentile"), Value::Float(micros as f64));
        }
    }
}

/// A registry of named metrics.
#[derive(Debug, Default)]
pub struct Registry {
    entries: RwLock<BTreeMap<String, Entry>>,
    groups: RwLock<BTreeMap<&'static str, BTreeMap<String, f64>>>,
}

impl Registry {
    /// Returns the counter with this name, registering it if necessary.
    ///
    /// If the name belongs to another kind of metric, or the registry is full, the counter works but is not exported.
    pub fn counter(&self, name: &str) -> Counter {
        match self.entry(name, || Entry::Counter(Counter::default())) {
            Some(Entry::Counter(counter)) => counter,
            _ => Counter::default(),
        }
    }

    /// Returns the gauge with this name, registering it if necessary; see [`Registry::counter`].
    pub fn gauge(&self, name: &str) -> Gauge {
        match self.entry(name, || Entry::Gauge(Gauge::default())) {
            Some(Entry::Gauge(gauge)) => gauge,
            _ => Gauge::default(),
        }
    }

    /// Returns the [`Sliding`] with this name and `unit`, registering it if necessary; see [`Registry::counter`].
    pub fn sliding(&self, name: &str, unit: &'static str) -> Sliding {
        match self.entry(name, || Entry::Sliding(Sliding::new(unit))) {
            Some(Entry::Sliding(sliding)) => sliding,
            _ => Sliding::new(unit),
        }
    }

    /// Returns the request timer with this name, registering it if necessary; see [`Registry::counter`].
    pub fn requests(&self, name: &str) -> RequestTimer {
        match self.entry(name, || Entry::Requests(RequestTimer::default())) {
            Some(Entry::Requests(requests)) => requests,
            _ => RequestTimer::default(),
        }
    }

    /// Exports a constant string.
    pub fn text(&self, name: &str, value: &str) {
        self.entry(name, || Entry::Text(value.to_owned()));
    }

    /// Replaces a named group of metrics that were computed together.
    pub fn sheet(&self, sheet: &'static str, metrics: BTreeMap<String, f64>) {
        let metrics = metrics.into_iter();
        let named = metrics.map(|(name, value)| (clean_name(&name), value));
        let mut groups = self.groups.write();
        groups.insert(sheet, named.collect());
    }

    /// Takes the samples from which rates are computed; called about once a second.
    pub fn sample(&self, now: Instant) {
        let entries = self.entries.read();
        for entry in entries.values() {
            match entry {
                Entry::Sliding(sliding) => sliding.sample(now),
                Entry::Requests(requests) => requests.sample(now),
                Entry::Counter(_) | Entry::Gauge(_) | Entry::Text(_) => {}
            }
        }
    }

    /// Returns all metrics, sorted by name.
    pub fn snapshot(&self) -> BTreeMap<String, Value> {
        let entries = self.entries.read();
        let mut out = BTreeMap::new();
        for (name, entry) in entries.iter() {
            match entry {
                Entry::Counter(counter) => {
                    out.insert(name.clone(), Value::Count(counter.value()));
                }
                Entry::Gauge(gauge) => {
                    out.insert(name.clone(), Value::Int(gauge.value()));
                }
                Entry::Requests(requests) => requests.show(name, &mut out),
                Entry::Sliding(sliding) => sliding.show(name, &mut out),
                Entry::Text(text) => {
                    out.insert(name.clone(), Value::Text(text.clone()));
                }
            }
        }
        let groups = self.groups.read();
        let metrics = groups.values().flatten();
        out.extend(metrics.map(|(name, value)| (name.clone(), Value::Float(*value))));
        out
    }

    fn entry(&self, name: &str, new: impl FnOnce() -> Entry) -> Option<Entry> {
        let name = clean_name(name);
        let mut entries = self.entries.write();
        if let Some(entry) = entries.get(&name) {
            return Some(entry.clone());
        }
        if entries.len() >= NAMES_MAX {
            return None;
        }
        Some(entries.entry(name).or_insert_with(new).clone())
    }
}

/// Returns the process-wide registry.
pub fn global() -> &'static Registry {
    static GLOBAL: OnceLock<Registry> = OnceLock::new();
    GLOBAL.get_or_init(Registry::default)
}

/// Sanitizes a metric name: characters outside `[A-Za-z0-9_/.-]` become `_`.
pub fn clean_name(name: &str) -> String {
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '/' | '.' | '-');
    name.chars()
        .map(|c| if good(c) { c } else { '_' })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_name_refers_to_same_metric() {
        let registry = Registry::default();
        registry.counter("a b").add(2);
        registry.counter("a b").increment();
        registry.gauge("g").set(-1);
        registry.gauge("g").add(-1);
        registry.text("t", "x");
        // A metric of another kind with the same name is not exported.
        registry.gauge("a_b").set(9);
        let lines: Vec<_> = registry
            .snapshot()
            .iter()
            .map(|(name, value)| format!("{name} {value}"))
            .collect();
        assert_eq!(lines, ["a_b 3", "g -2", "t x"]);
    }

    #[test]
    fn request_percentiles_cover_last_interval() {
        let registry = Registry::default();
        let requests = registry.requests("delay");
        let at = |secs: u64| Instant::from_nanos(secs * 1_000_000_000);
        registry.sample(at(1));
        for ms in 1..=100 {
            requests.record(Duration::from_millis(ms));
        }
        registry.sample(at(3));
        let shown = registry.snapshot();
        assert_eq!(shown["delay_requests_events"], Value::Count(100));
        assert_eq!(shown["delay_requests_per_sec"], Value::Float(50.0));
        assert_eq!(
            shown["delay_requests_micros_total"],
            Value::Count(5_050_000)
        );
        assert_eq!(shown["delay_50_0_percentile"], Value::Float(50_000.0));
        assert_eq!(shown["delay_99_9_percentile"], Value::Float(100_000.0));
        assert_eq!(shown["delay_errors"], Value::Count(0));
        registry.sample(at(4));
        let shown = registry.snapshot();
        assert_eq!(shown["delay_99_9_percentile"], Value::Float(0.0));
        assert_eq!(shown["delay_requests_events"], Value::Count(100));
    }

    #[test]
    fn rates_cover_last_interval() {
        let registry = Registry::default();
        let sliding = registry.sliding("append", "nanos");
        let at = |secs: u64| Instant::from_nanos(secs * 1_000_000_000);
        sliding.record(100);
        registry.sample(at(1));
        sliding.record(30);
        sliding.record_nanos(Duration::from_nanos(10));
        registry.sample(at(3));
        let shown = registry.snapshot();
        assert_eq!(shown["append_events"], Value::Count(3));
        assert_eq!(shown["append_nanos_total"], Value::Count(140));
        assert_eq!(shown["append_events_per_sec"].to_string(), "1.0");
        assert_eq!(shown["append_nanos_total_per_sec"], Value::Float(20.0));
        assert_eq!(shown["append_nanos_per_event"], Value::Float(20.0));
        registry.sample(at(4));
        assert_eq!(
            registry.snapshot()["append_nanos_per_event"].to_string(),
            "0.0"
        );
    }
}
