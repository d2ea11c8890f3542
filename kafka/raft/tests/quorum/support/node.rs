//! One state machine and its files. Its applied state is the list of all record values. The caller provides the
//! network.

use protocol::batch::{BatchView, Limits, iter_batches};

use super::*;

pub(crate) struct Node {
    pub(crate) config: Config,
    pub(crate) quorum: Quorum,
    pub(crate) files: Files,
    /// The outstanding disk operation.
    pub(crate) op: Option<DiskOp>,
    pub(crate) committed: i64,
    pub(crate) values: Vec<Vec<u8>>,
    /// If set, the node does not report what it has applied to the state machine.
    pub(crate) lags: bool,
    pub(crate) alarms: Vec<Alarm>,
    pub(crate) stopped: bool,
}

impl Node {
    pub(crate) fn start(now: Now, config: Config, files: Files) -> Self {
        let quorum = Quorum::new(now, config.clone(), files.recover().unwrap()).unwrap();
        let (committed, values) =
            files.snapshots.last_key_value().map(|(id, bytes)| (id.offset, values_of(bytes))).unwrap_or_default();
        Node { config, quorum, files, op: None, committed, values, lags: false, alarms: Vec::new(), stopped: false }
    }

    pub(crate) fn leads(&self) -> bool {
        self.quorum.leader().leader_id == Some(self.config.local.id)
    }

    /// Returns the next effect, after executing its local part.
    pub(crate) fn poll(&mut self, now: Now) -> Option<Effect> {
        assert!(self.quorum.deadline_ms().is_none_or(|ms| ms > now.mono_ms), "a timer that would spin");
        let effect = self.quorum.poll_effect()?;
        match &effect {
            Effect::Send { request, .. } => self.check_durable(request),
            Effect::Reply(..) => assert_eq!(self.files.state.epoch, self.quorum.leader().epoch, "an unsaved epoch"),
            Effect::Disk(op) => assert_eq!(self.op.replace(op.clone()), None, "two operations are outstanding"),
            Effect::Committed(offset) => {
                assert!(*offset <= self.files.durable_offset, "committed before the flush");
                self.values
                    .extend(self.files.between(self.committed, *offset).iter().flat_map(|it| values_of(&it.bytes)));
                self.committed = *offset;
            }
            Effect::LoadSnapshot(id) => {
                assert!(id.offset > self.committed);
                (self.committed, self.values) = (id.offset, values_of(&self.files.snapshots[id]));
            }
            Effect::Leader(_) => {}
            Effect::Alarm(alarm) => self.alarms.push(alarm.clone()),
            Effect::Stopped => self.stopped = true,
        }
        if matches!(effect, Effect::Committed(_) | Effect::LoadSnapshot(_)) && !self.lags {
            self.quorum.handle_applied(now, self.committed);
        }
        Some(effect)
    }

    /// Returns all effects, completing each disk operation immediately.
    pub(crate) fn drain(&mut self, now: Now) -> Vec<Effect> {
        let mut effects = Vec::new();
        while let Some(effect) = self.poll(now) {
            match effect {
                Effect::Disk(_) => self.finish_op(now),
                effect => effects.push(effect),
            }
        }
        effects
    }

    pub(crate) fn finish_op(&mut self, now: Now) {
        let read = self.files.run(self.op.take().unwrap());
        self.quorum.handle_disk(now, read);
    }

    pub(crate) fn append(&mut self, now: Now, values: &[Vec<u8>]) -> Result<i64, AppendError> {
        self.quorum.append(now, self.quorum.leader().epoch, batch(0, -1, now.wall_ms, values))
    }

    pub(crate) fn take_snapshot(&mut self, now: Now) -> Option<OffsetAndEpoch> {
        let (id, mut bytes) = self.quorum.snapshot_header(self.committed, now.wall_ms)?;
        if !self.files.snapshots.contains_key(&id) {
            let mut offset = BatchView::parse(&bytes).unwrap().0.next_offset();
            for values in self.values.chunks(50) {
                bytes.extend(batch(offset, id.epoch, now.wall_ms, values));
                offset += values.len() as i64;
            }
            bytes.extend(snapshot_footer(offset, id.epoch, now.wall_ms));
            self.quorum.handle_snapshot_written(id, bytes.len() as u64);
            self.files.snapshots.insert(id, bytes);
        }
        Some(id)
    }

    /// Takes a snapshot and deletes the log below it.
    pub(crate) fn compact(&mut self, now: Now) -> Option<OffsetAndEpoch> {
        self.take_snapshot(now).inspect(|id| self.quorum.delete_before(*id))
    }

    /// Checks that everything a request vouches for is durable.
    fn check_durable(&self, request: &Request<'_>) {
        let Files { state, durable_offset, .. } = self.files;
        match request {
            Request::Fetch(fetch) => {
                let partition = &fetch.topics[0].partitions[0];
                assert_eq!((partition.current_leader_epoch, partition.fetch_offset), (state.epoch, durable_offset));
            }
            Request::Vote(vote) if !vote.topics[0].partitions[0].pre_vote => {
                let partition = &vote.topics[0].partitions[0];
                assert_eq!((partition.replica_epoch, partition.last_offset), (state.epoch, durable_offset));
                assert_eq!(state.voted.map(|key| key.id), Some(partition.replica_id));
            }
            Request::BeginQuorumEpoch(_) => assert_eq!(state.leader_id, Some(self.config.local.id)),
            _ => {}
        }
    }
}

pub(crate) fn values_of(batches: &[u8]) -> Vec<Vec<u8>> {
    let mut values = Vec::new();
    for batch in iter_batches(batches).map(Result::unwrap).filter(|batch| !batch.is_control()) {
        values.extend(batch.records(&Limits::default()).unwrap().iter().map(|it| it.unwrap().value.unwrap().to_vec()));
    }
    values
}
