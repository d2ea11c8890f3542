//! The server side of SASL authentication, without I/O. The broker handles the enclosing requests and stores the users.

use super::jaas::{self, Options};
use super::jwt::{Invalid, Validator};
use super::scram::{self, Challenge, Credential, First, Hash};
use super::{Mechanism, SPOKEN};
use crate::acl::Groups;
use crate::kerberos::{self, AcceptorConfig};
use crate::settings::{Keys, SettingError};
use crate::{Secret, is_same, printable};
use std::sync::Arc;

const MECHANISMS: &str = "sasl.enabled.mechanisms";
const REAUTH: &str = "connections.max.reauth.ms";
const OTHER_USER: &str = "Authentication failed: Client requested an authorization id that is different from username";
/// Maximum size of the first SCRAM message, which is retained until the second arrives.
const FIRST_BYTES_MAX: usize = 4 << 10;

/// A SASL mechanism that is enabled on a listener.
#[derive(Clone, Debug)]
pub struct Offer {
    /// How credentials are verified.
    pub check: Check,
    /// Maximum session lifetime before re-authentication, in milliseconds.
    pub reauth_ms: Option<u64>,
}

/// How credentials are verified.
#[derive(Clone, Debug)]
pub enum Check {
    /// Passwords by user.
    Plain(Secret<Options>),
    /// The broker's [`Users`].
    Scram(Hash),
    /// The provider's keys.
    Bearer(Arc<Validator>),
}

/// An authenticated identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proven {
    /// The user's name.
    pub name: String,
    /// When the credential expires, in milliseconds since the epoch.
    pub expires_ms: Option<i64>,
    /// Whether the client authenticated with a delegation token.
    pub by_token: bool,
}

/// The credential store and nonce source that the broker provides.
pub trait Users {
    /// Returns the credential of a user or delegation token, and its identity. An unknown name gets a stable dummy
    /// credential that matches no password, which prevents user enumeration.
    fn find(&mut self, name: &str, hash: Hash, is_token: bool) -> (Credential, Option<Proven>);
    /// Returns an unpredictable nonce.
    fn nonce(&mut self) -> String;
    /// Whether the users and tokens are loaded. Until then, a name without a credential may still be right.
    fn is_loaded(&self) -> bool {
        true
    }
}

/// Why authentication failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// Kafka's error message for the client; `None` selects the mechanism's generic message.
    pub told: Option<String>,
    /// The reason to log.
    pub why: String,
    /// The user name, existing or not, whose password the client may have been guessing.
    pub guessed: Option<String>,
}

/// The state of a SASL exchange.
#[derive(Clone, Debug, Default)]
pub struct Exchange(Stage);

#[derive(Clone, Debug, Default)]
enum Stage {
    #[default]
    First,
    Challenged(Box<(First, String)>),
    /// OAUTHBEARER reports a failure in a challenge, which the client acknowledges.
    Failed(Refusal),
}

/// The result of handling a client's message.
#[derive(Debug)]
pub enum Step {
    /// Send this challenge, and pass the client's next message to this exchange.
    Challenge(Vec<u8>, Exchange),
    /// Authentication succeeded. Send this final message.
    Proven(Vec<u8>, Proven),
    /// Authentication failed through the client's fault.
    Refused(Refusal),
    /// The server cannot verify the credentials yet. A client that gets no response retries.
    Unready,
}

impl Offer {
    /// Reads the mechanisms that are enabled on a listener. Returns at least one, unless it offers GSSAPI.
    pub(crate) fn read_all(
        keys: Keys<'_>,
        jaas_file: Option<&str>,
        warnings: &mut Vec<SettingError>,
    ) -> Result<Vec<Offer>, SettingError> {
        let (asked, mut offers) = (keys.list(MECHANISMS), Vec::new());
        for mechanism in asked.iter().filter_map(|name| Mechanism::named(name)) {
            let options = jaas::of_listener(keys, mechanism, jaas_file)?.unwrap_or_default();
            let check = match mechanism {
                Mechanism::Scram(hash) => Check::Scram(hash),
                Mechanism::Bearer => Check::Bearer(Arc::new(Validator::read(
                    keys.of_mechanism(mechanism),
                    Keys::new(&options),
                    warnings,
                )?)),
                Mechanism::Plain => {
                    let users = options
                        .into_iter()
                        .filter_map(|(key, value)| Some((key.strip_prefix("user_")?.to_owned(), value)));
                    let users: Options = users.collect();
                    if users.is_empty() {
                        let why = format!(
                            "PLAIN has no user; expected {} required user_NAME=\"PASSWORD\";",
                            mechanism.module()
                        );
                        return Err(keys.error(&keys.own_for(mechanism, jaas::KEY), why));
                    }
                    Check::Plain(Secret(users))
                }
            };
            let reauth_ms: i64 = keys.number(&keys.own_for(mechanism, REAUTH), keys.number(REAUTH, 0)?)?;
            offers.push(Offer { check, reauth_ms: u64::try_from(reauth_ms).ok().filter(|ms| *ms > 0) });
        }

        let has_kerberos = AcceptorConfig::read(keys, jaas_file)?.is_some();
        let lacks_keytab = AcceptorConfig::is_enabled(keys) && !has_kerberos;
        let why = if lacks_keytab { AcceptorConfig::missing_entry(keys) } else { SPOKEN.to_owned() };
        let is_offered = |name: &&str| {
            Mechanism::named(name).is_some() || has_kerberos && name.eq_ignore_ascii_case(kerberos::MECHANISM)
        };
        if offers.is_empty() && !has_kerberos {
            let why = if lacks_keytab {
                format!("{why}; or set another mechanism, such as SCRAM-SHA-512")
            } else {
                format!("a listener with SASL needs one, such as SCRAM-SHA-512: {why}")
            };
            return Err(keys.error(MECHANISMS, why));
        } else if !asked.iter().all(is_offered) {
            warnings.push(keys.error(MECHANISMS, format!("some are ignored: {why}")));
        }
        Ok(offers)
    }

