//! SCRAM's arithmetic and messages (RFC 5802), for both sides. As in Kafka there is no channel binding and no SASLprep.
//!
//! ```text
//! client: n,,n=user,r=nonce                  server: r=nonce+more,s=salt,i=iterations
//! client: c=biws,r=nonce+more,p=proof        server: v=signature
//! ```

use crate::{Secret, is_same, random, word};
use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

/// The iteration counts that Kafka accepts. The minimum is the default.
pub const ITERATIONS: RangeInclusive<i32> = 4096..=16384;
/// The length of a generated salt or nonce, in characters.
pub const WORD_LEN: usize = 25;

/// The two mechanisms, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hash {
    /// SCRAM-SHA-256.
    Sha256 = 1,
    /// SCRAM-SHA-512.
    Sha512 = 2,
}

/// The credential that a server stores in place of a password.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are those of RFC 5802")]
pub struct Credential {
    pub salt: Vec<u8>,
    pub iterations: i32,
    pub stored_key: Secret<Vec<u8>>,
    pub server_key: Secret<Vec<u8>>,
}

/// A salted password, as sent to a server to create a credential.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are those of RFC 5802")]
pub struct Salted {
    pub hash: Hash,
    pub salt: Vec<u8>,
    pub iterations: i32,
    pub password: Secret<Vec<u8>>,
}

impl Hash {
    /// Looks up a mechanism by Kafka's id.
    pub fn of(number: i8) -> Option<Hash> {
        [Hash::Sha256, Hash::Sha512].into_iter().find(|hash| *hash as i8 == number)
    }

    /// Bytes of a digest.
    pub fn size_bytes(self) -> usize {
        self.hmac().digest_algorithm().output_len()
    }

    fn hmac(self) -> hmac::Algorithm {
        if self == Hash::Sha256 { hmac::HMAC_SHA256 } else { hmac::HMAC_SHA512 }
    }

    fn sign(self, key: &[u8], text: &str) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.hmac(), key), text.as_bytes()).as_ref().to_vec()
    }

    fn digest(self, bytes: &[u8]) -> Vec<u8> {
        digest::digest(self.hmac().digest_algorithm(), bytes).as_ref().to_vec()
    }
}

impl Salted {
    /// This is the slow step: about a millisecond.
    pub fn new(hash: Hash, password: &[u8], salt: Vec<u8>, iterations: i32) -> Salted {
        let algorithm = if hash == Hash::Sha256 { pbkdf2::PBKDF2_HMAC_SHA256 } else { pbkdf2::PBKDF2_HMAC_SHA512 };
        let mut salted = vec![0; hash.size_bytes()];
        let rounds = NonZeroU32::new(iterations.unsigned_abs()).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(algorithm, rounds, &salt, password, &mut salted);
        Salted { hash, salt, iterations, password: Secret(salted) }
    }

    /// Parses the syntax of Kafka's tools: `password=…` or `salt=…,saltedpassword=…`, and `iterations=…`. Also returns
    /// the value of `name=…`, if present.
    pub fn parse(hash: Hash, text: &str) -> Result<(Option<String>, Salted), String> {
        let (mut name, mut password, mut salt, mut salted, mut iterations) =
            (None, None, None, None, *ITERATIONS.start());
        for part in text.trim().trim_start_matches('[').trim_end_matches(']').split(',') {
            let (key, value) = part.split_once('=').unwrap_or_default();
            let value = value.strip_prefix('"').and_then(|it| it.strip_suffix('"')).unwrap_or(value);
            let bytes = || STANDARD.decode(value).map(Some).map_err(|_| format!("{key}: expected base64"));
            match key.trim() {
                "name" => name = Some(value.to_owned()),
                "password" => password = Some(value),
                "salt" => salt = bytes()?,
                "saltedpassword" => salted = bytes()?,
                "iterations" => {
                    let number = value.parse().ok().filter(|count| ITERATIONS.contains(count));
                    iterations = number.ok_or("iterations: expected a number from 4096 to 16384")?;
                }
                _ => {
                    return Err(
                        "expected password=…, and perhaps name=… and iterations=…, in brackets; a password cannot have a comma here"
                            .to_owned(),
                    );
                }
            }
        }
        let salted = match (password, salt, salted) {
            (Some(password), salt, None) if !password.is_empty() => {
                Salted::new(hash, password.as_bytes(), salt.unwrap_or_else(|| nonce().into_bytes()), iterations)
            }
            (None, Some(salt), Some(salted)) if salted.len() == hash.size_bytes() => {
                Salted { hash, salt, iterations, password: Secret(salted) }
            }
            _ => return Err("expected a password, or a salt and a saltedpassword".to_owned()),
        };
        Ok((name, salted))
    }

