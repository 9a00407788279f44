//! Chooses the node counts with which the largest sustained one is found.

const NODES_MIN: u32 = 100;
const NODES_MAX: u32 = 1_000_000;
/// The search ends when a failed count is within this factor of a sustained one.
const PRECISION: f64 = 1.25;

/// Takes the counts that were tried, and whether each was sustained. Doubles or halves, and then bisects.
pub(super) fn next(steps: &[(u32, bool)]) -> Option<u32> {
    let counts = |wanted| steps.iter().filter(move |it| it.1 == wanted).map(|it| it.0);
    let nodes = match (counts(true).max(), counts(false).min()) {
        (Some(good), None) => (good < NODES_MAX).then(|| (2 * good).min(NODES_MAX))?,
        (None, Some(bad)) => (bad > NODES_MIN).then(|| (bad / 2).max(NODES_MIN))?,
        (Some(good), Some(bad)) if f64::from(bad) > PRECISION * f64::from(good) => {
            two_digits((f64::from(good) * f64::from(bad)).sqrt())
        }
        _ => return None,
    };
    steps.iter().all(|it| it.0 != nodes).then_some(nodes)
}

fn two_digits(number: f64) -> u32 {
    let unit = 10_f64.powf((number.log10().floor() - 1.0).max(0.0));
    ((number / unit).round() * unit) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(first: u32, capacity: u32) -> Vec<u32> {
        let mut steps = vec![(first, first <= capacity)];
        while let Some(nodes) = next(&steps) {
            steps.push((nodes, nodes <= capacity));
        }
        steps.into_iter().map(|it| it.0).collect()
    }

    #[test]
    fn a_search_doubles_or_halves_and_then_bisects() {
        assert_eq!(search(4000, 12_000), [4000, 8000, 16_000, 11_000, 13_000]);
        assert_eq!(search(4000, 1500), [4000, 2000, 1000, 1400, 1700]);
    }

    #[test]
    fn a_search_ends_at_its_bounds() {
        assert_eq!(search(300, 0), [300, 150, 100]);
        assert_eq!(search(600_000, u32::MAX), [600_000, 1_000_000]);
        assert_eq!(search(1, 1), [1, 2]);
    }
}
