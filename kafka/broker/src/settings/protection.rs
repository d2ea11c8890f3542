//! What the broker knows of logins, access rules and quotas. Whatever needs a file is put in by the `node` crate.

use super::Typed;
use crate::config::Values;
use crate::quota::Meters;
use protocol::btree::CollectBTree;
use security::acl::Authorizer;
use security::sasl::client::Credentials;
use security::sasl::scram::{Credential, Salted};
use security::{ListenerSecurity, Protocol, Secret};
use std::collections::BTreeMap;
use std::sync::Arc;

/// `delegation.token.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenSettings {
    pub(crate) key: Secret<String>,
    pub(crate) expiry_ms: i64,
    pub(crate) lifetime_ms_max: i64,
}

/// See the module.
#[derive(Clone, Debug)]
pub struct SecuritySettings {
    /// By name, the controllers' among them. Where there is none, all are plaintext.
    pub listeners: BTreeMap<String, Arc<ListenerSecurity>>,
    /// Without one everybody may do everything.
    pub authorizer: Option<Authorizer>,
    /// Where there is a key for them.
    pub tokens: Option<TokenSettings>,
    /// How this node logs in at other brokers.
    pub broker_login: Option<Arc<Credentials>>,
    /// How it does at controllers.
    pub controller_login: Option<Arc<Credentials>>,
    /// The same as a user of SCRAM. Controllers need each other to learn of users, so they take this one until the metadata has it.
    pub node_user: Option<(String, Salted)>,
    /// How it authenticates to another region, if not as to its own brokers.
    pub region_login: Option<Arc<Credentials>>,
    /// Those of `format --add-scram`: they are written into metadata that has no user.
    pub first_users: Vec<(String, Salted)>,
    /// Those that Kafka's `format` has left for a log that is empty, by name and mechanism.
    pub kafkas_first_users: BTreeMap<(String, i8), Credential>,
    /// See there.
    pub door: Arc<crate::client::loopback::LoopbackListener>,
    /// Nonces are made of it.
    pub secret: Secret<Vec<u8>>,
    /// `connection.failed.authentication.delay.ms`.
    pub(crate) refusal_delay_ms: u64,
    /// `sasl.server.max.receive.size`.
    pub(crate) login_bytes_max: usize,
    /// Of all shards.
    pub(crate) meters: Arc<Meters>,
}

impl SecuritySettings {
    /// With listeners that are plaintext.
    pub fn new(statics: &Values) -> Self {
        let at = Typed(statics);
        let text = |key: &str| statics.get(key).map(|value| value.trim()).filter(|value| !value.is_empty());
        let super_users =
            text("super.users").unwrap_or_default().split(';').map(str::trim).filter(|user| !user.is_empty());
        let window_ms = |prefix: &str| {
            let [count, seconds] =
                ["num", "size.seconds"].map(|key| at.number::<i64>(&format!("{prefix}.window.{key}")));
            (count, seconds * 1_000)
        };
        SecuritySettings {
            listeners: BTreeMap::new(),
            authorizer: text("authorizer.class.name").map(|_| Authorizer {
                super_users: super_users.map(str::to_owned).collect_set(),
                allows_without_rule: at.flag("allow.everyone.if.no.acl.found"),
            }),
            tokens: text("delegation.token.secret.key").map(|key| TokenSettings {
                key: Secret(key.to_owned()),
                expiry_ms: at.number("delegation.token.expiry.time.ms"),
                lifetime_ms_max: at.number("delegation.token.max.lifetime.ms"),
            }),
            broker_login: None,
            controller_login: None,
            node_user: None,
            region_login: None,
            first_users: Vec::new(),
            kafkas_first_users: BTreeMap::new(),
            door: Arc::default(),
            secret: Secret::default(),
            refusal_delay_ms: at.number("connection.failed.authentication.delay.ms"),
            login_bytes_max: at.number("sasl.server.max.receive.size"),
            meters: Arc::new(Meters::new(window_ms("quota"), window_ms("controller.quota"))),
        }
    }

    /// What the listener of that name speaks.
    pub fn protocol(&self, listener: &str) -> Protocol {
        self.listeners.get(listener).map_or(Protocol::Plaintext, |it| it.protocol)
    }
}

impl TokenSettings {
    /// The secret of the token with this id.
    pub(crate) fn hmac(&self, id: &str) -> Vec<u8> {
        security::derive(self.key.0.as_bytes(), id.as_bytes())
    }
}

/// Images are compared with their settings, of which only the decisions on access are part of what an image means.
impl PartialEq for SecuritySettings {
    fn eq(&self, other: &Self) -> bool {
        (&self.authorizer, &self.tokens) == (&other.authorizer, &other.tokens)
    }
}
