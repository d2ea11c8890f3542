//! Share group `g` on the two partitions of topic `t`, and its members' requests. Membership plays no part in the data
//! path.

use crate::calls::{Calls, encoded};
pub(super) use crate::transactions::rig::{ApiResult, result_of};
use crate::transactions::rig::{Rig, each_rig_with};
use broker::ConnId;
use broker::config::resource::ResourceType;
use broker::counters::ShareCounters;
use broker::metadata::record;
use broker::testing::records;
pub(super) use protocol::ErrorCode;
use protocol::batch::iter_batches;
use protocol::client::Api;
use protocol::messages::*;
use protocol::{Records, Uuid};

pub(super) const GAP: i8 = 0;
pub(super) const ACCEPT: i8 = 1;
pub(super) const RELEASE: i8 = 2;
pub(super) const REJECT: i8 = 3;
pub(super) const RENEW: i8 = 4;
pub(super) const LOCK_MS: u64 = 30_000;
pub(super) const WAIT_MS: u64 = 200;

/// First offset, last offset and delivery count.
pub(super) type Acquired = (i64, i64, i16);
/// First offset, last offset and types.
pub(super) type Ack<'a> = (i64, i64, &'a [i8]);
/// A request in flight.
pub(super) type Sent = (ConnId, u64);
pub(super) type Fetch = ShareFetchRequest<'static>;

pub(super) struct Queue<'a> {
    pub(super) rig: &'a mut Rig,
    pub(super) topic: Uuid,
    members: usize,
    state_epoch: i32,
}

#[derive(Clone)]
pub(super) struct Member {
    pub(super) id: String,
    pub(super) conn: ConnId,
    pub(super) epoch: i32,
}

