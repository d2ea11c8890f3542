//! One machine of the cluster, and the supervisor that restarts its process whenever it ends.

use crate::bucket::SimBucket;
use crate::bucket::service::ServiceHost;
use crate::checks::{Checked, Violation, ensure};
use crate::cluster::process::{DATA, NEVER, Phase, Process, Setup};
use crate::net::dns::Dns;
use crate::plan::{Feature, Links, Plan, pick};
use broker::PartitionKey;
use broker::internal::SegmentInfo;
use broker::metadata::MetadataImage;
use broker::partition::ReplicaState;
use engine::io::sim::{End, Rng, SimWorld};
use engine::time::Mono;
use protocol::Uuid;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use transport_quic::congestion::Congestion;

/// All files of a disk.
pub(crate) type Backup = Vec<(PathBuf, Vec<u8>)>;

/// How a process ended, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ended {
    Cleanly,
    Failed,
    Killed,
    PowerCut,
}

/// What a step of a node did.
pub(crate) enum Step {
    Idle,
    Ran,
    Ended(Ended),
}

pub(crate) struct Node {
    pub(crate) id: i32,
    /// Its id in the bucket and the trace. It equals `id` unless the node belongs to a second cluster.
    pub(crate) host_id: i32,
    pub(crate) machine: SimWorld,
    pub(crate) dns: Rc<Dns>,
    pub(crate) process: Option<Process>,
    /// The ids of its log directories.
    pub(crate) directories: Vec<Uuid>,
    /// No process starts before this time.
    pub(crate) down_until: Mono,
    pub(crate) paused_until: Mono,
    /// The number of active disk faults.
    pub(crate) disk_faults: u32,
    /// The current process has met a disk fault, and may exit with an error.
    pub(crate) has_met_disk_fault: bool,
    /// Its disk has had a fault or bit rot, so a replica may be out of service.
    pub(crate) may_be_damaged: bool,
    /// It has lost committed records and has not caught up yet. It may still be listed as eligible, but must not be in
    /// an ISR.
    pub(crate) has_lost_data: bool,
    /// The turns that its processes have taken.
    pub(crate) turns: u64,
    /// The last process that started has served clients.
    pub(crate) has_served: bool,
    pub(crate) starts: u64,
    pub(crate) setup: Setup,
    /// `None` unless the plan needs one.
    bucket: Option<Rc<SimBucket>>,
    reshards: bool,
    links: Links,
    rng: Rng,
}

impl Node {
    pub(crate) fn new(plan: &Plan, id: i32, machine: SimWorld, addresses: &[IpAddr], bucket: &Rc<SimBucket>) -> Node {
        let mut rng = plan.rng(&format!("node {id}"));
        let slowest_ns = if plan.is_single() { 1_000_000..20_000_000 } else { 500_000..8_000_000 };
        let latency_ns = pick(&mut rng, &[20_000..200_000, 100_000..2_000_000, slowest_ns]);
        machine.faults(|faults| faults.disk_latency_ns = latency_ns);
        let mut node = Node {
            id,
            host_id: id,
            machine,
            dns: Rc::default(),
            process: None,
            directories: Vec::new(),
            down_until: Mono(0).plus_millis(rng.below(2) * rng.below(1_000)),
            paused_until: Mono(0),
            disk_faults: 0,
            has_met_disk_fault: false,
            may_be_damaged: false,
            has_lost_data: false,
            turns: 0,
            has_served: false,
            starts: 0,
            setup: Setup { shards: plan.shards.unwrap_or(pick(&mut rng, &[1, 1, 2, 3])), ..plan.setup(id, addresses) },
            bucket: plan.has_bucket().then(|| Rc::clone(bucket)),
            reshards: plan.has(Feature::Resharding),
            links: plan.links,
            rng,
        };
        node.wipe();
        node
    }

    /// Starts the process, gives it a turn, or discards it if it has ended.
    pub(crate) fn step(&mut self, now: Mono) -> Checked<Step> {
        let Some(process) = &mut self.process else {
            if now >= self.down_until {
                self.start();
            }
            return Ok(if self.process.is_some() { Step::Ran } else { Step::Idle });
        };
        let ended = if !process.is_alive(&self.machine) {
            tracing::info!("ended by {:?}", self.machine.last_end());
            if self.machine.last_end() == Some(End::PowerCut) { Ended::PowerCut } else { Ended::Killed }
        } else if process.phase() == Phase::Ended {
            tracing::info!("ended by itself: {:?}", process.failure());
            if let Some(reason) = process.failure() {
                let violation = if self.has_served { Violation::Stop } else { Violation::NoStart };
                ensure!(self.has_met_disk_fault, violation(format!("node {}: {reason}", self.id)));
                self.down_until = self.down_until.max(now.plus_millis(500));
            }
            self.machine.kill();
            if process.failure().is_some() { Ended::Failed } else { Ended::Cleanly }
        } else {
            let ran = now >= self.paused_until && process.step(&self.machine);
            self.turns += u64::from(ran);
            self.has_served |= process.phase() == Phase::Serving;
            return Ok(if ran { Step::Ran } else { Step::Idle });
        };
        self.process = None;
        Ok(Step::Ended(ended))
    }

    /// The next step discards its process.
    pub(crate) fn is_ending(&self) -> bool {
        self.process.as_ref().is_some_and(|process| !process.is_alive(&self.machine) || process.phase() == Phase::Ended)
    }

