//! Differential tests of instants against other crates.
//!
//! `croner` matches local times and `chrono-tz` provides the offsets. The rule for skipped and repeated hours is
//! applied minute by minute. The tests cover three days around each transition in ten years, for a sample of the zones
//! or, with `AURORA_LONG`, all of them.

use super::{Schedule, Zone};
use aurora_base::clock::Timestamp;
use aurora_base::rng::Rng;
use chrono::{DateTime, Duration, NaiveDateTime, Offset, TimeZone, Utc};
use chrono_tz::Tz;
use croner::parser::{CronParser, Seconds};
use std::collections::BTreeSet;

const SCHEDULES: [&str; 13] = [
    "* * * * *",
    "*/20 * * * *",
    "30 * * * *",
    "30 */1 * * *",
    "0 0 * * *",
    "30 0 * * *",
    "30 1 * * *",
    "0,30,45 2 * * *",
    "15 2,3 * * SUN",
    "*/7 1-3 * * *",
    "0 */6 * * *",
    "59 23 * * *",
    "10 0-22 1-30 * *",
];

/// A test case: a zone and one of its transitions.
struct Change {
    zone: Tz,
    at: DateTime<Utc>,
}

fn offset(zone: Tz, at: DateTime<Utc>) -> i32 {
    zone.offset_from_utc_datetime(&at.naive_utc())
        .fix()
        .local_minus_utc()
}

/// Returns every transition of a zone from 2018 to 2027, to the minute.
fn changes(zone: Tz) -> Vec<DateTime<Utc>> {
    let first = Utc.with_ymd_and_hms(2018, 1, 1, 0, 0, 0).unwrap();
    let day = |n| first + Duration::days(n);
    let mut found = Vec::new();
    for n in 0..3_652 {
        let (mut low, mut high) = (day(n), day(n + 1));
        if offset(zone, low) == offset(zone, high) {
            continue;
        }
        while high - low > Duration::minutes(1) {
            let minutes = (high - low).num_minutes() / 2;
            let middle = low + Duration::minutes(minutes);
            if offset(zone, middle) == offset(zone, low) {
                low = middle
            } else {
                high = middle
            }
        }
        found.push(high);
    }
    found
}

/// Whether both libraries agree on a zone's offsets around a transition. They bundle different tzdata releases.
fn agree(change: &Change, ours: &Zone) -> bool {
    (-100..=100).all(|hours| {
        let at = change.at + Duration::hours(hours);
        let moment = jiff::Timestamp::from_second(at.timestamp()).unwrap();
        ours.rules.to_offset(moment).seconds() == offset(change.zone, at)
    })
}

/// Converts a local time to an instant by the rule for fixed-hour schedules.
fn fixed(zone: Tz, local: NaiveDateTime) -> DateTime<Utc> {
    let mut before = local;
    loop {
        if let Some(found) = zone.from_local_datetime(&before).earliest() {
            // Add the distance from the last local minute that exists.
            let last = if before == local {
                found
            } else {
                zone.from_local_datetime(&before).latest().unwrap()
            };
            return last.to_utc() + (local - before);
        }
        before -= Duration::minutes(1);
    }
}

/// Whether a schedule matches all hours, however its field is written.
fn has_every_hour(text: &str) -> bool {
    let hours = format!("* {} * * *", text.split(' ').nth(1).unwrap());
    let cron = CronParser::new().parse(&hours).unwrap();
    (0..24).all(|hour| {
        let at = DateTime::UNIX_EPOCH + Duration::hours(hour);
        cron.is_time_matching(&at).unwrap()
    })
}

