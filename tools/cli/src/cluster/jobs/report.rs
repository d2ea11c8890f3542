//! Prints a job's plan and outcome: as text while they become known, or as one JSON document at the end.

use crate::cluster::joined;
use crate::failure::Outcome;
use crate::io::Io;
use crate::options::{Output, print_json};
use crate::progress::{bytes, counted};
use crate::table::Table;
use client::admin::balancing::{Job, Move, Plan};
use client::admin::health::ClusterSnapshot;
use client::text::duration;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The state of a job when its command exits.
#[derive(Clone, Copy)]
pub(super) enum Phase<'a> {
    Refused(&'a str),
    Planned,
    Running,
    Complete,
    Cancelled,
}

pub(super) struct Report<'a> {
    job: &'a Job,
    plan: &'a Plan,
    output: Output,
    loads: BTreeMap<i32, Load>,
    /// The voters that remain, if any leaves.
    voters: Option<Vec<i32>>,
}

/// One broker's part in a plan. Pairs are before and after.
#[derive(Default)]
struct Load {
    replicas: [i64; 2],
    leaders: [i64; 2],
    fetched_bytes: u64,
    sent_bytes: u64,
}

impl<'a> Report<'a> {
    pub(super) fn new(job: &'a Job, plan: &'a Plan, output: Output) -> Self {
        Report { job, plan, output, loads: BTreeMap::new(), voters: None }
    }

    /// Adds the plan's effect on each node.
    pub(super) fn of_cluster(mut self, snapshot: &ClusterSnapshot) -> Self {
        self.loads
            .extend(snapshot.nodes.iter().filter(|(_, node)| node.is_broker).map(|(id, _)| (*id, Load::default())));
        for topic in &snapshot.topics {
            for partition in &topic.topic.partitions {
                let target = topic.moving.get(&partition.index).map(|moving| moving.target());
                self.count(&partition.replicas, 0, 1);
                self.count(target.as_ref().unwrap_or(&partition.replicas), 1, 1);
            }
        }

        for step in &self.plan.moves {
            self.count(&step.from, 1, -1);
            self.count(&step.to, 1, 1);
            for (to, from) in step.added().zip(step.from.first().into_iter().cycle()) {
                let fetched = &mut self.loads.entry(to).or_default().fetched_bytes;
                *fetched = fetched.saturating_add(step.size_bytes);
                let sent = &mut self.loads.entry(*from).or_default().sent_bytes;
                *sent = sent.saturating_add(step.size_bytes);
            }
        }

        let (leaving, staying): (Vec<i32>, Vec<i32>) =
            snapshot.voters().partition(|id| self.job.task.leaving().contains(id));
        self.voters = (!leaving.is_empty()).then_some(staying);
        self
    }

    pub(super) fn print_moves(&self, io: &mut Io<'_>) -> Outcome {
        if self.output == Output::Table && !self.plan.moves.is_empty() {
            let mut table = Table::new(&["PARTITION", "FROM", "TO", "COPY"]);
            self.plan.moves.iter().for_each(|step| table.row(move_cells(step)));
            table.print(io.out)?;
            writeln!(io.out)?;
        }
        Ok(())
    }

    pub(super) fn print_summary(&self, io: &mut Io<'_>) -> Outcome {
        if self.output == Output::Json {
            return Ok(());
        }
        let change = |[old, new]: [i64; 2]| if old == new { old.to_string() } else { format!("{old} -> {new}") };
        let mut table = Table::new(&["BROKER", "REPLICAS", "PREFERRED LEADERS", "BYTES TO COPY"]);
        for (id, load) in &self.loads {
            table.row(vec![id.to_string(), change(load.replicas), change(load.leaders), bytes(load.fetched_bytes)]);
        }
        table.print(io.out)?;

        let (partitions, replicas) = (self.plan.moves.len() as u64, self.plan.copy_count() as u64);
        write!(io.out, "\n{} to reassign, {} to copy", counted(partitions, "partition"), counted(replicas, "replica"))?;
        write!(io.out, " ({})", bytes(self.plan.copy_bytes()))?;
        if let (Some(rate), Some(seconds @ 1..)) = (self.job.throttle, self.seconds()) {
            write!(io.out, ", about {} at {}/s per node", duration(seconds), bytes(rate))?;
        }
        writeln!(io.out)?;
        if let Some(voters) = &self.voters {
            let warning = if voters.len() < 3 { " (such a quorum tolerates no failure)" } else { "" };
            writeln!(io.out, "voters afterwards: {}{warning}", joined(voters, ","))?;
        }
        Ok(io.out.flush()?)
    }

    pub(super) fn print_outcome(&self, phase: Phase<'_>, io: &mut Io<'_>) -> Outcome {
        let (state, advice) = match phase {
            Phase::Refused(_) => ("refused", ""),
            Phase::Planned => ("planned", "; this dry run changed nothing"),
            Phase::Running => ("running", "; `ringlog cluster moves` shows the progress"),
            Phase::Complete if self.job.task.leaving().is_empty() => ("complete", ""),
            Phase::Complete => ("complete", "; each node can be stopped now, and is then unregistered"),
            Phase::Cancelled => ("cancelled", "; finished moves stay"),
        };
        let reason = if let Phase::Refused(reason) = phase { Some(reason) } else { None };
        match self.output {
            Output::Table if reason.is_some() => Ok(()),
            Output::Table => Ok(writeln!(io.out, "{}: {state}{advice}", self.job.task)?),
            Output::Json => print_json(io, &self.json(state, reason)),
        }
    }

    fn json(&self, state: &str, reason: Option<&str>) -> Value {
        let brokers = self.loads.iter().map(|(id, Load { replicas, leaders, .. })| {
            json!({
                "id": id, "replicas_before": replicas[0], "replicas_after": replicas[1],
                "leaders_before": leaders[0], "leaders_after": leaders[1],
            })
        });
        json!({
            "schema": "ringlog.cluster.job/v1", "job": self.job.task.to_string(), "state": state, "reason": reason,
            "warning": self.plan.shortfall.as_ref().map(ToString::to_string), "throttle": self.job.throttle,
            "copies": self.plan.copy_count(), "bytes": self.plan.copy_bytes(), "estimated_seconds": self.seconds(),
            "voters_after": self.voters, "brokers": Value::from_iter(brokers),
            "moves": Value::from_iter(self.plan.moves.iter().map(move_json)),
        })
    }

    /// How long the busiest broker needs at the throttle.
    fn seconds(&self) -> Option<u64> {
        let busiest = self.loads.values().map(|load| load.fetched_bytes.max(load.sent_bytes)).max()?;
        Some(busiest.div_ceil(self.job.throttle?))
    }

    fn count(&mut self, replicas: &[i32], when: usize, amount: i64) {
        for (position, id) in replicas.iter().enumerate() {
            let load = self.loads.entry(*id).or_default();
            load.replicas[when] += amount;
            load.leaders[when] += if position == 0 { amount } else { 0 };
        }
    }
}

pub(super) fn move_cells(step: &Move) -> Vec<String> {
    vec![
        format!("{}-{}", step.topic, step.index),
        joined(&step.from, ","),
        joined(&step.to, ","),
        bytes(step.copy_bytes()),
    ]
}

pub(super) fn move_json(step: &Move) -> Value {
    json!({ "topic": &*step.topic, "partition": step.index, "from": step.from, "to": step.to, "bytes": step.copy_bytes() })
}
