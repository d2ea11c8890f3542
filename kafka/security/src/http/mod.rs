//! A blocking HTTP client for OAuth (fetching key sets and tokens) and for webhooks.

mod tls;

pub(crate) use tls::TlsConnector;

use std::io::Read;
use std::time::Duration;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{Connector, TcpConnector};

/// The limit on a response body. It exceeds any real key set or token.
const ANSWER_BYTES_MAX: u64 = 256 << 10;
const TIMEOUT: Duration = Duration::from_secs(10);
/// The redirect limit of a GET. A POST carries credentials, so it follows no redirects.
const REDIRECTS_MAX: u32 = 10;

/// A `file:`, `http:` or `https:` URL, with the TLS configuration that verifies its server.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    url: String,
    tls: TlsConnector,
}

/// Posts a JSON document to an `http:` or `https:` URL.
pub fn post_json(url: &str, document: &str) -> Result<(), String> {
    let agent = Endpoint::new(url, TlsConnector::default())?.agent(0);
    body(agent.post(url).content_type("application/json").send(document)).map(drop)
}

/// Builds a reusable agent for `url` from the `ssl.*` settings in `keys`. Blocks while it reads the files they name.
pub fn http_agent(url: &str, keys: crate::Keys<'_>) -> Result<ureq::Agent, String> {
    let tls = TlsConnector::read(keys, url).map_err(|error| error.to_string())?;
    Ok(Endpoint::new(url, tls)?.agent(0))
}

impl Endpoint {
    pub(crate) fn new(url: &str, tls: TlsConnector) -> Result<Endpoint, &'static str> {
        let is_known = ["file:", "http://", "https://"].iter().any(|scheme| url.starts_with(scheme));
        is_known.then(|| Endpoint { url: url.to_owned(), tls }).ok_or("expected https://…, http://… or file:…")
    }

    /// The file path, if this is a `file:` URL.
    pub(crate) fn path(&self) -> Option<&str> {
        self.url.strip_prefix("file:").map(|rest| rest.strip_prefix("//").unwrap_or(rest))
    }

    pub(crate) fn get(&self) -> Result<Vec<u8>, String> {
        match self.path() {
            Some(path) => read_text(path).map_err(|error| format!("{path}: {error}")),
            None => body(self.agent(REDIRECTS_MAX).get(&self.url).call()),
        }
    }

    pub(crate) fn post(&self, authorization: &str, form: &[(&str, &str)]) -> Result<Vec<u8>, String> {
        body(self.agent(0).post(&self.url).header("Authorization", authorization).send_form(form.iter().copied()))
    }

    /// Builds an agent that uses no proxy and never follows a redirect from HTTPS to HTTP.
    fn agent(&self, redirects_max: u32) -> ureq::Agent {
        let config = ureq::Agent::config_builder().timeout_global(Some(TIMEOUT)).proxy(None);
        let config = config.max_redirects(redirects_max).https_only(self.url.starts_with("https:"));
        let connector = ().chain(TcpConnector::default()).chain(self.tls.clone());
        ureq::Agent::with_parts(config.build(), connector, DefaultResolver::default())
    }
}

fn body(reply: Result<ureq::http::Response<ureq::Body>, ureq::Error>) -> Result<Vec<u8>, String> {
    let reply = reply.map_err(|error| match error {
        ureq::Error::Timeout(_) => format!("it did not respond within {} s", TIMEOUT.as_secs()),
        error => error.to_string(),
    })?;
    if !reply.status().is_success() {
        return Err(format!("it responds with {}", reply.status()));
    }
    bounded(reply.into_body().into_reader()).map_err(|error| error.to_string())
}

fn read_text(path: &str) -> std::io::Result<Vec<u8>> {
    let bytes = bounded(std::fs::File::open(path)?)?;
    Ok(text_file::decode(&bytes)?.into_owned())
}