/// The instants of `text` in the three days around a transition.
fn expected(text: &str, zone: Tz, from: DateTime<Utc>, to: DateTime<Utc>) -> BTreeSet<i64> {
    let cron = CronParser::builder()
        .seconds(Seconds::Disallowed)
        .build()
        .parse(text)
        .unwrap();
    let means = |local: NaiveDateTime| cron.is_time_matching(&local.and_utc()).unwrap();
    let minutes = |from: DateTime<Utc>, to: DateTime<Utc>| {
        (0..=(to - from).num_minutes()).map(move |n| from + Duration::minutes(n))
    };
    let found: BTreeSet<DateTime<Utc>> = if has_every_hour(text) {
        let local = |at: &DateTime<Utc>| at.with_timezone(&zone).naive_local();
        minutes(from, to).filter(|at| means(local(at))).collect()
    } else {
        // Widen the range on both sides, because local times are offset from UTC.
        let all = minutes(from - Duration::days(2), to + Duration::days(2));
        let meant = all.map(|at| at.naive_utc()).filter(|local| means(*local));
        meant.map(|local| fixed(zone, local)).collect()
    };
    let within = found.into_iter().filter(|at| *at > from && *at <= to);
    within.map(|at| at.timestamp_millis()).collect()
}

fn compare(change: &Change, ours: &Zone, text: &str) {
    let (from, to) = (change.at - Duration::days(1), change.at + Duration::days(2));
    let schedule = Schedule::parse(text).unwrap();
    let next = |at: &Timestamp| schedule.next_after(ours, *at);
    let start = Timestamp(from.timestamp_millis());
    let found: BTreeSet<i64> = std::iter::successors(next(&start), next)
        .map(|at| at.0)
        .take_while(|at| *at <= to.timestamp_millis())
        .collect();
    let expected = expected(text, change.zone, from, to);
    let zone = change.zone;
    assert_eq!(found, expected, "{text} in {zone} around {}", change.at);
}

#[test]
fn instants_around_transitions_match_oracle() {
    let long = is_long();
    let seed = Rng::from_os().next_u64();
    let mut rng = Rng::from_seed(seed);
    let (mut compared, mut apart) = (0, BTreeSet::new());
    for zone in chrono_tz::TZ_VARIANTS {
        let ours = Zone::named(zone.name()).unwrap();
        for at in changes(zone) {
            let change = Change { zone, at };
            if !agree(&change, &ours) {
                apart.insert(zone.name());
                continue;
            }
            for text in SCHEDULES {
                if long || rng.one_in(150) {
                    compare(&change, &ours, text);
                    compared += 1;
                }
            }
        }
    }
    println!(
        "{compared} comparisons; data differ in {} zones",
        apart.len()
    );
    assert!(
        compared > 100,
        "only {compared} comparisons with seed {seed}"
    );
    assert!(apart.len() < 20, "time zone data differs in {apart:?}");
}

/// Covers the periods between transitions with random schedules and zones.
#[test]
fn instants_of_random_schedules_match_oracle() {
    let mut rng = Rng::from_os();
    let rounds = if is_long() { 2_000 } else { 40 };
    for _ in 0..rounds {
        let field = |rng: &mut Rng, low: u64, high: u64| match rng.below(5) {
            0 | 1 => "*".to_owned(),
            2 => (low + rng.below(high - low + 1)).to_string(),
            3 => format!("*/{}", 1 + rng.below(high)),
            _ => {
                let first = low + rng.below(high - low);
                format!("{first}-{},{low}", first + rng.below(high - first + 1))
            }
        };
        let (minute, hour) = (field(&mut rng, 0, 59), field(&mut rng, 0, 23));
        let (day, month, weekday) = if rng.one_in(2) {
            (
                field(&mut rng, 1, 28),
                field(&mut rng, 1, 12),
                "*".to_owned(),
            )
        } else {
            (
                "*".to_owned(),
                field(&mut rng, 1, 12),
                field(&mut rng, 0, 6),
            )
        };
        let text = format!("{minute} {hour} {day} {month} {weekday}");
        let zone = chrono_tz::TZ_VARIANTS[rng.index(chrono_tz::TZ_VARIANTS.len())];
        let ours = Zone::named(zone.name()).unwrap();
        let start = Utc.with_ymd_and_hms(2018, 1, 1, 0, 0, 0).unwrap();
        let at = start + Duration::minutes(i64::try_from(rng.below(5_000_000)).unwrap());
        let change = Change { zone, at };
        if agree(&change, &ours) {
            compare(&change, &ours, &text);
        }
    }
}

/// Whether long mode is enabled.
fn is_long() -> bool {
    std::env::var("AURORA_LONG").as_deref() == Ok("1")
}
