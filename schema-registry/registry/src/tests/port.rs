//! The HTTP port's guards, on the fast path and off it.

use super::*;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

fn serve(node: &Arc<Registry>) -> SocketAddr {
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, node) = (socket.local_addr().unwrap(), node.clone());
    std::thread::spawn(move || node.serve(http_server::Listener { address, socket: Some(socket), tls: None }));
    address
}

#[test]
fn web_pages_and_strangers_are_refused_on_both_paths() {
    let node = Arc::new(Cluster::default().node());
    let public = format!("POST /subjects/{ANONYMOUS}/versions");
    check(&node, &[(public.as_str(), record(&[]), id(1)), ("POST /subjects/secret/versions", record(&["a"]), id(2))]);

    let address = serve(&node);
    for (line, headers, status) in [
        ("GET /schemas/ids/1", "Host: localhost:8081", 200),
        ("GET /schemas/ids/1", "Host: [::1]:8081", 200),
        ("GET /schemas/ids/1", "Host: host.docker.internal:8081", 200),
        ("GET /schemas/ids/2", "Host: localhost", 403),
        ("GET /schemas/ids/1", "Host: page.example:8081", 403),
        ("GET /schemas/ids/1", "Host: localhost\r\nAuthorization: wrong", 401),
        ("GET /schemas/ids/1", "Host: localhost\r\nAuthorization: early", 503),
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

#[test]
fn a_known_id_is_served_while_other_requests_wait_for_the_topic() {
    let node = Arc::new(Cluster::default().node());
    check(&node, &[("POST /subjects/s/versions", record(&[]), id(1))]);
    let address = serve(&node);

    // With credentials, every request needs a handler's thread.
    let start = |line: &str, body: &str| {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let headers = format!("Authorization: admin\r\nConnection: close\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{line} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes()).unwrap();
        stream
    };
    let status = |mut stream: TcpStream| {
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response[9..12].parse::<u16>().unwrap()
    };
    assert_eq!(status(start("GET /schemas/ids/1", "")), 200);

    let schema = record(&[]).to_string();
    for (line, body, expected) in [("POST /subjects/s/versions", schema.as_str(), 200), ("GET /schemas/ids/2", "", 404)]
    {
        // No catch-up can start while the session is held. There are more requests than threads.
        let session = node.store.session();
        let stalled = Vec::from_iter((0..40).map(|_| start(line, body)));
        for _ in 0..3 {
            assert_eq!(status(start("GET /schemas/ids/1", "")), 200, "{line}");
        }

        drop(session);
        for stream in stalled {
            assert_eq!(status(stream), expected, "{line}");
        }
    }
}
