//! The two questions that OAuth needs a server for, and webhooks. All block.

use crate::tls::{Trusted, may_anchor_host, provider};
use std::io::Read;
use std::time::Duration;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

/// More than any set of keys or any token.
const ANSWER_BYTES_MAX: u64 = 256 << 10;
const PATIENCE: Duration = Duration::from_secs(10);

/// A `file:`, `http:` or `https:` address, and whom it is believed by.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    url: String,
    /// `None`: the system's authorities.
    trusted: Option<Trusted>,
}

/// Sends a document of JSON to an `http:` or `https:` address.
pub fn post_json(url: &str, document: &str) -> Result<(), String> {
    let agent = Endpoint::new(url, None)?.agent()?;
    body(agent.post(url).content_type("application/json").send(document)).map(drop)
}

impl Endpoint {
    pub(crate) fn new(url: &str, trusted: Option<Trusted>) -> Result<Endpoint, &'static str> {
        let is_known = ["file:", "http://", "https://"].iter().any(|scheme| url.starts_with(scheme));
        is_known.then(|| Endpoint { url: url.to_owned(), trusted }).ok_or("expected https://…, http://… or file:…")
    }

    /// Where it lies, if it is a file.
    pub(crate) fn path(&self) -> Option<&str> {
        self.url.strip_prefix("file:").map(|rest| rest.strip_prefix("//").unwrap_or(rest))
    }

    pub(crate) fn get(&self) -> Result<Vec<u8>, String> {
        match self.path() {
            Some(path) => std::fs::File::open(path).and_then(bounded).map_err(|error| format!("{path}: {error}")),
            None => body(self.agent()?.get(&self.url).call()),
        }
    }

    pub(crate) fn post(&self, authorization: &str, form: &[(&str, &str)]) -> Result<Vec<u8>, String> {
        body(self.agent()?.post(&self.url).header("Authorization", authorization).send_form(form.iter().copied()))
    }

    /// It follows no redirect and knows no proxy: the operator has named one host.
    fn agent(&self) -> Result<ureq::Agent, String> {
        let trusted = match &self.trusted {
            None if self.url.starts_with("https:") => Some(Trusted::of_system().map_err(|error| error.to_string())?),
            trusted => trusted.clone(),
        };
        let url: ureq::http::Uri = self.url.parse().map_err(|error| format!("invalid URL: {error}"))?;
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        let roots = trusted.iter().flat_map(Trusted::certificates).filter(|entry| may_anchor_host(entry, host));
        let roots = roots.map(|der| Certificate::from_der(der).to_owned());
        let tls = TlsConfig::builder()
            .root_certs(RootCerts::Specific(roots.collect::<Vec<_>>().into()))
            .unversioned_rustls_crypto_provider(provider());
        let config = ureq::Agent::config_builder().tls_config(tls.build()).timeout_global(Some(PATIENCE));
        Ok(config.max_redirects(0).proxy(None).build().into())
    }
}

fn body(answer: Result<ureq::http::Response<ureq::Body>, ureq::Error>) -> Result<Vec<u8>, String> {
    let answer = answer.map_err(|error| error.to_string())?;
    if !answer.status().is_success() {
        return Err(format!("it answers {}", answer.status()));
    }
    bounded(answer.into_body().into_reader()).map_err(|error| error.to_string())
}

fn bounded(from: impl Read) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.take(ANSWER_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}
