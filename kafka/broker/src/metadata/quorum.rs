//! The quorum's state according to the metadata log's control records. With `kraft.version` 0 the voters are in the
//! configuration, and the log has no voter set.

use protocol::messages::quorum_records::{Endpoint, KRaftVersionFeature, Voter};
use protocol::messages::{KRaftVersionRecord, SnapshotHeaderRecord, VotersRecord};
use protocol::metadata_record::QuorumRecord;
use protocol::{Reader, Uuid, Writer};

/// The control record type of a `VotersRecord`.
const VOTERS: i16 = 6;

/// The quorum's epoch and voter set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumState {
    /// The highest leader epoch in the log.
    pub epoch: i32,
    /// `kraft.version`. From level 1 on, the voter set is stored in the log.
    version: i16,
    /// The latest `VotersRecord`, still encoded.
    voters: Vec<u8>,
    /// The voters at the last leader election, whether the voter set is static or stored in the log.
    last_election_voters: Vec<i32>,
}

impl QuorumState {
    /// A quorum with a single voter, stored in the log. `listener`, `host` and `port` are its endpoint for brokers.
    pub fn single_voter(node: i32, directory: Uuid, listener: &str, host: &str, port: u16) -> Self {
        let voter = Voter {
            voter_id: node,
            voter_directory_id: directory,
            endpoints: vec![Endpoint { name: listener.into(), host: host.into(), port }],
            k_raft_version_feature: KRaftVersionFeature { min_supported_version: 0, max_supported_version: 1 },
        };
        let mut w = Writer::new();
        let record = QuorumRecord::Voters(VotersRecord { version_: 0, voters: vec![voter] });
        #[expect(clippy::expect_used, reason = "version 0 has every field")]
        record.encode(&mut w).expect("it can be written");
        Self { epoch: 0, version: 1, voters: w.into_bytes().unwrap_or_default(), last_election_voters: vec![node] }
    }

    /// The node id and directory id of each voter. Empty unless the log has a voter set.
    pub fn voters(&self) -> Vec<(i32, Uuid)> {
        let record = VotersRecord::decode(&mut Reader::new(&self.voters), 0).ok();
        let voters = record.into_iter().flat_map(|record| record.voters);
        voters.map(|voter| (voter.voter_id, voter.voter_directory_id)).collect()
    }

    /// The host and port of every voter's listeners. Empty unless the log has a voter set.
    pub fn voter_endpoints(&self) -> Vec<(String, u16)> {
        let record = VotersRecord::decode(&mut Reader::new(&self.voters), 0).ok();
        let endpoints = record.into_iter().flat_map(|record| record.voters).flat_map(|voter| voter.endpoints);
        endpoints.map(|endpoint| (endpoint.host.to_string(), endpoint.port)).collect()
    }

    /// The level of `kraft.version`.
    pub fn kraft_version(&self) -> i16 {
        self.version
    }

    /// The voters that the latest LeaderChange record lists.
    pub fn last_election_voters(&self) -> &[i32] {
        &self.last_election_voters
    }

    /// Applies a control record. `value` is its encoded form.
    pub(super) fn apply_control_record(&mut self, record: &QuorumRecord<'_>, value: &[u8]) {
        match record {
            QuorumRecord::KRaftVersion(record) => self.version = record.k_raft_version,
            QuorumRecord::Voters(_) => self.voters = value.to_vec(),
            QuorumRecord::LeaderChange(change) => {
                self.last_election_voters = change.voters.iter().map(|voter| voter.voter_id).collect();
            }
            _ => {}
        }
    }

    /// The control records at the start of a snapshot.
    pub(crate) fn header(&self, now_ms: i64) -> Vec<QuorumRecord<'_>> {
        let header = SnapshotHeaderRecord { version_: 0, last_contained_log_timestamp: now_ms };
        let mut records = vec![QuorumRecord::SnapshotHeader(header)];
        if self.version > 0 {
            records.push(QuorumRecord::KRaftVersion(KRaftVersionRecord { version_: 0, k_raft_version: self.version }));
            records.push(QuorumRecord::Unknown { kind: VOTERS, value: &self.voters });
        }
        records
    }
}
