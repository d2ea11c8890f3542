//! Validates OAuth tokens (JWTs) against the provider's keys and extracts their claims. Unsigned tokens are never
//! accepted.
//!
//! Authentication never waits for the provider. [`Validator::refresh`] fetches the keys on a thread that may block.
//!
//! aws-lc verifies signatures and serde_json parses. The `jsonwebtoken` crate (12.0) would replace little more than [`verify`]: it lacks
//! ES512, key selection and Kafka's `iat` rules, accepts most duplicate claims and a list as issuer, and reads the system clock.
//!
//! A token with a duplicate header or claim name is rejected.

use super::groups_claim::GroupsClaim;
use crate::acl::Groups;
use crate::http::{Endpoint, TlsConnector};
use crate::settings::{Keys, SettingError};
use aws_lc_rs::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, Instant};

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const ANY_AUDIENCE: &str = "sasl.oauthbearer.allow.unverified.audience";
const ANY_ISSUER: &str = "sasl.oauthbearer.allow.unverified.issuer";
/// Minimum interval between fetches that are triggered by unknown key ids, however many there are.
const MISS_PAUSE: Duration = Duration::from_secs(10);
/// The most unknown key ids that are remembered. A forgotten one is only checked again.
const MISSES_MAX: usize = 1024;
/// The interval at which a key file is reloaded.
const FILE_PAUSE: Duration = Duration::from_secs(1);

/// The claims of a valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claims {
    /// The subject, used as the principal's name.
    pub subject: String,
    /// When the token expires, in milliseconds since the epoch.
    pub expires_ms: i64,
}

/// Why a token is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Invalid {
    /// The reason to log. The client gets less detail.
    Token(&'static str),
    /// The keys have not been fetched yet, or not since a token first named this key. The client may not be at fault.
    NoKeys,
}

/// Checks the tokens of one listener.
#[derive(Debug)]
pub struct Validator {
    endpoint: Endpoint,
    /// JSON Web Keys.
    keys: RwLock<Vec<Value>>,
    /// A token has named a key that is not among them.
    has_missed: AtomicBool,
    /// The unknown keys, by [`key_digest`]. A provider signs with a new key before this node's next regular fetch.
    misses: Mutex<BTreeMap<Vec<u8>, Miss>>,
    schedule: Mutex<Schedule>,
    audiences: Vec<String>,
    accepts_any_audience: bool,
    issuer: Option<String>,
    skew_ms: i64,
    subject_claim: String,
    /// The claim that names the user's groups. Without it, no user has any.
    groups_claim: Option<GroupsClaim>,
}

/// What is known about a key that is not among the fetched ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Miss {
    /// The provider may have added it since the last fetch.
    Unchecked,
    /// The provider has withdrawn it, or did not have it after a token had named it.
    Absent,
}

/// The schedule of key fetches.
#[derive(Debug)]
struct Schedule {
    every: Duration,
    /// The shortest and the longest pause after a failure.
    backoff: (Duration, Duration),
    /// The time of the last fetch, and the delay until the next.
    last: Option<(Instant, Duration)>,
    failures: u32,
}

