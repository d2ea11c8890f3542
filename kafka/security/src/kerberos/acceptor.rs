//! The server side of GSSAPI. It needs the keytab and a replay cache, and never contacts the KDC.

use super::entry::{self, ANY_PRINCIPAL, Entry, Keytab};
use super::library::{self, Accepted, BAD_KEY_VERSION, Context, Error};
use super::replay_cache::ReplayCache;
use super::rules::Rules;
use super::workers::{Job, Pool};
use super::{MECHANISM, NO_SECURITY_LAYER};
use crate::printable;
use crate::sasl::jaas;
use crate::sasl::server::Refusal;
use crate::settings::{Keys, SettingError};
use std::sync::Arc;

const RULES: &str = "sasl.kerberos.principal.to.local.rules";
const REAUTH: &str = "connections.max.reauth.ms";
/// Active Directory's largest ticket has 64 KiB.
const TOKEN_BYTES_MAX: usize = 128 << 10;

// The errors of RFC 4120, section 7.5.9.
const BAD_INTEGRITY: u8 = 31;
const TICKET_EXPIRED: u8 = 32;
const TICKET_NOT_YET_VALID: u8 = 33;
const REPLAY: u8 = 34;
const NOT_US: u8 = 35;
const CLOCK_SKEW: u8 = 37;
const NO_KEY: u8 = 45;

/// A listener's Kerberos settings.
#[derive(Clone, Debug)]
pub struct AcceptorConfig {
    keytab: Keytab,
    rules: Rules,
    reauth_ms: Option<u64>,
}

/// Verifies the Kerberos logins of one listener.
#[derive(Debug)]
pub struct Acceptor {
    config: AcceptorConfig,
    /// Read once, so that a failure to read `krb5.conf` later does not look like a wrong principal.
    default_realm: String,
    /// The next one is used while one cannot be written, so that a full, failed or hanging disk locks no administrator out.
    replay_caches: Vec<ReplayCache>,
    pool: Pool,
}

/// The state of a client's login.
#[derive(Clone, Debug, Default)]
pub struct Exchange(Option<Box<Verified>>);

/// A client with a valid ticket and a user name, which has yet to complete the exchange with its session key.
#[derive(Clone, Debug)]
struct Verified {
    user: String,
    context: Context,
    /// The wrapped offer, until it has been sent.
    offer: Option<Vec<u8>>,
}

/// The result of handling a client's message.
#[derive(Debug)]
pub enum Outcome {
    /// Send this challenge, and pass the client's next message to this exchange.
    Challenge(Vec<u8>, Exchange),
    /// The client is the user with this name. There is no final message.
    Proven(String),
    /// Authentication failed through the client's fault.
    Refused(Refusal),
    /// Authentication failed for this reason, but another attempt may succeed. A client that gets no response retries.
    Retry(String),
}

impl AcceptorConfig {
    /// Reads a listener's settings, without loading the library. Returns `None` unless the listener enables GSSAPI and has a
    /// JAAS entry for it.
    pub fn read(keys: Keys<'_>, jaas_file: Option<&str>) -> Result<Option<AcceptorConfig>, SettingError> {
        if !AcceptorConfig::is_enabled(keys) {
            return Ok(None);
        }
        let Some(options) = jaas::of_kerberos_listener(keys, jaas_file)? else { return Ok(None) };
        let key = jaas::kerberos_key(keys);
        let Ok(Entry::Keytab(keytab)) = Entry::read(keys, &key, &options) else {
            return Err(keys.error(&key, format!("a listener needs a keytab; {}", entry::expected())));
        };

        let rules = if keys.raw(RULES).is_some() { keys.list(RULES) } else { vec!["DEFAULT"] };
        let rules = Rules::parse(&rules).map_err(|why| keys.error(RULES, why))?;
        let reauth_ms: i64 = keys.number(&keys.own(&format!("gssapi.{REAUTH}")), keys.number(REAUTH, 0)?)?;
        Ok(Some(AcceptorConfig { keytab, rules, reauth_ms: u64::try_from(reauth_ms).ok().filter(|ms| *ms > 0) }))
    }

