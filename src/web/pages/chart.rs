//! The frame and time axis that all time-series graphs of one page share.

use aurora_base::format;
use aurora_scheduler::usage::HISTORY_SPAN;
use maud::{Markup, html};
use std::time::Duration;

/// The size of a graph in SVG units.
const WIDTH: f64 = 360.0;
pub(super) const HEIGHT: f64 = 60.0;

/// Returns the y coordinate for a fraction of the highest value. A margin keeps the highest value inside the graph.
pub(super) fn y(share: f64) -> f64 {
    HEIGHT - (HEIGHT - 4.0) * share
}

/// The time that the graphs cover, up to now.
pub(super) struct TimeAxis {
    span: Duration,
    /// The number and the age of each version that was deployed in the covered time.
    deploys: Vec<(u32, Duration)>,
}

impl TimeAxis {
    /// Covers data of this age, in whole minutes.
    pub(super) fn new(age: Duration, mut deploys: Vec<(u32, Duration)>) -> Self {
        let span =
            Duration::from_secs(age.as_secs().next_multiple_of(60).max(60)).min(HISTORY_SPAN);
        deploys.retain(|(_, age)| *age <= span);
        Self { span, deploys }
    }

    pub(super) fn has_deploys(&self) -> bool {
        !self.deploys.is_empty()
    }

    /// Returns the x coordinate for a point of this age.
    pub(super) fn x(&self, age: Duration) -> f64 {
        WIDTH * (1.0 - age.div_duration_f64(self.span)).max(0.0)
    }

    pub(super) fn tile(
        &self,
        title: &str,
        headline: &Markup,
        paths: &Markup,
        peak: &str,
        legend: Option<Markup>,
    ) -> Markup {
        let span = format::duration(self.span);
        let label = format!("{title} in the last {span}, peak {peak}");
        html! {
            div.tile {
                span { (title) }
                b { (headline) }
                svg.graph viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" role="img"
                    aria-label=(label) {
                    (paths)
                    @for (number, age) in &self.deploys {
                        path.deploy d=(format!("M{:.1} 0V{HEIGHT}", self.x(*age))) {
                            title { "Deploy of version " (number) }
                        }
                    }
                }
                span.axis { span { (span) " ago" } span { "peak " (peak) } span { "now" } }
                @if let Some(legend) = legend { (legend) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn graph_covers_the_time_with_data_and_marks_its_deploys() {
        let secs = Duration::from_secs;
        let axis = TimeAxis::new(secs(170), vec![(1, secs(900)), (2, secs(90))]);
        let empty = html! {};
        let svg = axis.tile("CPU", &empty, &empty, "1", None).into_string();
        assert_eq!(svg.matches("Deploy of version").count(), 1, "{svg}");
        assert!(
            svg.contains("M180.0 0V60\"><title>Deploy of version 2<"),
            "{svg}"
        );
        assert_eq!(TimeAxis::new(secs(3_630), Vec::new()).x(secs(1_800)), 180.0);
    }
}
