//! One machine of the cluster, and the supervisor that starts its process again whenever it has ended.

use super::dns::Dns;
use super::plan::{Feature, Links, Plan, pick};
use super::truth::{Checked, ensure};
use crate::cluster::process::{DATA, NEVER, Phase, Process, Setup};
use broker::PartitionKey;
use broker::metadata::MetadataImage;
use broker::partition::ReplicaState;
use engine::io::sim::{Rng, SimWorld};
use engine::time::Mono;
use protocol::Uuid;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use transport_quic::congestion::Congestion;

/// All files of a disk.
pub(super) type Backup = Vec<(PathBuf, Vec<u8>)>;

pub(super) struct Node {
    pub(super) id: i32,
    pub(super) machine: SimWorld,
    pub(super) dns: Rc<Dns>,
    pub(super) process: Option<Process>,
    /// The ids of its data folders.
    pub(super) directories: Vec<Uuid>,
    /// No process starts before.
    pub(super) down_until: Mono,
    pub(super) paused_until: Mono,
    /// Faults of its disk that are under way.
    pub(super) disk_faults: u32,
    /// This process has met one, and may give up.
    pub(super) is_troubled: bool,
    /// Its disk has had one, or rot, so that a replica may be out of service.
    pub(super) may_be_damaged: bool,
    /// It has lost committed records and has not caught up yet. It may still be listed as eligible, but must not be in an ISR.
    pub(super) has_lost_data: bool,
    /// Since they were last counted.
    pub(super) turns: u64,
    pub(super) crashes: u64,
    pub(super) starts: u64,
    pub(super) setup: Setup,
    reshards: bool,
    links: Links,
    rng: Rng,
}

impl Node {
    pub(super) fn new(plan: &Plan, id: i32, machine: SimWorld, addresses: &[IpAddr]) -> Node {
        let mut rng = plan.rng(&format!("node {id}"));
        let latency_ns = pick(&mut rng, &[20_000..200_000, 100_000..2_000_000, 500_000..8_000_000]);
        machine.faults(|faults| faults.disk_latency_ns = latency_ns);
        let mut node = Node {
            id,
            machine,
            dns: Rc::default(),
            process: None,
            directories: Vec::new(),
            down_until: Mono(0).plus_millis(rng.below(2) * rng.below(1_000)),
            paused_until: Mono(0),
            disk_faults: 0,
            is_troubled: false,
            may_be_damaged: false,
            has_lost_data: false,
            turns: 0,
            crashes: 0,
            starts: 0,
            setup: Setup { shards: pick(&mut rng, &[1, 1, 2, 3]), ..plan.setup(id, addresses) },
            reshards: plan.has(Feature::Resharding),
            links: plan.links,
            rng,
        };
        node.wipe();
        node
    }

    /// Lets the process act, start or end; false if there was nothing to do.
    pub(super) fn step(&mut self, now: Mono) -> Checked<bool> {
        let Some(process) = &mut self.process else {
            if now >= self.down_until {
                self.start();
            }
            return Ok(self.process.is_some());
        };
        if !process.lives(&self.machine) {
            tracing::info!("ended by {:?}", self.machine.last_end());
            self.crashes += 1;
        } else if process.phase() == Phase::Ended {
            tracing::info!("ended by itself: {:?}", process.failure());
            if let Some(reason) = process.failure() {
                ensure!(self.is_troubled, "gave up: node {}: {reason}", self.id);
                self.down_until = self.down_until.max(now.plus_millis(500));
            }
            self.machine.kill();
        } else {
            let ran = now >= self.paused_until && process.step(&self.machine);
            self.turns += u64::from(ran);
            return Ok(ran);
        }
        self.process = None;
        Ok(true)
    }

    fn start(&mut self) {
        self.starts += 1;
        if self.reshards {
            self.setup.shards = pick(&mut self.rng, &[1, 2, 3]);
        }
        let has_quic = self.links == Links::Quic || (self.links == Links::Changing && self.rng.coin());
        self.setup.quic = has_quic.then_some(Congestion::Rate);
        self.setup.broker.cluster.iter_mut().for_each(|cluster| cluster.has_quic_links = has_quic);
        tracing::info!(has_quic, "starts with {} shards", self.setup.shards);
        self.is_troubled = self.disk_faults > 0;
        let process = Process::start(&self.machine, &self.setup, Rng::new(self.rng.next_u64()));
        self.process.insert(process).resolver = Some(Rc::clone(&self.dns).resolver());
    }

    /// When it acts although nothing happens in the world.
    pub(super) fn due(&self, now: Mono) -> Mono {
        Some(if self.process.is_some() { self.paused_until } else { self.down_until })
            .filter(|at| *at > now)
            .unwrap_or(NEVER)
    }

    /// The newest metadata that it acts on.
    pub(super) fn image(&self) -> Option<&Arc<MetadataImage>> {
        Some(self.process.as_ref()?.brokers().next().filter(|broker| broker.is_ready())?.image())
    }

    /// The version of the metadata that all its shards act on.
    pub(super) fn version(&self) -> i64 {
        self.process.iter().flat_map(Process::brokers).map(|broker| broker.image().version()).min().unwrap_or(-1)
    }

    pub(super) fn lacks_start(&self, key: PartitionKey) -> bool {
        self.process.iter().flat_map(Process::brokers).any(|broker| broker.missing_start(&key).is_some())
    }

    pub(super) fn replica(&self, key: PartitionKey) -> Option<ReplicaState> {
        self.process.as_ref()?.brokers().find_map(|broker| broker.replica_state(&key))
    }

    /// What `ringlog region status` would get from it.
    pub(super) fn region_reports(&self) -> Vec<protocol::region::Report> {
        self.process.iter().flat_map(Process::brokers).flat_map(|broker| broker.region_reports()).collect()
    }

    pub(super) fn note_data_loss(&mut self) {
        (self.has_lost_data, self.may_be_damaged) = (true, true);
    }

    /// Deletes all files. The directory ids stay.
    pub(super) fn erase(&self) {
        let folders = &DATA[..self.setup.folders];
        self.restore(&folders.iter().map(|folder| (Path::new(folder).join(".keep"), Vec::new())).collect());
    }

    /// Gives it an empty disk.
    pub(super) fn wipe(&mut self) {
        self.erase();
        let folders = &DATA[..self.setup.folders];
        self.directories =
            folders.iter().map(|_| Uuid(((1 << 64) | u128::from(self.rng.next_u64())).to_be_bytes())).collect();
        self.setup.broker.cluster.iter_mut().for_each(|cluster| cluster.directory_ids.clone_from(&self.directories));
    }

    pub(super) fn cluster_settings(&mut self) -> Checked<&mut broker::settings::ClusterSettings> {
        Ok(self.setup.broker.cluster.as_mut().ok_or("a node has no cluster")?)
    }

    pub(super) fn back_up(&self) -> Backup {
        let read = |(path, _)| self.machine.read_file(&path).ok().map(|bytes| (path, bytes));
        self.machine.fs_list().into_iter().filter_map(read).collect()
    }

    pub(super) fn restore(&self, backup: &Backup) {
        assert!(self.process.is_none(), "a disk is replaced while no process runs");
        self.machine.wipe();
        for (path, bytes) in backup {
            #[expect(clippy::expect_used, reason = "the disk is empty and works")]
            self.machine.write_file(path, bytes).expect("an empty disk takes a file");
        }
    }
}
