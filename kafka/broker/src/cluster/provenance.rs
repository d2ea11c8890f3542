//! The [`SenderInfo`], or *provenance*: a description of a Ringlog node and its metadata log, which the node sends in a
//! [tagged field](protocol::internal::tags::PROVENANCE) of its requests to the quorum. Kafka and releases up to 0.3
//! neither send nor read it. `membership::sender_checks` acts on it.
//!
//! ```text
//! origin i64 | committed epoch i32 | committed offset i64 | count i8 | that many incarnation ids 16 | address        big-endian
//! ```

use protocol::batch::BatchView;
use protocol::internal::tags;
use protocol::{ApiKey, DecodeError, EncodeError, Reader, Uuid, Writer};
use raft::{OffsetAndEpoch, Request};

/// The maximum number of incarnation ids in a request. A few are enough, because the controller updates a rejected
/// duplicate's incarnation id each time that process restarts and reaches the controller.
pub(crate) const INCARNATION_IDS_MAX: usize = 8;

/// The sender of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SenderInfo {
    /// See [`LogOrigin`].
    pub(crate) origin: Option<u64>,
    /// The end of the log that the sender both has and knows to be committed.
    pub(crate) committed: OffsetAndEpoch,
    /// The incarnation id of the sender, then those of the earlier processes that used its log directory, newest first.
    pub(crate) incarnation_ids: Vec<Uuid>,
    /// The sender's advertised controller listener, if the sender is a controller-only node.
    pub(crate) address: Option<String>,
}

/// The identity of a metadata log. It distinguishes the logs of two clusters that were formatted with the same cluster
/// id and directory ids.
///
/// The identity, or *origin*, is the checksum of the batch at offset 0, which contains the time of the first election.
/// Each snapshot's header repeats it. The origin is unknown if Kafka or a release up to 0.3 wrote the snapshot, and an
/// unknown origin matches any other.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogOrigin {
    pub(crate) id: Option<u64>,
    /// The checksum of the first batch, which may yet be truncated.
    first_crc: Option<u32>,
}

impl LogOrigin {
    pub(crate) fn new(id: Option<u64>) -> LogOrigin {
        LogOrigin { id, first_crc: None }
    }

    /// Takes the next batch of the log.
    pub(crate) fn observe_batch(&mut self, batch: &BatchView<'_>) {
        if batch.base_offset() == 0 {
            *self = LogOrigin { id: None, first_crc: Some(batch.crc()) };
        } else if !batch.is_control() {
            // The first batch is now known to be committed, because a leader writes data records only after all records
            // of earlier epochs are committed.
            self.id = self.id.or(self.first_crc.map(u64::from));
        }
    }
}

impl SenderInfo {
    /// Writes the body of `request`, with this field where the version has tagged fields.
    pub(crate) fn encode(&self, request: Request<'_>, writer: &mut Writer, version: i16) -> Result<(), EncodeError> {
        let Some(count_at) = count_position(&request, version) else { return request.encode(writer, version) };
        let mut plain = Writer::new();
        request.encode(&mut plain, version)?;

        let mut field = self.origin.unwrap_or(0).to_be_bytes().to_vec();
        field.extend(self.committed.epoch.to_be_bytes());
        field.extend(self.committed.offset.to_be_bytes());
        field.push(self.incarnation_ids.len() as u8);
        field.extend(self.incarnation_ids.iter().flat_map(|id| id.0));
        field.extend(self.address.iter().flat_map(|address| address.bytes()));

        let mut body = plain.as_bytes().to_vec();
        tags::append(tags::PROVENANCE, &mut body, count_at, &field);
        writer.put_encoded(&body);
        Ok(())
    }

