//! Looks up SCRAM credentials among the users and delegation tokens in the metadata.

use crate::Now;
use crate::metadata::MetadataImage;
use security::sasl::scram::{Credential, Hash, ITERATIONS, Salted, WORD_LEN};
use security::sasl::server::{Proven, Users};
use security::{Secret, derive, word};
use std::collections::BTreeMap;

/// What a shard keeps between SCRAM exchanges.
#[derive(Debug)]
pub(crate) struct ScramState {
    /// The shard's id and a counter, which together make each nonce unique.
    nonce: (u16, u64),
    /// The credentials of the delegation tokens that were used here. Deriving one takes about a millisecond.
    tokens: BTreeMap<(String, Hash), Credential>,
}

impl ScramState {
    pub(super) fn new(shard: u16) -> ScramState {
        ScramState { nonce: (shard, 0), tokens: BTreeMap::new() }
    }
}

/// The credential store for one SCRAM exchange.
pub(super) struct KnownUsers<'a> {
    pub(super) image: &'a MetadataImage,
    pub(super) state: &'a mut ScramState,
    pub(super) is_on_controller_listener: bool,
    pub(super) now: Now,
}

impl KnownUsers<'_> {
    fn user(&self, name: &str, hash: Hash) -> Option<(Credential, Proven)> {
        // Controllers must authenticate each other before they can commit the first user.
        let node_user =
            self.image.settings().security.node_user.as_ref().filter(|_| self.image.clients().credentials.is_empty());
        let node_user =
            node_user.filter(|(user, salted)| self.is_on_controller_listener && (&**user, salted.hash) == (name, hash));
        let stored = self.image.clients().credentials.get(&(name.to_owned(), hash as i8)).cloned();
        let credential = stored.or_else(|| node_user.map(|(_, salted)| salted.credential()))?;
        Some((credential, Proven { name: name.to_owned(), expires_ms: None, by_token: false }))
    }

    fn token(&mut self, id: &str, hash: Hash, salt: &[u8]) -> Option<(Credential, Proven)> {
        let (settings, tokens) = (self.image.settings().security.tokens.as_ref()?, &self.image.clients().tokens);
        let token = tokens.get(id).filter(|token| self.now.wall_ms < token.expiration_timestamp)?;
        if self.state.tokens.len() > 4 * tokens.len() {
            self.state.tokens.retain(|(id, _), _| tokens.contains_key(id));
        }
        let derive_credential = || Salted::of_token(hash, &settings.hmac(id), salt.to_vec()).credential();
        let credential = self.state.tokens.entry((id.to_owned(), hash)).or_insert_with(derive_credential).clone();
        let name = token.owner.strip_prefix("User:")?.to_owned();
        Some((credential, Proven { name, expires_ms: Some(token.expiration_timestamp), by_token: true }))
    }
}

impl Users for KnownUsers<'_> {
    fn find(&mut self, name: &str, hash: Hash, is_token: bool) -> (Credential, Option<Proven>) {
        // An unknown user gets a stable fake salt. It is derived for known users too, so that timing reveals nothing.
        // The key that it is derived from is known to all nodes and to no client.
        let key = self.image.clients().credentials.values().next().map_or(&[][..], |first| &first.server_key.0);
        let fake_salt = derive(key, format!("salt {} {name}", hash as i8).as_bytes());
        let salt = word(&fake_salt, WORD_LEN).into_bytes();
        match if is_token { self.token(name, hash, &salt) } else { self.user(name, hash) } {
            Some((credential, proven)) => (credential, Some(proven)),
            None => {
                let key = Secret(vec![0; hash.size_bytes()]);
                (Credential { salt, iterations: *ITERATIONS.start(), stored_key: key.clone(), server_key: key }, None)
            }
        }
    }

    fn is_loaded(&self) -> bool {
        self.image.cluster_id().is_some()
    }

    fn nonce(&mut self) -> String {
        self.state.nonce.1 += 1;
        let settings = self.image.settings();
        word(
            &derive(
                &settings.security.secret.0,
                format!("nonce {} {:?}", settings.incarnation, self.state.nonce).as_bytes(),
            ),
            WORD_LEN,
        )
    }
}
