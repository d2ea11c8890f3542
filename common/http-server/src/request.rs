//! A request with its whole body.

use hyper::Method;
use hyper::body::Bytes;
use hyper::header::HeaderMap;
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// The size of a document's field that is not a string: parsed, JSON may take a hundred times its size.
const FIELD_BYTES_MAX: usize = 16 << 10;
const FIELDS_MAX: usize = 16;
/// Top-level domains that public DNS does not have, as in `host.docker.internal`.
const PRIVATE_DOMAINS: [&str; 3] = ["internal", "localdomain", "localhost"];

/// A request. It is not `Debug`, because its headers hold credentials.
pub struct Request {
    /// The method.
    pub method: Method,
    /// The path as it was sent.
    pub path: String,
    /// The query as it was sent, without the question mark.
    pub query: String,
    pub(crate) headers: HeaderMap,
    /// The body.
    pub body: Bytes,
    /// The client's address.
    pub peer: IpAddr,
    /// The client's certificate chain, in DER; empty if it presented none.
    pub certificates: Arc<[Vec<u8>]>,
    /// Where the listener is bound.
    pub local: SocketAddr,
}

impl Request {
    /// The first header of this name, if it is ASCII.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The value of the query's parameter, unless it is empty.
    pub fn parameter(&self, name: &str) -> Option<String> {
        let (_, value) = self.query.split('&').filter_map(|pair| pair.split_once('=')).find(|(key, _)| *key == name)?;
        Some(decoded(&value.replace('+', " "))).filter(|value| !value.is_empty())
    }

    /// Parses the body as a JSON object with few fields.
    pub fn document(&self) -> Result<Value, String> {
        let wrong = |error: serde_json::Error| format!("expected a JSON object: {error}");
        let fields: BTreeMap<&str, &RawValue> = serde_json::from_slice(&self.body).map_err(wrong)?;
        let is_large = |it: &&RawValue| it.get().len() > FIELD_BYTES_MAX && !it.get().starts_with('"');
        if fields.len() > FIELDS_MAX || fields.values().any(is_large) {
            return Err(format!(
                "expected at most {FIELDS_MAX} fields, each a text or of at most {FIELD_BYTES_MAX} bytes"
            ));
        }
        let mut document = serde_json::Map::new();
        for (name, it) in fields {
            document.insert(name.to_owned(), it.get().parse::<Value>().map_err(wrong)?);
        }
        Ok(Value::Object(document))
    }

    /// The percent-decoded segments of the path.
    pub fn segments(&self) -> Vec<String> {
        self.path.trim_matches('/').split('/').map(decoded).collect()
    }

    /// Whether the method is GET or HEAD.
    pub fn is_reading(&self) -> bool {
        [Method::GET, Method::HEAD].contains(&self.method)
    }

    /// Whether the Host header names this machine in a way that DNS rebinding cannot imitate.
    pub fn is_for_localhost(&self) -> bool {
        let host = self.host();
        host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    /// Whether the Host header has a name that public DNS can resolve, as DNS rebinding needs.
    pub fn is_for_public_name(&self) -> bool {
        let is_private = |domain: &str| PRIVATE_DOMAINS.iter().any(|it| it.eq_ignore_ascii_case(domain));
        let host = self.host();
        host.parse::<IpAddr>().is_err() && host.rsplit_once('.').is_some_and(|(_, domain)| !is_private(domain))
    }

    /// The Host header without its port and brackets.
    fn host(&self) -> &str {
        let host = self.header("host").unwrap_or_default();
        let host = host.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).map_or(host, |(host, _)| host);
        host.trim_matches(['[', ']'])
    }
}

/// Percent-decodes `text`, replacing invalid UTF-8.
pub fn decoded(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}
