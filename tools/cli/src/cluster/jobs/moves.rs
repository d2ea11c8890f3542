//! `ringlog cluster moves`, and following and cancelling a job for the other commands.

use super::estimate::Estimate;
use super::report::{move_cells, move_json};
use crate::client::Client;
use crate::cluster::{POLL, joined, with_retries};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json, progress_mode};
use crate::progress::{Progress, bytes, counted};
use crate::table::Table;
use clap::Args;
use client::admin::balancing::{self, Job, Reassignment, Status, Task};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// The interval between the two samples from which a one-off report computes its rate.
const SAMPLE_GAP: Duration = Duration::from_secs(2);

/// `ringlog cluster moves`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct MovesArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Wait until no job runs and no partition moves.
    #[arg(long)]
    wait: bool,
    /// Stop the running job and revert all reassignments in progress, including manual ones.
    #[arg(long, conflicts_with = "wait")]
    cancel: bool,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

/// The latest sample of the cluster's moves.
struct Tracker {
    start: Instant,
    status: Status,
    running: Vec<Reassignment>,
    estimate: Estimate,
}

impl MovesArgs {
    /// Runs the command.
    pub fn run(&self, io: &mut Io<'_>) -> Outcome {
        let client = &mut self.cluster.connect(io)?;
        let mut tracker = Tracker::new(client)?;
        if self.cancel && !tracker.is_idle() {
            balancing::forget_manual_moves(client)?;
            cancel(client, &tracker.status, io)?;
            tracker.sample(client)?;
        } else if self.wait {
            tracker.wait(client, io, Tracker::is_idle)?;
        } else if !tracker.running.is_empty() {
            std::thread::sleep(SAMPLE_GAP);
            tracker.sample(client)?;
        }
        if self.output == Output::Json { print_json(io, &tracker.json()) } else { tracker.print(io) }
    }
}

/// Reports progress until the job has ended; false if it was cancelled.
pub(super) fn follow(client: &mut Client, task: &Task, io: &Io<'_>) -> Result<bool, Failure> {
    let is = |job: &Option<Job>, task: &Task| job.as_ref().is_some_and(|job| job.task == *task);
    let mut tracker = Tracker::new(client)?;
    tracker.wait(client, io, |it| !is(&it.status.job, task) && !is(&it.status.job, &Task::Cancel))?;
    Ok(is(&tracker.status.last_job, task))
}

pub(super) fn cancel(client: &mut Client, status: &Status, io: &mut Io<'_>) -> Outcome {
    // A reassignment that cannot be reverted keeps its throttle.
    let throttle = status.job.as_ref().and_then(|job| job.throttle);
    balancing::submit(client, &Job { task: Task::Cancel, throttle, allows_shared_racks: false })?;
    if status.is_enabled {
        io.notice(
            "the balancer may begin new moves; to stop it: ringlog configs set broker default balancer.enable=false",
        );
    }
    follow(client, &Task::Cancel, io)?;

    let spared = with_retries(client, balancing::reassignments)?;
    if let Some(Reassignment { change, .. }) = spared.first() {
        let count = counted(spared.len() as u64, "reassignment");
        io.notice(format!(
            "still in progress: {count}, such as {}-{}; `ringlog cluster moves --cancel` also reverts manual ones",
            change.topic, change.index
        ));
    }
    Ok(())
}

impl Tracker {
    fn new(client: &mut Client) -> Result<Tracker, Failure> {
        let mut tracker = Tracker {
            start: Instant::now(),
            status: Status::default(),
            running: Vec::new(),
            estimate: Estimate::default(),
        };
        tracker.sample(client)?;
        Ok(tracker)
    }

    fn sample(&mut self, client: &mut Client) -> Outcome {
        self.status = with_retries(client, balancing::status)?;
        self.running = with_retries(client, balancing::reassignments)?;
        if let Some((_, bytes_left)) = self.left() {
            self.estimate.record(self.start.elapsed(), bytes_left);
        }
        Ok(())
    }

    fn wait(&mut self, client: &mut Client, io: &Io<'_>, is_over: impl Fn(&Tracker) -> bool) -> Outcome {
        let progress = Progress::begin(progress_mode(io), "");
        while !is_over(self) {
            let obstacle = self.status.obstacle.as_ref().map(|obstacle| format!("; waiting: {obstacle}"));
            progress.set_message(format!("{}{}", self.line(), obstacle.unwrap_or_default()));
            std::thread::sleep(POLL);
            self.sample(client)?;
        }
        Ok(())
    }

    fn is_idle(&self) -> bool {
        self.status.job.is_none() && self.running.is_empty()
    }

    /// The partitions and bytes left to move. `None` while the controller is planning.
    fn left(&self) -> Option<(usize, u64)> {
        let (count, queued_bytes) = if self.status.job.is_some() { self.status.queued? } else { (0, 0) };
        let bytes_left = self.running.iter().map(|it| it.bytes_left).fold(queued_bytes, u64::saturating_add);
        Some((count.saturating_add(self.running.len()), bytes_left))
    }

    fn line(&self) -> String {
        match self.left() {
            None => "planning".to_owned(),
            Some((0, _)) => "no partition is moving".to_owned(),
            Some((count, left)) => {
                format!("{} and {} left{}", counted(count as u64, "partition"), bytes(left), self.estimate)
            }
        }
    }

    fn print(&self, io: &mut Io<'_>) -> Outcome {
        let Status { job, obstacle, maintenance, is_enabled, .. } = &self.status;
        let rows = [
            ("automatic balancing", if *is_enabled { "on" } else { "off" }.to_owned()),
            ("job", job.as_ref().map_or("none".to_owned(), |job| job.task.to_string())),
            ("throttle", joined(job.iter().filter_map(|job| job.throttle).map(|rate| bytes(rate) + "/s per node"), "")),
            ("in maintenance", joined(maintenance, ",")),
            ("decommissioned", joined(&self.status.decommissioned, ",")),
            ("obstacle", joined(obstacle, "")),
            ("progress", self.line()),
        ];
        for (name, value) in rows.iter().filter(|(_, value)| !value.is_empty()) {
            writeln!(io.out, "{name}: {value}")?;
        }

        if !self.running.is_empty() {
            let mut table = Table::new(&["PARTITION", "FROM", "TO", "COPY", "LEFT"]);
            self.running.iter().for_each(|it| table.row([move_cells(&it.change), vec![bytes(it.bytes_left)]].concat()));
            writeln!(io.out)?;
            table.print(io.out)?;
        }
        Ok(())
    }

    fn json(&self) -> Value {
        let running = self.running.iter().map(|it| {
            let mut row = move_json(&it.change);
            row["bytes_left"] = it.bytes_left.into();
            row
        });
        let (job, (partitions_left, bytes_left)) = (self.status.job.as_ref(), self.left().unzip());
        json!({
            "schema": "ringlog.cluster.moves/v1", "automatic": self.status.is_enabled, "job": job.map(|job| job.task.to_string()),
            "throttle": job.and_then(|job| job.throttle), "obstacle": self.status.obstacle, "maintenance": self.status.maintenance,
            "decommissioned": &self.status.decommissioned, "partitions_left": partitions_left, "bytes_left": bytes_left,
            "seconds_left": self.estimate.seconds_left(), "moves": Value::from_iter(running),
        })
    }
}
