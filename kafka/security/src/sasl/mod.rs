//! SASL: PLAIN, SCRAM and OAUTHBEARER. [`server`] and [`client`] are the two sides, without I/O; [`jaas`] reads what configures them.
//!
//! GSSAPI blocks, so it is no [`Mechanism`]. A [`client`] can use it, and a node verifies it on threads of its own.

pub mod client;
pub mod jaas;
pub mod jwt;
pub(crate) mod proxy;
pub mod scram;
pub mod server;

mod bearer;
mod groups_claim;

use scram::Hash;

/// The SASL mechanisms with passwords or tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// RFC 4616.
    Plain,
    /// RFC 5802 and 7677.
    Scram(Hash),
    /// RFC 7628.
    Bearer,
}

/// The error text for an unsupported mechanism.
const SPOKEN: &str = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER and GSSAPI are supported";

impl Mechanism {
    /// Looks up a mechanism by name.
    pub fn named(name: &str) -> Option<Mechanism> {
        let all = [Mechanism::Plain, Mechanism::Scram(Hash::Sha256), Mechanism::Scram(Hash::Sha512), Mechanism::Bearer];
        all.into_iter().find(|it| it.name().eq_ignore_ascii_case(name))
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(Hash::Sha256) => "SCRAM-SHA-256",
            Mechanism::Scram(Hash::Sha512) => "SCRAM-SHA-512",
            Mechanism::Bearer => "OAUTHBEARER",
        }
    }

    /// The login module class that identifies this mechanism's JAAS entry.
    fn module(self) -> &'static str {
        match self {
            Mechanism::Plain => "org.apache.kafka.common.security.plain.PlainLoginModule",
            Mechanism::Scram(_) => "org.apache.kafka.common.security.scram.ScramLoginModule",
            Mechanism::Bearer => "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
        }
    }
}