impl Validator {
    /// Creates a validator without keys from a listener's settings. The `ssl.*` JAAS `options` configure TLS to the
    /// provider.
    pub(super) fn read(
        keys: Keys<'_>,
        options: Keys<'_>,
        warnings: &mut Vec<SettingError>,
    ) -> Result<Validator, SettingError> {
        let none = "OAUTHBEARER needs the provider's JWKS URL: unsigned tokens are never accepted";
        let url = keys.get(URL).ok_or_else(|| keys.error(URL, none))?;
        let endpoint = Endpoint::new(url, TlsConnector::read(options, url)?).map_err(|why| keys.error(URL, why))?;
        let ignored = TlsConnector::ignored(options, url).join(", ");
        if !ignored.is_empty() {
            warnings.push(keys.error(URL, format!("these JAAS options have no effect on it: {ignored}")));
        }

        let pause = |key: &str, default| {
            keys.number(&format!("sasl.oauthbearer.jwks.endpoint.{key}"), default).map(Duration::from_millis)
        };
        let every = if endpoint.path().is_some() { FILE_PAUSE } else { pause("refresh.ms", 3_600_000)? };
        let backoff = (pause("retry.backoff.ms", 100)?, pause("retry.backoff.max.ms", 10_000)?);

        // Kafka 4.4 also refuses to start where the opt-out is unset. Files written for earlier releases must keep working here.
        let mut unverified = vec![(AUDIENCE, ANY_AUDIENCE), (ISSUER, ANY_ISSUER)];
        unverified.retain(|(expected, opt_out)| keys.get(expected).is_none() && !keys.is_on(opt_out));
        if let Some((expected, opt_out)) = unverified.iter().find(|(_, opt_out)| keys.get(opt_out).is_some()) {
            return Err(keys.error(opt_out, format!("false requires {expected}")));
        }
        if !unverified.is_empty() {
            warnings.push(keys.error(
                URL,
                format!("without {AUDIENCE} and {ISSUER}, tokens issued for other services may be accepted"),
            ));
        }
        Ok(Validator {
            endpoint,
            keys: RwLock::default(),
            has_missed: AtomicBool::new(false),
            misses: Mutex::default(),
            schedule: Mutex::new(Schedule { every, backoff, last: None, failures: 0 }),
            audiences: keys.list(AUDIENCE).into_iter().map(str::to_owned).collect(),
            accepts_any_audience: keys.get(AUDIENCE).is_none() && keys.is_on(ANY_AUDIENCE),
            issuer: keys.get(ISSUER).map(str::to_owned),
            skew_ms: i64::from(keys.number("sasl.oauthbearer.clock.skew.seconds", 30_i32)?) * 1_000,
            subject_claim: keys.get("sasl.oauthbearer.sub.claim.name").unwrap_or("sub").to_owned(),
            groups_claim: GroupsClaim::configured(keys)?,
        })
    }

    /// Fetches the keys if a refresh is due; blocks. A failure keeps the old keys, and only the first of consecutive
    /// failures is returned.
    pub fn refresh(&self) -> Result<(), String> {
        let mut schedule = self.schedule.lock().unwrap_or_else(PoisonError::into_inner);
        let is_wanted = |at: Instant| at.elapsed() >= MISS_PAUSE && self.has_missed.load(Ordering::Relaxed);
        if schedule.last.is_some_and(|(at, pause)| at.elapsed() < pause && !is_wanted(at)) {
            return Ok(());
        }
        self.has_missed.store(false, Ordering::Relaxed);
        // A response proves nothing about a key that was first named after its request.
        let named: Vec<Vec<u8>> = self.misses().keys().cloned().collect();
        let fetched = self.endpoint.get().and_then(|bytes| self.take_keys(&bytes));
        if fetched.is_ok() {
            self.mark_absent(named);
        }
        schedule.failures = if fetched.is_ok() { 0 } else { schedule.failures + 1 };
        let (least, most) = schedule.backoff;
        let pause = if fetched.is_ok() {
            schedule.every
        } else {
            least.saturating_mul(1 << (schedule.failures - 1).min(20)).min(most)
        };
        schedule.last = Some((Instant::now(), pause));
        fetched.or_else(|why| if schedule.failures == 1 { Err(format!("{URL}: {why}")) } else { Ok(()) })
    }

    /// Replaces the keys with those of this JSON Web Key Set, unless it has none.
    pub fn take_keys(&self, json: &[u8]) -> Result<(), String> {
        let set: Value = serde_json::from_slice(json).map_err(|error| format!("it is not valid JSON: {error}"))?;
        let all = set["keys"].as_array().into_iter().flatten();
        let verifies = |key: &&Value| {
            key["use"].as_str().is_none_or(|it| it == "sig")
                && key["key_ops"].as_array().is_none_or(|operations| operations.iter().any(|it| it == "verify"))
        };
        let keys: Vec<Value> = all.filter(verifies).cloned().collect();
        keys.first().ok_or("it has no signing key; expected {\"keys\": […]}")?;
        let withdrawn = |old: &&Value| keys.iter().all(|key| key["kid"] != old["kid"]);
        let mut current = self.keys.write().unwrap_or_else(PoisonError::into_inner);
        self.mark_absent(current.iter().filter(withdrawn).map(key_digest).collect());
        *current = keys;
        Ok(())
    }

