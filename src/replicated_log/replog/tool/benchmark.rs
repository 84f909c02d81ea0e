//! `aurora-log benchmark`: trace replay, as in `mesos-log`, and a load mode.

use super::setup::{ReplicaSetup, RunningReplica, reject_zookeeper};
use super::{Failure, args, args::required};
use crate::LogEvent;
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::rng::Rng;
use aurora_base::units;
use aurora_net::rt;
use aurora_paxos::{Ballot, Position};
use futures_lite::FutureExt;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::time::Duration;

/// The number of entries kept in load mode.
const KEEP: u64 = 1_000_000;

/// Replays a trace or generates load.
pub(super) fn run(options: args::Benchmark, out: &mut dyn Write) -> Result<(), Failure> {
    let path = args::path(options.path.as_ref())?;
    reject_zookeeper(options.servers.as_ref(), options.znode.as_ref())?;
    let is_load = options.count.is_some() || options.seconds.is_some();
    let work = if is_load {
        Work::Load(Load::new(&options)?)
    } else {
        let input = required(options.input.as_ref(), "input")?.to_owned();
        let output = required(options.output.as_ref(), "output")?.to_owned();
        Work::Trace {
            sizes: trace(&input)?,
            output,
        }
    };
    let kind = Kind::parse(options.kind.as_deref())?;
    let setup = ReplicaSetup {
        path,
        key: args::key(options.key.as_ref(), options.path.as_ref()),
        peers: options.peers,
        address: options.address,
        port: options.port,
        ip: options.ip,
        quorum: options.quorum,
        initializes: options.initialize || !options.no_initialize,
    };
    rt::block_on(async {
        let running = setup.open().await?;
        let started = rt::timeout(timeouts::BENCHMARK_START, leading(&running)).await;
        let ballot = started
            .map_err(|_| Failure("Failed to start a log writer: timed out".to_owned()))??;
        let result = match work {
            Work::Trace { sizes, output } => {
                replay(&running, ballot, &sizes, &kind, &output, out).await
            }
            Work::Load(load) => load.run(&running, ballot, &kind, out).await,
        };
        // The failure may be only a symptom of the log having stopped, so prefer the log's reason.
        let result = match result {
            Err(failure) => Err(exit_reason(&running).await.unwrap_or(failure)),
            result => result,
        };
        running.log.close().await;
        result
    })
}

enum Work {
    Load(Load),
    Trace { sizes: Vec<usize>, output: String },
}

/// The content of the entries.
enum Kind {
    One,
    Random,
    Zero,
}

impl Kind {
    fn parse(text: Option<&str>) -> Result<Self, Failure> {
        match text {
            None | Some("random") => Ok(Self::Random),
            Some("one") => Ok(Self::One),
            Some("zero") => Ok(Self::Zero),
            Some(other) => Err(Failure(format!(
                "Unknown --type={other}: expected zero, one or random"
            ))),
        }
    }

    /// Returns one byte repeated `size` times.
    fn payload(&self, size: usize, rng: &mut Rng) -> Vec<u8> {
        let byte = match self {
            Self::One => 0xff,
            Self::Random => u8::try_from(rng.below(256)).unwrap_or(0),
            Self::Zero => 0,
        };
        vec![byte; size]
    }
}

fn size_of(text: &str) -> Result<usize, Failure> {
    let size = units::parse_size(text).map_err(|error| Failure(error.to_string()))?;
    usize::try_from(size).map_err(|_| Failure(format!("{text} is too large")))
}

fn trace(path: &str) -> Result<Vec<usize>, Failure> {
    let failed =
        |reason: String| Failure(format!("Failed to parse the trace file: {path}: {reason}"));
    let text = std::fs::read_to_string(path).map_err(|error| failed(error.to_string()))?;
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    lines
        .map(|line| size_of(line).map_err(|error| failed(error.0)))
        .collect()
}

async fn leading(running: &RunningReplica) -> Result<Ballot, Failure> {
    loop {
        match running.events.recv().await {
            Ok(LogEvent::Leading { ballot }) => return Ok(ballot),
            Ok(event) => check(&event)?,
            Err(_) => return Err(Failure("the log has stopped".to_owned())),
        }
    }
}

/// Fails on an event that ends a benchmark.
fn check(event: &LogEvent) -> Result<(), Failure> {
    match event {
        LogEvent::Discarded { .. } => Err(Failure("exclusive write promise lost".to_owned())),
        LogEvent::Poisoned { reason } | LogEvent::Rejected { reason } => {
            Err(Failure(reason.clone()))
        }
        LogEvent::Leading { .. }
        | LogEvent::Learned { .. }
        | LogEvent::ReadFailed { .. }
        | LogEvent::ReadReady { .. }
        | LogEvent::Skipped { .. }
        | LogEvent::Status(_) => Ok(()),
    }
}

