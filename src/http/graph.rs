//! The last hour of the variables: `/graphdata` as JSON, `/graphview` as pictures.

use super::formula::{self, Formula};
use super::pages;
use super::path;
use super::probe::plain;
use super::state::Shared;
use super::vars::{self, json_response};
use aurora_base::clock::{self, Timestamp};
use aurora_base::stats::Value as Number;
use aurora_base::sync::Mutex;
use maud::{Markup, html};
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::sync::MutexGuard;
use std::time::Duration;
use tide::{Request, Response, StatusCode};

/// Interval between samples. An hour of a few hundred variables takes about a megabyte. Samples are doubles:
/// the rate of a nanosecond counter is a small difference between large numbers.
pub(super) const INTERVAL: Duration = Duration::from_secs(10);
const SAMPLES: usize = 360;
/// Maximum number of variables: some are named after jobs.
const SERIES_MAX: usize = 2_000;
/// Maximum number of curves on a page.
const CURVES_MAX: usize = 20;

/// The last hour of every numeric variable.
#[derive(Debug, Default)]
pub(super) struct Series(Mutex<Samples>);

#[derive(Debug, Default)]
struct Samples {
    times: VecDeque<Timestamp>,
    /// One value for each time; NaN before the variable existed.
    values: BTreeMap<String, VecDeque<f64>>,
}

impl Series {
    fn lock(&self) -> MutexGuard<'_, Samples> {
        self.0.lock()
    }

    /// Records the variables as they are now.
    pub(super) fn sample(&self, app: &Shared) {
        let now = vars::collect(app);
        self.keep(clock::wall(), &now);
    }

    fn keep(&self, at: Timestamp, now: &BTreeMap<String, Number>) {
        let mut kept = self.lock();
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
        // A variable that no longer exists is dropped after an hour.
        kept.values
            .retain(|_, series| series.iter().any(|v| !v.is_nan()));
    }

    fn names(&self) -> Vec<String> {
        self.lock().values.keys().cloned().collect()
    }

    /// Times and values of one variable.
    fn of(&self, name: &str) -> Option<Vec<(Timestamp, f64)>> {
        let kept = self.lock();
        let series = kept.values.get(name)?;
        let pairs = kept.times.iter().copied().zip(series.iter().copied());
        Some(pairs.collect())
    }

    /// Computes the formulas in a text. Returns each with its text.
    fn draw(&self, text: &str) -> Result<Vec<(String, Curve)>, QueryError> {
        let kept = self.lock();
        let begins = |text: &str| {
            // A prefix of the text sorts between its first letter and the text itself.
            let first = text.chars().next()?.to_string();
            let names = kept.values.range(first..=text.to_owned());
            let longest = names
                .rev()
                .find(|(name, _)| text.starts_with(name.as_str()));
            longest.map(|(name, _)| name.len())
        };
        let formulas = formula::read_all(text, &begins).map_err(QueryError::Text)?;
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
type Curve = Vec<(Timestamp, f64)>;

/// Why there are no curves.
#[derive(Debug)]
enum QueryError {
    /// The text is not a formula.
    Text(String),
    /// There is no variable of this name.
    Unknown(String),
}

pub(super) async fn data(request: Request<Shared>) -> tide::Result {
    let series = &request.state().series;
    let Some(metrics) = path::query(&request, "metrics") else {
        return json_response(&request, &json!(series.names()));
    };
    let since = path::query(&request, "since").and_then(|ms| ms.parse().ok());
    let since = since.unwrap_or(i64::MIN);
    let mut names = vec!["time".to_owned()];
    let mut columns = Vec::new();
    for name in metrics
        .split(',')
        .filter(|name| *name != "time" && !name.is_empty())
    {
        let Some(column) = series.of(name) else {
            let error = json!({ "error": format!("Unknown metric {name}") });
            let mut response = Response::new(StatusCode::InternalServerError);
            response.set_body(error.to_string().into_bytes());
            response.insert_header("content-type", "application/json");
            return Ok(response);
        };
        names.push(name.to_owned());
        columns.push(column);
    }
    let rows = columns.iter().map(Vec::len).min().unwrap_or(0);
    let data: Vec<Value> = (0..rows)
        .filter(|row| columns[0][*row].0.as_ms() > since)
        .map(|row| {
            let mut cells = vec![json!(columns[0][row].0.as_ms())];
            cells.extend(columns.iter().map(|column| json!(column[row].1)));
            Value::Array(cells)
        })
        .collect();
    json_response(&request, &json!({ "names": names, "data": data }))
}

const WIDTH: f64 = 720.0;
const HEIGHT: f64 = 120.0;

/// Draws a curve over the last hour.
fn curve(name: &str, points: &[(Timestamp, f64)]) -> Markup {
    let known: Vec<(usize, f64)> = points
        .iter()
        .enumerate()
        .filter(|(_, (_, value))| value.is_finite())
        .map(|(index, (_, value))| (index, *value))
        .collect();
    let values = || known.iter().map(|(_, value)| *value);
    let low = values().fold(f64::INFINITY, f64::min);
    let high = values().fold(f64::NEG_INFINITY, f64::max);
    let span = if high > low { high - low } else { 1.0 };
    let step = WIDTH / (SAMPLES as f64 - 1.0);
    let offset = SAMPLES - points.len();
    let places: Vec<String> = known
        .iter()
        .map(|(index, value)| {
            let x = (offset + index) as f64 * step;
            let y = HEIGHT - (value - low) / span * (HEIGHT - 4.0) - 2.0;
            format!("{x:.1},{y:.1}")
        })
        .collect();
    html! {
        figure {
            figcaption {
                (name) ": "
                @match values().next_back() {
                    Some(last) => { (short(last)) " (" (short(low)) " to " (short(high)) ")" }
                    None => { "nothing yet" }
                }
            }
            svg xmlns="http://www.w3.org/2000/svg" viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } width=(WIDTH)
                height=(HEIGHT) role="img" aria-label=(name) {
                rect width=(WIDTH) height=(HEIGHT) fill="none" stroke="#999" {}
                polyline points=(places.join(" ")) fill="none" stroke="#06c" stroke-width="1.5" {}
            }
        }
    }
}

