//! `ringlog cluster maintenance`: moves leadership off a broker, and back. The broker keeps replicating, and no replica
//! moves.

use super::jobs::estimate::Estimate;
use super::{POLL, TopicPartition, election, joined, with_retries};
use crate::client::{Client, Cluster, Error, Partition, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json, progress_mode};
use crate::progress::{Progress, bytes, counted};
use clap::{Args, ValueEnum};
use client::admin::{balancing, log_dirs};
use serde_json::json;
use std::collections::HashMap;
use std::time::Instant;

/// `ringlog cluster maintenance`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct MaintenanceArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Enter or leave maintenance.
    #[arg(value_enum)]
    mode: Mode,
    /// The broker's id.
    #[arg(value_name = "NODE_ID")]
    node: i32,
    /// Print how many leaderships would move; change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Return without waiting for the leaderships to move.
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Mode {
    /// Move its leaderships to other in-sync replicas, and give it no new ones, also after a restart.
    On,
    /// Wait until it is in sync, and give its leaderships back.
    Off,
}

impl MaintenanceArgs {
    /// Runs the command.
    pub fn run(&self, io: &mut Io<'_>) -> Outcome {
        let (client, node) = (&mut self.cluster.connect(io)?, self.node);
        let status = balancing::status(client)?;
        let known = Vec::from_iter(status.brokers.iter().map(|(id, _)| *id));
        if !known.contains(&node) && !status.maintenance.contains(&node) {
            return Err(Failure::not_found(format!(
                "the cluster has no broker {node}; it has {}",
                joined(known, ", ")
            )));
        }

        let cluster = client.metadata(Topics::All)?;
        let (moving, unreplicated) = (self.pending(&cluster), select(&cluster, |it| it.replicas == [node]));
        if self.mode == Mode::On {
            self.check_successors(&cluster, &status.maintenance)?;
            if !unreplicated.is_empty() {
                let partitions = counted(unreplicated.len() as u64, "partition");
                io.notice(format!("broker {node} keeps leading {partitions} with replication factor 1"));
            }
        }

        match self.mode {
            _ if self.dry_run => {}
            Mode::On => balancing::begin_maintenance(client, node)?,
            Mode::Off => balancing::end_maintenance(client, node)?,
        }
        let (state, verb) = if self.dry_run {
            ("planned", "would move")
        } else if self.no_wait {
            ("running", "will move")
        } else {
            self.wait(client, &Progress::begin(progress_mode(io), "moving leaderships"))?;
            ("complete", "moved")
        };

        if self.output == Output::Table {
            let (mode, direction) = if self.mode == Mode::On { ("on", "from") } else { ("off", "to") };
            let leaderships = counted(moving.len() as u64, "leadership");
            return Ok(writeln!(io.out, "maintenance {mode}: {leaderships} {verb} {direction} broker {node}")?);
        }
        let names = |all: &[TopicPartition]| Vec::from_iter(all.iter().map(ToString::to_string));
        let document = json!({
            "schema": "ringlog.cluster.maintenance/v1", "node": node, "maintenance": self.mode == Mode::On, "state": state,
            "leaderships": names(&moving), "unreplicated": names(&unreplicated),
        });
        print_json(io, &document)
    }

    fn check_successors(&self, cluster: &Cluster, maintenance: &[i32]) -> Outcome {
        let is_stuck = |it: &Partition| it.isr.iter().all(|id| *id == self.node || maintenance.contains(id));
        match select(cluster, |it| it.leader == Some(self.node) && it.replicas.len() > 1 && is_stuck(it)).first() {
            None => Ok(()),
            Some(partition) => Err(Failure::failed(format!("{partition} has no other in-sync replica that may lead"))
                .hint("wait for its replicas to catch up, or end another broker's maintenance")),
        }
    }

    /// The partitions whose leadership has yet to move.
    fn pending(&self, cluster: &Cluster) -> Vec<TopicPartition> {
        select(cluster, |it| match self.mode {
            Mode::On => it.leader == Some(self.node) && it.replicas.len() > 1,
            Mode::Off => it.leader != Some(self.node) && it.replicas.first() == Some(&self.node),
        })
    }

    fn wait(&self, client: &mut Client, progress: &Progress) -> Outcome {
        let (node, start, mut estimate) = (self.node, Instant::now(), Estimate::default());
        loop {
            if with_retries(client, balancing::status)?.maintenance.contains(&node) != (self.mode == Mode::On) {
                return Err(Failure::failed(format!("cancelled: another command changed the mode of broker {node}")));
            }
            let cluster = with_retries(client, |client| client.metadata(Topics::All))?;
            let pending = self.pending(&cluster);
            let behind =
                select(&cluster, |it| self.mode == Mode::Off && it.replicas.contains(&node) && !it.isr.contains(&node));
            if pending.is_empty() && behind.is_empty() {
                return Ok(());
            }

            if self.mode == Mode::Off && !pending.is_empty() {
                with_retries(client, |client| election::preferred(client, &pending)).map_err(|error| {
                    Failure::from(error)
                        .hint("maintenance is off; the leaderships return with the next preferred leader election")
                })?;
            }
            progress.set_message(if cluster.brokers.iter().all(|broker| broker.id != node) {
                format!("waiting for broker {node} to start")
            } else if !behind.is_empty()
                && let Ok(left) = self.lag_bytes(client, &cluster, &behind)
            {
                estimate.record(start.elapsed(), left);
                format!("{} catching up, {} left{estimate}", counted(behind.len() as u64, "replica"), bytes(left))
            } else {
                format!("{} waiting for a healthy in-sync replica", counted(pending.len() as u64, "leadership"))
            });
            std::thread::sleep(POLL);
        }
    }

    /// How much smaller the broker's replicas of these partitions are than the largest ones.
    fn lag_bytes(&self, client: &mut Client, cluster: &Cluster, behind: &[TopicPartition]) -> Result<u64, Error> {
        let mut sizes: HashMap<TopicPartition, (i64, i64)> = HashMap::new();
        for dir in log_dirs::read(client, &Vec::from_iter(cluster.brokers.iter().map(|it| it.id)), &[])? {
            for replica in dir.replicas {
                let (own, other) = sizes.entry(TopicPartition::new(&replica.topic, replica.partition)).or_default();
                let size = if dir.broker == self.node { own } else { other };
                *size = replica.size_bytes.max(*size);
            }
        }
        let lags = behind.iter().filter_map(|it| sizes.get(it)).map(|(own, other)| (other - own).max(0).unsigned_abs());
        Ok(lags.fold(0, u64::saturating_add))
    }
}

fn select(cluster: &Cluster, wanted: impl Fn(&Partition) -> bool) -> Vec<TopicPartition> {
    let all = cluster.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    all.filter(|(_, it)| wanted(it)).map(|(topic, it)| TopicPartition::new(&topic.name, it.index)).collect()
}
