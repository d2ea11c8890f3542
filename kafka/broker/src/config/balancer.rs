//! The balancer's settings, and the names of the configs that hold its state.

use super::Layers;
use super::value::boolean;
use balancer::Watermarks;
use balancer::job::{DECOMMISSIONED, JOB, LAST_JOB, MAINTENANCE};

/// The keys that count only as cluster-wide dynamic configs.
pub const STATE_KEYS: [&str; 4] = [JOB, LAST_JOB, MAINTENANCE, DECOMMISSIONED];

/// As the active controller has them. The key table describes each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BalancerSettings {
    pub(crate) is_enabled: bool,
    pub(crate) interval_ms: u64,
    pub(crate) dead_broker_ms: u64,
    pub(crate) moves_per_broker: usize,
    pub(crate) throttle: u64,
    pub(crate) watermarks: Watermarks,
}

impl BalancerSettings {
    pub(crate) fn new(layers: Layers<'_>) -> Self {
        // A controller that does not know these keys stores any value.
        let number = |key: &'static str| -> u64 {
            layers.broker_parsed(key).filter(|value| *value > 0).unwrap_or_else(|| super::broker::default(key))
        };
        BalancerSettings {
            is_enabled: layers.broker_value("balancer.enable").is_some_and(|(it, _)| boolean(it.trim()) == Some(true)),
            interval_ms: number("balancer.interval.ms"),
            dead_broker_ms: number("balancer.dead.broker.timeout.ms"),
            moves_per_broker: number("balancer.max.moves.per.broker") as usize,
            throttle: number("balancer.throttled.rate"),
            watermarks: Watermarks {
                low_percent: number("balancer.disk.low.percent").min(100) as u8,
                high_percent: number("balancer.disk.high.percent").min(100) as u8,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_balancer_is_off_by_default_and_shares_the_commands_defaults() {
        let none = &Default::default();
        let settings = BalancerSettings::new(Layers { broker: none, cluster: none, statics: none });
        assert!(!settings.is_enabled);
        assert_eq!((settings.throttle, settings.watermarks), (balancer::job::DEFAULT_THROTTLE, Watermarks::default()));
    }
}
