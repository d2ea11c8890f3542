//! Decoding and encoding of the quorum's control records. Data records are never decoded.

use protocol::batch::{BatchBuilder, BatchView, ControlRecord, Limits};
use protocol::compress::Codec;
use protocol::messages::quorum_records::{self as records, ElectionVoter, Endpoint, KRaftVersionFeature};
use protocol::messages::{
    KRaftVersionRecord, LeaderChangeMessage, SnapshotFooterRecord, SnapshotHeaderRecord, VotersRecord,
};
use protocol::{EncodeError, Reader, Writer};

use crate::log::LogError;
use crate::voters::{Endpoints, KRAFT_VERSIONS, ReplicaKey, Voter, VoterSet, VotersError};

/// The contents of one batch's control records.
#[derive(Debug, Default)]
pub(crate) struct Controls {
    pub(crate) kraft_version: Option<i16>,
    pub(crate) voters: Option<VoterSet>,
    pub(crate) has_header: bool,
    pub(crate) has_footer: bool,
}

impl Controls {
    pub(crate) fn read(batch: &BatchView<'_>) -> Result<Self, LogError> {
        let mut controls = Controls::default();
        if !batch.is_control() {
            return Ok(controls);
        }
        if batch.codec() != Codec::None {
            return Err(LogError::CompressedControl);
        }
        for record in batch.records(&Limits::default())?.iter() {
            let record = record?;
            let mut value = Reader::new(record.value.unwrap_or_default());
            match ControlRecord::decode_key(record.key.unwrap_or_default())? {
                ControlRecord::KraftVersion => match KRaftVersionRecord::decode(&mut value, 0)?.k_raft_version {
                    level if KRAFT_VERSIONS.contains(&level) => controls.kraft_version = Some(level),
                    got => return Err(LogError::KraftVersion(got)),
                },
                ControlRecord::KraftVoters => {
                    let voters: Result<_, _> =
                        VotersRecord::decode(&mut value, 0)?.voters.iter().map(read_voter).collect();
                    controls.voters = Some(VoterSet::new(voters?)?);
                }
                ControlRecord::SnapshotHeader => controls.has_header = true,
                ControlRecord::SnapshotFooter => controls.has_footer = true,
                _ => {}
            }
        }
        Ok(controls)
    }
}

fn read_voter(voter: &records::Voter<'_>) -> Result<Voter, VotersError> {
    let supported = &voter.k_raft_version_feature;
    Ok(Voter {
        key: ReplicaKey { id: voter.voter_id, directory_id: voter.voter_directory_id },
        endpoints: Endpoints::new(voter.endpoints.iter().map(|at| (&*at.name, &*at.host, at.port)))?,
        kraft_versions: supported.min_supported_version..=supported.max_supported_version,
    })
}

/// Builds a control batch. All records have version 0, as in Kafka.
pub(crate) struct ControlBatch {
    builder: BatchBuilder,
    wall_ms: i64,
}

impl ControlBatch {
    pub(crate) fn new(base_offset: i64, epoch: i32, wall_ms: i64) -> Self {
        ControlBatch { builder: BatchBuilder::new().control().position(base_offset, epoch), wall_ms }
    }

    pub(crate) fn leader_change(self, leader_id: i32, voters: &VoterSet, granted: impl Fn(ReplicaKey) -> bool) -> Self {
        let entry = |voter: &Voter| ElectionVoter { voter_id: voter.key.id, ..Default::default() };
        let granting_voters = voters.iter().filter(|voter| granted(voter.key)).map(entry).collect();
        let record =
            LeaderChangeMessage { version_: 0, leader_id, voters: voters.iter().map(entry).collect(), granting_voters };
        self.with(ControlRecord::LeaderChange, |w| record.encode(w, 0))
    }

    pub(crate) fn kraft_version(self, k_raft_version: i16) -> Self {
        self.with(ControlRecord::KraftVersion, |w| KRaftVersionRecord { version_: 0, k_raft_version }.encode(w, 0))
    }

    pub(crate) fn voters(self, voters: &VoterSet) -> Self {
        let entry = |voter: &Voter| records::Voter {
            voter_id: voter.key.id,
            voter_directory_id: voter.key.directory_id,
            endpoints: voter.endpoints.listed(|name, host, port| Endpoint { name, host, port }),
            k_raft_version_feature: KRaftVersionFeature {
                min_supported_version: *voter.kraft_versions.start(),
                max_supported_version: *voter.kraft_versions.end(),
            },
        };
        let record = VotersRecord { version_: 0, voters: voters.iter().map(entry).collect() };
        self.with(ControlRecord::KraftVoters, |w| record.encode(w, 0))
    }

    pub(crate) fn snapshot_header(self, last_contained_log_timestamp: i64) -> Self {
        let record = SnapshotHeaderRecord { version_: 0, last_contained_log_timestamp };
        self.with(ControlRecord::SnapshotHeader, |w| record.encode(w, 0))
    }

    pub(crate) fn snapshot_footer(self) -> Self {
        self.with(ControlRecord::SnapshotFooter, |w| SnapshotFooterRecord { version_: 0 }.encode(w, 0))
    }

    pub(crate) fn build(self) -> Vec<u8> {
        self.builder.build()
    }

    #[expect(
        clippy::expect_used,
        reason = "`Endpoints` bounds the only texts, and no control record holds a record set"
    )]
    fn with(mut self, kind: ControlRecord, encode: impl FnOnce(&mut Writer) -> Result<(), EncodeError>) -> Self {
        let mut writer = Writer::new();
        encode(&mut writer).expect("a control record can be encoded");
        let value = writer.into_bytes().expect("a control record holds its bytes");
        self.builder.append(self.wall_ms, Some(&kind.encode_key()), Some(&value), &[]);
        self
    }
}
