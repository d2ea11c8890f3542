//! A client's OAuth token, read from a file or fetched with the client credentials grant (RFC 6749, section 4.4).

use super::jwt;
use crate::Secret;
use crate::http::{Endpoint, TlsConnector};
use crate::settings::{Keys, SettingError};
use crate::tls::config::Renewable;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use std::time::{Duration, Instant, SystemTime};

const URL: &str = "sasl.oauthbearer.token.endpoint.url";
const ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
/// A token is refreshed once this fraction of its remaining lifetime has passed.
const RENEW_AT: f64 = 0.75;
/// The minimum interval between fetches, whether they succeed or fail.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// Fetches and caches a client's token.
#[derive(Debug)]
pub(super) struct TokenSource {
    endpoint: Endpoint,
    authorization: Secret<String>,
    scope: Option<String>,
    /// The SASL extensions as `key=value` pairs, each followed by the separator `\x01`.
    pub(super) extensions: String,
    /// The current token, and the time of the next refresh.
    current: Renewable<(Secret<String>, Instant)>,
}

impl TokenSource {
    /// Reads the client's settings, falling back to its JAAS `options`. Does not fetch a token.
    pub(super) fn read(keys: Keys<'_>, options: &super::jaas::Options) -> Result<TokenSource, SettingError> {
        let url = keys
            .get(URL)
            .ok_or_else(|| keys.error(URL, "OAUTHBEARER needs it: the provider's address, or file:… with a token"))?;
        let endpoint =
            Endpoint::new(url, TlsConnector::read(Keys::new(options), url)?).map_err(|why| keys.error(URL, why))?;
        let of = |key, option: &str| keys.get(key).or(options.get(option).map(String::as_str));
        let pair = of(ID, "clientId").zip(of(SECRET, "clientSecret")).or(endpoint.path().map(|_| ("", "")));
        let (id, secret) = pair.ok_or_else(|| keys.error(URL, format!("it also requires {ID} and {SECRET}")))?;
        let extensions =
            options.iter().filter_map(|(key, value)| Some(format!("{}={value}\x01", key.strip_prefix("extension_")?)));
        Ok(TokenSource {
            endpoint,
            authorization: Secret(format!("Basic {}", STANDARD.encode(format!("{id}:{secret}")))),
            scope: of("sasl.oauthbearer.scope", "scope").map(str::to_owned),
            extensions: extensions.collect(),
            current: Renewable::new((Secret::default(), Instant::now())),
        })
    }

    /// The most recently fetched token. Empty until a fetch succeeds.
    pub(super) fn token(&self) -> String {
        self.current.current().0.0.clone()
    }

    /// Fetches a new token if a refresh is due, and keeps the old one on failure. Blocks.
    pub(super) fn refresh(&self) -> Result<(), String> {
        if Instant::now() < self.current.current().1 {
            return Ok(());
        }
        let fetched = self.fetch().map_err(|why| format!("{URL}: {why}"));
        let token = fetched.clone().unwrap_or_else(|_| self.token());
        let now_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as i64);
        let left_ms = jwt::expires_ms(&token)
            .filter(|_| fetched.is_ok())
            .map_or(0, |ms| ms.saturating_sub(now_ms).clamp(0, 86_400_000));
        let pause = Duration::from_millis((left_ms as f64 * RENEW_AT) as u64).max(PAUSE_MIN);
        self.current.renew(&Renewable::new((Secret(token), Instant::now() + pause)));
        fetched.map(drop)
    }

    fn fetch(&self) -> Result<String, String> {
        if self.endpoint.path().is_some() {
            return Ok(String::from_utf8_lossy(&self.endpoint.get()?).trim().to_owned());
        }
        let form: Vec<_> = [("grant_type", "client_credentials")]
            .into_iter()
            .chain(self.scope.as_deref().map(|it| ("scope", it)))
            .collect();
        let response: Value =
            serde_json::from_slice(&self.endpoint.post(&self.authorization.0, &form)?).unwrap_or_default();
        response["access_token"]
            .as_str()
            .map(str::to_owned)
            .ok_or_else(|| "its response has no access_token".to_owned())
    }
}