fn bounded(from: impl Read) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.take(ANSWER_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::authority::Authority;
    use crate::tls::{Identity, Trusted, Verifier, provider};
    use rustls::server::NoClientAuth;
    use rustls::server::danger::ClientCertVerifier;
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;
    use std::sync::Arc;

    /// The URL of a server that responds to one request with `head`, and has a certificate with only the common name `name`.
    fn serve(ca: &Authority, name: &str, head: &str) -> String {
        serve_to(Arc::new(NoClientAuth), ca, name, head)
    }

    fn serve_to(clients: Arc<dyn ClientCertVerifier>, ca: &Authority, name: &str, head: &str) -> String {
        let pem = ca.issue(name, &[]).unwrap();
        let (chain, key) = Identity::from_pem(pem.as_bytes(), pem.as_bytes()).unwrap().into_parts();
        let config =
            rustls::ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&rustls::version::TLS13]);
        let config = config.unwrap().with_client_cert_verifier(clients).with_single_cert(chain, key).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://localhost:{}/", listener.local_addr().unwrap().port());

        let response = format!("HTTP/1.1 {head}\r\nContent-Length: 4\r\nConnection: close\r\n\r\nkeys");
        std::thread::spawn(move || {
            let session = rustls::ServerConnection::new(config.into()).unwrap();
            let mut stream = rustls::StreamOwned::new(session, listener.accept().unwrap().0);
            if BufReader::new(&mut stream).lines().map_while(Result::ok).any(|line| line.is_empty()) {
                stream.write_all(response.as_bytes()).unwrap();
            }
        });
        url
    }

    fn endpoint(url: &str, ca: &Authority, options: &[(&str, &str)]) -> Endpoint {
        let trust = [("ssl.truststore.certificates", ca.certificate.as_str())];
        let options = trust.iter().chain(options).map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        Endpoint::new(url, TlsConnector::read(crate::Keys::new(&options), url).unwrap()).unwrap()
    }

    #[test]
    fn a_file_may_have_a_byte_order_mark_or_be_utf_16() {
        let (ca, file) = (Authority::new("ca").unwrap(), tempfile::NamedTempFile::new().unwrap());
        for saved in [&b"{}"[..], b"\xef\xbb\xbf{}", b"\xff\xfe{\0}\0"] {
            std::fs::write(&file, saved).unwrap();
            assert_eq!(endpoint(&format!("file:{}", file.path().display()), &ca, &[]).get(), Ok(b"{}".to_vec()));
        }
    }

    #[test]
    fn jaas_options_apply_but_cannot_disable_hostname_verification() {
        let ca = Authority::new("ca").unwrap();
        for (host, option, succeeds) in [
            ("localhost", ("ssl.enabled.protocols", "TLSv1.2"), false),
            ("localhost", ("ssl.cipher.suites", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"), false),
            ("localhost", ("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384"), true),
            ("elsewhere", ("ssl.endpoint.identification.algorithm", ""), false),
        ] {
            assert_eq!(endpoint(&serve(&ca, host, "200 OK"), &ca, &[option]).get().is_ok(), succeeds, "{option:?}");
        }

        let clients = Arc::new(Verifier::new(&Trusted::from_pem(ca.certificate.as_bytes()).unwrap()).unwrap());
        let with_mtls = || serve_to(clients.clone(), &ca, "localhost", "200 OK");
        let pem = ca.issue("client", &[]).unwrap();
        let keystore = ["ssl.keystore.key", "ssl.keystore.certificate.chain"].map(|key| (key, pem.as_str()));
        assert!(endpoint(&with_mtls(), &ca, &[]).get().is_err());
        assert_eq!(endpoint(&with_mtls(), &ca, &keystore).get(), Ok(b"keys".to_vec()));
    }

    #[test]
    fn every_server_of_a_redirected_request_is_verified() {
        let [ca, other] = ["ca", "other"].map(|name| Authority::new(name).unwrap());
        let redirecting = |to: &str| {
            let url = serve(&ca, "localhost", &format!("302 Found\r\nLocation: {to}"));
            endpoint(&url, &ca, &[])
        };

        let good = serve(&ca, "localhost", "200 OK");
        for (result, expected) in [
            (redirecting(&serve(&ca, "elsewhere", "200 OK")).get(), "not valid for localhost"),
            (redirecting(&serve(&other, "localhost", "200 OK")).get(), "not trusted"),
            (redirecting(&good.replace("https:", "http:")).get(), "https only"),
            (redirecting(&good).post("secret", &[]), "302"),
        ] {
            assert!(result.as_ref().is_err_and(|error| error.contains(expected)), "{result:?}");
        }
        assert_eq!(redirecting(&good).get(), Ok(b"keys".to_vec()));
    }
}
