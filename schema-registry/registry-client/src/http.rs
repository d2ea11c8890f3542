//! The transport to a registry over HTTP or HTTPS.

use crate::{Error, Transport};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// The list of all subjects of a large registry fits.
const RESPONSE_BYTES_MAX: u64 = 64 << 20;

pub(crate) struct Http {
    servers: Vec<Server>,
    /// The index of the server that responded last.
    current: AtomicUsize,
}

struct Server {
    /// Without credentials or a final slash.
    url: String,
    authorization: Option<String>,
    agent: ureq::Agent,
}

impl Http {
    /// See [`Client::with_properties`](crate::Client::with_properties).
    pub(crate) fn new(urls: &str, properties: &BTreeMap<String, String>) -> Result<Http, Error> {
        let mut properties = properties.clone();
        for (key, value) in properties.clone() {
            properties.extend(key.strip_prefix("schema.registry.").map(|key| (key.to_owned(), value)));
        }
        let servers = urls.split(',').map(|url| Server::new(url.trim(), &properties));
        Ok(Http { servers: servers.collect::<Result<_, _>>()?, current: AtomicUsize::new(0) })
    }
}

impl Transport for Http {
    /// Every request of the API is safe to repeat, so one that gets no response, or 503, goes to the next server.
    fn send(&self, method: &str, path_and_query: &str, body: Option<&str>) -> Result<(u16, String), String> {
        let first = self.current.load(Ordering::Relaxed);
        let (mut failures, mut unavailable) = (Vec::new(), None);
        for index in (first..self.servers.len()).chain(0..first) {
            let server = &self.servers[index];
            match server.send(method, path_and_query, body) {
                Ok(response @ (503, _)) => unavailable = Some(response),
                Ok(response) => {
                    self.current.store(index, Ordering::Relaxed);
                    return Ok(response);
                }
                Err(error) => failures.push(format!("{} ({error})", server.url)),
            }
        }
        unavailable.ok_or_else(|| format!("no response from the schema registry at {}", failures.join(" or ")))
    }
}

impl Server {
    fn new(url: &str, properties: &BTreeMap<String, String>) -> Result<Server, Error> {
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let (user_info, address) = rest.rsplit_once('@').map_or((None, rest), |(user, address)| (Some(user), address));
        let url = format!("{scheme}://{}", address.trim_end_matches('/'));
        if !matches!(scheme, "http" | "https") || url.parse::<ureq::http::Uri>().is_err() {
            return Err(Error::Settings(format!(
                "{url:?} is not a registry's URL; write http://HOST:PORT or https://HOST:PORT"
            )));
        }

        let in_url = user_info.map(|it| percent_encoding::percent_decode_str(it).collect::<Vec<u8>>());
        let basic = in_url.or_else(|| properties.get("basic.auth.user.info").map(|it| it.clone().into_bytes()));
        let bearer = || properties.get("bearer.auth.token").map(|token| format!("Bearer {token}"));
        let authorization = basic.map(|it| format!("Basic {}", BASE64_STANDARD.encode(it))).or_else(bearer);

        let agent = security::internal::http_agent(&url, security::Keys::new(properties)).map_err(Error::Settings)?;
        Ok(Server { url, authorization, agent })
    }

    fn send(&self, method: &str, path_and_query: &str, body: Option<&str>) -> Result<(u16, String), ureq::Error> {
        let mut request = ureq::http::Request::builder().method(method).uri(format!("{}{path_and_query}", self.url));
        if let Some(authorization) = &self.authorization {
            request = request.header("authorization", authorization);
        }
        let mut response = match body {
            Some(body) => self.run(request.header("content-type", CONTENT_TYPE).body(body)?),
            None => self.run(request.body(())?),
        }?;
        let text = response.body_mut().with_config().limit(RESPONSE_BYTES_MAX).read_to_string()?;
        Ok((response.status().as_u16(), text))
    }

    fn run(
        &self,
        request: ureq::http::Request<impl ureq::AsSendBody>,
    ) -> Result<ureq::http::Response<ureq::Body>, ureq::Error> {
        self.agent.run(self.agent.configure_request(request).http_status_as_error(false).build())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    /// The address of a server that closes its one connection without a response.
    fn failing_server() -> std::net::SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || drop(listener.accept()));
        address
    }

    #[test]
    fn a_request_goes_to_the_next_server_with_the_credentials_of_its_url() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let urls = format!("http://{}, http://ann:p%40ss@{}/", failing_server(), listener.local_addr().unwrap());
        let server = std::thread::spawn(move || {
            let mut socket = listener.accept().unwrap().0;
            let lines = BufReader::new(&socket).lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            socket.write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 2\r\n\r\n{}").unwrap();
            head
        });

        let response = Http::new(&urls, &BTreeMap::new()).unwrap().send("GET", "/subjects", None);
        assert_eq!(response, Ok((404, "{}".to_owned())));
        let head = server.join().unwrap();
        assert_eq!(head[0], "GET /subjects HTTP/1.1");
        assert!(head.contains(&format!("authorization: Basic {}", BASE64_STANDARD.encode("ann:p@ss"))), "{head:?}");
    }

    #[test]
    fn a_server_that_is_starting_is_skipped() {
        let responding = |status: u16| {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let address = listener.local_addr().unwrap();
            std::thread::spawn(move || {
                let mut socket = listener.accept().unwrap().0;
                BufReader::new(&socket)
                    .lines()
                    .map_while(Result::ok)
                    .take_while(|line| !line.is_empty())
                    .for_each(drop);
                socket.write_all(format!("HTTP/1.1 {status} X\r\nContent-Length: 2\r\n\r\n{{}}").as_bytes()).unwrap();
            });
            address
        };
        for (second, expected) in [(responding(200), 200), (failing_server(), 503)] {
            let http = Http::new(&format!("{},{second}", responding(503)), &BTreeMap::new()).unwrap();
            assert_eq!(http.send("GET", "/subjects", None), Ok((expected, "{}".to_owned())));
        }
    }

    #[test]
    fn errors_show_no_password() {
        let http = Http::new(&format!("ann:secret@{}", failing_server()), &BTreeMap::new()).unwrap();
        let error = http.send("GET", "/subjects", None).unwrap_err();
        assert!(error.contains("http://127.0.0.1:") && !error.contains("secret"), "{error}");

        let Err(Error::Settings(error)) = Http::new("ftp://ann:secret@host", &BTreeMap::new()) else { panic!() };
        assert!(!error.contains("secret"), "{error}");
    }
}