    /// Returns the claims of `token` if it is valid at `now_ms` since the epoch.
    pub fn validate(&self, token: &str, now_ms: i64) -> Result<Claims, Invalid> {
        self.validate_with_groups(token, now_ms).map(|(claims, _)| claims)
    }

    /// Like [`Validator::validate`], and also returns the user's groups.
    pub fn validate_with_groups(&self, token: &str, now_ms: i64) -> Result<(Claims, Groups), Invalid> {
        let (claims, groups) = self.validate_apart_from_groups(token, now_ms)?;
        Ok((claims, groups.map_err(Invalid::Token)?))
    }

    /// Like [`Validator::validate_with_groups`], but the reason to refuse a token only for its groups is the inner error.
    pub fn validate_apart_from_groups(
        &self,
        token: &str,
        now_ms: i64,
    ) -> Result<(Claims, Result<Groups, &'static str>), Invalid> {
        let parts = || {
            let (signed, signature) = token.rsplit_once('.')?;
            (signed.matches('.').count() == 1).then_some((signed, decode(signature)?, part(token, 0)?))
        };
        let (signed, signature, header) = parts().ok_or(Invalid::Token("it is not a JSON Web Token"))?;
        let keys = self.keys.read().unwrap_or_else(PoisonError::into_inner);
        keys.first().ok_or(Invalid::NoKeys)?;
        let mut named = keys.iter().filter(|key| header["kid"].is_null() || key["kid"] == header["kid"]).peekable();
        if named.peek().is_none() {
            return Err(match self.record_miss(&header) {
                Miss::Unchecked => Invalid::NoKeys,
                Miss::Absent => Invalid::Token("its signing key is not in the provider's JWKS"),
            });
        }
        let check = |holds: bool, why| if holds { Ok(()) } else { Err(Invalid::Token(why)) };
        let algorithm = header["alg"].as_str().unwrap_or_default();
        check(
            named.any(|key| verify(key, algorithm, signed.as_bytes(), &signature).is_some()),
            "its signature is wrong",
        )?;
        check(header["crit"].is_null(), "it has unsupported critical extensions")?;
        let claims = part(token, 1).ok_or(Invalid::Token("its claims are not valid JSON, or have a duplicate name"))?;
        let expires_ms = time_ms(&claims["exp"]).ok_or(Invalid::Token("it has no exp"))?;
        check(expires_ms.saturating_add(self.skew_ms) > now_ms, "it has expired")?;
        check(time_ms(&claims["iat"]).is_some(), "it has no iat")?;
        check(
            claims["nbf"].is_null()
                || time_ms(&claims["nbf"]).is_some_and(|ms| ms <= now_ms.saturating_add(self.skew_ms)),
            "it is not valid yet",
        )?;
        check(
            ["iat", "nbf"].iter().all(|name| time_ms(&claims[name]).is_none_or(|ms| ms <= expires_ms)),
            "its exp is before its iat or nbf",
        )?;
        check(self.issuer.as_ref().is_none_or(|issuer| claims["iss"] == **issuer), "it has another issuer")?;
        let audiences = claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
        let is_ours = audiences.iter().any(|named| self.audiences.iter().any(|own| named == own));
        check(
            is_ours || self.accepts_any_audience || (self.audiences.is_empty() && claims["aud"].is_null()),
            "its audience is not in sasl.oauthbearer.expected.audience",
        )?;

        let subject = self.subject_in(&claims).ok_or(Invalid::Token("it names no subject"))?.to_owned();
        Ok((Claims { subject, expires_ms }, self.groups_in(&claims)))
    }

    /// Whether it reads groups from tokens.
    pub fn reads_groups(&self) -> bool {
        self.groups_claim.is_some()
    }

    /// The groups of a token that has just been validated. It verifies nothing.
    pub(super) fn groups_of_valid(&self, token: &str) -> Option<Groups> {
        self.groups_in(&part(token, 1)?).ok()
    }

