//! The quorum's state according to the metadata log's control records. With `kraft.version` 0 the voters are in the
//! configuration, and the log has no voter set.

use protocol::messages::quorum_records::{Endpoint, KRaftVersionFeature, Voter};
use protocol::messages::{KRaftVersionRecord, SnapshotHeaderRecord, VotersRecord};
use protocol::metadata_record::QuorumRecord;
use protocol::{Reader, Uuid, Writer};

/// The kind of a control record with voters.
const VOTERS: i16 = 6;

/// The state of the voters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumState {
    /// The newest epoch that anything was written in.
    pub epoch: i32,
    /// `kraft.version`: from 1 on the voters are in the log.
    version: i16,
    /// The newest record of them, as it came.
    voters: Vec<u8>,
    /// Who could vote when the last leader was elected, wherever the voters are written down.
    last_election_voters: Vec<i32>,
}

impl QuorumState {
    /// One voter, in the log; `listener`, `host` and `port` are where brokers reach it.
    pub fn alone(node: i32, directory: Uuid, listener: &str, host: &str, port: u16) -> Self {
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

    /// Ids and directories of the voters, where the log names them.
    pub fn voters(&self) -> Vec<(i32, Uuid)> {
        let record = VotersRecord::decode(&mut Reader::new(&self.voters), 0).ok();
        let voters = record.into_iter().flat_map(|record| record.voters);
        voters.map(|voter| (voter.voter_id, voter.voter_directory_id)).collect()
    }

    /// Host and port of each listener of the voters, where the log names them.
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

    /// Takes note of a control record.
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

    /// The records that a checkpoint begins with.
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
