//! Changes of ACLs, client quotas, SCRAM credentials and delegation tokens.

use super::{Plan, Rejection};
use crate::controller::limits::{CHANGES_PER_REQUEST_MAX, CLIENT_RECORD_BYTES_MAX};
use crate::controller::random::Random;
use crate::metadata::image::{Token, acl_record, credential_record, quota_record};
use crate::metadata::random_uuid;
use crate::metadata::record::{self, Record};
use crate::quota::Entity;
use protocol::messages::{
    RemoveAccessControlEntryRecord, RemoveDelegationTokenRecord, RemoveUserScramCredentialRecord,
};
use protocol::{ErrorCode, Uuid};
use security::acl::Acl;
use security::sasl::scram::Salted;

impl Plan {
    /// Creates an ACL, unless it exists.
    pub fn create_acl(&mut self, acl: &Acl, random: &mut Random) -> Result<(), Rejection> {
        if self.image.clients().acls.contains(acl) {
            return Ok(());
        }
        let mut ids = std::iter::repeat_with(|| random_uuid(&mut || random.draw()));
        let id = ids.find(|id| !self.image.clients().acls.has_id(*id)).unwrap_or_default();
        self.push_all(vec![acl_record(id, acl)])
    }

    /// Deletes these ACLs atomically.
    pub fn delete_acls(&mut self, ids: impl Iterator<Item = Uuid>) -> Result<(), Rejection> {
        self.push_all(ids.map(|id| RemoveAccessControlEntryRecord { id }.into()).collect())
    }

    /// Sets and removes the quotas of one entity atomically.
    pub fn alter_quotas(&mut self, entity: &Entity, values: &[(&str, Option<f64>)]) -> Result<(), Rejection> {
        let old = |key: &str| self.image.clients().quotas.get(entity)?.get(key).copied();
        let changed = values.iter().filter(|(key, value)| old(key) != *value);
        self.push_all(changed.map(|(key, value)| quota_record(entity, key, *value)).collect())
    }

    /// Sets a user's SCRAM credential for one mechanism.
    pub fn set_credential(&mut self, name: &str, salted: &Salted) -> Result<(), Rejection> {
        self.push_all(vec![credential_record(name, salted.hash as i8, &salted.credential())])
    }

    /// Deletes a user's SCRAM credential for one mechanism.
    pub fn delete_credential(&mut self, name: &str, mechanism: i8) -> Result<(), Rejection> {
        if !self.image.clients().credentials.contains_key(&(name.to_owned(), mechanism)) {
            return Err(Rejection::new(
                ErrorCode::ResourceNotFound,
                "Attempt to delete a user credential that does not exist",
            ));
        }
        self.push_all(vec![RemoveUserScramCredentialRecord { name: name.to_owned().into(), mechanism }.into()])
    }

    /// Adds the SCRAM credentials of the users that the log directory was formatted with, unless the metadata has any
    /// credential.
    pub(in crate::controller) fn add_first_users(&mut self) {
        if self.image.clients().credentials.is_empty() {
            let users = self.image.settings().security.first_users.clone();
            users
                .iter()
                .for_each(|(name, salted)| self.push(credential_record(name, salted.hash as i8, &salted.credential())));
        }
    }

    /// Adds the SCRAM credentials from the `bootstrap.checkpoint` file of a log directory that Kafka has formatted.
    /// Call it only for a new metadata log: that file remains, and a deleted user must not come back.
    pub(in crate::controller) fn add_bootstrap_scram_credentials(&mut self) {
        for ((name, mechanism), credential) in self.image.settings().security.kafkas_first_users.clone() {
            self.push(credential_record(&name, mechanism, &credential));
        }
    }

    /// Adds a token, or replaces the one with its id.
    pub fn put_token(&mut self, token: Token) -> Result<(), Rejection> {
        self.push_all(vec![token.into()])
    }

    /// Deletes the tokens that `unwanted` selects, up to the limit for one request.
    pub fn delete_tokens(&mut self, unwanted: impl Fn(&Token) -> bool) {
        let tokens = self.image.clients().tokens.clone();
        for token in tokens.values().filter(|token| unwanted(token)).take(CHANGES_PER_REQUEST_MAX) {
            self.push(RemoveDelegationTokenRecord { token_id: token.token_id.clone() }.into());
        }
    }

    fn push_all(&mut self, records: Vec<Record>) -> Result<(), Rejection> {
        if self.records.len() + records.len() > CHANGES_PER_REQUEST_MAX {
            let message = format!("A request may have at most {CHANGES_PER_REQUEST_MAX} changes; split it");
            return Err(Rejection::new(ErrorCode::InvalidRequest, message));
        } else if records.iter().any(|it| record::encode(it, 0).len() > CLIENT_RECORD_BYTES_MAX) {
            let message = format!("Its names have more than {CLIENT_RECORD_BYTES_MAX} bytes together");
            return Err(Rejection::new(ErrorCode::InvalidRequest, message));
        }
        self.check_region_clients(&records)?;
        records.into_iter().for_each(|record| self.push(record));
        Ok(())
    }
}