    /// Reads the body that `request` was decoded from.
    pub(crate) fn decode(
        request: &Request<'_>,
        body: &mut Reader<'_>,
        version: i16,
    ) -> Result<Option<SenderInfo>, DecodeError> {
        let Some(count_at) = count_position(request, version) else { return Ok(None) };
        let Some(mut field) = tags::find(tags::PROVENANCE, body, count_at)? else { return Ok(None) };

        let origin = Some(field.i64()?.cast_unsigned()).filter(|id| *id != 0);
        let committed = OffsetAndEpoch { epoch: field.i32()?, offset: field.i64()? };
        let count = usize::from(field.take(1)?[0]);
        let incarnation_ids = (0..count).map(|_| field.uuid()).collect::<Result<_, _>>()?;
        let rest = field.remaining();
        let address = Some(String::from_utf8_lossy(field.take(rest)?).into_owned()).filter(|it| !it.is_empty());
        Ok(Some(SenderInfo { origin, committed, incarnation_ids, address }))
    }
}

/// Where the body has its count of tagged fields; `None` for a request that carries no `SenderInfo`.
fn count_position(request: &Request<'_>, version: i16) -> Option<usize> {
    let since = match request.key() {
        ApiKey::Fetch => 15,
        ApiKey::BeginQuorumEpoch | ApiKey::EndQuorumEpoch => 1,
        ApiKey::Vote | ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter | ApiKey::UpdateRaftVoter => 0,
        _ => return None,
    };
    if version < since {
        return None;
    }

    let (mut untagged, mut writer) = (request.clone(), Writer::new());
    if let Request::Fetch(fetch) = &mut untagged {
        let default = protocol::messages::FetchRequest::default();
        (fetch.cluster_id, fetch.replica_state) = (default.cluster_id, default.replica_state);
    }
    untagged.encode(&mut writer, version).ok()?;
    writer.as_bytes().len().checked_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::batch::BatchBuilder;
    use protocol::messages::FetchRequest;

    #[test]
    fn sender_info_round_trips_and_does_not_change_the_decoded_request() {
        let sender_info = SenderInfo {
            origin: Some(7),
            committed: OffsetAndEpoch { epoch: 3, offset: 90 },
            incarnation_ids: vec![Uuid([5; 16]); INCARNATION_IDS_MAX],
            address: Some("host:9093".to_owned()),
        };
        let mut fetch = FetchRequest { cluster_id: Some("cluster".into()), ..Default::default() };
        fetch.replica_state.replica_id = 4;
        for request in [
            Request::Fetch(fetch),
            Request::Vote(Default::default()),
            Request::BeginQuorumEpoch(Default::default()),
            Request::EndQuorumEpoch(Default::default()),
            Request::AddRaftVoter(Default::default()),
            Request::RemoveRaftVoter(Default::default()),
            Request::UpdateRaftVoter(Default::default()),
        ] {
            let key = request.key();
            let version = raft::VERSIONS.iter().find(|row| row.key == key).unwrap().max;
            let (mut tagged, mut plain) = (Writer::new(), Writer::new());
            sender_info.encode(request.clone(), &mut tagged, version).unwrap();
            request.clone().encode(&mut plain, version).unwrap();

            let decode = |writer: &Writer| SenderInfo::decode(&request, &mut Reader::new(writer.as_bytes()), version);
            assert_eq!((decode(&tagged), decode(&plain)), (Ok(Some(sender_info.clone())), Ok(None)), "{key:?}");
            assert_eq!(Request::decode(&mut Reader::new(tagged.as_bytes()), key, version), Ok(request));
        }
    }

    #[test]
    fn the_first_batch_is_the_origin_only_once_records_follow_it() {
        let mut origin = LogOrigin::default();
        let mut observe = |offset: i64, time_ms: i64, is_control: bool| {
            let builder = BatchBuilder::new().position(offset, 1);
            let mut builder = if is_control { builder.control() } else { builder };
            builder.append(time_ms, None, None, &[]);
            origin.observe_batch(&BatchView::parse(&builder.build()).unwrap().0);
            origin.id
        };
        assert_eq!([observe(0, 1, true), observe(1, 2, true)], [None; 2]);
        let first = observe(2, 3, false);
        assert_eq!(observe(0, 4, true), None);
        assert!(first.is_some() && observe(1, 3, false).is_some_and(|second| Some(second) != first));
    }
}
