//! The instance grid of a job: one cell per instance, or per range of instances for large jobs.

use super::job_summary::Severity;
use super::parts::mark;
use super::text;
use aurora_model::InstanceId;
use maud::{Markup, html};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of instances that are shown as individual cells.
const SINGLE_MAX: usize = 500;
/// Maximum number of ranges.
const RANGES: u32 = 100;

/// One instance.
#[derive(Clone, Copy, Debug)]
pub(super) struct GridCell {
    pub(super) instance: InstanceId,
    pub(super) severity: Severity,
    /// The state as text, for users who cannot distinguish the colors.
    pub(super) state: &'static str,
}

/// Renders the cells in instance order. `single` and `range` build their links.
pub(super) fn grid(
    squares: &[GridCell],
    single: impl Fn(InstanceId) -> String,
    range: impl Fn(InstanceId, InstanceId) -> String,
) -> Markup {
    if squares.len() <= SINGLE_MAX {
        return html! {
            ul.grid aria-label="instances" {
                @for square in squares {
                    li { a class=(square.severity.class()) href=(single(square.instance))
                        title={ "instance " (square.instance) ": " (square.state) }
                        aria-label={ "instance " (square.instance) " " (square.state) } {
                        (mark(square.severity)) (square.instance)
                    } }
                }
            }
            (legend(squares))
        };
    }
    let highest = squares.last().map_or(0, |square| square.instance);
    let size = step(highest);
    let mut ranges: BTreeMap<InstanceId, Vec<GridCell>> = BTreeMap::new();
    for square in squares {
        let first = square.instance / size * size;
        ranges.entry(first).or_default().push(*square);
    }
    html! {
        p.soft { "Each cell covers " (text::grouped(size as usize)) " instances and is colored by the worst state among them." }
        ul.grid.ranges aria-label="instance ranges" {
            @for (first, squares) in &ranges {
                @let last = first + (size - 1);
                @let worst = squares.iter().map(|square| square.severity).min().unwrap_or(Severity::Done);
                @let alike = squares.iter().filter(|square| square.severity == worst).count();
                @let state = squares.iter().find(|square| square.severity == worst).map_or("", |square| square.state);
                li { a class=(worst.class()) href=(range(*first, last))
                    title={ "instances " (first) " to " (last) ": " (alike) " " (state) }
                    aria-label={ "instances " (first) " to " (last) ": " (alike) " " (state) } {
                    (mark(worst)) (first)
                } }
            }
        }
        (legend(squares))
    }
}

/// Renders the legend, which lists the states for each color.
fn legend(squares: &[GridCell]) -> Markup {
    let mut states: BTreeMap<Severity, BTreeSet<&str>> = BTreeMap::new();
    for square in squares {
        states
            .entry(square.severity)
            .or_default()
            .insert(square.state);
    }
    html! {
        ul.legend aria-label="legend" {
            @for (severity, states) in states {
                li {
                    span class={ "key " (severity.class()) } aria-hidden="true" { (mark(severity)) }
                    (Vec::from_iter(states).join(", ").to_lowercase())
                }
            }
        }
    }
}

/// Returns the range size: 1, 2 or 5 times a power of ten, large enough to limit the number of ranges.
fn step(highest: InstanceId) -> InstanceId {
    let least = highest / RANGES + 1;
    let mut ten = 1_u32;
    loop {
        for size in [1, 2, 5].map(|digit| ten.saturating_mul(digit)) {
            if size >= least {
                return size;
            }
        }
        ten = ten.saturating_mul(10);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_size_is_round_and_bounds_cell_count() {
        assert_eq!(
            [600, 9_999, 10_000, 250_000].map(step),
            [10, 100, 200, 5_000]
        );
        assert!(InstanceId::MAX / step(InstanceId::MAX) <= RANGES);
        let square = |instance| GridCell {
            instance,
            severity: if instance == 777 {
                Severity::Bad
            } else {
                Severity::Good
            },
            state: "RUNNING",
        };
        let squares: Vec<GridCell> = (0..10_000).map(square).collect();
        let shown = grid(&squares, |_| String::new(), |a, b| format!("{a}-{b}")).into_string();
        assert_eq!(shown.matches("<li><a").count(), 100);
        assert_eq!(shown.matches("class=\"bad\"").count(), 1);
        assert!(shown.contains("href=\"700-799\""), "{shown}");
    }
}
