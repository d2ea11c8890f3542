//! The group workloads: the rebalance time after a member joins or leaves, and the cost of many idle groups.

use super::classic::Classic;
use super::connections::Connections;
use super::consumer::Consumer;
use super::{Member, MembersError, Protocol};
use crate::load::cpu_time;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// How long a group may take to become stable, in seconds.
const STABLE_TIMEOUT_S: u64 = 120;

/// The parameters of one run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The broker.
    pub address: SocketAddr,
    /// The number of groups.
    pub groups: usize,
    /// The number of members per group.
    pub members: usize,
    /// Which protocol they speak.
    pub protocol: Protocol,
    /// The topic that they subscribe to.
    pub topic: String,
    /// Its partition count.
    pub partitions: i32,
    /// The heartbeat interval. In the consumer protocol, the broker sets it instead.
    pub heartbeat: Duration,
    /// The length of the warm-up, which is not measured.
    pub warm_up: Duration,
    /// The length of the measurement. A round that has begun is completed.
    pub duration: Duration,
}

impl Plan {
    fn member(&self, group: usize, number: usize) -> Box<dyn Member> {
        let name = format!("bench-{group}");
        match self.protocol {
            Protocol::Classic => Box::new(Classic::new(&name, &self.topic, self.partitions, self.heartbeat)),
            Protocol::Consumer => Box::new(Consumer::new(&name, &self.topic, number)),
        }
    }

    /// Joins all members. Their joins are spread over one heartbeat interval, which spreads their heartbeats too.
    fn join_all(&self) -> Result<Connections, MembersError> {
        let (mut connections, count) = (Connections::new()?, self.groups * self.members);
        for number in 0..count {
            let delay = self.heartbeat.mul_f64(number as f64 / count as f64);
            connections.add(self.address, self.member(number / self.members, number), delay)?;
        }
        until(&mut connections, "not every member has joined", |connections| connections.settled() == count)?;
        Ok(connections)
    }
}

/// The rebalance times and response count of one run.
#[derive(Debug, Default)]
pub struct Figures {
    /// The times from a new member's first request until the group is stable.
    pub joins: Vec<Duration>,
    /// The times from a member's leave request until the group is stable.
    pub leaves: Vec<Duration>,
    /// The same for joins and leaves that closely follow another change, before the members' next heartbeats.
    pub again: Vec<Duration>,
    /// The part of each rebalance after the last member learned of it: the broker's share, without heartbeat delays.
    pub tails: Vec<Duration>,
    /// The number of responses.
    pub responses: u64,
    /// The measured time.
    pub elapsed: Duration,
    /// The fraction of it in which this thread was busy.
    pub generator_busy: f64,
}

impl Figures {
    /// The median times in milliseconds, and the responses per second.
    pub fn to_json(&self) -> Value {
        let ms = |times: &[Duration]| median(times).map(|d| d.as_secs_f64() * 1e3);
        let both: Vec<Duration> = self.joins.iter().chain(&self.leaves).copied().collect();
        let seconds = self.elapsed.as_secs_f64();
        json!({"seconds": seconds, "generator_busy": self.generator_busy, "requests_per_s": self.responses as f64 / seconds,
            "rounds": self.joins.len(), "join_ms": ms(&self.joins), "leave_ms": ms(&self.leaves), "settle_ms": ms(&both),
            "again_ms": ms(&self.again), "broker_ms": ms(&self.tails)})
    }
}

impl std::fmt::Display for Figures {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.to_json())
    }
}

fn median(times: &[Duration]) -> Option<Duration> {
    let mut sorted = times.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied()
}

/// Repeatedly adds a member to one group and removes it. `on_begin` is called when the warm-up is over.
pub fn settle(plan: &Plan, mut on_begin: impl FnMut()) -> Result<Figures, MembersError> {
    let mut connections = plan.join_all()?;
    await_stable(&mut connections, plan)?;
    let (begin, mut counted) = (Instant::now(), None::<(Instant, Duration, u64)>);
    let mut figures = Figures::default();
    loop {
        if counted.is_none() && begin.elapsed() >= plan.warm_up {
            on_begin();
            figures = Figures::default();
            counted = Some((Instant::now(), cpu_time(), connections.responses));
        }
        if let Some((since, cpu, responses)) = counted
            && since.elapsed() >= plan.duration
            && !figures.joins.is_empty()
        {
            figures.elapsed = since.elapsed();
            figures.responses = connections.responses - responses;
            figures.generator_busy = (cpu_time() - cpu).as_secs_f64() / figures.elapsed.as_secs_f64();
            return Ok(figures);
        }
        round(&mut connections, plan, &mut figures)?;
    }
}

