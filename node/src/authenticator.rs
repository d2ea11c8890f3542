//! Authenticates users of the console and the registry by a client certificate or an OAuth token, with the rules of a
//! listener that accepts them.

use crate::config::Config;
use crate::config::console::Port;
use crate::credential_reload::CredentialReloader;
use client::time::now_ms;
use http_server::Rejection;
use security::ListenerSecurity;
use security::acl::Groups;
use security::listener::Certificates;
use security::sasl::jwt::{Claims, Invalid, Validator};
use security::sasl::server::Check;
use std::sync::Arc;

pub(crate) struct Listeners {
    renewal: Option<Arc<CredentialReloader>>,
    /// The mTLS listeners, by name.
    mutual: Vec<(String, Arc<ListenerSecurity>)>,
    validators: Vec<Arc<Validator>>,
}

impl Listeners {
    /// Returns `None` if `port` can accept neither client certificates nor OAuth tokens. `port_name` is its name in
    /// `listener.name.*` keys.
    pub(crate) fn of(
        config: &Config,
        port: Option<&Port>,
        port_name: &str,
        renewal: Option<Arc<CredentialReloader>>,
    ) -> Option<Listeners> {
        let port = port?;
        let is_private = port.tls.is_some() || port.bind.ip().is_loopback();
        let asks_for_certificates = port.tls.is_some()
            && config.security.certified.iter().any(|it| it.name == port_name && it.certificates != Certificates::None);

        // A listener that needs both a certificate and SASL accepts neither alone.
        let (mut mutual, mut validators) = (Vec::new(), Vec::<Arc<Validator>>::new());
        for (name, listener) in
            config.listeners.iter().filter_map(|it| config.security.listeners.get_key_value(&it.name))
        {
            if asks_for_certificates && listener.certificates != Certificates::None && !listener.protocol.has_sasl() {
                mutual.push((name.clone(), Arc::clone(listener)));
            }
            for offer in &listener.offers {
                if let Check::Bearer(validator) = &offer.check {
                    let is_enough = is_private && listener.certificates != Certificates::Required;
                    validators.extend(is_enough.then(|| Arc::clone(validator)));
                }
            }
        }
        (!mutual.is_empty() || !validators.is_empty()).then_some(Listeners { renewal, mutual, validators })
    }
}

impl console::Authenticator for Listeners {
    fn accepts_certificates(&self) -> bool {
        !self.mutual.is_empty()
    }

    fn accepts_tokens(&self) -> bool {
        !self.validators.is_empty()
    }

    fn verify_certificate(&self, chain: &[Vec<u8>]) -> Result<String, String> {
        // The console's own truststore does not count: it may trust a CA that the brokers do not.
        let verify = |(name, listener): &(String, Arc<ListenerSecurity>)| -> Result<String, String> {
            let stores = self.renewal.as_ref().and_then(|renewal| renewal.stores(name)).unwrap_or_default();
            let subject = stores.verify_client(chain)?;
            listener
                .rules
                .apply(&subject)
                .ok_or_else(|| format!("none of ssl.principal.mapping.rules applies to {subject}"))
        };
        self.mutual.iter().map(verify).reduce(Result::or).unwrap_or_else(|| Err("no listener uses mTLS".to_owned()))
    }

    fn verify_token(&self, token: &str) -> Result<Claims, String> {
        self.identify_token(token).map_err(|rejection| rejection.to_string())
    }

    fn identify_token(&self, token: &str) -> Result<Claims, Rejection> {
        self.identify_token_with_groups(token).map(|(claims, _)| claims)
    }

    fn identify_token_with_groups(&self, token: &str) -> Result<(Claims, Groups), Rejection> {
        // A refusal for the groups is final, or a listener with another claim would accept the token without them.
        let (claims, groups) =
            verdict(self.validators.iter().map(|it| it.validate_apart_from_groups(token, now_ms())))?;
        Ok((claims, groups.map_err(|why| Rejection::Invalid(why.to_owned()))?))
    }
}

/// A token is valid if any listener accepts it, and invalid only if every listener could check it.
fn verdict<T>(results: impl IntoIterator<Item = Result<T, Invalid>>) -> Result<T, Rejection> {
    let (mut reason, mut lacks_keys) = ("no listener uses OAUTHBEARER", false);
    for result in results {
        match result {
            Ok(claims) => return Ok(claims),
            Err(Invalid::Token(why)) => reason = why,
            Err(Invalid::NoKeys) => lacks_keys = true,
        }
    }
    if lacks_keys {
        return Err(Rejection::NotLoaded(
            "the token's signing key has not been fetched from the provider yet".to_owned(),
        ));
    }
    Err(Rejection::Invalid(reason.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_invalid_only_if_every_listener_could_check_it() {
        let claims = Claims { subject: "alice".to_owned(), expires_ms: 1 };
        let (wrong, no_keys) = (|| Err::<Claims, _>(Invalid::Token("wrong")), || Err(Invalid::NoKeys));

        assert_eq!(verdict([wrong(), wrong()]), Err(Rejection::Invalid("wrong".to_owned())));
        assert!(matches!(verdict([no_keys(), wrong()]), Err(Rejection::NotLoaded(_))));
        assert!(matches!(verdict([wrong(), no_keys()]), Err(Rejection::NotLoaded(_))));
        assert_eq!(verdict([no_keys(), Ok(claims.clone())]), Ok(claims));
    }
}
