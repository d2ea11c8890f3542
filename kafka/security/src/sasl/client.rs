//! The client side of SASL authentication, as Kafka protocol frames. For the command line and for connections between
//! nodes.

use super::bearer::TokenSource;
use super::jaas::{self, Options};
use super::proxy::Proxy;
use super::scram::{Challenge, First, Hash, ITERATIONS, Salted, WORD_LEN};
use super::{Mechanism, SPOKEN};
use crate::acl::Groups;
use crate::acl::principal::Principal;
use crate::kerberos::{self, Attempt, Initiator};
use crate::settings::{Keys, SettingError};
use crate::{Secret, is_same, printable};
use protocol::client::{Api, InFlight};
use protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use protocol::{ErrorCode, Reader};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

/// The version of SaslHandshake and SaslAuthenticate. Kafka supports both since 2.2.
const VERSION: i16 = 1;
/// The Java client also reserves the highest correlation ids for SASL.
const CORRELATION_ID: i32 = i32::MAX;
const NONSENSE: &str = "its SASL response is not in Kafka's protocol; does the listener use TLS?";

/// A client's SASL credentials.
#[derive(Debug)]
pub struct Credentials(Proof);

#[derive(Debug)]
enum Proof {
    Plain {
        user: String,
        password: Secret<String>,
    },
    /// Caches the salted password, which is slow to compute, for later connections.
    Scram {
        hash: Hash,
        user: String,
        password: Secret<String>,
        is_token: bool,
        salted: Mutex<Option<Salted>>,
    },
    Bearer(TokenSource),
    Kerberos(Initiator),
    Proxy(Proxy),
}

impl Credentials {
    /// Creates PLAIN or SCRAM credentials from a user name and password.
    pub fn of_user(mechanism: Mechanism, name: &str, password: &str) -> Result<Credentials, SettingError> {
        let options =
            [("username", name), ("password", password)].map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        Credentials::new(Keys::new(&options), mechanism, &options, jaas::KEY)
    }

    /// A node's `own` credentials, if it needs any, after which the connection has the permissions of `user` at `host`. Only a
    /// [`Stream`](crate::client::Stream) can log in with these.
    pub fn on_behalf_of(own: Option<Arc<Credentials>>, user: &str, host: IpAddr) -> Credentials {
        Credentials::on_behalf_of_member(own, user, Groups::NONE, host)
    }

    /// Like [`Credentials::on_behalf_of`], for a member of `groups`.
    pub fn on_behalf_of_member(
        own: Option<Arc<Credentials>>,
        user: &str,
        groups: &Groups,
        host: IpAddr,
    ) -> Credentials {
        let user = Principal { name: format!("User:{user}"), by_token: false, groups: groups.clone() };
        Credentials(Proof::Proxy(Proxy { own, user, host }))
    }

    pub(crate) fn proxy(&self) -> Option<&Proxy> {
        if let Proof::Proxy(proxy) = &self.0 { Some(proxy) } else { None }
    }

    /// Reads a client's `sasl.mechanism` and `sasl.jaas.config`, or librdkafka's `sasl.username` and `sasl.password`.
    pub fn of_client(keys: Keys<'_>) -> Result<Credentials, SettingError> {
        let name = keys.get("sasl.mechanism").or(keys.get("sasl.mechanisms"));
        if let Some(initiator) = Initiator::of_client(keys, name)? {
            return Ok(Credentials(Proof::Kerberos(initiator)));
        }
        let mechanism = name.and_then(Mechanism::named).ok_or_else(|| keys.error("sasl.mechanism", SPOKEN))?;
        let plain = ["username", "password"]
            .into_iter()
            .filter_map(|it| Some((it.to_owned(), keys.get(&format!("sasl.{it}"))?.to_owned())));
        let options = jaas::of_line(keys, jaas::KEY, mechanism.module())?.unwrap_or_else(|| plain.collect());
        Credentials::new(keys, mechanism, &options, jaas::KEY)
    }