/// A number for a caption: whole, or with a few digits.
fn short(value: f64) -> String {
    match value.abs() {
        _ if value.fract() == 0.0 => value.to_string(),
        1.0.. => format!("{value:.3}"),
        _ => format!("{value:.3e}"),
    }
}

/// Shows the curves of `?query=a,rate(b)/1e6`, or the list of all variables if there is no query.
pub(super) async fn view(request: Request<Shared>) -> tide::Result {
    let series = &request.state().series;
    // Upstream's links have one formula on each line.
    let query = request.url().query().unwrap_or_default();
    let query = query.replace("%0D", "").replace("%0A", ",");
    let query = path::form(&query, "query").unwrap_or_default();
    let curves = match series.draw(&query) {
        Ok(curves) => curves,
        Err(QueryError::Text(why)) => return Ok(plain(400, format!("Not a formula: {why}\n"))),
        Err(QueryError::Unknown(name)) => {
            return Ok(plain(404, format!("Unknown metric {name}\n")));
        }
    };
    let content = html! {
        form.inline action="/graphview" {
            input type="text" name="query" value=(query) size="60" aria-label="names or formulas"
                placeholder="names or formulas, separated by commas: rate(a)/rate(b)";
            button type="submit" { "Show" }
        }
        @for (text, points) in &curves { (curve(text, points)) }
        @if curves.is_empty() {
            ul.plain {
                @for name in series.names() {
                    li { a href={ "/graphview?query=" (path::encode(&name)) } { (name) } }
                }
            }
        }
    };
    pages::simple(request, "Variables over the last hour", content).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_is_kept_and_what_comes_later_is_not_a_number_before() {
        let series = Series::default();
        let at = |n: i64| Timestamp(n * 10_000);
        let with = |names: &[(&str, i64)]| {
            let pairs = names
                .iter()
                .map(|(name, v)| ((*name).to_owned(), Number::Int(*v)));
            pairs.collect::<BTreeMap<_, _>>()
        };
        series.keep(at(0), &with(&[("a", 1)]));
        series.keep(at(1), &with(&[("a", 2), ("b", 7)]));
        let b = series.of("b").unwrap();
        assert!(b[0].1.is_nan() && b[1] == (at(1), 7.0));
        for n in 2..500 {
            series.keep(at(n), &with(&[("a", n)]));
        }
        let a = series.of("a").unwrap();
        assert_eq!(
            (a.len(), a[0], a[359]),
            (360, (at(140), 140.0), (at(499), 499.0))
        );
        assert_eq!(series.of("b"), None, "gone for an hour");
    }

    #[test]
    fn counters_of_nanoseconds_are_divided_without_loss() {
        let series = Series::default();
        for n in 0..10_i64 {
            let names = [
                ("nanos", 4_000_000_000_000_000 + 20_000 * n),
                ("events", 1_000_000 + 10 * n),
                ("tasks_LOST_r/e/j", n),
            ];
            let now = names.map(|(name, value)| (name.to_owned(), Number::Int(value)));
            series.keep(Timestamp(n * 10_000), &now.into());
        }
        let last = |text: &str| {
            let curves = series.draw(text);
            curves.map(|curves| curves.last().map(|(_, points)| points[9].1))
        };
        assert_eq!(last("rate(nanos)/rate(events)/1e3").unwrap(), Some(2.0));
        assert_eq!(last("events,rate( tasks_LOST_r/e/j )").unwrap(), Some(0.1));
        assert_eq!(last("").unwrap(), None);
        assert!(matches!(last("rate(no)"), Err(QueryError::Unknown(name)) if name == "no"));
        assert!(matches!(last("rate("), Err(QueryError::Text(_))));
    }

    #[test]
    fn a_curve_stays_within_its_frame() {
        let points: Vec<(Timestamp, f64)> = (0..10)
            .map(|n| (Timestamp(n), if n == 3 { f64::NAN } else { n as f64 }))
            .collect();
        let drawn = curve("<x>", &points).into_string();
        assert!(drawn.contains("&lt;x&gt;: 9 (0 to 9)"), "{drawn}");
        assert!(!drawn.contains("NaN"), "{drawn}");
    }
}