    /// The groups of the user whom `message` has just [proven](Step::Proven). Only an OAuth token has any.
    ///
    /// # Panics
    /// If [`Exchange::step`] has not accepted the message.
    #[expect(clippy::expect_used, reason = "validating the token has read the same groups")]
    pub fn groups_of_proven(&self, message: &[u8]) -> Groups {
        match &self.check {
            Check::Bearer(validator) if validator.reads_groups() => {
                let parts = str::from_utf8(message).ok().and_then(bearer_parts);
                parts.and_then(|(_, token)| validator.groups_of_valid(token)).expect("the token is valid")
            }
            _ => Groups::default(),
        }
    }

    /// The SASL mechanism of this offer.
    pub fn mechanism(&self) -> Mechanism {
        match self.check {
            Check::Plain(_) => Mechanism::Plain,
            Check::Scram(hash) => Mechanism::Scram(hash),
            Check::Bearer(_) => Mechanism::Bearer,
        }
    }
}

impl Exchange {
    /// The reason for a failure that the client has not acknowledged yet. Many clients never do.
    pub fn failure(&self) -> Option<&str> {
        if let Stage::Failed(refusal) = &self.0 { Some(&refusal.why) } else { None }
    }

    /// Handles a client's message. `now_ms` is the time since the epoch.
    pub fn step(self, offer: &Offer, message: &[u8], now_ms: i64, users: &mut dyn Users) -> Step {
        let Ok(message) = str::from_utf8(message) else { return refused(None, "its message is not UTF-8") };
        match (self.0, &offer.check) {
            (Stage::Failed(refusal), _) => Step::Refused(refusal),
            (_, Check::Plain(passwords)) => plain(message, &passwords.0),
            (_, Check::Bearer(validator)) => bearer(message, validator, now_ms),
            (Stage::First, Check::Scram(hash)) => {
                let first = First::parse(message).filter(|_| message.len() <= FIRST_BYTES_MAX);
                let Some(first) = first else { return refused(None, "its first message is not valid SCRAM") };
                if first.acts_as.as_ref().is_some_and(|other| *other != first.user) {
                    return refused(Some(OTHER_USER), "its authorization id differs from its user name");
                }
                let challenge = users.find(&first.user, *hash, first.is_token).0.challenge(&first, &users.nonce());
                Step::Challenge(
                    challenge.clone().into_bytes(),
                    Exchange(Stage::Challenged(Box::new((first, challenge)))),
                )
            }
            // Look the user up again, so that one deleted since the challenge is rejected.
            (Stage::Challenged(said), Check::Scram(hash)) => {
                let ((first, challenge), name) = (&*said, printable(&said.0.user));
                let (credential, proven) = users.find(&first.user, *hash, first.is_token);
                match (credential.verify(*hash, first, challenge, message), proven) {
                    (Some(signature), Some(proven)) => Step::Proven(signature.into_bytes(), proven),
                    // The credential was loaded or replaced after the challenge, so even the right password fails.
                    (None, Some(_)) if Challenge::parse(challenge).is_some_and(|it| it.salt != credential.salt) => {
                        Step::Unready
                    }
                    (_, None) if !users.is_loaded() => Step::Unready,
                    (None, Some(_)) => wrong_guess(None, format!("the password of {name} is wrong"), name),
                    (_, None) => wrong_guess(None, format!("{name} has no credential of this mechanism"), name),
                }
            }
        }
    }
}

fn refused(told: Option<&str>, why: &str) -> Step {
    Step::Refused(Refusal { told: told.map(str::to_owned), why: why.to_owned(), guessed: None })
}

fn wrong_guess(told: Option<&str>, why: String, user: String) -> Step {
    Step::Refused(Refusal { told: told.map(str::to_owned), why, guessed: Some(user) })
}