    /// Reads the credentials that a node presents to other nodes, from its own settings for that listener. `key` is the
    /// setting that names the mechanism.
    pub fn of_node(keys: Keys<'_>, key: &str, jaas_file: Option<&str>) -> Result<Credentials, SettingError> {
        if keys.get(key).is_none_or(|name| name.eq_ignore_ascii_case(kerberos::MECHANISM)) {
            return Ok(Credentials(Proof::Kerberos(Initiator::of_node(keys, key, jaas_file)?)));
        }
        let mechanism = keys.get(key).and_then(Mechanism::named).ok_or_else(|| keys.error(key, SPOKEN))?;
        let options = jaas::of_listener(keys, mechanism, jaas_file)?.unwrap_or_default();
        Credentials::new(keys, mechanism, &options, &keys.own_for(mechanism, jaas::KEY))
    }

    fn new(keys: Keys<'_>, mechanism: Mechanism, options: &Options, key: &str) -> Result<Credentials, SettingError> {
        let login = || {
            let why = format!("expected {} required username=\"…\" password=\"…\";", mechanism.module());
            let both = options.get("username").zip(options.get("password"));
            both.map(|(user, password)| (user.clone(), Secret(password.clone()))).ok_or_else(|| keys.error(key, why))
        };
        let is_token = options.get("tokenauth").is_some_and(|word| word.eq_ignore_ascii_case("true"));
        Ok(Credentials(match mechanism {
            Mechanism::Plain => login().map(|(user, password)| Proof::Plain { user, password })?,
            Mechanism::Scram(hash) => login().map(|(user, password)| Proof::Scram {
                hash,
                user,
                password,
                is_token,
                salted: Mutex::default(),
            })?,
            Mechanism::Bearer => Proof::Bearer(TokenSource::read(keys.of_mechanism(mechanism), options)?),
        }))
    }

    /// The SASL mechanism. GSSAPI has no variant and is reported as PLAIN; see [`Credentials::is_kerberos`].
    pub fn mechanism(&self) -> Mechanism {
        match &self.0 {
            Proof::Plain { .. } | Proof::Kerberos(_) => Mechanism::Plain,
            Proof::Scram { hash, .. } => Mechanism::Scram(*hash),
            Proof::Proxy(proxy) => proxy.own.as_ref().map_or(Mechanism::Plain, |own| own.mechanism()),
            Proof::Bearer(_) => Mechanism::Bearer,
        }
    }

    /// Whether the mechanism is GSSAPI, with which [`Login::answered`] blocks.
    pub fn is_kerberos(&self) -> bool {
        matches!(self.0, Proof::Kerberos(_))
    }

    /// With GSSAPI, checks the library and the keytab, without contacting the KDC; blocks.
    pub fn check_kerberos(&self) -> Result<(), String> {
        if let Proof::Kerberos(initiator) = &self.0 { initiator.check() } else { Ok(()) }
    }

    fn mechanism_name(&self) -> &'static str {
        if self.is_kerberos() { kerberos::MECHANISM } else { self.mechanism().name() }
    }

    /// The user name of PLAIN or SCRAM.
    pub fn user(&self) -> Option<&str> {
        match &self.0 {
            Proof::Plain { user, .. } | Proof::Scram { user, .. } => Some(user),
            Proof::Bearer(_) | Proof::Kerberos(_) | Proof::Proxy(_) => None,
        }
    }

    /// The SCRAM user name and salted password, for storing on a server; slow.
    pub fn as_user(&self) -> Option<(String, Salted)> {
        let Proof::Scram { hash, user, password, is_token: false, .. } = &self.0 else { return None };
        let salt = crate::word(&crate::random::<WORD_LEN>(), WORD_LEN).into_bytes();
        Some((user.clone(), Salted::new(*hash, password.0.as_bytes(), salt, *ITERATIONS.start())))
    }

    /// Fetches a new token if these credentials use tokens and a refresh is due; blocks.
    pub fn refresh(&self) -> Result<(), String> {
        if let Proof::Bearer(source) = &self.0 { source.refresh() } else { Ok(()) }
    }
}