    pub(crate) fn request_stop(&mut self) {
        self.process.iter_mut().for_each(Process::request_stop);
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.process
            .as_ref()
            .is_some_and(|process| process.phase() == Phase::Serving && process.is_alive(&self.machine))
    }

    fn start(&mut self) {
        self.starts += 1;
        self.has_served = false;
        if self.reshards {
            self.setup.shards = pick(&mut self.rng, &[1, 2, 3]);
        }
        let has_quic = self.links == Links::Quic || (self.links == Links::Changing && self.rng.coin());
        if let Some(cluster) = &mut self.setup.broker.cluster {
            (cluster.has_quic_links, self.setup.quic) = (has_quic, has_quic.then_some(Congestion::Rate));
        }
        tracing::info!(has_quic, "starts with {} shards", self.setup.shards);
        self.has_met_disk_fault = self.disk_faults > 0;
        let mut process = Process::start(&self.machine, &self.setup, Rng::new(self.rng.next_u64()));
        process.tiering =
            self.bucket.as_ref().map(|bucket| ServiceHost::new(bucket, self.host_id, Rng::new(self.rng.next_u64())));
        self.process.insert(process).resolver = Some(Rc::clone(&self.dns).resolver());
    }

    /// The next time at which it must run even without an I/O event.
    pub(crate) fn due(&self, now: Mono) -> Mono {
        let due = match &self.process {
            None => self.down_until,
            Some(_) if self.paused_until > now => self.paused_until,
            Some(process) => process.tiering.as_ref().map_or(NEVER, ServiceHost::due),
        };
        if due > now { due } else { NEVER }
    }

    /// The newest metadata that it acts on.
    pub(crate) fn image(&self) -> Option<&Arc<MetadataImage>> {
        Some(self.process.as_ref()?.brokers().find(|broker| broker.is_ready())?.image())
    }

    /// The lowest metadata version among its shards.
    pub(crate) fn version(&self) -> i64 {
        self.process.iter().flat_map(Process::brokers).map(|broker| broker.image().end_offset()).min().unwrap_or(-1)
    }

    pub(crate) fn lacks_start(&self, key: PartitionKey) -> bool {
        self.process.iter().flat_map(Process::brokers).any(|broker| broker.missing_start(&key).is_some())
    }

    pub(crate) fn is_compacting(&self) -> bool {
        self.process.iter().flat_map(Process::brokers).any(|broker| broker.store().logs.is_compacting())
    }

    pub(crate) fn has_loaded_group(&self, group: &str) -> bool {
        self.process.iter().flat_map(Process::brokers).any(|broker| broker.has_loaded_group(group))
    }

    pub(crate) fn replica(&self, key: PartitionKey) -> Option<ReplicaState> {
        self.process.as_ref()?.brokers().find_map(|broker| broker.replica_state(&key))
    }

    /// The first offset on its disk. [`Node::replica`] has the start of the whole log.
    pub(crate) fn local_start(&self, key: PartitionKey) -> Option<i64> {
        self.process.as_ref()?.brokers().find_map(|broker| broker.local_log_start(&key))
    }

    /// The replica's segments, oldest first; empty if it has no replica.
    pub(crate) fn segments(&self, key: PartitionKey) -> Vec<SegmentInfo> {
        self.process.iter().flat_map(Process::brokers).flat_map(|broker| broker.local_segments(&key)).collect()
    }

    /// What `ringlog region status` would get from it.
    pub(crate) fn region_reports(&self) -> Vec<protocol::region::Report> {
        self.process.iter().flat_map(Process::brokers).flat_map(|broker| broker.region_reports()).collect()
    }

    pub(crate) fn record_data_loss(&mut self) {
        (self.has_lost_data, self.may_be_damaged) = (true, true);
    }

    /// Deletes all files. The directory ids stay.
    pub(crate) fn erase(&self) {
        let dirs = &DATA[..self.setup.folders];
        self.restore(&dirs.iter().map(|dir| (Path::new(dir).join(".keep"), Vec::new())).collect());
    }

    /// Gives it an empty disk.
    pub(crate) fn wipe(&mut self) {
        self.erase();
        let dirs = &DATA[..self.setup.folders];
        self.directories =
            dirs.iter().map(|_| Uuid(((1 << 64) | u128::from(self.rng.next_u64())).to_be_bytes())).collect();
        self.setup.broker.cluster.iter_mut().for_each(|cluster| cluster.directory_ids.clone_from(&self.directories));
    }

    pub(crate) fn cluster_settings(&mut self) -> Checked<&mut broker::settings::ClusterSettings> {
        Ok(self.setup.broker.cluster.as_mut().ok_or("a node has no cluster")?)
    }

    pub(crate) fn back_up(&self) -> Backup {
        let read = |(path, _)| self.machine.read_file(&path).ok().map(|bytes| (path, bytes));
        self.machine.fs_list().into_iter().filter_map(read).collect()
    }

    pub(crate) fn restore(&self, backup: &Backup) {
        assert!(self.process.is_none(), "a disk is replaced while no process runs");
        self.machine.wipe();
        for (path, bytes) in backup {
            #[expect(clippy::expect_used, reason = "the disk is empty and works")]
            self.machine.write_file(path, bytes).expect("an empty disk takes a file");
        }
    }
}