    /// Formats this in the syntax of [`Salted::parse`], without the plaintext password.
    pub fn words(&self) -> String {
        let [salt, salted] = [&self.salt, &self.password.0].map(|bytes| STANDARD.encode(bytes));
        format!("iterations={},salt={salt},saltedpassword={salted}", self.iterations)
    }

    /// Derives the credential that a server stores.
    pub fn credential(&self) -> Credential {
        Credential {
            salt: self.salt.clone(),
            iterations: self.iterations,
            stored_key: Secret(self.hash.digest(&self.hash.sign(&self.password.0, "Client Key"))),
            server_key: Secret(self.hash.sign(&self.password.0, "Server Key")),
        }
    }

    /// Derives the salted password of a delegation token from its `hmac`; slow.
    pub fn of_token(hash: Hash, hmac: &[u8], salt: Vec<u8>) -> Salted {
        Salted::new(hash, STANDARD.encode(hmac).as_bytes(), salt, *ITERATIONS.start())
    }

    /// Returns the client's final message, given its `first` and the server's `challenge`, and the expected server
    /// response.
    pub(super) fn prove(&self, first: &First, challenge: &Challenge<'_>) -> (String, String) {
        let bare = format!("c={},r={}", STANDARD.encode(&first.header), challenge.nonce);
        let (said, credential) = (format!("{},{},{bare}", first.bare, challenge.text), self.credential());
        let proof =
            xor(&self.hash.sign(&self.password.0, "Client Key"), &self.hash.sign(&credential.stored_key.0, &said));
        (format!("{bare},p={}", STANDARD.encode(proof)), credential.signature(self.hash, &said))
    }
}

impl Credential {
    /// The server's first message, which adds `more` to the client's nonce.
    pub(super) fn challenge(&self, first: &First, more: &str) -> String {
        format!("r={}{more},s={},i={}", first.nonce, STANDARD.encode(&self.salt), self.iterations)
    }

    /// The server's last message, if the client's `last` proves that it knows the password.
    pub(super) fn verify(&self, hash: Hash, first: &First, challenge: &str, last: &str) -> Option<String> {
        let (bare, proof) = last.rsplit_once(",p=")?;
        let mut parts = bare.split(',');
        let (binding, nonce) = (parts.next()?.strip_prefix("c=")?, parts.next()?.strip_prefix("r=")?);
        let own = Challenge::parse(challenge)?.nonce;
        // librdkafka before 2.6.1 prepends its own nonce a second time, which Kafka accepts.
        let is_ours = nonce == own || nonce.strip_prefix(&first.nonce) == Some(own);
        let (said, proof) = (format!("{},{challenge},{bare}", first.bare), STANDARD.decode(proof).ok()?);
        let client_key = xor(&proof, &hash.sign(&self.stored_key.0, &said));
        let is_proven = is_same(&hash.digest(&client_key), &self.stored_key.0) && proof.len() == hash.size_bytes();
        let is_strong = self.iterations >= *ITERATIONS.start();
        (is_proven && is_ours && is_strong && binding == STANDARD.encode(&first.header))
            .then(|| self.signature(hash, &said))
    }

    fn signature(&self, hash: Hash, said: &str) -> String {
        format!("v={}", STANDARD.encode(hash.sign(&self.server_key.0, said)))
    }
}

/// A client's first message.
#[derive(Clone, Debug)]
pub(super) struct First {
    pub(super) header: String,
    pub(super) bare: String,
    pub(super) user: String,
    /// The authorization identity (`authzid`).
    pub(super) acts_as: Option<String>,
    pub(super) nonce: String,
    /// The user is the id of a delegation token.
    pub(super) is_token: bool,
}