    fn subject_in<'a>(&self, claims: &'a Value) -> Option<&'a str> {
        // Java's `trim`. Rust's also removes Unicode spaces, which would give another user the principal `admin`.
        Some(claims[&self.subject_claim].as_str()?.trim_matches(|it| it <= ' ')).filter(|name| !name.is_empty())
    }

    fn groups_in(&self, claims: &Value) -> Result<Groups, &'static str> {
        let applies = |claim: &&GroupsClaim| !self.subject_in(claims).is_some_and(|user| claim.exempts(user));
        self.groups_claim.as_ref().filter(applies).map_or_else(|| Ok(Groups::default()), |it| it.groups_in(claims))
    }

    /// Requests an early fetch for the key that a token's header names.
    fn record_miss(&self, header: &Value) -> Miss {
        let (digest, mut misses) = (key_digest(header), self.misses());
        if misses.len() >= MISSES_MAX && !misses.contains_key(&digest) {
            misses.clear();
        }
        self.has_missed.store(true, Ordering::Relaxed);
        *misses.entry(digest).or_insert(Miss::Unchecked)
    }

    /// A key that has been fetched meanwhile may be among them, because the fetched keys are searched first.
    fn mark_absent(&self, digests: Vec<Vec<u8>>) {
        self.misses().extend(digests.into_iter().map(|digest| (digest, Miss::Absent)));
    }

    fn misses(&self) -> MutexGuard<'_, BTreeMap<Vec<u8>, Miss>> {
        self.misses.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The `kid` of a key or of a token's header, in a fixed size.
fn key_digest(key: &Value) -> Vec<u8> {
    crate::derive(b"kid", key["kid"].to_string().as_bytes())
}

/// Reads a token's expiry, in milliseconds since the epoch, without validation. For the client that owns the token.
pub(super) fn expires_ms(token: &str) -> Option<i64> {
    time_ms(&part(token, 1)?["exp"])
}

fn time_ms(seconds: &Value) -> Option<i64> {
    seconds.as_f64().map(|seconds| (seconds * 1e3) as i64)
}

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

/// The header or the claims. Like Kafka's jose4j it rejects a duplicate name at any depth, since parsers disagree on which value counts.
fn part(token: &str, index: usize) -> Option<Value> {
    let json = decode(token.split('.').nth(index)?)?;
    let value = serde_json::from_slice(&json).ok()?;
    (members_parsed(&value) == members_written(&json)).then_some(value)
}

/// serde_json keeps one member of each name, and bounds the depth.
fn members_parsed(value: &Value) -> usize {
    match value {
        Value::Object(members) => members.values().map(|member| 1 + members_parsed(member)).sum(),
        Value::Array(items) => items.iter().map(members_parsed).sum(),
        _ => 0,
    }
}

