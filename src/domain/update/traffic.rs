//! Decides whether the requests of a new version are clearly worse than those of the old one.

use aurora_model::Traffic;

/// Fewer failures never fail a version.
const FAILURES_MIN: u64 = 5;
/// The least increase of the failure rate that counts.
const INCREASE_MIN: f64 = 0.05;
/// The least increase in standard errors. It is high, because the test is repeated with every report.
const SIGNIFICANCE_MIN: f64 = 3.3;

/// Whether `new` fails so much more often than `old` that chance does not explain it.
pub fn is_clearly_worse(new: Traffic, old: Traffic) -> bool {
    if new.failures() < FAILURES_MIN {
        return false;
    }
    // An old version without requests counts as one success, so only a version that hardly works is worse.
    let (new_count, old_count) = (new.requests() as f64, old.requests().max(1) as f64);
    let (new_failures, old_failures) = (new.failures() as f64, old.failures() as f64);
    let old_rate = old_failures / old_count;
    let new_rate = new_failures / new_count;
    let increase = new_rate - old_rate;
    // If the old version also fails requests, the failure rate must double or the success rate must halve.
    let tolerated = old_rate.min((1.0 - old_rate) / 2.0).max(INCREASE_MIN);
    if increase < tolerated {
        return false;
    }
    // The two-proportion z-test. The pooled variance alone is too small for the first few requests.
    let variance = |rate: f64, count: f64| rate * (1.0 - rate) / count;
    let rate = (new_failures + old_failures) / (new_count + old_count);
    let pooled = variance(rate, new_count) + variance(rate, old_count);
    let separate = variance(new_rate, new_count) + variance(old_rate, old_count);
    increase >= SIGNIFICANCE_MIN * pooled.max(separate).sqrt()
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::rng::Rng;

    fn traffic(errors: u64, responses: u64) -> Traffic {
        Traffic {
            responses,
            errors,
            unanswered: 0,
        }
    }

    #[test]
    fn only_a_clear_difference_counts() {
        for (new, old, expected) in [
            ((4, 4), (0, 1_000), false),
            ((5, 5), (0, 1_000), true),
            ((5, 5), (0, 10), true),
            ((5, 5), (0, 0), false),
            ((10, 10), (0, 0), true),
            ((50, 100), (0, 0), false),
            ((30, 1_000), (0, 1_000), false),
            ((100, 1_000), (0, 1_000), true),
            ((500, 1_000), (1_000, 1_000), false),
            ((1_000, 1_000), (1_000, 1_000), false),
            ((300, 1_000), (200, 1_000), false),
            ((1_000, 1_000), (600, 1_000), true),
        ] {
            let is_worse = is_clearly_worse(traffic(new.0, new.1), traffic(old.0, old.1));
            assert_eq!(is_worse, expected, "{new:?} after {old:?}");
        }
        let unanswered = Traffic {
            unanswered: 5,
            ..Traffic::default()
        };
        assert!(is_clearly_worse(unanswered, traffic(0, 100)));
    }

    #[test]
    fn version_that_fails_as_often_as_the_old_one_is_rarely_rolled_back() {
        const DEPLOYS: usize = 1_000;
        let mut rng = Rng::from_seed(1);
        for (percent, count) in [(1, 300), (10, 30), (10, 300), (50, 30), (50, 300)] {
            let is_rolled_back = |_: &usize| {
                let mut request = || traffic((rng.below(100) < percent).into(), 1);
                let (mut old, mut new) = (Traffic::default(), Traffic::default());
                (0..count).for_each(|_| old += request());
                (0..count).any(|_| {
                    new += request();
                    is_clearly_worse(new, old)
                })
            };
            let rollbacks = (0..DEPLOYS).filter(is_rolled_back).count();
            assert!(
                rollbacks <= DEPLOYS / 100,
                "{percent} % of {count}: {rollbacks}"
            );
        }
    }
}