/// Returns the reason why the log stopped, if it has.
async fn exit_reason(running: &RunningReplica) -> Option<Failure> {
    if !running.log.commands.is_closed() {
        return None;
    }
    while let Ok(event) = running.events.recv().await {
        if let LogEvent::Poisoned { reason } | LogEvent::Rejected { reason } = event {
            return Some(Failure(reason));
        }
    }
    None
}

/// Waits for the next entry of this writer, and returns its ticket and position.
async fn learned(running: &RunningReplica) -> Result<(u64, Position), Failure> {
    loop {
        match running.events.recv().await {
            Ok(LogEvent::Learned {
                ticket: Some(ticket),
                position,
                ..
            }) => return Ok((ticket, position)),
            Ok(event) => check(&event)?,
            Err(_) => return Err(Failure("the log has stopped".to_owned())),
        }
    }
}

async fn append(
    running: &RunningReplica,
    ballot: Ballot,
    ticket: u64,
    payload: Vec<u8>,
) -> Result<(), Failure> {
    let appended = running.log.append(ballot, ticket, payload).await;
    appended.map_err(|error| Failure(error.to_string()))
}

/// Appends the entries sequentially, and writes one line for each.
async fn replay(
    running: &RunningReplica,
    ballot: Ballot,
    sizes: &[usize],
    kind: &Kind,
    output: &str,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let mut rng = Rng::from_os();
    let payloads: Vec<Vec<u8>> = sizes.iter().map(|s| kind.payload(*s, &mut rng)).collect();
    let mut lines = Vec::with_capacity(sizes.len());
    let started = clock::now();
    for (payload, ticket) in payloads.into_iter().zip(0..) {
        let size = payload.len();
        let start = clock::now();
        let done = async {
            append(running, ballot, ticket, payload).await?;
            learned(running).await
        };
        rt::timeout(timeouts::BENCHMARK_APPEND, done)
            .await
            .map_err(|_| Failure("Failed to append: timed out".to_owned()))??;
        let took = clock::now().since(start);
        lines.push((clock::wall(), size, took));
    }
    let total = clock::now().since(started);
    let mut file = BufWriter::new(File::create(output)?);
    for (at, size, took) in lines {
        let ms = took.as_secs_f64() * 1000.0;
        let at = at.as_ms();
        let (seconds, millis) = (at / 1000, at % 1000);
        writeln!(
            file,
            "{seconds}.{millis:03} Appended {size} bytes in {ms} ms"
        )?;
    }
    file.flush()?;
    writeln!(out, "Total number of appends: {}", sizes.len())?;
    writeln!(out, "Total time used: {} secs", total.as_secs_f64())?;
    Ok(())
}

/// The load mode: equally sized entries, many of them in flight.
struct Load {
    count: u64,
    limit: Option<Duration>,
    size: usize,
    in_flight: usize,
    keep: u64,
}

impl Load {
    fn new(options: &args::Benchmark) -> Result<Self, Failure> {
        let in_flight = options.inflight.unwrap_or(1000).clamp(1, 1 << 20);
        Ok(Self {
            count: options.count.unwrap_or(u64::MAX),
            limit: options.seconds.map(Duration::from_secs),
            size: size_of(options.size.as_deref().unwrap_or("256B"))?,
            in_flight: usize::try_from(in_flight).unwrap_or(1),
            keep: options.keep.unwrap_or(KEEP),
        })
    }

    async fn run(
        &self,
        running: &RunningReplica,
        ballot: Ballot,
        kind: &Kind,
        out: &mut dyn Write,
    ) -> Result<(), Failure> {
        let payload = kind.payload(self.size, &mut Rng::from_os());
        let started = clock::now();
        let mut appender = Appender {
            load: self,
            running,
            ballot,
            payload,
            end: self.limit.map_or(Instant::NEVER, |limit| started + limit),
            now: started,
            ticket: 0,
            sent: VecDeque::new(),
            latencies: Latencies::default(),
            truncated: 0,
            alarm: rt::Alarm::default(),
        };
        loop {
            let early = appender.fill_window().await?;
            if appender.sent.is_empty() {
                break;
            }
            let last = appender.take_learned(early).await?;
            appender.truncate_behind(last);
        }
        appender.report(clock::now().since(started), out)
    }
}

/// A load run in progress.
struct Appender<'a> {
    load: &'a Load,
    running: &'a RunningReplica,
    ballot: Ballot,
    payload: Vec<u8>,
    /// Time after which no more entries are appended.
    end: Instant,
    now: Instant,
    /// The ticket of the next entry.
    ticket: u64,
    /// The times at which the entries in flight were appended.
    sent: VecDeque<Instant>,
    latencies: Latencies,
    /// The first retained position.
    truncated: u64,
    /// Shared by all appends, since a timer per append would wake another thread and distort the measurement.
    alarm: rt::Alarm,
}

