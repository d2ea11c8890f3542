//! Entry points for the fuzz targets: the parsers of this crate's log records, and a group coordinator that loads
//! arbitrary records. The parsers' own modules document the formats.

use crate::Now;
use crate::group::classic::join::JoinRequest;
use crate::group::classic::member::Protocol;
use crate::group::describe::DescribedGroup;
use crate::group::effects::{GroupOutput, Reply};
use crate::group::ids::{GroupId, RequestTicket};
use crate::group::{DecodedRecord, GroupCoordinator, GroupSettings, records};
use protocol::messages::group_metadata_record::GroupMetadataValue;
use protocol::{DecodeError, Reader, Writer};

/// Milliseconds after which a coordinator must have responded to every request. No record can hold a longer timeout.
const PATIENCE_MS: u64 = 1 << 33;
/// The most steps of virtual time that this may take.
const STEPS_MAX: usize = 10_000;

/// A record's key and value.
pub type KeyValue = (Vec<u8>, Option<Vec<u8>>);

/// Topics of a consumer's subscription.
pub fn subscription(metadata: &[u8]) -> Option<Vec<String>> {
    crate::group::topics_of(metadata)
}

/// Decodes and re-encodes a record of `__consumer_offsets`. `None` for a record of another type, and for group
/// metadata, which is encoded only from a coordinator's state.
pub fn offset_record(key: &[u8], value: Option<&[u8]>) -> Result<Option<KeyValue>, DecodeError> {
    let DecodedRecord::Offset { group, at, committed } = records::decode(key, value)? else { return Ok(None) };
    let record = match committed {
        Some(committed) => records::offset(&group, &at, &committed),
        None => records::offset_tombstone(&group, &at),
    };
    Ok(Some((record.key, record.value)))
}

/// Re-encodes a group metadata value of any version in the current version; `None` if that is impossible.
pub fn group_value(value: &[u8]) -> Result<Option<Vec<u8>>, DecodeError> {
    const WRITTEN: i16 = 3;
    let mut reader = Reader::new(value);
    let version = reader.i16()?;
    let value = GroupMetadataValue::decode(&mut reader, version)?;
    let mut writer = Writer::from_vec(WRITTEN.to_be_bytes().to_vec());
    Ok(value.encode(&mut writer, WRITTEN).ok().and_then(|()| writer.into_bytes().ok()))
}

/// Loads a partition of `__consumer_offsets` from these records, joins a member to every resulting classic group, and
/// waits for the responses. Consumer protocol groups are described. Panics if the coordinator does, or if a request
/// gets no response or two.
pub fn load_groups(log: &[(&[u8], Option<&[u8]>)]) {
    let mut scene = Scene::new();
    for (key, value) in log {
        // An unreadable record is skipped, as at startup.
        let _ = scene.coordinator.replay(0, key, *value);
    }
    scene.coordinator.finish_load(scene.now, 0);
    let Ok(all) = scene.coordinator.list(&[], &[]) else { panic!("everything was loaded") };
    for group in all {
        let _ = scene.coordinator.describe_consumer(&group.group);
    }
    let Ok(listed) = scene.coordinator.list(&[], &["classic"]) else { panic!("everything was loaded") };
    let groups: Vec<GroupId> =
        listed.into_iter().map(|group| group.group).filter(|id| !id.as_str().is_empty()).collect();
    for (ticket, group) in groups.iter().enumerate() {
        let Ok(Some(described)) = scene.coordinator.describe(group) else { panic!("{group} was listed") };
        scene.join(RequestTicket(ticket as u64), group, &described);
    }
    scene.wait(groups.len());
    for group in &groups {
        let _ = scene.coordinator.describe(group);
    }
    scene.coordinator.unload_all(scene.now);
    scene.drain();
}

/// A coordinator with one partition, its clock, and the number of responses to each request.
struct Scene {
    coordinator: GroupCoordinator,
    now: Now,
    answered: Vec<u32>,
}

impl Scene {
    fn new() -> Scene {
        let now = Now { mono_ms: 1_000, wall_ms: 1_700_000_000_000 };
        let mut coordinator = GroupCoordinator::new(GroupSettings::default(), 7, now);
        coordinator.set_partition_count(1);
        coordinator.begin_load(0);
        Scene { coordinator, now, answered: Vec::new() }
    }

    fn join(&mut self, ticket: RequestTicket, group: &GroupId, described: &DescribedGroup) {
        let name = if described.protocol.is_empty() { "range".into() } else { described.protocol.clone() };
        let empty = described.protocol_type.is_empty();
        let request = JoinRequest {
            version: 3,
            client_id: "fuzz".into(),
            client_host: "/127.0.0.1".into(),
            group: group.clone(),
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 10_000,
            member: "".into(),
            instance: None,
            protocol_type: if empty { "consumer".into() } else { described.protocol_type.clone() },
            protocols: vec![Protocol { name, metadata: (*b"\0\0\0\0\0\0").into() }],
        };
        self.answered.push(0);
        self.coordinator.join(self.now, ticket, request);
        self.drain();
    }

    /// Every append succeeds at once.
    fn drain(&mut self) {
        while let Some(output) = self.coordinator.poll_output() {
            match output {
                GroupOutput::Reply { to, reply } => {
                    assert!(matches!(reply, Reply::Join(_)), "a JoinGroup was answered with {reply:?}");
                    self.answered[to.0 as usize] += 1;
                }
                GroupOutput::Append { records, token, .. } => {
                    assert!(!records::batch(&records, None, self.now.wall_ms, &Default::default()).is_empty());
                    self.coordinator.appended(self.now, token, Ok(()));
                }
            }
        }
    }

    /// Advances time until each of `count` requests has exactly one response.
    fn wait(&mut self, count: usize) {
        let end = self.now.mono_ms + PATIENCE_MS;
        for _ in 0..STEPS_MAX {
            if self.answered.iter().all(|times| *times > 0) {
                break;
            }
            let Some(at) = self.coordinator.next_deadline().filter(|at| *at <= end) else { break };
            self.now.wall_ms += at.saturating_sub(self.now.mono_ms) as i64;
            self.now.mono_ms = self.now.mono_ms.max(at);
            self.coordinator.handle_timers(self.now);
            self.drain();
        }
        assert!(self.answered.iter().all(|times| *times == 1), "{count} joined, answered {:?} times", self.answered);
    }
}
