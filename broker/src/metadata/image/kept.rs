//! What Kafka's records say that has no effect here yet: quotas, credentials, tokens, access rules. It is kept as it came, and every
//! snapshot has it.

use crate::metadata::record;
use protocol::Uuid;
use protocol::messages::ClientQuotaRecord;
use protocol::metadata_record::MetadataRecord;
use std::collections::BTreeMap;

/// The newest record of each thing that is there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Kept(BTreeMap<What, Vec<u8>>);

/// What a record speaks of. In the order in which Kafka writes them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum What {
    Quota(BTreeMap<String, Option<String>>, String),
    Rule(Uuid),
    Credential(String, i8),
    Token(String),
}

impl Kept {
    /// The records.
    pub fn records(&self) -> impl Iterator<Item = MetadataRecord<'_>> {
        #[expect(clippy::expect_used, reason = "each was decoded once, and encoded here")]
        self.0.values().map(|value| MetadataRecord::decode(value).expect("it is a record"))
    }

    /// Number of access rules.
    pub fn acl_count(&self) -> usize {
        self.0.keys().filter(|what| matches!(what, What::Rule(_))).count()
    }

    /// Number of quotas.
    pub fn quota_count(&self) -> usize {
        self.0.keys().filter(|what| matches!(what, What::Quota(..))).count()
    }

    /// Number of SCRAM credentials and delegation tokens.
    pub fn login_count(&self) -> usize {
        self.0.keys().filter(|what| matches!(what, What::Credential(..) | What::Token(_))).count()
    }

    /// Takes note of a record; of most kinds there is nothing to keep.
    pub(super) fn note(&mut self, record: &MetadataRecord<'_>) {
        let (what, stays) = match record {
            MetadataRecord::ClientQuota(quota) => (quota_of(quota), !quota.remove),
            MetadataRecord::AccessControlEntry(rule) => (What::Rule(rule.id), true),
            MetadataRecord::RemoveAccessControlEntry(rule) => (What::Rule(rule.id), false),
            MetadataRecord::UserScramCredential(user) => {
                (What::Credential(user.name.to_string(), user.mechanism), true)
            }
            MetadataRecord::RemoveUserScramCredential(user) => {
                (What::Credential(user.name.to_string(), user.mechanism), false)
            }
            MetadataRecord::DelegationToken(token) => (What::Token(token.token_id.to_string()), true),
            MetadataRecord::RemoveDelegationToken(token) => (What::Token(token.token_id.to_string()), false),
            _ => return,
        };
        match stays {
            true => self.0.insert(what, record::encode(record, 0)),
            false => self.0.remove(&what),
        };
    }
}

fn quota_of(quota: &ClientQuotaRecord<'_>) -> What {
    let entity = quota.entity.iter().map(|part| {
        let name = part.entity_name.as_ref().map(|name| name.to_string());
        (part.entity_type.to_string(), name)
    });
    What::Quota(entity.collect(), quota.key.to_string())
}