fn plain(message: &str, passwords: &Options) -> Step {
    let tokens: Vec<&str> = message.splitn(4, '\0').collect();
    let told = match tokens[..] {
        [_, "", _] => "Authentication failed: username not specified".to_owned(),
        [_, _, ""] => "Authentication failed: password not specified".to_owned(),
        [acts_as, user, password] => {
            let known = passwords.get(user);
            if !is_same(password.as_bytes(), known.map_or("", String::as_str).as_bytes()) {
                let (name, told) = (printable(user), "Authentication failed: Invalid username or password");
                let why = if known.is_some() {
                    format!("the password of {name} is wrong")
                } else {
                    format!("there is no user {name}")
                };
                return wrong_guess(Some(told), why, name);
            } else if acts_as.is_empty() || acts_as == user {
                return Step::Proven(Vec::new(), Proven { name: user.to_owned(), expires_ms: None, by_token: false });
            }
            OTHER_USER.to_owned()
        }
        _ => format!("Invalid SASL/PLAIN response: expected 3 tokens, got {}", tokens.len()),
    };
    refused(Some(&told), &told)
}

/// The authorization id and the token in `n,[a=user],^Aauth=Bearer TOKEN^A[key=value^A]…^A`. Extensions are ignored.
fn bearer_parts(message: &str) -> Option<(Option<String>, &str)> {
    let (acts_as, pairs) = message.strip_prefix("n,")?.split_once(",\x01")?;
    let (scheme, token) = pairs.split('\x01').find_map(|pair| pair.strip_prefix("auth="))?.split_once(' ')?;
    let acts_as = if acts_as.is_empty() { None } else { Some(scram::unescape(acts_as.strip_prefix("a=")?)?) };
    scheme.eq_ignore_ascii_case("bearer").then_some((acts_as, token.trim()))
}

fn bearer(message: &str, validator: &Validator, now_ms: i64) -> Step {
    let Some((acts_as, token)) = bearer_parts(message) else {
        return refused(None, "its message is not valid OAUTHBEARER");
    };
    match validator.validate(token, now_ms) {
        Ok(claims) if acts_as.is_some_and(|other| other != claims.subject) => {
            refused(Some(OTHER_USER), "its authorization id differs from its user name")
        }
        Ok(claims) => Step::Proven(
            Vec::new(),
            Proven { name: claims.subject, expires_ms: Some(claims.expires_ms), by_token: false },
        ),
        Err(Invalid::NoKeys) => Step::Unready,
        Err(Invalid::Token(why)) => {
            let status = r#"{"status":"invalid_token"}"#;
            let refusal =
                Refusal { told: Some(status.to_owned()), why: format!("its token is refused: {why}"), guessed: None };
            Step::Challenge(status.into(), Exchange(Stage::Failed(refusal)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::scram::Salted;
    use super::*;

    impl Users for Salted {
        fn find(&mut self, name: &str, _: Hash, _: bool) -> (Credential, Option<Proven>) {
            (self.credential(), Some(Proven { name: name.to_owned(), expires_ms: None, by_token: false }))
        }

        fn nonce(&mut self) -> String {
            "nonce".to_owned()
        }
    }

    /// Has no user, and says whether that is final.
    struct NoUsers(bool);

    impl Users for NoUsers {
        fn find(&mut self, _: &str, hash: Hash, _: bool) -> (Credential, Option<Proven>) {
            (Salted::new(hash, b"none", b"salt".to_vec(), 4096).credential(), None)
        }

        fn nonce(&mut self) -> String {
            "nonce".to_owned()
        }

        fn is_loaded(&self) -> bool {
            self.0
        }
    }

    #[test]
    fn a_user_or_a_token_is_unknown_only_once_all_are_loaded() {
        let offer = Offer { check: Check::Scram(Hash::Sha256), reauth_ms: None };
        for is_token in [false, true] {
            let first = First::new("alice", is_token);
            let hello = first.header.clone() + &first.bare;
            let step = Exchange::default().step(&offer, hello.as_bytes(), 0, &mut NoUsers(false));
            let Step::Challenge(_, exchange) = step else { panic!("no challenge") };

            assert!(matches!(exchange.clone().step(&offer, b"proof", 0, &mut NoUsers(false)), Step::Unready));
            assert!(matches!(exchange.step(&offer, b"proof", 0, &mut NoUsers(true)), Step::Refused(_)));
        }
    }

    #[test]
    fn a_credential_that_changes_during_an_exchange_is_no_wrong_password() {
        let salted = |password: &str, salt: &str| Salted::new(Hash::Sha256, password.as_bytes(), salt.into(), 4096);
        let (offer, first) = (Offer { check: Check::Scram(Hash::Sha256), reauth_ms: None }, First::new("node", false));
        let (hello, mut known) = (first.header.clone() + &first.bare, salted("right", "a"));
        let Step::Challenge(challenge, exchange) = Exchange::default().step(&offer, hello.as_bytes(), 0, &mut known)
        else {
            panic!("no challenge")
        };
        let (proof, _) = known.prove(&first, &Challenge::parse(str::from_utf8(&challenge).unwrap()).unwrap());

        let finish = |mut stored: Salted| exchange.clone().step(&offer, proof.as_bytes(), 0, &mut stored);
        assert!(matches!(finish(known), Step::Proven(..)));
        assert!(matches!(finish(salted("right", "b")), Step::Unready));
        assert!(matches!(finish(salted("other", "a")), Step::Refused(_)));
    }
}
