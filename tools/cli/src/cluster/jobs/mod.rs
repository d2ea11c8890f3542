//! The commands that move replicas: `cluster rebalance`, `cluster decommission` and `topics set-replication-factor`.
//!
//! The controller runs the job. A command only checks it, submits it and follows it, so it can be killed at any moment.

pub(super) mod estimate;
mod moves;
mod report;

pub use moves::MovesArgs;

use super::{joined, require_node, with_retries};
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output};
use clap::Args;
use client::admin::balancing::{self, DEFAULT_THROTTLE, Job, Obstacle, Plan, Status, Task};
use client::admin::health::{self, ClusterSnapshot, Risk};
use protocol::btree::CollectBTree;
use report::{Phase, Report};

/// The options that all jobs have.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct JobArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Print the plan; change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Bytes per second that each node may send, and fetch, for new replicas, as in 50MB; or `none` [default: 10MB, or that of the running job].
    #[arg(long, value_name = "RATE", value_parser = throttle)]
    throttle: Option<Throttle>,
    /// Return once the controller has the job; `ringlog cluster moves` shows its progress.
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
    /// Stop this job and revert its reassignments in progress. Finished ones stay.
    #[arg(long, conflicts_with_all = ["dry_run", "throttle", "no_wait"])]
    cancel: bool,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

/// `ringlog cluster decommission`.
#[derive(Clone, Debug, Args)]
pub struct DecommissionArgs {
    /// The nodes to remove, running or not.
    #[arg(value_name = "NODE_ID", required = true, value_delimiter = ',')]
    nodes: Vec<i32>,
    /// Proceed even if partitions end up in fewer racks.
    #[arg(long)]
    allow_shared_racks: bool,
    #[command(flatten)]
    job: JobArgs,
}

/// `ringlog cluster recommission`.
#[derive(Clone, Debug, Args)]
pub struct RecommissionArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The decommissioned node's id.
    #[arg(value_name = "NODE_ID")]
    node: i32,
}

/// `ringlog topics set-replication-factor`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ReplicationFactorArgs {
    /// The topic.
    topic: String,
    /// The new replication factor.
    #[arg(value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    factor: u16,
    /// Proceed even if there are fewer racks than replicas.
    #[arg(long)]
    allow_shared_racks: bool,
    #[command(flatten)]
    job: JobArgs,
}

#[derive(Clone, Copy, Debug)]
struct Throttle(Option<u64>);

impl DecommissionArgs {
    /// Runs the command.
    pub fn run(&self, io: &mut Io<'_>) -> Outcome {
        let task = Task::Decommission(Vec::from_iter(self.nodes.iter().copied().collect_set()));
        self.job.run(Job { allows_shared_racks: self.allow_shared_racks, ..self.job.job(task) }, io)
    }
}

impl RecommissionArgs {
    /// Runs the command.
    pub fn run(&self, io: &mut Io<'_>) -> Outcome {
        let (client, node) = (&mut self.cluster.connect(io)?, self.node);
        if !balancing::status(client)?.decommissioned.contains(&node) {
            return Err(Failure::not_found(format!("node {node} is not decommissioned")));
        }
        balancing::recommission(client, node)?;
        Ok(writeln!(io.out, "node {node} is recommissioned; `ringlog cluster rebalance` fills it")?)
    }
}

impl ReplicationFactorArgs {
    pub(crate) fn run(&self, io: &mut Io<'_>) -> Outcome {
        let task = Task::ReplicationFactor(self.topic.clone(), self.factor.into());
        self.job.run(Job { allows_shared_racks: self.allow_shared_racks, ..self.job.job(task) }, io)
    }
}

impl JobArgs {
    /// Runs `ringlog cluster rebalance`.
    pub fn rebalance(&self, io: &mut Io<'_>) -> Outcome {
        self.run(self.job(Task::Rebalance), io)
    }

    fn job(&self, task: Task) -> Job {
        Job { task, throttle: self.throttle.map_or(Some(DEFAULT_THROTTLE), |it| it.0), allows_shared_racks: false }
    }

