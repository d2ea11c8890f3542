//! Seeded runs that combine all faults. `support` checks safety at each step. This file checks liveness after the
//! faults have ended.
//!
//! `RINGLOG_RAFT_SEEDS=0..10000` runs those seeds instead of the default ones.

use std::collections::BTreeSet;

use crate::support::*;

const DEFAULT_SEEDS: &str = "0..33";
const STEP_COUNT: usize = 200;
const MUST_REACH: [&str; 6] = [
    "a log was cut",
    "a snapshot was fetched",
    "a voter lost its disk",
    "a voter was added",
    "a voter was removed",
    "unflushed records were lost",
];

#[test]
fn committed_records_survive_every_fault() {
    let seeds = std::env::var("RINGLOG_RAFT_SEEDS").unwrap_or(DEFAULT_SEEDS.into());
    let (first, end) = seeds.split_once("..").expect("RINGLOG_RAFT_SEEDS=FIRST..END");
    let (mut reached, mut failed) = (BTreeSet::new(), Vec::new());
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        match std::panic::catch_unwind(|| simulate(seed).reached) {
            Ok(states) => reached.extend(states),
            Err(_) => failed.push(seed),
        }
        if failed.len() == 3 {
            break;
        }
    }
    assert!(failed.is_empty(), "seeds {failed:?} failed");
    assert!(seeds != DEFAULT_SEEDS || reached == MUST_REACH.into(), "the runs reached only {reached:?}");
}

#[test]
fn seeds_that_removed_a_voter_while_another_had_no_record() {
    [34, 196, 202].into_iter().for_each(|seed| drop(simulate(seed)));
}

#[test]
fn a_seed_repeats_its_run() {
    let (first, second) = (simulate(1), simulate(1));
    assert!(first.sent.iter().map(|it| &it.request).eq(second.sent.iter().map(|it| &it.request)));
}

struct Run {
    cluster: Cluster,
    /// The highest id. That node has no listeners, so it is always an observer.
    broker: i32,
    /// In such a run the operator keeps at least three voters, so that a majority survives.
    loses_a_disk: bool,
    lost_disk: Option<ReplicaKey>,
}

fn simulate(seed: u64) -> Cluster {
    let (voter_count, kraft_version) = ([1, 3, 5][seed as usize % 3], i16::from(seed % 4 != 3));
    let mut cluster = Cluster::formatted(kraft_version, voter_count, 2);
    cluster.random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let broker = voter_count + 2;
    for (id, (config, _)) in &mut cluster.down {
        config.fetch_bytes_max = cluster.random.pick(&[100, 400, 1 << 20]);
        config.auto_join = cluster.random.below(4) == 0;
        config.timeouts.retry_backoff_ms = 100;
        if *id == broker {
            config.endpoints = Endpoints::default();
        }
    }
    cluster.heal();
    let mut run = Run { cluster, broker, loses_a_disk: voter_count > 1 && seed % 4 == 1, lost_disk: None };
    for _ in 0..STEP_COUNT {
        run.step();
    }
    check_progress(&mut run.cluster);
    run.cluster
}

fn check_progress(cluster: &mut Cluster) {
    let healed = ReplyTo(cluster.next_serial());
    cluster.heal();
    // By then, all messages that the faults delayed have arrived, and all timeouts that they started have expired.
    cluster.run(8000);
    let leader = cluster.settle();
    let end_offset = cluster.append(leader).unwrap();
    assert_eq!(cluster.settle(), leader);
    for node in cluster.nodes.values() {
        assert!(node.committed >= end_offset && node.values == cluster.truth.values);
        assert_eq!((node.quorum.voters(), &node.alarms[..]), (cluster[leader].quorum.voters(), &[][..]));
    }
    cluster.until(|it| it.pending_requests.range(..healed).next().is_none());
    for reply in cluster.replies.values().filter(|reply| error_in(reply) == ErrorCode::None) {
        let is_add = matches!(reply.response(), Response::AddRaftVoter(_));
        cluster.reached.insert(if is_add { "a voter was added" } else { "a voter was removed" });
    }
}

