//! Authenticates the registry's clients as the broker's listeners would: Basic against SCRAM or PLAIN, a bearer token,
//! or a certificate.
//!
//! If any listener authenticates its clients, the registry admits no anonymous one.

use crate::authenticator::Listeners;
use crate::config::Config;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use broker::metadata::MetadataImage;
use console::Authenticator;
use http_server::Rejection;
use registry::{Caller, Credentials};
use security::acl::Groups;
use security::listener::Certificates;
use security::sasl::scram::{Credential, Hash, ITERATIONS, Salted};
use security::sasl::server::Check;
use security::{Secret, derive, is_same};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const VERIFIED_MAX: usize = 4096;
/// Slows down guessing, like the default `connection.failed.authentication.delay.ms`.
const FAILURE_DELAY: Duration = Duration::from_millis(100);

/// The ways in which a client of the registry can authenticate.
pub(crate) struct Logins {
    is_required: bool,
    pub(super) has_authorizer: bool,
    /// The SASL mechanisms of the listeners that need no certificate besides.
    checks: Vec<Check>,
    tokens_and_certificates: Option<Listeners>,
    scram: ScramCache,
}

impl Logins {
    pub(crate) fn new(config: &Config, tokens_and_certificates: Option<Listeners>) -> Logins {
        let listeners = || config.listeners.iter().filter_map(|it| config.security.listeners.get(&it.name));
        let without_certificate = listeners().filter(|it| it.certificates != Certificates::Required);
        Logins {
            is_required: listeners().any(|it| it.has_login()),
            has_authorizer: config.statics.get("authorizer.class.name").is_some_and(|it| !it.trim().is_empty()),
            checks: without_certificate.flat_map(|it| &it.offers).map(|offer| offer.check.clone()).collect(),
            tokens_and_certificates,
            scram: ScramCache::new(),
        }
    }

    /// Whether a request's outcome depends on users or ACLs.
    pub(super) fn is_secured(&self) -> bool {
        self.is_required || self.has_authorizer
    }

    /// Returns the user's name, or `None` for an anonymous client, and their groups. Without credentials it neither
    /// sleeps nor verifies anything.
    pub(super) fn authenticate(
        &self,
        credentials: Credentials<'_>,
        image: Option<&MetadataImage>,
    ) -> Result<(Option<String>, Groups), Rejection> {
        let without_groups = |user: String| (Some(user), Groups::default());
        let others = self.tokens_and_certificates.as_ref();
        let authorization = credentials.authorization.filter(|_| self.is_required);
        if let Some((scheme, value)) = authorization.and_then(|it| it.trim().split_once(' ')) {
            if scheme.eq_ignore_ascii_case("basic") {
                let user = self.basic(value.trim(), image).inspect_err(|_| std::thread::sleep(FAILURE_DELAY));
                return user.map(without_groups).map_err(Rejection::Invalid);
            } else if scheme.eq_ignore_ascii_case("bearer") {
                let why = "a bearer token needs a listener with OAUTHBEARER, and HTTPS or loopback";
                let others = others.ok_or_else(|| Rejection::Invalid(why.to_owned()))?;
                return others
                    .identify_token_with_groups(value.trim())
                    .map(|(claims, groups)| (Some(claims.subject), groups));
            }
        }

        match others.filter(|it| it.accepts_certificates() && !credentials.certificates.is_empty()) {
            Some(others) => {
                others.verify_certificate(credentials.certificates).map(without_groups).map_err(Rejection::Invalid)
            }
            None if self.is_required => Err(Rejection::Invalid(
                "send the credentials of a user of the brokers; Kerberos is not supported".to_owned(),
            )),
            None => Ok((None, Groups::default())),
        }
    }