pub(super) fn each_queue(test: impl Fn(&mut Queue<'_>)) {
    each_queue_with(&[], test);
}

pub(super) fn each_queue_with(statics: &[(&str, &str)], test: impl Fn(&mut Queue<'_>)) {
    each_rig_with(&[statics, &[("share.coordinator.state.topic.num.partitions", "2")]].concat(), |rig| {
        let topic = rig.topic_id("t");
        let coordinator_keys = vec![format!("g:{topic}:0").into()];
        rig.ask(6, &FindCoordinatorRequest { key_type: 2, coordinator_keys, ..Default::default() });

        let mut queue = Queue { rig, topic, members: 0, state_epoch: 0 };
        queue.reset(0);
        test(&mut queue);
    });
}

impl Queue<'_> {
    /// Sets both start offsets, as the group coordinator does.
    pub(super) fn reset(&mut self, start_offset: i64) {
        use initialize_share_group_state::{InitializeStateData, PartitionData};
        self.state_epoch += 1;
        let partitions =
            [0, 1].map(|partition| PartitionData { partition, state_epoch: self.state_epoch, start_offset });
        let topics = vec![InitializeStateData { topic_id: self.topic, partitions: partitions.into() }];
        let response = self.rig.ask(0, &InitializeShareGroupStateRequest { group_id: "g".into(), topics });
        response.results[0].partitions.iter().for_each(|it| result_of(it.error_code).unwrap());
    }

    /// Deletes the first partition's state and initializes it in the same epoch, as a new group of the same name does.
    pub(super) fn recreate(&mut self) {
        use delete_share_group_state::{DeleteStateData, PartitionData};
        let topics = vec![DeleteStateData { topic_id: self.topic, partitions: vec![PartitionData { partition: 0 }] }];
        self.rig.ask(0, &DeleteShareGroupStateRequest { group_id: "g".into(), topics });
        self.state_epoch -= 1;
        self.reset(0);
    }

    /// The start offset and the delivery complete count that the share coordinator has.
    pub(super) fn stored(&mut self, partition: i32) -> (i64, i32) {
        use read_share_group_state_summary::{PartitionData, ReadStateSummaryData};
        let partitions = vec![PartitionData { partition, leader_epoch: -1 }];
        let topics = vec![ReadStateSummaryData { topic_id: self.topic, partitions }];
        let response = self.rig.ask(1, &ReadShareGroupStateSummaryRequest { group_id: "g".into(), topics });
        let state = &response.results[0].partitions[0];
        (state.start_offset, state.delivery_complete_count)
    }

    pub(super) fn set(&mut self, key: &str, value: &str) {
        self.rig.world.change(&[record::config(ResourceType::Group, "g", key, Some(value))]);
    }

    pub(super) fn count(&self, of: fn(ShareCounters) -> u64) -> u64 {
        self.rig.world.brokers.iter().map(|broker| of(broker.share_counters())).sum()
    }

    /// Appends batches of these sizes.
    pub(super) fn produce(&mut self, partition: i32, sizes: &[usize]) {
        sizes.iter().for_each(|size| self.produce_values(partition, &vec!["value"; *size]));
    }

    pub(super) fn produce_values(&mut self, partition: i32, values: &[&str]) {
        let seq = self.rig.send_batch(12, None, partition, &records(self.rig.world.now.wall_ms, values));
        self.rig.produced(12, seq).unwrap().unwrap();
    }

    pub(super) fn members<const N: usize>(&mut self) -> [Member; N] {
        std::array::from_fn(|_| {
            self.members += 1;
            let conn = self.rig.world.connect(self.members % self.rig.world.brokers.len());
            Member { id: format!("member-{}", self.members), conn, epoch: 0 }
        })
    }

    /// Appends one batch of `count` records to partition 0, which a new member acquires.
    pub(super) fn member_holding(&mut self, count: i32) -> Member {
        let [mut member] = self.members();
        self.produce(0, &[count as usize]);
        self.fetch(&mut member, count);
        member
    }

    /// Sends a ShareFetch for both partitions, for up to 500 records unless `adjust` changes that.
    pub(super) fn send_fetch(&mut self, member: &mut Member, adjust: impl FnOnce(&mut Fetch)) -> Sent {
        let partitions =
            [0, 1].map(|partition_index| share_fetch::FetchPartition { partition_index, ..Default::default() });
        let mut request = Fetch {
            group_id: Some("g".into()),
            member_id: Some(member.id.clone().into()),
            share_session_epoch: member.epoch,
            max_wait_ms: WAIT_MS as i32,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records: 500,
            batch_size: 500,
            topics: vec![share_fetch::FetchTopic { topic_id: self.topic, partitions: partitions.into() }],
            ..Default::default()
        };
        adjust(&mut request);
        self.send(member, &request)
    }

    pub(super) fn fetch_with(
        &mut self,
        member: &mut Member,
        adjust: impl FnOnce(&mut Fetch),
    ) -> ShareFetchResponse<'static> {
        let sent = self.send_fetch(member, adjust);
        if self.response::<Fetch>(sent).is_none() {
            self.rig.world.advance(WAIT_MS);
        }
        self.response::<Fetch>(sent).unwrap()
    }

    /// Fetches, and returns the records acquired in partition 0.
    pub(super) fn fetch(&mut self, member: &mut Member, max_records: i32) -> Vec<Acquired> {
        acquired(&self.fetch_with(member, |it| it.max_records = max_records), 0)
    }

    /// The same for a fetch that may still wait.
    pub(super) fn fetched(&mut self, sent: Sent) -> Option<Vec<Acquired>> {
        Some(acquired(&self.response::<Fetch>(sent)?, 0))
    }

    pub(super) fn send_acks(&mut self, member: &mut Member, partition_index: i32, acks: &[Ack<'_>]) -> Sent {
        use share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
        let batches = acks.iter().map(|it| AcknowledgementBatch {
            first_offset: it.0,
            last_offset: it.1,
            acknowledge_types: it.2.into(),
        });
        let partitions = vec![AcknowledgePartition { partition_index, acknowledgement_batches: batches.collect() }];
        let request = ShareAcknowledgeRequest {
            group_id: Some("g".into()),
            member_id: Some(member.id.clone().into()),
            share_session_epoch: member.epoch,
            is_renew_ack: acks.iter().any(|it| it.2.contains(&RENEW)),
            topics: vec![AcknowledgeTopic { topic_id: self.topic, partitions }],
        };
        self.send(member, &request)
    }

    pub(super) fn acknowledged(&mut self, sent: Sent) -> Option<ApiResult> {
        let response = self.response::<ShareAcknowledgeRequest<'_>>(sent)?;
        Some(result_of(response.responses.first().map_or(response.error_code, |topic| topic.partitions[0].error_code)))
    }

    /// Acknowledges records of partition 0.
    pub(super) fn ack(&mut self, member: &mut Member, acks: &[Ack<'_>]) -> ApiResult {
        let sent = self.send_acks(member, 0, acks);
        self.acknowledged(sent).unwrap()
    }

    pub(super) fn close(&mut self, member: &mut Member) {
        member.epoch = -1;
        self.ack(member, &[]).unwrap();
    }

    /// `None` while the request waits.
    pub(super) fn response<Q: Api>(&mut self, (conn, seq): Sent) -> Option<Q::Response<'static>> {
        self.rig.world.run();
        self.rig.world.response::<Q>(conn, 2, seq)
    }

    fn send<Q: Api>(&mut self, member: &mut Member, request: &Q) -> Sent {
        member.epoch += 1;
        (member.conn, self.rig.world.send(member.conn, encoded(2, request)))
    }
}

/// Adds an acknowledgement for partition 0 to a fetch.
pub(super) fn piggyback(first_offset: i64, last_offset: i64, kind: i8) -> impl FnOnce(&mut Fetch) {
    let batch = share_fetch::AcknowledgementBatch { first_offset, last_offset, acknowledge_types: vec![kind] };
    |request| request.topics[0].partitions[0].acknowledgement_batches.push(batch)
}

/// Returns the acquired ranges, and checks that the response has exactly the batches with those offsets, in order.
pub(super) fn acquired(response: &ShareFetchResponse<'_>, partition: i32) -> Vec<Acquired> {
    result_of(response.error_code).unwrap();
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let Some(data) = partitions.find(|it| it.partition_index == partition) else { return Vec::new() };
    let Records::Bytes(bytes) = data.records else { panic!("the records are null") };

    let batches =
        Vec::from_iter(iter_batches(bytes).map(|it| it.map(|it| it.base_offset()..it.next_offset()).unwrap()));
    let offsets = Vec::from_iter(data.acquired_records.iter().flat_map(|it| it.first_offset..=it.last_offset));
    let mut needed =
        Vec::from_iter(offsets.iter().map(|offset| batches.iter().find(|it| it.contains(offset)).unwrap().clone()));
    needed.dedup();
    assert!(offsets.is_sorted_by(|a, b| a < b) && batches == needed, "{batches:?} for {:?}", data.acquired_records);
    data.acquired_records.iter().map(|it| (it.first_offset, it.last_offset, it.delivery_count)).collect()
}