    fn run(&self, mut job: Job, io: &mut Io<'_>) -> Outcome {
        let client = &mut self.cluster.connect(io)?;
        let status = balancing::status(client)?;
        let running = status.job.as_ref().filter(|running| running.task == job.task);
        if let Some(running) = running {
            job.throttle = self.throttle.map_or(running.throttle, |it| it.0);
            job.allows_shared_racks |= running.allows_shared_racks;
        }
        if self.cancel {
            running
                .ok_or_else(|| Failure::not_found(format!("the job `{}` is not running", job.task)).hint(SEE_MOVES))?;
            moves::cancel(client, &status, io)?;
            return Report::new(&job, &Plan::default(), self.output).print_outcome(Phase::Cancelled, io);
        }

        let (snapshot, plan) = with_retries(client, |client| {
            let mut snapshot = health::describe(client)?;
            balancing::preview(client, &mut snapshot, &status, &job).map(|plan| (snapshot, plan))
        })?;
        let report = Report::new(&job, &plan, self.output).of_cluster(&snapshot);
        // A job that is already running is not checked again: it waits for its obstacles to clear.
        if running.is_none()
            && let Err(failure) = check(client, &job, &status, &snapshot, &plan)
        {
            report.print_outcome(Phase::Refused(&failure.message), io)?;
            return Err(failure);
        }

        for id in status.decommissioned.iter().filter(|id| snapshot.nodes.contains_key(id)) {
            io.notice(format!(
                "node {id} is decommissioned, and stays empty until `ringlog cluster recommission {id}`"
            ));
        }
        plan.shortfall.iter().for_each(|obstacle| io.notice(obstacle));
        if self.dry_run {
            report.print_moves(io)?;
            report.print_summary(io)?;
            return report.print_outcome(Phase::Planned, io);
        }
        report.print_summary(io)?;
        if running != Some(&job) {
            balancing::submit(client, &job)?;
        }
        if self.no_wait {
            return report.print_outcome(Phase::Running, io);
        }

        if io.watched && !plan.moves.is_empty() {
            io.notice("the job continues if you interrupt this command; repeat it with --cancel to stop the job");
        }
        let is_complete = moves::follow(client, &job.task, io)?;
        report.print_outcome(if is_complete { Phase::Complete } else { Phase::Cancelled }, io)?;
        if is_complete { Ok(()) } else { Err(Failure::failed("")) }
    }
}

const SEE_MOVES: &str = "`ringlog cluster moves` shows what is running, and can --wait for it or --cancel it";

/// Refuses a job that cannot succeed.
fn check(client: &mut Client, job: &Job, status: &Status, snapshot: &ClusterSnapshot, plan: &Plan) -> Outcome {
    if snapshot.quorum.is_none() {
        return Err(Failure::failed(Risk::NoController.to_string()));
    }
    match &job.task {
        Task::Decommission(nodes) => nodes
            .iter()
            .filter(|id| !status.decommissioned.contains(id))
            .try_for_each(|id| require_node(snapshot, *id))?,
        Task::ReplicationFactor(topic, _) => {
            let names = snapshot.topics.iter().map(|it| it.topic.name.as_str());
            if names.clone().all(|name| name != topic) {
                return Err(Failure::not_found(format!("topic `{topic}` does not exist")).did_you_mean(topic, names));
            }
        }
        Task::Rebalance | Task::Automatic | Task::Cancel => {}
    }

    match &status.job {
        Some(other) if !job.task.may_replace(&other.task) => {
            return Err(Failure::failed(format!("the job `{}` is running", other.task)).hint(SEE_MOVES));
        }
        None if snapshot.topics.iter().any(|topic| !topic.moving.is_empty()) => {
            return Err(Failure::failed("other reassignments are in progress").hint(SEE_MOVES));
        }
        _ => {}
    }

    // A rebalance that disk space limits to some of its moves still goes ahead.
    let is_futile = |it: &&Obstacle| {
        matches!(it, Obstacle::StaysFull { .. } | Obstacle::Underfilled { .. }) && plan.moves.is_empty()
    };
    if let Some(obstacle) = plan.refusal.as_ref().or(plan.shortfall.as_ref().filter(is_futile)) {
        return Err(Failure::failed(obstacle.to_string()));
    }
    check_remaining_nodes(client, job.task.leaving(), status, snapshot)
}

fn check_remaining_nodes(client: &mut Client, leaving: &[i32], status: &Status, snapshot: &ClusterSnapshot) -> Outcome {
    let refused = |why: &str| Failure::failed(format!("cannot decommission node {}: {why}", joined(leaving, ",")));
    if status.brokers.iter().all(|(id, state)| leaving.contains(id) || *state >= balancing::State::Leaving) {
        return Err(refused("no broker would remain"));
    }
    if !snapshot.voters().any(|id| leaving.contains(&id)) {
        return Ok(());
    }

    if let Some(risk) = snapshot.risk_of_retiring(leaving) {
        return Err(refused(&risk.to_string()).hint("start or add a controller first"));
    }
    let address = client.bootstrap_connection()?.address().clone();
    if client.hello(&address)?.finalized.get("kraft.version").is_none_or(|level| *level == 0) {
        return Err(refused("the voters are static")
            .hint("with all controllers running: ringlog kafka-features upgrade --feature kraft.version=1"));
    }
    Ok(())
}

fn throttle(text: &str) -> Result<Throttle, &'static str> {
    match client::units::plain("bytes", text.trim_end_matches("/s")).parse() {
        _ if text == "none" => Ok(Throttle(None)),
        Ok(rate @ 1..) => Ok(Throttle(Some(rate))),
        _ => Err("expected a positive number of bytes per second, as in 50MB or 64MiB, or `none`"),
    }
}
