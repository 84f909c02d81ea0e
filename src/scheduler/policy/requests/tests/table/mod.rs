//! The test of the verdict: replays the requests of good and broken releases, and of healthy sites.
//!
//! Change a rule only if `results.txt` gets better. `AURORA_WRITE_TABLE=1` rewrites that file.

mod replay;
mod series;

use replay::{Reaction, replay};
use series::{Case, REQUESTS_PER_VISIT};
use std::fmt::Write;

const SEEDS: u64 = 10;
/// Visits per minute: one visitor a minute, 30 requests a minute, and 3 a second.
const RATES: [f64; 3] = [1.0, 30.0 / REQUESTS_PER_VISIT, 180.0 / REQUESTS_PER_VISIT];
const HEADER: &str = "\
# For each rate, the seeds out of 10 that were rolled back (R), became a problem (P) or only got a note (N).
# In brackets are those of a broken release for which the first reaction took more than three minutes.
# C counts those whose problem cleared within ten minutes, although the release was still broken.
";

/// Returns the cell of one case and rate.
fn cell(case: &Case, rate: f64) -> String {
    let results = Vec::from_iter((0..SEEDS).map(|seed| replay(case, seed, rate)));
    let mut parts = Vec::new();
    for (reaction, letter) in [
        (Reaction::Rollback, 'R'),
        (Reaction::Problem, 'P'),
        (Reaction::Note, 'N'),
    ] {
        let count = results
            .iter()
            .filter(|it| it.strongest == Some(reaction))
            .count();
        if count > 0 {
            parts.push(format!("{count}{letter}"));
        }
    }
    let late = results
        .iter()
        .filter(|it| it.first_at > Some(case.onset() + 180.0))
        .count();
    if case.kind == "broken" && late > 0 {
        parts.push(format!("({late})"));
    }
    let cleared = results.iter().filter(|it| it.has_cleared).count();
    if case.kind == "broken" && cleared > 0 {
        parts.push(format!("{cleared}C"));
    }
    if parts.is_empty() {
        "-".to_owned()
    } else {
        parts.join(" ")
    }
}

#[test]
fn reactions_are_as_recorded() {
    let mut table = format!(
        "{HEADER}{:66}{:14}{:14}3/s\n",
        "", "1 visitor/min", "30/min"
    );
    for case in series::cases() {
        let [quiet, small, busy] = RATES.map(|rate| cell(&case, rate));
        writeln!(
            table,
            "{:9}{:57}{quiet:14}{small:14}{busy}",
            case.kind, case.name
        )
        .unwrap();
    }
    if std::env::var_os("AURORA_WRITE_TABLE").is_some() {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/requests/tests/table/results.txt"
        );
        std::fs::write(path, &table).unwrap();
    }
    assert!(table == include_str!("results.txt"), "{table}");
}
