//! The `quorum-state` file: one line of JSON, whose format follows `kraft.version`. The host writes it.

use std::str::FromStr;

use protocol::Uuid;
use serde_json::Value;

use crate::voters::{ReplicaKey, VoterSet};

/// The election state that a replica must persist. The default is the state of a replica without the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuorumState {
    /// The highest epoch that the replica has seen.
    pub epoch: i32,
    /// The leader of that epoch. Once known, it never changes within the epoch.
    pub leader_id: Option<i32>,
    /// The candidate that the replica voted for in that epoch.
    pub voted: Option<ReplicaKey>,
}

/// Why a `quorum-state` file cannot be parsed.
#[derive(Debug, thiserror::Error)]
pub enum QuorumStateError {
    /// It is not valid JSON.
    #[error("quorum-state is not valid JSON: {0}")]
    Json(#[from] serde_json::Error),
    /// A field is missing or out of range.
    #[error("quorum-state has no valid {0}")]
    Field(&'static str),
    /// A newer release wrote it.
    #[error("quorum-state has data_version {0}, expected 0 or 1")]
    Version(i32),
}

impl QuorumState {
    /// The file's contents, as Kafka writes them. Version 0 lists the voters, and lacks the voted directory id.
    pub fn text(&self, kraft_version: i16, voters: &VoterSet) -> String {
        let ReplicaKey { id, directory_id } = self.voted.unwrap_or(ReplicaKey { id: -1, directory_id: Uuid::ZERO });
        let common =
            format!(r#""leaderId":{},"leaderEpoch":{},"votedId":{id}"#, self.leader_id.unwrap_or(-1), self.epoch);
        if kraft_version > 0 {
            return format!(r#"{{{common},"votedDirectoryId":"{directory_id}","data_version":1}}"#);
        }
        let voters: Vec<String> = voters.iter().map(|voter| format!(r#"{{"voterId":{}}}"#, voter.key.id)).collect();
        format!(
            r#"{{"clusterId":"",{common},"appliedOffset":0,"currentVoters":[{}],"data_version":0}}"#,
            voters.join(",")
        )
    }
}

impl FromStr for QuorumState {
    type Err = QuorumStateError;

    fn from_str(text: &str) -> Result<Self, QuorumStateError> {
        let json: Value = serde_json::from_str(text)?;
        let number = |name: &'static str, min: i32| {
            let number = json[name].as_i64().and_then(|number| i32::try_from(number).ok());
            number.filter(|number| *number >= min).ok_or(QuorumStateError::Field(name))
        };
        let directory_id = match number("data_version", 0)? {
            0 => Some(Uuid::ZERO),
            1 => json["votedDirectoryId"].as_str().and_then(|id| id.parse().ok()),
            got => return Err(QuorumStateError::Version(got)),
        };
        let directory_id = directory_id.ok_or(QuorumStateError::Field("votedDirectoryId"))?;
        let (leader_id, id) = (number("leaderId", -1)?, number("votedId", -1)?);
        Ok(QuorumState {
            epoch: number("leaderEpoch", 0)?,
            leader_id: (leader_id >= 0).then_some(leader_id),
            voted: (id >= 0).then_some(ReplicaKey { id, directory_id }),
        })
    }
}
