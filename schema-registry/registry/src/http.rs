//! The registry's HTTP port: authentication, and the path that serves known schemas without a thread switch.
//!
//! A request other than GET is refused if it has an `Origin` header. A loopback port refuses anonymous requests for a
//! public DNS name.

use crate::error::{Code, Result};
use crate::limits::{BODY_BYTES_MAX, INLINE_BODY_BYTES_MAX};
use crate::request::Request;
use crate::{ANONYMOUS, Credentials, Registry, Requester, lock};
use http_server::{CHUNK_BYTES, Handler, Limits, Listener, Method, Rejection, Response, Server};
use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The file descriptors that the port's connections can take. Every serializer keeps one open.
pub const CONNECTIONS_MAX: usize = 4096;

const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const LIMITS: Limits = Limits {
    connections_max: CONNECTIONS_MAX,
    handlers_max: 32,
    body_bytes_max: BODY_BYTES_MAX,
    idle_timeout: Duration::from_secs(300),
};

/// Keyed hashes of the `Authorization` headers that were valid when last checked. They decide which queue a request waits in, and
/// never whether it is admitted.
#[derive(Default)]
pub(crate) struct Verified {
    key: RandomState,
    hashes: Mutex<HashSet<u64>>,
}

impl Verified {
    pub(crate) fn contains(&self, header: &str) -> bool {
        lock(&self.hashes).contains(&self.key.hash_one(header))
    }

    fn insert(&self, header: &str) {
        let (hash, mut hashes) = (self.key.hash_one(header), lock(&self.hashes));
        if hashes.len() > CONNECTIONS_MAX {
            hashes.clear();
        }
        hashes.insert(hash);
    }

    fn remove(&self, header: &str) {
        lock(&self.hashes).remove(&self.key.hash_one(header));
    }
}

impl Registry {
    /// Follows the topic, and serves the port on the calling thread for as long as the process lives.
    pub fn serve(self: &Arc<Self>, listener: Listener) -> std::io::Result<()> {
        let server = Server::new("registry")?;
        server.listen(listener, LIMITS, self.clone());
        self.follow();
        server.run()
    }

    fn admit(&self, http: &http_server::Request) -> Result<(Requester, Request)> {
        // A web page can make its visitor's browser post to a loopback port. No registry client sends this header.
        if !http.is_reading() && http.header("origin").is_some() {
            return Err(Code::Forbidden.with("The registry does not accept changes from web pages."));
        }
        let credentials = Credentials { authorization: http.header("authorization"), certificates: &http.certificates };
        let requester = self.store.host.identify_requester(credentials, http.peer);
        match credentials.authorization {
            Some(header) if requester.is_ok() => self.verified.insert(header),
            Some(header) => self.verified.remove(header),
            None => {}
        }
        let requester = requester.map_err(|rejection| match rejection {
            Rejection::Invalid(why) => Code::Unauthenticated.with(why),
            Rejection::NotLoaded(why) => Code::NotLoaded.with(format!("Try again, or use another node: {why}.")),
        })?;

        // A page can also point its own domain at the loopback address, and then read the responses.
        if requester.caller.principal == ANONYMOUS && http.local.ip().is_loopback() && http.is_for_public_name() {
            return Err(
                Code::Forbidden.with("Without authentication, address this registry as localhost or 127.0.0.1.")
            );
        }

        let method = if http.is_reading() { "GET" } else { http.method.as_str() };
        Ok((requester, Request::parse(method, &format!("{}?{}", http.path, http.query), &http.body)?))
    }

    fn response(&self, result: Result<String>) -> Response {
        let (status, body) = self.finish(result);
        let response = Response::new(status, CONTENT_TYPE, body);
        match status {
            401 => response.with_header("www-authenticate", "Basic realm=\"schema registry\""),
            503 => response.with_header("retry-after", "1"),
            _ => response,
        }
    }
}

impl Handler for Registry {
    fn respond_inline(&self, http: &http_server::Request) -> Option<Response> {
        // Checking credentials can block, and so can the parse that a format needs.
        let is_anonymous = http.header("authorization").is_none() && http.certificates.is_empty();
        let is_by_id = http.is_reading() && http.path.starts_with("/schemas/");
        let is_by_text = http.method == Method::POST && http.path.starts_with("/subjects/") && self.store.is_leased();
        if !(is_anonymous && (is_by_id || is_by_text) && http.body.len() <= INLINE_BODY_BYTES_MAX) {
            return None;
        }
        let (requester, request) =
            self.admit(http).ok().filter(|(_, it)| it.query.text("format") != Some("serialized"))?;
        let body = self.store.peek(|state| {
            self.known_schema_inline(state, &requester, &request)
                .or_else(|| self.known_version(state, &requester, &request))
        })?;
        // A large response needs a handler's thread, which bounds the memory of those that are not read.
        (body.len() <= CHUNK_BYTES).then(|| self.response(Ok(body)))
    }

    fn is_unverified(&self, http: &http_server::Request) -> bool {
        http.header("authorization").is_some_and(|header| !self.verified.contains(header))
    }

    fn may_stall(&self, http: &http_server::Request) -> bool {
        let parse = || Request::parse("GET", &format!("{}?{}", http.path, http.query), b"").ok();
        let request = http.is_reading().then(parse).flatten();
        request.and_then(|it| self.store.peek(|state| Some(self.needs_no_broker(state, &it)))) != Some(true)
    }

    fn respond(&self, http: &http_server::Request) -> Response {
        self.response(self.admit(http).and_then(|(requester, request)| self.execute(&requester, &request)))
    }

    fn body_too_large(&self) -> Response {
        self.response(Err(Code::TooLarge.with(format!("The body exceeds {BODY_BYTES_MAX} bytes."))))
    }
}
