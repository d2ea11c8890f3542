//! The limits of a listener, over loopback sockets. If this breaks, one peer can keep all others out.

use crate::{CHUNK_BYTES, Handler, Limits, Listener, Request, Response, Server, TEXT};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Barrier};
use std::time::Duration;

const BODY_BYTES_MAX: usize = 64 << 10;
/// More than a socket's buffers take.
const HUGE_BYTES: usize = 64 << 20;
const LIMITS: Limits = Limits {
    connections_max: 8,
    handlers_max: 1,
    body_bytes_max: BODY_BYTES_MAX,
    idle_timeout: Duration::from_secs(600),
};

/// A request for `/block` meets the test at the barrier twice: when it has started, and before it ends. One for `/huge` does once.
struct Routes(Barrier);

impl Handler for Routes {
    fn respond_inline(&self, request: &Request) -> Option<Response> {
        (request.path == "/inline").then(|| Response::new(200, TEXT, "inline"))
    }

    fn is_unverified(&self, request: &Request) -> bool {
        request.query == "unverified"
    }

    fn respond(&self, request: &Request) -> Response {
        if request.path == "/huge" {
            self.0.wait();
            return Response::new(200, TEXT, "x".repeat(HUGE_BYTES));
        }
        if request.path == "/block" {
            self.0.wait();
            self.0.wait();
        }
        let size = if request.path == "/large" { 5 * CHUNK_BYTES + 1 } else { request.body.len() };
        Response::new(200, TEXT, "x".repeat(size))
    }
}

fn start(limits: Limits) -> (SocketAddr, Arc<Routes>) {
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, routes) = (socket.local_addr().unwrap(), Arc::new(Routes(Barrier::new(2))));
    let server = Server::new("test").unwrap();
    server.listen(Listener { address, socket: Some(socket), tls: None }, limits, routes.clone());
    std::thread::spawn(move || server.run());
    (address, routes)
}

fn send(address: SocketAddr, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    stream.write_all(text.as_bytes()).unwrap();
    stream
}

fn post(address: SocketAddr, path: &str, size: usize) -> TcpStream {
    let body = "x".repeat(size);
    send(address, &format!("POST {path} HTTP/1.1\r\nConnection: close\r\nContent-Length: {size}\r\n\r\n{body}"))
}

/// The status and the size of the body; `None` if the connection was closed without a response.
fn result(mut stream: TcpStream) -> Option<(u16, usize)> {
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n")?;
    Some((head[9..12].parse().unwrap(), body.len()))
}

#[test]
fn a_body_is_limited_and_a_response_is_not() {
    let (address, _) = start(LIMITS);
    assert_eq!(result(post(address, "/", BODY_BYTES_MAX)), Some((200, BODY_BYTES_MAX)));
    assert_eq!(result(post(address, "/", BODY_BYTES_MAX + 1)).unwrap().0, 413);
    assert_eq!(result(post(address, "/large", 0)), Some((200, 5 * CHUNK_BYTES + 1)));
}

#[test]
fn the_fast_path_needs_no_handler_thread() {
    let (address, routes) = start(LIMITS);
    let blocked = post(address, "/block", 1);
    routes.0.wait();
    let queued = post(address, "/", 2);
    assert_eq!(result(post(address, "/inline", 0)), Some((200, 6)));

    routes.0.wait();
    assert_eq!((result(blocked), result(queued)), (Some((200, 1)), Some((200, 2))));
}

#[test]
fn the_oldest_connection_is_evicted_even_while_its_handler_runs() {
    let (address, routes) = start(Limits { connections_max: 1, ..LIMITS });
    let oldest = post(address, "/block", 0);
    routes.0.wait();
    assert_eq!(result(post(address, "/inline", 0)), Some((200, 6)));
    assert_eq!(result(oldest), None);
    routes.0.wait();
}

#[test]
fn a_small_body_does_not_wait_for_the_memory_of_large_ones() {
    let (address, routes) = start(LIMITS);
    let large = post(address, "/block", BODY_BYTES_MAX);
    routes.0.wait();
    assert_eq!(result(post(address, "/inline", 100)), Some((200, 6)));

    routes.0.wait();
    assert_eq!(result(large), Some((200, BODY_BYTES_MAX)));
}

#[test]
fn slow_readers_leave_threads_for_other_requests() {
    let (address, routes) = start(Limits { handlers_max: 2, ..LIMITS });
    let request = "GET /huge HTTP/1.1\r\nConnection: close\r\n\r\n";
    let first = send(address, request);
    routes.0.wait();
    first.peek(&mut [0]).unwrap();
    let second = send(address, request);
    routes.0.wait();
    assert_eq!(result(post(address, "/", 2)), Some((200, 2)));

    // Neither was aborted to make room, and the second runs again.
    assert_eq!(result(first), Some((200, HUGE_BYTES)));
    routes.0.wait();
    assert_eq!(result(second), Some((200, HUGE_BYTES)));
}

#[test]
fn unverified_credentials_leave_threads_for_other_requests() {
    let (address, routes) = start(Limits { handlers_max: 2, ..LIMITS });
    let first = post(address, "/block?unverified", 0);
    routes.0.wait();
    let mut second = post(address, "/?unverified", 1);
    assert_eq!(result(post(address, "/", 2)), Some((200, 2)));
    second.set_nonblocking(true).unwrap();
    assert_eq!(second.read(&mut [0]).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);

    second.set_nonblocking(false).unwrap();
    routes.0.wait();
    assert_eq!((result(first), result(second)), (Some((200, 0)), Some((200, 1))));
}

#[test]
fn an_idle_connection_is_closed() {
    let (address, _) = start(Limits { idle_timeout: Duration::from_millis(10), ..LIMITS });
    assert_eq!(result(send(address, "")), None);
}