    /// Whether `sasl.enabled.mechanisms` has GSSAPI, as it does by default.
    pub fn is_enabled(keys: Keys<'_>) -> bool {
        let key = "sasl.enabled.mechanisms";
        keys.raw(key).is_none() || keys.list(key).iter().any(|name| name.eq_ignore_ascii_case(MECHANISM))
    }

    /// Checks the library, the keytab and the default realm; blocks.
    pub fn check(&self) -> Result<(), String> {
        self.keytab.check()?;
        self.default_realm().map(drop)
    }

    /// Checks that the rules accept the listener's own principal, with which nodes log in to it; blocks.
    pub fn check_own_principal(&self) -> Result<(), String> {
        let (realm, name) = (self.default_realm()?, &self.keytab.principal);
        let principal = if name.contains('@') { name.clone() } else { format!("{name}@{realm}") };
        self.rules.apply(&principal, &realm).map(drop).map_err(|why| {
            format!("nodes log in here, but {RULES} gives this node's principal {principal} no user name: {why}")
        })
    }

    /// Empty if there is none, and no rule needs it. Blocks.
    fn default_realm(&self) -> Result<String, String> {
        match library::load()?.default_realm() {
            None if self.rules.has_default() => {
                let file = entry::config_file();
                Err(format!(
                    "the rule DEFAULT of {RULES} needs default_realm in {file}{}",
                    entry::missing_config_hint(&file)
                ))
            }
            realm => Ok(realm.unwrap_or_default()),
        }
    }

    /// What the listener needs to offer GSSAPI.
    pub(crate) fn missing_entry(keys: Keys<'_>) -> String {
        format!("GSSAPI (Kafka's default) needs a keytab in {}", jaas::kerberos_key(keys))
    }
}

impl Acceptor {
    pub(super) fn new(config: AcceptorConfig, replay_caches: Vec<ReplayCache>, pool: Pool) -> Result<Acceptor, String> {
        let default_realm = config.default_realm()?;
        Ok(Acceptor { config, default_realm, replay_caches, pool })
    }

    /// The session lifetime before re-authentication. As in Kafka, a session outlives its ticket.
    pub fn reauth_ms(&self) -> Option<u64> {
        self.config.reauth_ms
    }

    /// Hands a client's message to a worker thread. Does not block.
    pub fn submit(self: &Arc<Self>, exchange: Exchange, message: &[u8]) -> Job<Outcome> {
        if message.len() > TOKEN_BYTES_MAX {
            return Job::done(refused(None, format!("its token has more than {TOKEN_BYTES_MAX} bytes")));
        }
        let (acceptor, message) = (Arc::clone(self), message.to_vec());
        let job = self.pool.submit(message.len(), move || acceptor.step(exchange, &message));
        job.unwrap_or_else(|| Job::done(Outcome::Retry("too many logins are waiting to be verified".to_owned())))
    }

    fn step(&self, Exchange(verified): Exchange, message: &[u8]) -> Outcome {
        let Some(mut verified) = verified else { return self.verify_ticket(message) };
        match verified.offer.take() {
            Some(offer) => Outcome::Challenge(offer, Exchange(Some(verified))),
            None => self.finish(&verified, message).unwrap_or_else(Outcome::Retry),
        }
    }

    fn verify_ticket(&self, token: &[u8]) -> Outcome {
        match self.accept(token) {
            Ok(Ok(Accepted { principal, token, offer, context })) => {
                let user = match self.config.rules.apply(&principal, &self.default_realm) {
                    Ok(user) => user,
                    Err(why) => {
                        return refused(None, format!("{RULES} gives {} no user name: {why}", printable(&principal)));
                    }
                };

                // librdkafka requests mutual authentication, and Java does not.
                let (challenge, offer) = if token.is_empty() { (offer, None) } else { (token, Some(offer)) };
                Outcome::Challenge(challenge, Exchange(Some(Box::new(Verified { user, context, offer }))))
            }
            Ok(Err(error)) => self.explain(&error),
            Err(why) => Outcome::Retry(why),
        }
    }

