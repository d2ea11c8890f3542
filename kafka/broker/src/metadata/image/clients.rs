//! The client-related metadata: quotas, ACLs, SCRAM credentials and delegation tokens.

use crate::metadata::record::Record;
use crate::quota::{Entity, Quotas};
use protocol::Uuid;
use protocol::btree::CollectBTree;
use protocol::messages::metadata_records::EntityData;
use protocol::messages::{
    AccessControlEntryRecord, ClientQuotaRecord, DelegationTokenRecord, UserScramCredentialRecord,
};
use protocol::metadata_record::MetadataRecord;
use security::Secret;
use security::acl::{Acl, Acls, Operation, Pattern, Permission, Resource};
use security::sasl::scram::Credential;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A delegation token. Its HMAC is not stored, but derived from the token id and the brokers' secret key.
pub type Token = DelegationTokenRecord<'static>;

/// Quotas, ACLs, SCRAM credentials and delegation tokens. Clones share all data.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Clients {
    /// Client quotas, by entity.
    pub quotas: Arc<Quotas>,
    /// The ACLs.
    pub acls: Arc<Acls>,
    /// SCRAM credentials, by user and mechanism number.
    pub credentials: Arc<BTreeMap<(String, i8), Credential>>,
    /// Delegation tokens, by token id.
    pub tokens: Arc<BTreeMap<String, Token>>,
}

impl Clients {
    /// The records that rebuild this state, in the order in which Kafka writes them.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        let quotas = self
            .quotas
            .iter()
            .flat_map(|(entity, all)| all.iter().map(|(key, value)| quota_record(entity, key, Some(*value))));
        let credentials =
            self.credentials.iter().map(|((name, mechanism), it)| credential_record(name, *mechanism, it));
        let rules = self.acls.iter().map(|(id, acl)| acl_record(id, acl));
        quotas.chain(rules).chain(credentials).chain(self.tokens.values().cloned().map(Record::from))
    }

    /// Applies a record. Records of other types are ignored.
    pub(crate) fn apply(&mut self, record: &MetadataRecord<'_>) {
        match record {
            MetadataRecord::ClientQuota(quota) => {
                let parts = quota
                    .entity
                    .iter()
                    .map(|it| (it.entity_type.to_string(), it.entity_name.as_deref().map(str::to_owned)));
                let (entity, quotas): (Entity, _) = (parts.collect_map(), Arc::make_mut(&mut self.quotas));
                let values = quotas.entry(entity.clone()).or_default();
                match quota.remove {
                    true => values.remove(&*quota.key),
                    false => values.insert(quota.key.to_string(), quota.value),
                };
                if values.is_empty() {
                    quotas.remove(&entity);
                }
            }
            MetadataRecord::AccessControlEntry(rule) => {
                let acl = Acl {
                    resource: Resource::of(rule.resource_type),
                    name: rule.resource_name.to_string(),
                    pattern: Pattern::of(rule.pattern_type),
                    principal: rule.principal.to_string(),
                    host: rule.host.to_string(),
                    operation: Operation::of(rule.operation),
                    permission: Permission::of(rule.permission_type),
                };
                Arc::make_mut(&mut self.acls).insert(rule.id, acl);
            }
            MetadataRecord::RemoveAccessControlEntry(_) if marks::injected_bug!("access: keep a deleted ACL") => {}
            MetadataRecord::RemoveAccessControlEntry(rule) => {
                marks::reached!("access: an ACL was deleted");
                Arc::make_mut(&mut self.acls).remove(rule.id);
            }
            MetadataRecord::UserScramCredential(user) => {
                let (stored_key, server_key) = (Secret(user.stored_key.to_vec()), Secret(user.server_key.to_vec()));
                let credential =
                    Credential { salt: user.salt.to_vec(), iterations: user.iterations, stored_key, server_key };
                Arc::make_mut(&mut self.credentials).insert((user.name.to_string(), user.mechanism), credential);
            }
            MetadataRecord::RemoveUserScramCredential(user) => {
                Arc::make_mut(&mut self.credentials).remove(&(user.name.to_string(), user.mechanism));
            }
            MetadataRecord::DelegationToken(token) => {
                let own = |text: &protocol::Str<'_>| text.to_string().into();
                let kept = Token {
                    owner: own(&token.owner),
                    requester: own(&token.requester),
                    renewers: token.renewers.iter().map(own).collect(),
                    issue_timestamp: token.issue_timestamp,
                    max_timestamp: token.max_timestamp,
                    expiration_timestamp: token.expiration_timestamp,
                    token_id: own(&token.token_id),
                };
                Arc::make_mut(&mut self.tokens).insert(token.token_id.to_string(), kept);
            }
            MetadataRecord::RemoveDelegationToken(token) => {
                _ = Arc::make_mut(&mut self.tokens).remove(&*token.token_id)
            }
            _ => {}
        }
    }
}

/// Sets one quota; `None` removes it.
pub fn quota_record(entity: &Entity, key: &str, value: Option<f64>) -> Record {
    let parts = entity
        .iter()
        .map(|(kind, name)| EntityData { entity_type: kind.clone().into(), entity_name: name.clone().map(Into::into) });
    ClientQuotaRecord {
        entity: parts.collect(),
        key: key.to_owned().into(),
        value: value.unwrap_or(0.0),
        remove: value.is_none(),
    }
    .into()
}

/// Adds an ACL.
pub fn acl_record(id: Uuid, acl: &Acl) -> Record {
    Record::from(AccessControlEntryRecord {
        id,
        resource_type: acl.resource as i8,
        resource_name: acl.name.clone().into(),
        pattern_type: acl.pattern as i8,
        principal: acl.principal.clone().into(),
        host: acl.host.clone().into(),
        operation: acl.operation as i8,
        permission_type: acl.permission as i8,
    })
}

/// Sets a user's credential of one mechanism.
pub fn credential_record(name: &str, mechanism: i8, credential: &Credential) -> Record {
    Record::from(UserScramCredentialRecord {
        name: name.to_owned().into(),
        mechanism,
        salt: credential.salt.clone().into(),
        stored_key: credential.stored_key.0.clone().into(),
        server_key: credential.server_key.0.clone().into(),
        iterations: credential.iterations,
    })
}
