//! The settings for authentication, ACLs and quotas. The `node` crate fills in those that are read from files.

use super::Typed;
use crate::config::Values;
use crate::quota::Meters;
use protocol::btree::CollectBTree;
use security::acl::Authorizer;
use security::internal::kerberos::Workers;
use security::sasl::client::Credentials;
use security::sasl::scram::{Credential, Salted};
use security::{ListenerSecurity, Protocol, Secret};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// `delegation.token.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenSettings {
    pub(crate) key: Secret<String>,
    pub(crate) expiry_ms: i64,
    pub(crate) lifetime_ms_max: i64,
}

/// A node's authentication, authorization and quota settings.
#[derive(Clone, Debug)]
pub struct SecuritySettings {
    /// The security settings of each listener by name, including controller listeners. One without an entry is
    /// plaintext.
    pub listeners: BTreeMap<String, Arc<ListenerSecurity>>,
    /// Without an authorizer, every operation is allowed.
    pub authorizer: Option<Authorizer>,
    /// The delegation token settings, if `delegation.token.secret.key` is set.
    pub tokens: Option<TokenSettings>,
    /// The credentials with which this node authenticates to other brokers.
    pub broker_login: Option<Arc<Credentials>>,
    /// The credentials with which this node authenticates to controllers.
    pub controller_login: Option<Arc<Credentials>>,
    /// This node's own credentials as a SCRAM user. Controllers need a quorum to load users, so they accept this one
    /// until the metadata has it.
    pub node_user: Option<(String, Salted)>,
    /// The credentials for another region, if they differ from those for this cluster's brokers.
    pub region_login: Option<Arc<Credentials>>,
    /// The threads for GSSAPI, if a listener or one of the logins uses it.
    #[doc(hidden)]
    pub kerberos: Option<Arc<Workers>>,
    /// Set while a listener keeps an old keystore or truststore, because it cannot use the new one.
    #[doc(hidden)]
    pub has_rejected_store: Arc<AtomicBool>,
    /// The users from `format --add-scram`. They are written to the metadata if it has no user.
    pub first_users: Vec<(String, Salted)>,
    /// The SCRAM credentials that Kafka's `format` left for an empty log, by user and mechanism.
    pub kafkas_first_users: BTreeMap<(String, i8), Credential>,
    /// The node's loopback listener.
    pub door: Arc<crate::client::loopback::LoopbackListener>,
    /// The secret from which nonces are derived.
    pub secret: Secret<Vec<u8>>,
    /// `connection.failed.authentication.delay.ms`.
    pub(crate) refusal_delay_ms: u64,
    /// `sasl.server.max.receive.size`.
    pub(crate) login_bytes_max: usize,
    /// The quota meters, which all shards share.
    pub(crate) meters: Arc<Meters>,
}

impl SecuritySettings {
    /// Reads the settings from the static configuration. All listeners start as plaintext.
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
            kerberos: None,
            has_rejected_store: Arc::default(),
            first_users: Vec::new(),
            kafkas_first_users: BTreeMap::new(),
            door: Arc::default(),
            secret: Secret::default(),
            refusal_delay_ms: at.number("connection.failed.authentication.delay.ms"),
            login_bytes_max: at.number("sasl.server.max.receive.size"),
            meters: Arc::new(Meters::new(window_ms("quota"), window_ms("controller.quota"))),
        }
    }

    /// The security protocol of the listener with this name.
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

/// Comparing images compares their settings too. Of these, only the authorizer and the token settings affect an image's
/// meaning.
impl PartialEq for SecuritySettings {
    fn eq(&self, other: &Self) -> bool {
        (&self.authorizer, &self.tokens) == (&other.authorizer, &other.tokens)
    }
}
