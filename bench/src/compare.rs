//! Schedules a comparison: which pairs remain to be measured, in which order, and within which time limit.
//!
//! A pair runs each system once, back to back. The order alternates between rounds (A B, B A, …), because a shared
//! host's speed drifts. Each round covers all scenarios, so an interrupted comparison has results for all of them. Runs
//! never overlap. A pair that fails, panics or hangs is reported, and the next one runs.

use crate::measure::{self, Baseline, Context, WarmJvm};
use crate::peers::{Contender, Peer};
use crate::results::{Pair, Results};
use crate::scenario::Scenario;
use crate::{machine, report, watchdog};
use serde_json::{Value, json};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Added to every pair's time limit, for slow disks and startups.
const GRACE: Duration = Duration::from_secs(600);

/// What is compared.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The programs, host resources and durations.
    pub context: Context,
    /// The scenarios, in the order in which they run.
    pub scenarios: Vec<Scenario>,
    /// The number of pairs per scenario.
    pub rounds: usize,
    /// The systems to measure besides Ringlog.
    pub peers: Vec<Peer>,
    /// The time limit. A pair that is expected to exceed it is not started.
    pub budget: Option<Duration>,
}

impl Plan {
    /// The systems that are measured in a scenario, Ringlog first.
    pub fn contenders(&self, scenario: &Scenario) -> Vec<Contender> {
        let takes_part = |c: &Contender| !matches!(c.peer, Peer::Kafka | Peer::Nats) || self.peers.contains(&c.peer);
        let others = scenario.rival.iter().chain(&scenario.others).copied().filter(takes_part);
        std::iter::once(scenario.ours).chain(others).collect()
    }

    /// The estimated duration of a pair.
    pub fn estimate(&self, scenario: &Scenario) -> Duration {
        let timing = &self.context.timing;
        let runs: Duration = self.contenders(scenario).iter().map(|c| timing.estimate(&scenario.work, *c)).sum();
        runs + Duration::from_secs(Baseline::estimate_s(scenario, timing.fio_s))
    }

    /// The timeout after which a pair is considered hung. A `--busy-with` command may take any time.
    fn limit(&self, scenario: &Scenario) -> Duration {
        if self.context.busy_with.is_some() {
            return Duration::MAX;
        }
        GRACE + 4 * (self.estimate(scenario) + Duration::from_secs(self.context.timing.warm_jvm_max_s))
    }

    /// The estimated duration of the whole plan.
    pub fn estimate_total(&self) -> Duration {
        let once: Duration = self.scenarios.iter().map(|s| self.estimate(s)).sum();
        once * u32::try_from(self.rounds).unwrap_or(u32::MAX)
    }

    /// The session id: a hash of the binary, settings, CPUs and directory. Only results of one session are comparable.
    pub fn session(&self) -> String {
        let c = &self.context;
        let text = format!(
            "{:?} {} {} {:?} {} {} {}",
            c.timing,
            c.tools.io,
            machine::fingerprint(&c.tools.ringlog),
            c.tools.kafka,
            c.cpus.broker,
            c.cpus.load,
            c.dir.display(),
        );
        format!("{:08x}", protocol::crc::crc32c(text.as_bytes()))
    }
}

/// The outcome of running a plan.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Pairs that failed, with the reason.
    pub failed: Vec<String>,
    /// The number of pairs that were skipped because of the time limit.
    pub left: usize,
}

/// Measures what `results` does not have yet.
pub fn run(plan: &Plan, results: &mut Results) -> std::io::Result<Outcome> {
    let begin = Instant::now();
    let mut outcome = Outcome::default();
    let warm_jvm = WarmJvm::default();
    for round in 0..plan.rounds {
        for scenario in &plan.scenarios {
            let contenders = plan.contenders(scenario);
            let ids: Vec<&str> = contenders.iter().map(|c| c.id()).collect();
            if results.has(&scenario.name, round, &ids) {
                continue;
            }
            if plan.budget.is_some_and(|b| begin.elapsed() + plan.estimate(scenario) > b) {
                outcome.left += 1;
                continue;
            }
            println!("round {} of {}: {} ({})", round + 1, plan.rounds, scenario.title, scenario.name);
            match watchdog::guard(plan.limit(scenario), || pair(plan, scenario, &contenders, round, &warm_jvm)) {
                Ok(pair) => results.add(pair)?,
                Err(reason) => {
                    println!("    {reason}");
                    outcome.failed.push(format!("{} round {}: {reason}", scenario.name, round + 1));
                }
            }
        }
    }
    Ok(outcome)
}