/// Measures a join and a leave in a group that has been stable for a while, and then both in quick succession.
fn round(connections: &mut Connections, plan: &Plan, figures: &mut Figures) -> Result<(), MembersError> {
    pause(connections, pause_before_change(connections, 2 * figures.joins.len()))?;
    let (number, took) = join(connections, plan, figures)?;
    figures.joins.push(took);
    pause(connections, pause_before_change(connections, 2 * figures.leaves.len() + 1))?;
    let took = leave(connections, plan, figures, number)?;
    figures.leaves.push(took);
    let (number, took) = join(connections, plan, figures)?;
    figures.again.push(took);
    pause(connections, plan.heartbeat / 7)?;
    let took = leave(connections, plan, figures, number)?;
    figures.again.push(took);
    Ok(())
}

/// A pause of one to two heartbeat intervals, so that each member has sent a heartbeat since the last change. The
/// golden ratio spreads the changes evenly across the interval.
fn pause_before_change(connections: &Connections, number: usize) -> Duration {
    connections.interval().mul_f64(1.0 + (number as f64 * 0.618_034).fract())
}

fn pause(connections: &mut Connections, length: Duration) -> Result<(), MembersError> {
    let end = Instant::now() + length;
    while Instant::now() < end {
        connections.turn()?;
    }
    Ok(())
}

fn join(connections: &mut Connections, plan: &Plan, figures: &mut Figures) -> Result<(usize, Duration), MembersError> {
    let begin = Instant::now();
    let number = connections.add(plan.address, plan.member(0, plan.members), Duration::ZERO)?;
    let settled = await_stable(connections, plan)?;
    figures.tails.extend(tail(connections, plan, settled));
    Ok((number, settled - begin))
}

fn leave(
    connections: &mut Connections,
    plan: &Plan,
    figures: &mut Figures,
    number: usize,
) -> Result<Duration, MembersError> {
    let begin = Instant::now();
    connections.remove_member(number)?;
    // The group is not stable until the others own the departed member's partitions.
    let settled = await_stable(connections, plan)?;
    figures.tails.extend(tail(connections, plan, settled));
    Ok(settled - begin)
}

/// The broker's share of a rebalance. The consumer protocol has none, because an assignment waits for revocations.
fn tail(connections: &Connections, plan: &Plan, settled: Instant) -> Option<Duration> {
    (plan.protocol == Protocol::Classic).then(|| settled - connections.last_joined)
}

/// Whether all members are in the same generation, and together own every partition.
fn is_stable(connections: &Connections, plan: &Plan) -> bool {
    connections.agreed().is_some_and(|state| Ok(state.partitions) == usize::try_from(plan.partitions))
}

fn await_stable(connections: &mut Connections, plan: &Plan) -> Result<Instant, MembersError> {
    until(connections, "the group is not stable", |connections| is_stable(connections, plan))?;
    Ok(Instant::now())
}

fn until(
    connections: &mut Connections,
    what: &str,
    condition: impl Fn(&Connections) -> bool,
) -> Result<(), MembersError> {
    let begin = Instant::now();
    while !condition(connections) {
        if begin.elapsed() > Duration::from_secs(STABLE_TIMEOUT_S) {
            return Err(MembersError::Timeout(what.to_owned(), STABLE_TIMEOUT_S));
        }
        connections.turn()?;
    }
    Ok(())
}

/// Runs idle groups that only send heartbeats. `on_begin` is called when all have joined and the warm-up is over.
pub fn heartbeats(plan: &Plan, mut on_begin: impl FnMut()) -> Result<Figures, MembersError> {
    let mut connections = plan.join_all()?;
    pause(&mut connections, plan.warm_up)?;
    on_begin();
    let (begin, cpu, responses) = (Instant::now(), cpu_time(), connections.responses);
    pause(&mut connections, plan.duration)?;
    let elapsed = begin.elapsed();
    let generator_busy = (cpu_time() - cpu).as_secs_f64() / elapsed.as_secs_f64();
    Ok(Figures { responses: connections.responses - responses, elapsed, generator_busy, ..Figures::default() })
}