impl Run {
    fn step(&mut self) {
        let cluster = &mut self.cluster;
        let pause_ms = cluster.random.pick(&[1, 5, 20, 60, 200, 1200]);
        cluster.run(pause_ms);
        let [any, other] = [(); 2].map(|()| 1 + cluster.random.below(self.broker as u64) as i32);
        // Faults matter most on a leader, including one that has committed nothing yet or is already deposed.
        let leaders: Vec<i32> =
            cluster.nodes.keys().copied().filter(|id| cluster[*id].quorum.state() == State::Leader).collect();
        let id = if leaders.is_empty() || cluster.random.below(2) == 0 { any } else { cluster.random.pick(&leaders) };
        if cluster.down.contains_key(&id) {
            return cluster.start(id);
        }
        match cluster.random.below(40) {
            0..14 => leaders.iter().for_each(|id| drop(cluster.append(*id))),
            14..19 => leaders.iter().for_each(|id| self.change_voters(*id, other)),
            19..22 => self.crash(id),
            22 if other == 1 => {
                cluster.nodes.keys().copied().collect::<Vec<_>>().into_iter().for_each(|id| self.crash(id))
            }
            22 | 23 => self.wipe(any),
            24 => cluster.isolate(id),
            25 => drop(cluster.cuts.insert((id, other))),
            26 => drop(cluster.cuts.insert((other, id))),
            27 => drop(cluster.stalls.insert(id, |op| *op == DiskOp::Flush)),
            28 => cluster.on(id, |node, now| node.quorum.resign(now)),
            29 => drop(cluster.on(id, Node::take_snapshot)),
            30 | 31 => drop(cluster.on(id, Node::compact)),
            32..36 => {
                cluster.loss_percent = cluster.random.pick(&[0, 0, 2, 15]);
                cluster.delay_ms_max = cluster.random.pick(&[3, 30, 300, 2500]);
                cluster.disk_ms_max = cluster.random.pick(&[3, 30, 400]);
            }
            _ => {
                cluster.cuts.clear();
                cluster.stalls.clear();
            }
        }
    }

    /// The outstanding operation may have been executed. None, some or all of the unflushed batches survive.
    fn crash(&mut self, id: i32) {
        let cluster = &mut self.cluster;
        let op = cluster[id].op.clone().filter(|_| cluster.random.below(2) == 0);
        let surviving_count = cluster.random.pick(&[0, 0, 1, 1000]);
        let (_, files) = cluster.kill(id);
        if let Some(op) = op {
            files.run(op);
        }
        let end_offset = files.end_offset();
        files.cut_power(surviving_count);
        if files.end_offset() < end_offset {
            cluster.reached.insert("unflushed records were lost");
        }
        if cluster.random.below(3) > 0 {
            cluster.start(id);
        }
    }

    fn wipe(&mut self, id: i32) {
        let Some(node) = self.cluster.nodes.get(&id) else { return };
        if id != self.broker {
            if !self.loses_a_disk || self.lost_disk.is_some() || !node.quorum.voters().contains(node.config.local) {
                return;
            }

            // A voter without records may have been reformatted, so it counts as another lost disk.
            let running = self.cluster.nodes.values().map(|it| (&it.config, &it.files));
            let disks = running.chain(self.cluster.down.values().map(|(config, files)| (config, files)));
            let others = disks.filter(|(it, _)| it.local.id != id && node.quorum.voters().contains(it.local));
            if 2 * others.filter(|(_, files)| files.durable_end().offset > 0).count()
                <= node.quorum.voters().iter().len()
            {
                return;
            }

            self.lost_disk = Some(node.config.local);
            self.cluster.reached.insert("a voter lost its disk");
        }
        self.cluster.wipe(id);
    }

    fn change_voters(&mut self, leader: i32, id: i32) {
        let cluster = &mut self.cluster;
        let voters = cluster[leader].quorum.voters();
        let request = match (voters.by_id(id), cluster.nodes.get(&id)) {
            _ if id == self.broker => {
                return cluster.on(leader, |node, now| _ = node.quorum.upgrade_kraft_version(now));
            }
            (Some(voter), _) if !self.loses_a_disk || voters.iter().len() > 3 || self.lost_disk == Some(voter.key) => {
                remove_voter(voter.key)
            }
            (None, Some(node)) => add_voter(node.config.local),
            _ => return,
        };
        cluster.submit(leader, &request);
    }
}