/// The result of handling a response.
#[derive(Debug)]
pub enum Progress {
    /// Send this frame, which includes its length prefix.
    Send(Vec<u8>),
    /// Authentication succeeded.
    Done {
        /// The time after which the client must re-authenticate, in milliseconds.
        renew_after_ms: Option<u64>,
    },
}

/// An authentication in progress. Each request frame gets exactly one response.
#[derive(Clone, Debug)]
pub struct Login {
    credentials: Arc<Credentials>,
    /// The broker's host, which is part of its Kerberos principal.
    host: String,
    awaits: Awaits,
}

#[derive(Clone, Debug)]
enum Awaits {
    Handshake,
    Challenge(First),
    /// GSSAPI's offer of security layers.
    Offer(Arc<Attempt>),
    /// Exactly this final message.
    End(Secret<String>),
    /// The end of an OAUTHBEARER exchange whose error, kept here, was acknowledged. Only then does a broker log the reason.
    Refusal(String),
}

impl Login {
    /// Starts authentication, and returns the first request frame. GSSAPI needs [`Login::begin_at`].
    pub fn begin(credentials: Arc<Credentials>) -> (Login, Vec<u8>) {
        Login::begin_at(credentials, "")
    }

    /// As [`Login::begin`], with the broker's host as it was dialled.
    pub fn begin_at(credentials: Arc<Credentials>, host: &str) -> (Login, Vec<u8>) {
        let first = frame(&SaslHandshakeRequest { mechanism: credentials.mechanism_name().into() });
        (Login { credentials, host: host.to_owned(), awaits: Awaits::Handshake }, first)
    }

    /// Whether [`Login::answered`] would block on `response`, in the GSSAPI library. A rejection does not, so its reason is
    /// known before the peer closes the connection.
    pub fn blocks_on(&self, response: &[u8]) -> bool {
        self.credentials.is_kerberos()
            && match self.awaits {
                Awaits::Handshake => read::<SaslHandshakeRequest<'_>>(response).is_ok_and(|it| it.error_code == 0),
                Awaits::Offer(_) => binary_message(response).is_ok(),
                _ => false,
            }
    }

    /// Whether [`Login::answered`] may wait for the KDC.
    pub(crate) fn needs_kdc(&self) -> bool {
        matches!((&self.awaits, &self.credentials.0), (Awaits::Handshake, Proof::Kerberos(it)) if !it.has_ticket(&self.host))
    }

    /// Whether a Kerberos ticket was sent, and has had no response yet.
    pub(crate) fn has_sent_ticket(&self) -> bool {
        matches!(self.awaits, Awaits::Offer(_))
    }