impl Appender<'_> {
    /// Appends until the window is full. If the queue is full, a learned entry may have to be received first; this then
    /// stops and returns that entry's position.
    async fn fill_window(&mut self) -> Result<Option<Position>, Failure> {
        let (load, running) = (self.load, self.running);
        while self.sent.len() < load.in_flight && self.ticket < load.count && self.now < self.end {
            let appending = append(running, self.ballot, self.ticket, self.payload.clone());
            if running.log.commands.is_full() {
                let appending = async { appending.await.map(|()| None) };
                let learned = async { learned(running).await.map(Some) };
                if let Some((_, position)) = appending.or(learned).await? {
                    return Ok(Some(position));
                }
            } else {
                appending.await?;
            }
            self.sent.push_back(self.now);
            self.ticket += 1;
        }
        Ok(None)
    }

    /// Receives all available learned entries, and at least one. `early` is an entry that was already received.
    async fn take_learned(&mut self, early: Option<Position>) -> Result<Position, Failure> {
        let position = match early {
            Some(position) => position,
            None => {
                let late = async {
                    self.alarm
                        .until(self.now + timeouts::BENCHMARK_APPEND)
                        .await;
                    Err(Failure("Failed to append: timed out".to_owned()))
                };
                learned(self.running).or(late).await?.1
            }
        };
        self.now = clock::now();
        let mut count = 1;
        // Entries that arrived together share one clock reading.
        while let Ok(event) = self.running.events.try_recv() {
            match event {
                LogEvent::Learned {
                    ticket: Some(_), ..
                } => count += 1,
                event => check(&event)?,
            }
        }
        self.note_learned(count);
        Ok(position)
    }

    fn note_learned(&mut self, count: usize) {
        let starts: Vec<Instant> = self.sent.drain(..count.min(self.sent.len())).collect();
        for together in starts.chunk_by(Instant::eq) {
            self.latencies
                .add(self.now.since(together[0]), together.len() as u64);
        }
    }

    /// Truncates the log when it exceeds the retention by a quarter.
    fn truncate_behind(&mut self, last: Position) {
        let keep = self.load.keep;
        if last.0 <= self.truncated + keep + keep / 4 {
            return;
        }
        self.truncated = last.0 - keep;
        let (log, ballot) = (self.running.log.clone(), self.ballot);
        let to = Position(self.truncated);
        // Not awaited, since the queue may stay full until more events are received.
        let truncating = async move {
            if let Err(error) = log.truncate(ballot, to).await {
                log::debug!("failed to truncate the log to {to}: {error}");
            }
        };
        rt::spawn("truncation", truncating).detach();
    }

    fn report(&self, took: Duration, out: &mut dyn Write) -> Result<(), Failure> {
        let seconds = took.as_secs_f64();
        let (done, stats) = (self.latencies.count, self.running.log.stats());
        writeln!(out, "appends {done}")?;
        writeln!(out, "seconds {seconds:.3}")?;
        writeln!(out, "appends_per_s {:.0}", done as f64 / seconds)?;
        writeln!(out, "p50_ms {:.3}", self.latencies.quantile(0.5))?;
        writeln!(out, "p99_ms {:.3}", self.latencies.quantile(0.99))?;
        writeln!(out, "max_ms {:.3}", self.latencies.quantile(1.0))?;
        writeln!(out, "commits {}", stats.commits)?;
        let commit_ms = stats.commit_nanos_total as f64 / 1e6 / stats.commits.max(1) as f64;
        writeln!(out, "commit_mean_ms {commit_ms:.3}")?;
        writeln!(out, "rss_mb {:.1}", rss_mb())?;
        Ok(())
    }
}

/// Returns the resident set size of this process.
fn rss_mb() -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with("VmRSS:"));
    let kb = line.and_then(|line| line.split_whitespace().nth(1)?.parse::<f64>().ok());
    kb.unwrap_or(0.0) / 1024.0
}

/// A latency histogram in which each bucket is 1/64 wider than the previous one.
#[derive(Default)]
struct Latencies {
    buckets: std::collections::BTreeMap<u32, u64>,
    count: u64,
}

impl Latencies {
    fn add(&mut self, latency: Duration, count: u64) {
        let micros = latency.as_secs_f64() * 1e6;
        let bucket = (micros.max(1.0).ln() * 64.0) as u32;
        *self.buckets.entry(bucket).or_default() += count;
        self.count += count;
    }

    /// Returns the given quantile in milliseconds.
    fn quantile(&self, part: f64) -> f64 {
        let wanted = (self.count as f64 * part).ceil() as u64;
        let mut seen = 0;
        for (bucket, count) in &self.buckets {
            seen += count;
            if seen >= wanted {
                return (f64::from(*bucket + 1) / 64.0).exp() / 1000.0;
            }
        }
        0.0
    }
}
