//! Connects the console's two route tables to the shared HTTP server.

pub use http_server::Listener;
pub(crate) use http_server::{CHUNK_BYTES, JSON, Request, Response, TEXT, decoded};

use crate::Console;
use http_server::{Limits, Server};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Few connections, because they take file descriptors that the logs may need.
const LIMITS: Limits =
    Limits { connections_max: 64, handlers_max: 64, body_bytes_max: 2 << 20, idle_timeout: Duration::from_secs(20) };

/// The routes of one listener.
#[derive(Clone, Copy)]
pub(crate) struct Handler {
    /// Static files by path. They are served without a thread, since each thread may cost a huge page.
    pub(crate) file: fn(&str) -> Option<File>,
    pub(crate) respond: fn(&Arc<Console>, &Request) -> Response,
}

/// Headers and content.
pub(crate) type File = (Vec<(&'static str, &'static str)>, &'static str);

struct Routes {
    console: Arc<Console>,
    handler: Handler,
}

impl http_server::Handler for Routes {
    fn respond_inline(&self, request: &Request) -> Option<Response> {
        let (headers, content) = (self.handler.file)(&request.path)?;
        let mut response = Response::new(200, TEXT, content);
        response.headers.extend(headers);
        Some(response)
    }

    fn respond(&self, request: &Request) -> Response {
        (self.handler.respond)(&self.console, request)
    }

    fn body_too_large(&self) -> Response {
        Response::new(413, JSON, r#"{"error":"a request may have 2 MiB"}"#)
    }
}

/// Serves until the process exits. `tick` is called once per `step`, and may block.
pub(crate) fn serve(
    console: Arc<Console>,
    listeners: Vec<(Listener, Handler)>,
    step: Duration,
    tick: impl Fn(&Console) + Copy + Send + 'static,
) -> io::Result<()> {
    let server = Server::new("console")?;
    for (listener, handler) in listeners {
        server.listen(listener, LIMITS, Arc::new(Routes { console: Arc::clone(&console), handler }));
    }
    server.run_with(step, move || tick(&console))
}