/// Measures one pair. Odd rounds reverse the order.
fn pair(
    plan: &Plan,
    scenario: &Scenario,
    contenders: &[Contender],
    round: usize,
    warm_jvm: &WarmJvm,
) -> Result<Pair, String> {
    let context = &plan.context;
    let baseline = Baseline::measure(context, scenario);
    let fio_mb_per_s = baseline.mb_per_s;
    if Baseline::estimate_s(scenario, context.timing.fio_s) > 0 {
        let result = fio_mb_per_s
            .map(|it| format!("{it:.0} MB/s"))
            .or(baseline.flush_us.map(|it| format!("{it:.0} µs per flush")));
        println!("    fio, same minute: {}", result.as_deref().unwrap_or("not installed, or it failed"));
    }

    let mut order = contenders.to_vec();
    if round % 2 == 1 {
        order.reverse();
    }
    let mut runs = Vec::new();
    for contender in order {
        let figures = measure::run_against(context, scenario, contender, baseline, Some(warm_jvm))
            .map_err(|error| format!("{} failed: {error}", contender.name()))?;
        println!("    {}", report::line(contender, &figures));
        runs.push((contender.id().to_owned(), figures));
    }
    Ok(Pair { scenario: scenario.name.clone(), round, fio_mb_per_s, runs, facts: facts(context) })
}

/// The environment and time of a pair, which are stored with its results.
pub(crate) fn facts(context: &Context) -> Value {
    let mut facts = machine::facts(&context.tools.ringlog);
    let at = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_secs());
    facts["at_unix"] = json!(at);
    facts["seconds"] = json!(context.timing.seconds);
    facts["cluster_cpus"] = json!(context.cpus.all().to_string());
    facts["placement"] = context.cpus.to_json();
    facts["io"] = json!(context.tools.io);
    facts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::Tools;
    use crate::placement::{Placement, Topology};
    use crate::scenario::{Timing, table};

    fn plan(timing: Timing, scenarios: Vec<Scenario>, rounds: usize) -> Plan {
        let tools = Tools {
            ringlog: "ringlog".into(),
            io: "auto".into(),
            kafka_libs: "libs".into(),
            kafka: Default::default(),
            nats: "nats-server".into(),
        };
        let cpus = Placement::choose(&Topology { cores: vec![vec![0], vec![1]], busy_max: 2 }, None, None);
        let context = Context { tools, dir: ".".into(), cpus, timing, busy_with: None };
        Plan { context, scenarios, rounds, peers: vec![Peer::Kafka], budget: None }
    }

    #[test]
    fn a_quick_run_is_planned_for_half_an_hour() {
        let quick: Vec<Scenario> = table::all().into_iter().filter(|s| s.quick).collect();
        let expected = plan(Timing::QUICK, quick, 1).estimate_total();
        assert!(expected <= Duration::from_secs(30 * 60), "{} s", expected.as_secs());
        assert!(expected >= Duration::from_secs(5 * 60), "{} s leave room for more", expected.as_secs());
    }

    #[test]
    fn unselected_peers_are_not_measured() {
        let all = table::all();
        let find = |name: &str| all.iter().find(|s| s.name == name).unwrap();
        let mut plan = plan(Timing::FULL, Vec::new(), 5);
        let ids = |plan: &Plan, name| plan.contenders(find(name)).iter().map(|c| c.id()).collect::<Vec<_>>();
        assert_eq!(ids(&plan, "16k-4p"), ["ringlog", "kafka"]);
        plan.peers.push(Peer::Nats);
        assert_eq!(ids(&plan, "16k-4p"), ["ringlog", "kafka", "nats"]);
        plan.peers.clear();
        assert_eq!(ids(&plan, "16k-4p"), ["ringlog"]);
        assert_eq!(ids(&plan, "tax-16k"), ["ringlog", "ringlog-none"], "our own classes always do");
    }

    #[test]
    fn the_session_id_changes_with_the_settings() {
        let a = plan(Timing::FULL, Vec::new(), 5);
        assert_eq!(a.session(), plan(Timing::FULL, table::all(), 3).session(), "more of the same is the same");
        assert_ne!(a.session(), plan(Timing::QUICK, Vec::new(), 5).session());
    }
}
