//! Kafka's `ssl.keystore.*` and `ssl.truststore.*`, which mean the same to a broker and to a client. Both stores are PEM, in a file or
//! in the value itself (KIP-651). What a file is, its bytes say: `ssl.keystore.type` need not.

use super::{Identity, TlsError, Trusted};
use std::io::Read;

const KEYSTORE: &str = "ssl.keystore.location";
const KEY: &str = "ssl.keystore.key";
const CHAIN: &str = "ssl.keystore.certificate.chain";
const TRUSTSTORE: &str = "ssl.truststore.location";
const CERTIFICATES: &str = "ssl.truststore.certificates";

/// More than all public authorities together.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// What the keys name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stores {
    /// What this side shows.
    pub identity: Option<Identity>,
    /// Whom it believes.
    pub trusted: Option<Trusted>,
}

/// A key whose value cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{key}: {why}")]
pub struct StoreError {
    /// The key.
    pub key: &'static str,
    /// What is wrong.
    pub why: TlsError,
}

impl Stores {
    /// Reads what `value_of` names; an empty value names nothing.
    pub fn read<'a>(value_of: impl Fn(&str) -> Option<&'a str>) -> Result<Stores, StoreError> {
        let value = |key| value_of(key).map(str::trim).filter(|value| !value.is_empty());
        let of = |key| move |why| StoreError { key, why };
        let identity = match (value(KEYSTORE), value(CHAIN), value(KEY)) {
            (None, None, None) => None,
            (Some(path), None, None) => {
                Some(read_pem(path).and_then(|text| Identity::from_pem(&text, &text)).map_err(of(KEYSTORE))?)
            }
            (None, Some(chain), Some(key)) => {
                super::certificates(chain.as_bytes()).map_err(of(CHAIN))?;
                Some(Identity::from_pem(chain.as_bytes(), key.as_bytes()).map_err(of(KEY))?)
            }
            (Some(_), _, Some(_)) => return Err(of(KEYSTORE)(TlsError::Twice(KEY))),
            (Some(_), Some(_), _) => return Err(of(KEYSTORE)(TlsError::Twice(CHAIN))),
            (None, Some(_), None) => return Err(of(CHAIN)(TlsError::Without(KEY))),
            (None, None, Some(_)) => return Err(of(KEY)(TlsError::Without(CHAIN))),
        };
        let trusted = match (value(TRUSTSTORE), value(CERTIFICATES)) {
            (None, None) => None,
            (Some(path), None) => {
                Some(read_pem(path).and_then(|text| Trusted::from_pem(&text)).map_err(of(TRUSTSTORE))?)
            }
            (None, Some(text)) => Some(Trusted::from_pem(text.as_bytes()).map_err(of(CERTIFICATES))?),
            (Some(_), Some(_)) => return Err(of(TRUSTSTORE)(TlsError::Twice(CERTIFICATES))),
        };
        Ok(Stores { identity, trusted })
    }
}

/// The bytes of a file, unless they are of a format that is known not to be PEM.
pub fn read_pem(path: impl AsRef<std::path::Path>) -> Result<Vec<u8>, TlsError> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    match bytes[..] {
        [0xFE, 0xED, 0xFE, 0xED, ..] => Err(TlsError::Jks),
        [0x30, 0x80..=0x83, ..] => Err(TlsError::Der),
        _ => Ok(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&str, &str)]) -> Result<Stores, String> {
        let value_of = |key: &str| pairs.iter().find(|(name, _)| *name == key).map(|(_, value)| *value);
        Stores::read(value_of).map_err(|error| error.to_string())
    }

    #[test]
    fn pem_in_the_forms_that_properties_and_editors_give_it() {
        let text = crate::tls::self_signed(&["localhost".to_owned()]).expect("a name");
        let inline = |text: &str| read(&[(KEY, text), (CHAIN, text), (CERTIFICATES, text), (KEYSTORE, "")]);
        let plain = inline(&text).expect("as it was made");
        assert!(plain.identity.is_some() && plain.trusted.is_some());
        for end in ["", " ", "\r\n", "\n    ", "\\n"] {
            assert_eq!(inline(&text.replace('\n', end)).as_ref(), Ok(&plain), "{end:?}");
        }
        assert_eq!(inline(&format!("\u{feff}{text}")).as_ref(), Ok(&plain));
        assert_eq!(inline(&format!("Bag Attributes\n    friendlyName: a\n{text}")), Ok(plain));
    }

    #[test]
    fn what_does_not_go_together_is_named() {
        assert_eq!(read(&[]), Ok(Stores::default()));
        for (pairs, said) in [
            (&[(KEY, "k")][..], "ssl.keystore.key: it needs ssl.keystore.certificate.chain"),
            (&[(KEY, "k"), (KEYSTORE, "f")], "ssl.keystore.location: ssl.keystore.key is set too"),
            (&[(KEY, "k"), (CHAIN, "c")], "ssl.keystore.certificate.chain: there is no certificate"),
            (&[(TRUSTSTORE, "/no/such/file")], "ssl.truststore.location: it cannot be read"),
        ] {
            let error = read(pairs).expect_err(said);
            assert!(error.starts_with(said), "{error}");
        }
    }
}
