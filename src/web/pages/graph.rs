//! The last hour of metrics: `/graphdata` as JSON, `/graphview` as graphs.

use aurora_base::clock::Timestamp;
use aurora_middleware::path;
use aurora_middleware::response::json_response;
use aurora_middleware::response::plain;
use aurora_middleware::response::with_body;
use aurora_middleware::series::{QueryError, SAMPLES};
use aurora_middleware::state::Shared;
use maud::{Markup, html};
use serde_json::{Value, json};
use tide::Request;

/// How many names a request may have beyond the number of metrics.
const REPEATS_MAX: usize = 32;

pub async fn data(request: Request<Shared>) -> tide::Result {
    let series = &request.state().series;
    let Some(metrics) = path::query(&request, "metrics") else {
        return json_response(&request, &json!(series.names()));
    };
    // Limit repeated names: each adds an hour of samples to the response, and the route may be public.
    if metrics.split(',').count() > series.names().len() + REPEATS_MAX {
        let error = json!({ "error": "Too many metrics; name each one once" });
        return Ok(with_body(400, "application/json", error.to_string()));
    }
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
            return Ok(with_body(500, "application/json", error.to_string()));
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

/// Draws a graph of the last hour.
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
    let coordinates: Vec<String> = known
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
                    None => { "no data yet" }
                }
            }
            svg xmlns="http://www.w3.org/2000/svg" viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } width=(WIDTH)
                height=(HEIGHT) role="img" aria-label=(name) {
                rect width=(WIDTH) height=(HEIGHT) fill="none" stroke="#999" {}
                polyline points=(coordinates.join(" ")) fill="none" stroke="#06c" stroke-width="1.5" {}
            }
        }
    }
}

/// Formats a number for a caption, as an integer or with three decimals.
fn short(value: f64) -> String {
    match value.abs() {
        _ if value.fract() == 0.0 => value.to_string(),
        1.0.. => format!("{value:.3}"),
        _ => format!("{value:.3e}"),
    }
}

/// Shows graphs for `?query=a,rate(b)/1e6`, or lists all metrics if there is no query.
pub async fn view(request: Request<Shared>) -> tide::Result {
    let series = &request.state().series;
    // Upstream's links have one formula on each line.
    let query = request.url().query().unwrap_or_default();
    let query = query.replace("%0D", "").replace("%0A", ",");
    let query = path::form(&query, "query").unwrap_or_default();
    let curves = match series.evaluate(&query) {
        Ok(curves) => curves,
        Err(QueryError::Text(reason)) => {
            return Ok(plain(400, format!("Invalid formula: {reason}\n")));
        }
        Err(QueryError::Unknown(name)) => {
            return Ok(plain(404, format!("Unknown metric {name}\n")));
        }
    };
    let content = html! {
        form.inline action="/graphview" {
            input type="text" name="query" value=(query) size="60" aria-label="metrics or formulas"
                placeholder="metrics or formulas, separated by commas: rate(a)/rate(b)";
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
    crate::simple(request, "Metrics for the last hour", content).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn graph_stays_within_frame() {
        let points: Vec<(Timestamp, f64)> = (0..10)
            .map(|n| (Timestamp(n), if n == 3 { f64::NAN } else { n as f64 }))
            .collect();
        let drawn = curve("<x>", &points).into_string();
        assert!(drawn.contains("&lt;x&gt;: 9 (0 to 9)"), "{drawn}");
        assert!(!drawn.contains("NaN"), "{drawn}");
    }
}