/// Outside its strings, valid JSON has one colon for each member.
fn members_written(json: &[u8]) -> usize {
    let (mut bytes, mut is_in_string, mut count) = (json.iter(), false, 0);
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b':' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

/// `none` and HMAC, whose secret would be the public key, are not among the algorithms.
fn verify(key: &Value, algorithm: &str, signed: &[u8], signature: &[u8]) -> Option<()> {
    let field = |name: &str| decode(key[name].as_str()?);
    // Java writes a zero before a number whose highest bit is set, and no other leading zeros.
    let number = |name| Some(Vec::from_iter(field(name)?.into_iter().skip_while(|byte| *byte == 0)));
    let rsa = |parameters| {
        RsaPublicKeyComponents { n: number("n")?, e: field("e")? }.verify(parameters, signed, signature).ok()
    };
    let coordinate =
        |name, size: usize| number(name).and_then(|it| Some([vec![0; size.checked_sub(it.len())?], it].concat()));
    let point = |size| Some([vec![4], coordinate("x", size)?, coordinate("y", size)?].concat());
    let curve = |algorithm, public: Vec<u8>| UnparsedPublicKey::new(algorithm, public).verify(signed, signature).ok();
    match (key["kty"].as_str()?, algorithm) {
        _ if key["alg"].as_str().is_some_and(|only| only != algorithm) => None,
        ("RSA", "RS256") => rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
        ("RSA", "RS384") => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
        ("RSA", "RS512") => rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
        ("RSA", "PS256") => rsa(&signature::RSA_PSS_2048_8192_SHA256),
        ("RSA", "PS384") => rsa(&signature::RSA_PSS_2048_8192_SHA384),
        ("RSA", "PS512") => rsa(&signature::RSA_PSS_2048_8192_SHA512),
        ("EC", "ES256") => {
            curve(&signature::ECDSA_P256_SHA256_FIXED as &dyn signature::VerificationAlgorithm, point(32)?)
        }
        ("EC", "ES384") => curve(&signature::ECDSA_P384_SHA384_FIXED, point(48)?),
        ("EC", "ES512") => curve(&signature::ECDSA_P521_SHA512_FIXED, point(66)?),
        ("OKP", "EdDSA") => curve(&signature::ED25519, field("x")?),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
    use serde_json::json;

    #[test]
    fn unverified_claims_need_an_opt_out() {
        let check = |pairs: &[(&str, &str)]| {
            let pairs = pairs.iter().chain(&[(URL, "file:/none")]);
            let values = pairs.map(|(key, value)| (key.to_string(), value.to_string())).collect();
            let mut warnings = Vec::new();
            let validator = Validator::read(Keys::new(&values), Keys::new(&values), &mut warnings).ok()?;
            Some((validator.accepts_any_audience, warnings.len()))
        };
        assert_eq!(check(&[]), Some((false, 1)));
        assert_eq!(check(&[(ANY_AUDIENCE, "true"), (ANY_ISSUER, "true")]), Some((true, 0)));
        assert_eq!(check(&[(ANY_AUDIENCE, "true"), (AUDIENCE, "kafka"), (ISSUER, "idp")]), Some((false, 0)));
        assert_eq!([ANY_AUDIENCE, ANY_ISSUER].map(|key| check(&[(key, "false")])), [None, None]);
    }

    #[test]
    fn only_a_signed_token_for_us_and_for_now_is_taken() {
        let validator = validator_with(&[(AUDIENCE, "kafka,other"), (ISSUER, "idp")]);
        let (key, encode) = (Ed25519KeyPair::generate().unwrap(), |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes));
        let token = |header: Value, changes: Value| {
            let mut claims = json!({ "sub": "alice", "iat": 900, "exp": 1_000, "iss": "idp", "aud": ["x", "kafka"] });
            changes.as_object().unwrap().iter().for_each(|(name, value)| claims[name] = value.clone());
            let signed = [header, claims].map(|part| encode(part.to_string().as_bytes())).join(".");
            format!("{signed}.{}", encode(key.sign(signed.as_bytes()).as_ref()))
        };
        let header = json!({ "alg": "EdDSA", "kid": "one" });
        let good = token(header.clone(), json!({}));
        assert_eq!(validator.validate(&good, 0), Err(Invalid::NoKeys));
        let set = json!({ "keys": [{ "kty": "OKP", "kid": "one", "x": encode(key.public_key().as_ref()) }] });
        validator.take_keys(set.to_string().as_bytes()).unwrap();
        assert!(validator.refresh().is_err() && validator.take_keys(b"{}").is_err(), "and the old key stays");
        assert_eq!(
            validator.validate(&good, 1_029_000),
            Ok(Claims { subject: "alice".to_owned(), expires_ms: 1_000_000 })
        );
        for (token, said) in [
            (token(header.clone(), json!({ "exp": 900 })), "expired"),
            (token(header.clone(), json!({ "nbf": 990 })), "not valid yet"),
            (token(header.clone(), json!({ "nbf": "990" })), "not valid yet"),
            (token(header.clone(), json!({ "iat": 1_001 })), "before its iat or nbf"),
            (token(header.clone(), json!({ "exp": 960, "nbf": 970 })), "before its iat or nbf"),
            (token(header.clone(), json!({ "aud": "x" })), "audience"),
            (token(header.clone(), json!({ "aud": null })), "audience"),
            (token(header.clone(), json!({ "iss": "other" })), "issuer"),
            (token(header.clone(), json!({ "sub": " " })), "no subject"),
            (token(header, json!({ "exp": null })), "no exp"),
            (token(json!({ "alg": "none" }), json!({})), "signature"),
            (token(json!({ "alg": "HS256", "kid": "one" }), json!({})), "signature"),
            (good[..=good.rfind('.').unwrap()].to_owned(), "signature"),
            (good.replacen('.', ".e30.", 1), "not a JSON Web Token"),
        ] {
            assert!(
                matches!(validator.validate(&token, 950_000), Err(Invalid::Token(why)) if why.contains(said)),
                "{said}"
            );
        }
    }

    #[test]
    fn an_unknown_key_is_wrong_only_after_a_later_fetch() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("jwks");
        let validator = validator_with(&[(URL, format!("file:{}", path.display()).as_str())]);
        let fetch = |text: &str| {
            std::fs::write(&path, text).unwrap();
            validator.schedule.lock().unwrap().last = None;
            validator.refresh().is_ok()
        };
        let verdict = |kid: &str| {
            let header = URL_SAFE_NO_PAD.encode(json!({ "alg": "EdDSA", "kid": kid }).to_string());
            validator.validate(&format!("{header}.e30.AA"), 0).unwrap_err()
        };
        let absent = Invalid::Token("its signing key is not in the provider's JWKS");

        assert!(fetch(r#"{"keys": [{"kid": "old"}]}"#));
        assert_eq!([verdict("new"), verdict("forged")], [Invalid::NoKeys, Invalid::NoKeys]);
        assert!(!fetch("an outage"));
        assert_eq!(verdict("forged"), Invalid::NoKeys);

        assert!(fetch(r#"{"keys": [{"kid": "new"}]}"#));
        assert_eq!(verdict("new"), Invalid::Token("its signature is wrong"));
        assert_eq!([verdict("forged"), verdict("old")], [absent.clone(), absent]);

        (0..2 * MISSES_MAX).for_each(|number| assert_eq!(verdict(&number.to_string()), Invalid::NoKeys));
        assert!(validator.misses().len() <= MISSES_MAX);
    }

    /// The subject of a token for `subject`, by a provider whose P-256 key is published after a `change`.
    fn subject_of(subject: &str, change: impl Fn(&mut Value)) -> Option<String> {
        let validator = validator_with(&[]);
        let key = signature::EcdsaKeyPair::generate(&signature::ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
        let encode = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        let (x, y) = key.public_key().as_ref()[1..].split_at(32);
        let mut published = json!({ "kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y) });
        change(&mut published);
        validator.take_keys(json!({ "keys": [published] }).to_string().as_bytes()).ok()?;

        let parts = [json!({ "alg": "ES256" }), json!({ "sub": subject, "iat": 0, "exp": 1 })];
        let signed = parts.map(|part| encode(part.to_string().as_bytes())).join(".");
        let signature = key.sign(&aws_lc_rs::rand::SystemRandom::new(), signed.as_bytes()).unwrap();
        validator.validate(&format!("{signed}.{}", encode(signature.as_ref())), 0).ok().map(|it| it.subject)
    }

    #[test]
    fn a_subject_is_trimmed_as_in_java() {
        for (subject, expected) in
            [(" admin\n", "admin"), ("admin\u{a0}", "admin\u{a0}"), ("\u{2003}admin", "\u{2003}admin")]
        {
            assert_eq!(subject_of(subject, |_| {}).as_deref(), Some(expected));
        }
    }

    #[test]
    fn a_key_verifies_only_if_its_operations_allow_it() {
        assert!(subject_of("alice", |key| key["key_ops"] = json!(["sign", "verify"])).is_some());
        assert!(subject_of("alice", |key| key["key_ops"] = json!(["deriveKey"])).is_none());
    }

    #[test]
    fn a_coordinate_may_have_a_sign_byte() {
        let padded = |x: &Value| URL_SAFE_NO_PAD.encode([vec![0], decode(x.as_str().unwrap()).unwrap()].concat());
        assert!(subject_of("alice", |key| key["x"] = padded(&key["x"]).into()).is_some());
    }

    const HEADER: &str = r#"{"alg":"EdDSA"}"#;

    fn validator_with(settings: &[(&str, &str)]) -> Validator {
        let values =
            [(URL, "file:/none")].iter().chain(settings).map(|&(key, value)| (key.to_owned(), value.to_owned()));
        let values = values.collect();
        Validator::read(Keys::new(&values), Keys::new(&values), &mut Vec::new()).unwrap()
    }

    /// The subject of a token with this header and these further claims, ten seconds after it has expired.
    fn subject_with(settings: &[(&str, &str)], header: &str, claims: &str) -> Option<String> {
        validated_with(settings, header, claims).map(|(claims, _)| claims.subject)
    }

    fn validated_with(settings: &[(&str, &str)], header: &str, claims: &str) -> Option<(Claims, Groups)> {
        let (validator, key) = (validator_with(settings), Ed25519KeyPair::generate().unwrap());
        let set = json!({ "keys": [{ "kty": "OKP", "x": URL_SAFE_NO_PAD.encode(key.public_key()) }] });
        validator.take_keys(set.to_string().as_bytes()).unwrap();

        let claims = format!(r#"{{"sub":"alice","iat":0,"exp":1,{claims}}}"#);
        let signed = [header, &claims].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
        let token = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes())));
        validator.validate_with_groups(&token, 11_000).ok()
    }

    #[test]
    fn groups_are_read_only_if_their_claim_is_configured() {
        let groups =
            |claim, claims| validated_with(&[(crate::sasl::groups_claim::KEY, claim)], HEADER, claims).map(|it| it.1);
        assert_eq!(groups("groups", r#""groups":["ops"]"#), Groups::new(["ops"]));
        assert_eq!(groups("groups", r#""groups":[7]"#), None);
        for claims in [r#""groups":["ops"]"#, r#""groups":[7]"#] {
            assert_eq!(groups("", claims), Some(Groups::default()));
        }
    }

    #[test]
    fn a_duplicate_name_is_rejected() {
        for (header, claims, expected) in [
            (HEADER, r#""a:":"\":\\","b":[{"sub":1},{"sub":":"}]"#, Some("alice")),
            (HEADER, r#""sub":"admin""#, None),
            (HEADER, r#""s\u0075b":"admin""#, None),
            (HEADER, r#""a":[{"b":1,"b":1}]"#, None),
            (r#"{"alg":"none","alg":"EdDSA"}"#, r#""a":1"#, None),
        ] {
            assert_eq!(subject_with(&[], header, claims).as_deref(), expected, "{header} {claims}");
        }
    }

    #[test]
    fn the_subject_claim_and_the_clock_skew_are_configurable() {
        for (setting, expected) in [
            (("sasl.oauthbearer.sub.claim.name", "user"), Some("bob")),
            (("sasl.oauthbearer.clock.skew.seconds", "11"), Some("alice")),
            (("sasl.oauthbearer.clock.skew.seconds", "10"), None),
        ] {
            assert_eq!(subject_with(&[setting], HEADER, r#""user":"bob""#).as_deref(), expected, "{setting:?}");
        }
    }

    #[test]
    fn tls_options_are_read_only_for_https() {
        for (key, value) in [("ssl.enabled.protocols", "TLSv1.1"), ("ssl.truststore.location", "/none")] {
            let options = BTreeMap::from([(key.to_owned(), value.to_owned())]);
            for (url, is_read) in [("file:/none", false), ("http://localhost", false), ("https://localhost", true)] {
                let (values, mut warnings) = (BTreeMap::from([(URL.to_owned(), url.to_owned())]), Vec::new());
                let read = Validator::read(Keys::new(&values), Keys::new(&options), &mut warnings);
                assert_eq!(read.is_err(), is_read, "{key} for {url}");
                assert!(is_read || warnings[0].why.ends_with(key), "{warnings:?}");
            }
        }
    }

    #[test]
    fn failed_fetches_back_off_as_configured() {
        let validator = validator_with(&[
            ("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", "7"),
            ("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "20"),
        ]);
        let pauses_ms = [(); 3].map(|()| {
            let _ = validator.refresh();
            validator.schedule.lock().unwrap().last.take().unwrap().1.as_millis()
        });
        assert_eq!(pauses_ms, [7, 14, 20]);
    }
}