    /// Handles a response frame without its length prefix. The error is a message for the operator.
    pub fn answered(&mut self, response: &[u8]) -> Result<Progress, String> {
        let (awaits, message) = match (&self.awaits, &self.credentials.0) {
            (Awaits::Handshake, proof) => {
                let (response, name) = (read::<SaslHandshakeRequest<'_>>(response)?, self.credentials.mechanism_name());
                if response.error_code == ErrorCode::UnsupportedSaslMechanism.code() {
                    return Err(format!(
                        "it does not offer {name}, but {}",
                        printable(&response.mechanisms.join(", "))
                    ));
                } else if response.error_code != 0 {
                    return Err("the listener does not use SASL; check security.protocol".to_owned());
                }
                match proof {
                    Proof::Plain { user, password } => {
                        (Awaits::End(Secret::default()), format!("\0{user}\0{}", password.0))
                    }
                    Proof::Bearer(source) => (
                        Awaits::End(Secret::default()),
                        format!("n,,\x01auth=Bearer {}\x01{}\x01", source.token(), source.extensions),
                    ),
                    Proof::Scram { user, is_token, .. } => {
                        let first = First::new(user, *is_token);
                        let message = first.header.clone() + &first.bare;
                        (Awaits::Challenge(first), message)
                    }
                    Proof::Kerberos(initiator) => {
                        let (token, attempt) = initiator.first_token(&self.host)?;
                        return Ok(self.send(Awaits::Offer(Arc::new(attempt)), &token));
                    }
                    Proof::Proxy(_) => return Err("this connection cannot act for another user".to_owned()),
                }
            }
            (Awaits::Challenge(first), Proof::Scram { hash, password, salted, .. }) => {
                let (text, _) = message(response)?;
                let challenge = Challenge::parse(&text)
                    .filter(|it| it.nonce.starts_with(&first.nonce) && ITERATIONS.contains(&it.iterations));
                let challenge = challenge.ok_or("its challenge is not valid SCRAM with 4096 to 16384 iterations")?;
                let mut salted = salted.lock().unwrap_or_else(PoisonError::into_inner);
                salted.take_if(|known| (&known.salt, known.iterations) != (&challenge.salt, challenge.iterations));
                let salt = || Salted::new(*hash, password.0.as_bytes(), challenge.salt.clone(), challenge.iterations);
                let (last, signature) = salted.get_or_insert_with(salt).prove(first, &challenge);
                (Awaits::End(Secret(signature)), last)
            }
            (Awaits::Offer(attempt), _) => {
                let token = Initiator::last_token(attempt, &binary_message(response)?.0)?;
                return Ok(self.send(Awaits::End(Secret::default()), &token));
            }
            (Awaits::End(expected), proof) => {
                let (text, lifetime_ms) = message(response)?;
                if is_same(text.as_bytes(), expected.0.as_bytes()) {
                    let renew_after_ms = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0).map(|ms| ms - ms / 5);
                    return Ok(Progress::Done { renew_after_ms });
                }
                match proof {
                    // RFC 7628, section 3.2.3.
                    Proof::Bearer(_) => (Awaits::Refusal(printable(&text)), "\x01".to_owned()),
                    Proof::Kerberos(_) => return Err("it continues a complete GSSAPI exchange".to_owned()),
                    _ => return Err("its SCRAM server signature is invalid".to_owned()),
                }
            }
            (Awaits::Refusal(error), _) => return Err(format!("it refuses the token, and its log says why: {error}")),
            (Awaits::Challenge(_), _) => unreachable!("only SCRAM has a challenge"),
        };
        Ok(self.send(awaits, message.as_bytes()))
    }

    fn send(&mut self, awaits: Awaits, message: &[u8]) -> Progress {
        self.awaits = awaits;
        Progress::Send(frame(&SaslAuthenticateRequest { auth_bytes: message.into() }))
    }
}

fn in_flight<Q: Api>() -> InFlight {
    InFlight { key: Q::KEY, version: VERSION, correlation_id: CORRELATION_ID }
}

fn frame<Q: Api>(request: &Q) -> Vec<u8> {
    let frame = in_flight::<Q>().frame("ringlog", |w| request.encode(w, VERSION));
    frame.unwrap_or_else(|error| unreachable!("the version has both requests, whose one field fits: {error}"))
}

fn read<Q: Api>(frame: &[u8]) -> Result<Q::Response<'_>, &'static str> {
    let body = in_flight::<Q>().body(frame).map_err(|_| NONSENSE)?;
    Q::decode_response(&mut Reader::new(body), VERSION).map_err(|_| NONSENSE)
}

/// The server's message, and the session's lifetime.
fn message(frame: &[u8]) -> Result<(String, i64), String> {
    binary_message(frame).map(|(bytes, lifetime_ms)| (String::from_utf8_lossy(&bytes).into_owned(), lifetime_ms))
}

fn binary_message(frame: &[u8]) -> Result<(Vec<u8>, i64), String> {
    let response = read::<SaslAuthenticateRequest<'_>>(frame)?;
    if response.error_code != 0 {
        return Err(printable(response.error_message.as_deref().unwrap_or("SASL authentication failed")));
    }
    Ok((response.auth_bytes.to_vec(), response.session_lifetime_ms))
}
