//! Summarizes several runs as a median with a bootstrap confidence interval.

use rigs::random::Random;

/// How many resamples a bootstrap draws.
const RESAMPLES: usize = 5_000;

/// A median with its 95 % confidence interval.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Estimate {
    /// The median.
    pub median: f64,
    /// Lower end of the interval.
    pub low: f64,
    /// Upper end of the interval.
    pub high: f64,
    /// How many values there were.
    pub count: usize,
}

impl Estimate {
    /// The median of `values` with its percentile-bootstrap interval, or `None` without finite values. With very few
    /// values, as in a quick run, the interval is merely their range.
    pub fn of(values: &[f64]) -> Option<Estimate> {
        let values: Vec<f64> = values.iter().copied().filter(|v| v.is_finite()).collect();
        if values.is_empty() {
            return None;
        }
        // A fixed seed, so that the same results give the same interval.
        let mut random = Random::new(0x5eed);
        let mut drawn = vec![0.0; values.len()];
        let mut medians: Vec<f64> = (0..RESAMPLES)
            .map(|_| {
                for slot in &mut drawn {
                    *slot = values[random.bits() as usize % values.len()];
                }
                median(&mut drawn)
            })
            .collect();
        medians.sort_by(f64::total_cmp);
        let at = |share: f64| medians[((RESAMPLES - 1) as f64 * share).round() as usize];
        Some(Estimate { median: median(&mut values.clone()), low: at(0.025), high: at(0.975), count: values.len() })
    }
}

/// Sorts `values`, and returns the middle one or the mean of the two middle ones.
fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    if values.len().is_multiple_of(2) { f64::midpoint(values[middle - 1], values[middle]) } else { values[middle] }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_in_its_interval_and_the_interval_in_the_values() {
        let e = Estimate::of(&[3.0, 1.0, 2.0, 5.0, 4.0]).unwrap();
        assert_eq!((e.median, e.count), (3.0, 5));
        // 95 % of the medians of five draws out of five lie between the second smallest and second largest or wider.
        assert!((1.0..=2.0).contains(&e.low) && (4.0..=5.0).contains(&e.high), "{e:?}");
    }

    #[test]
    fn one_two_and_no_values() {
        assert_eq!(Estimate::of(&[]), None);
        assert_eq!(Estimate::of(&[f64::NAN]), None);
        let one = Estimate::of(&[7.0]).unwrap();
        assert_eq!((one.median, one.low, one.high), (7.0, 7.0, 7.0));
        let two = Estimate::of(&[1.0, 3.0]).unwrap();
        assert_eq!((two.median, two.low, two.high), (2.0, 1.0, 3.0));
    }

    #[test]
    fn the_interval_has_about_its_nominal_coverage() {
        // Of 200 samples with 15 values around 10, about 95% should have the true median in their interval. The
        // tolerance allows for the small sample size.
        let mut random = Random::new(1);
        let covered = (0..200)
            .filter(|_| {
                let values: Vec<f64> = (0..15)
                    .map(|_| 9.0 + (0..4).map(|_| (random.bits() % 1_000) as f64 / 2_000.0).sum::<f64>())
                    .collect();
                Estimate::of(&values).is_some_and(|e| e.low <= 10.0 && 10.0 <= e.high)
            })
            .count();
        assert!((178..=199).contains(&covered), "{covered} of 200");
    }

    #[test]
    fn the_same_values_give_the_same_interval() {
        let values = [1.5, 9.0, 2.5, 3.0, 8.0, 4.0];
        assert_eq!(Estimate::of(&values), Estimate::of(&values));
    }
}