    /// The outer error is the broker's, and the inner one is about the token.
    fn accept(&self, token: &[u8]) -> Result<Result<Accepted, Error>, String> {
        let mut failure = "its disk hangs".to_owned();
        for cache in &self.replay_caches {
            match cache.with(|name| self.accept_with(name, token)).transpose()? {
                Some(Err(error)) if error.is_of_system() => failure = error.to_string(),
                Some(result) => return Ok(result),
                None => {}
            }
        }
        Err(format!("its token is malformed, or no replay cache can be written: {failure}"))
    }

    fn accept_with(&self, cache: &str, token: &[u8]) -> Result<Result<Accepted, Error>, String> {
        let (library, keytab) = (library::load()?, &self.config.keytab);
        let principal = keytab.principal.as_str();
        let result = library.accept(&keytab.open(principal, cache)?, None, token, &NO_SECURITY_LAYER);

        // Java also accepts a key under a wrong version number, which `ktutil addent` often writes. The library
        // ignores the number only when it tries the whole keytab.
        let is_version_unknown = result.as_ref().is_err_and(|it| it.protocol_code() == Some(BAD_KEY_VERSION));
        if is_version_unknown && principal != ANY_PRINCIPAL {
            let keys = keytab.open(ANY_PRINCIPAL, cache)?;
            return Ok(library.accept(&keys, Some(principal), token, &NO_SECURITY_LAYER));
        }
        Ok(result)
    }

    fn explain(&self, error: &Error) -> Outcome {
        const CLOCKS: &str = "synchronize the clocks of the client, the broker and the KDC";
        let told = match error.protocol_code() {
            // Two logins of an honest client in one microsecond look like a replay too.
            Some(REPLAY) => return Outcome::Retry(format!("its ticket is replayed: {error}")),
            Some(TICKET_NOT_YET_VALID) => return Outcome::Retry(format!("clock skew: {error}; {CLOCKS}")),
            Some(BAD_KEY_VERSION | NO_KEY | BAD_INTEGRITY) => {
                return Outcome::Retry(format!(
                    "the keytab does not have the key of its ticket: {error}. After a key rotation, it needs the new key, \
                     and the old one until all tickets have expired"
                ));
            }
            Some(CLOCK_SKEW) => format!("the clock skew is too great; {CLOCKS}"),
            Some(TICKET_EXPIRED) => format!("the ticket has expired; renew it, or {CLOCKS}"),
            Some(NOT_US) => format!(
                "the ticket is for another service than {}; check the client's sasl.kerberos.service.name, and the \
                 host name that it connects to",
                self.config.keytab.principal
            ),
            _ => return refused(None, format!("its token is not a valid Kerberos ticket: {error}")),
        };
        refused(Some(format!("Authentication failed: {told}")), format!("{told} ({error})"))
    }

    /// Handles the client's choice of a security layer. As in Kafka, the authorization id behind it is ignored: Java sends
    /// its own principal there, and kafka-python the broker's. An error is the broker's fault.
    fn finish(&self, Verified { user, context, .. }: &Verified, token: &[u8]) -> Result<Outcome, String> {
        let (library, name) = (library::load()?, printable(user));
        let unwrapped = library.unwrap(context, token);
        let choice = match unwrapped.map_err(|error| format!("cannot continue the login of {name}: {error}"))? {
            Ok(choice) => choice,
            Err(error) => return Ok(refused(None, format!("{name} has no session key: {error}"))),
        };
        if choice.len() < NO_SECURITY_LAYER.len() || choice[0] != NO_SECURITY_LAYER[0] {
            return Ok(refused(None, format!("{name} requests a SASL security layer; use SASL_SSL for encryption")));
        }
        Ok(Outcome::Proven(user.clone()))
    }
}

fn refused(told: Option<String>, why: String) -> Outcome {
    Outcome::Refused(Refusal { told, why, guessed: None })
}