    fn basic(&self, encoded: &str, image: Option<&MetadataImage>) -> Result<String, String> {
        let text = STANDARD.decode(encoded).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let pair = text.as_deref().and_then(|text| text.split_once(':')).filter(|(_, password)| !password.is_empty());
        let (user, password) = pair.ok_or("Basic authentication needs USER:PASSWORD in base64")?;

        let stored = |hash: Hash| image?.clients().credentials.get(&(user.to_owned(), hash as i8));
        let is_valid = self.checks.iter().any(|check| match check {
            Check::Plain(Secret(passwords)) => {
                is_same(password.as_bytes(), passwords.get(user).map_or("", String::as_str).as_bytes())
            }
            Check::Scram(hash) => stored(*hash).is_some_and(|it| self.scram.verify(*hash, it, password)),
            Check::Bearer(_) => false,
        });
        if is_valid {
            return Ok(user.to_owned());
        }

        // An unknown user takes as long as a wrong password, so that timing reveals no names.
        for check in &self.checks {
            if let Check::Scram(hash) = check
                && stored(*hash).is_none()
            {
                std::hint::black_box(Salted::new(*hash, password.as_bytes(), Vec::new(), *ITERATIONS.start()));
            }
        }
        Err("invalid username or password".to_owned())
    }
}

/// The caller for an authenticated user, or for an anonymous one.
pub(super) fn caller(user: Option<&str>, peer: IpAddr) -> Caller {
    Caller {
        principal: user.map_or_else(|| registry::ANONYMOUS.to_owned(), |user| format!("User:{user}")),
        peer: peer.to_canonical(),
    }
}

/// Remembers passwords that matched, because deriving a SCRAM key takes a millisecond or more. Entries are looked up by
/// the user's current credential, so those of a changed or deleted user are never found again.
struct ScramCache {
    secret: Secret<[u8; 32]>,
    /// A keyed hash of the password, by the credential's stored key.
    verified: Mutex<HashMap<Vec<u8>, Vec<u8>>>,
}

impl ScramCache {
    fn new() -> ScramCache {
        ScramCache { secret: Secret(security::random()), verified: Mutex::default() }
    }

    fn verify(&self, hash: Hash, credential: &Credential, password: &str) -> bool {
        let (stored_key, digest) = (&credential.stored_key.0, derive(&self.secret.0, password.as_bytes()));
        if self.lock().get(stored_key).is_some_and(|known| is_same(known, &digest)) {
            return true;
        }
        let derived = Salted::new(hash, password.as_bytes(), credential.salt.clone(), credential.iterations);
        if !is_same(&derived.credential().stored_key.0, stored_key) {
            return false;
        }

        let mut verified = self.lock();
        if verified.len() >= VERIFIED_MAX {
            verified.clear();
        }
        verified.insert(stored_key.clone(), digest);
        true
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Vec<u8>, Vec<u8>>> {
        self.verified.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_is_needed_only_if_a_listener_needs_one() {
        let users = Secret([("alice".to_owned(), "secret".to_owned())].into());
        let mut logins = Logins {
            is_required: true,
            has_authorizer: false,
            checks: vec![Check::Plain(users)],
            tokens_and_certificates: None,
            scram: ScramCache::new(),
        };
        let user = |logins: &Logins, pair: Option<&str>| {
            let header = pair.map(|pair| format!("Basic {}", STANDARD.encode(pair)));
            logins
                .authenticate(Credentials { authorization: header.as_deref(), certificates: &[] }, None)
                .ok()
                .map(|(user, _)| user)
        };

        assert_eq!(user(&logins, Some("alice:secret")), Some(Some("alice".to_owned())));
        for pair in [None, Some("alice:wrong"), Some("unknown:")] {
            assert_eq!(user(&logins, pair), None, "{pair:?}");
        }
        logins.is_required = false;
        assert_eq!(user(&logins, Some("alice:unchecked")), Some(None));
    }

    #[test]
    fn a_cached_password_is_refused_once_the_credential_changes() {
        let credential =
            |password: &str| Salted::new(Hash::Sha256, password.as_bytes(), b"salt".to_vec(), 4096).credential();
        let (cache, old, new) = (ScramCache::new(), credential("old"), credential("new"));

        for (credential, password, expected) in
            [(&old, "old", true), (&old, "old", true), (&old, "new", false), (&new, "old", false), (&new, "new", true)]
        {
            assert_eq!(cache.verify(Hash::Sha256, credential, password), expected, "{password}");
        }
    }
}
