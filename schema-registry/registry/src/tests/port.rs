//! The HTTP port's guards, on the fast path and off it.

use super::*;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

#[test]
fn web_pages_and_strangers_are_refused_on_both_paths() {
    let node = Arc::new(Cluster::default().node());
    let public = format!("POST /subjects/{ANONYMOUS}/versions");
    check(&node, &[(public.as_str(), record(&[]), id(1)), ("POST /subjects/secret/versions", record(&["a"]), id(2))]);

    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    let server = node.clone();
    std::thread::spawn(move || server.serve(http_server::Listener { address, socket: Some(socket), tls: None }));

    for (line, headers, status) in [
        ("GET /schemas/ids/1", "Host: localhost:8081", 200),
        ("GET /schemas/ids/1", "Host: [::1]:8081", 200),
        ("GET /schemas/ids/1", "Host: host.docker.internal:8081", 200),
        ("GET /schemas/ids/2", "Host: localhost", 403),
        ("GET /schemas/ids/1", "Host: page.example:8081", 403),
        ("GET /schemas/ids/1", "Host: localhost\r\nAuthorization: wrong", 401),
        ("GET /subjects", "Host: page.example.", 403),
        ("GET /schemas/ids/2", "Host: page.example\r\nAuthorization: admin", 200),
        ("DELETE /subjects/secret", "Host: localhost\r\nAuthorization: admin\r\nOrigin: null", 403),
        ("DELETE /subjects/secret", "Host: localhost\r\nAuthorization: admin", 200),
    ] {
        let (mut stream, mut response) = (TcpStream::connect(address).unwrap(), String::new());
        write!(stream, "{line} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n").unwrap();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{line} {headers:?}: {response}");
    }
    assert!(node.verified.contains("admin") && !node.verified.contains("wrong"));
}