impl First {
    pub(super) fn new(user: &str, is_token: bool) -> First {
        let (name, nonce) = (user.replace('=', "=3D").replace(',', "=2C"), nonce());
        let bare = format!("n={name},r={nonce}{}", if is_token { ",tokenauth=true" } else { "" });
        First { header: "n,,".to_owned(), bare, user: user.to_owned(), acts_as: None, nonce, is_token }
    }

    pub(super) fn parse(text: &str) -> Option<First> {
        let (acts_as, bare) = text.strip_prefix("n,")?.split_once(',')?;
        let mut parts = bare.split(',');
        let (user, nonce) = (unescape(parts.next()?.strip_prefix("n=")?)?, parts.next()?.strip_prefix("r=")?);
        let acts_as = if acts_as.is_empty() { None } else { Some(unescape(acts_as.strip_prefix("a=")?)?) };
        let (header, is_token) =
            (text[..text.len() - bare.len()].to_owned(), parts.any(|it| it.eq_ignore_ascii_case("tokenauth=true")));
        (!nonce.is_empty()).then(|| First {
            header,
            bare: bare.to_owned(),
            user,
            acts_as,
            nonce: nonce.to_owned(),
            is_token,
        })
    }
}

/// A server's first message.
pub(super) struct Challenge<'a> {
    text: &'a str,
    pub(super) nonce: &'a str,
    pub(super) salt: Vec<u8>,
    pub(super) iterations: i32,
}

impl<'a> Challenge<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let mut parts = text.split(',');
        let mut next = |key| parts.next()?.strip_prefix(key);
        Some(Challenge {
            text,
            nonce: next("r=")?,
            salt: STANDARD.decode(next("s=")?).ok()?,
            iterations: next("i=")?.parse().ok()?,
        })
    }
}

/// Decodes a SASL name, in which commas and equals signs are escaped.
pub(super) fn unescape(name: &str) -> Option<String> {
    let is_sound = !name.is_empty() && !name.replace("=2C", "").replace("=3D", "").contains(['=', '\0']);
    is_sound.then(|| name.replace("=2C", ",").replace("=3D", "="))
}

fn nonce() -> String {
    word(&random::<WORD_LEN>(), WORD_LEN)
}

fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    one.iter().zip(other).map(|(one, other)| one ^ other).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 7677, section 3.
    #[test]
    fn the_standards_conversation_and_what_differs_from_it() {
        let first = First::parse("n,,n=user,r=rOprNGfwEbeRWgbNEkqO").unwrap();
        let salted = Salted::new(Hash::Sha256, b"pencil", STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap(), 4096);
        let (credential, hash) = (salted.credential(), Hash::Sha256);
        let challenge = credential.challenge(&first, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
        let (last, signature) = salted.prove(&first, &Challenge::parse(&challenge).unwrap());
        assert!(last.ends_with(",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="), "{last}");
        assert_eq!(signature, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        assert_eq!(credential.verify(hash, &first, &challenge, &last), Some(signature));

        assert_eq!(credential.verify(hash, &first, &credential.challenge(&first, "other"), &last), None, "replayed");
        let (with_other_nonce, _) =
            salted.prove(&first, &Challenge { nonce: "mine", ..Challenge::parse(&challenge).unwrap() });
        let (with_other_binding, _) =
            salted.prove(&First { header: "y,,".to_owned(), ..first.clone() }, &Challenge::parse(&challenge).unwrap());
        for last in [with_other_nonce, with_other_binding] {
            assert_eq!(credential.verify(hash, &first, &challenge, &last), None, "{last}");
        }
        assert_eq!(Salted::parse(hash, &salted.words()), Ok((None, salted)));
    }

    #[test]
    fn first_messages() {
        let first = First::new("a=b,c", true);
        assert!(First::parse(&(first.header + &first.bare)).is_some_and(|it| it.user == "a=b,c" && it.is_token));
        for wrong in
            ["y,,n=a,r=x", "p=tls-unique,,n=a,r=x", "n,,n=a=b,r=x", "n,,n=,r=x", "n,,n=a,r=", "n,x,n=a,r=x", ""]
        {
            assert!(First::parse(wrong).is_none(), "{wrong}");
        }
    }
}
