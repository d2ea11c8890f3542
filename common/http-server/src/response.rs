//! A response, which is complete or written while it is sent.

use hyper::body::Bytes;
use std::borrow::Cow;
use std::io::{self, Write};

/// The content type of plain text.
pub const TEXT: &str = "text/plain; charset=utf-8";
/// The content type of JSON.
pub const JSON: &str = "application/json";
/// A streamed response is sent in chunks of about this size, of which two may be queued.
pub const CHUNK_BYTES: usize = 128 << 10;

/// A response.
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The headers, without the content length.
    pub headers: Headers,
    pub(crate) body: Body,
}

pub(crate) enum Body {
    Complete(Bytes),
    Streamed(Writer),
}

pub(crate) type Writer = Box<dyn FnOnce(&mut dyn Write) -> io::Result<()>>;

impl Response {
    /// A response with a complete body.
    pub fn new(status: u16, content_type: &'static str, body: impl Into<Bytes>) -> Response {
        let headers = Headers(vec![("content-type", content_type.into())]);
        Response { status, headers, body: Body::Complete(body.into()) }
    }

    /// A 200 whose body is written while it is sent. A write fails when the peer has gone.
    pub fn written(
        content_type: &'static str,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()> + 'static,
    ) -> Response {
        Response { body: Body::Streamed(Box::new(write)), ..Response::new(200, content_type, "") }
    }

    /// Adds a header.
    #[must_use]
    pub fn with_header(mut self, name: &'static str, value: impl Into<Cow<'static, str>>) -> Response {
        self.headers.push((name, value));
        self
    }
}

/// Lowercase names with values. A later header replaces an earlier one, and one with an invalid value is left out.
#[derive(Clone, Debug, Default)]
pub struct Headers(pub(crate) Vec<(&'static str, Cow<'static, str>)>);

impl Headers {
    /// Adds a header.
    pub fn push(&mut self, (name, value): (&'static str, impl Into<Cow<'static, str>>)) {
        self.0.push((name, value.into()));
    }
}

impl<V: Into<Cow<'static, str>>> Extend<(&'static str, V)> for Headers {
    fn extend<I: IntoIterator<Item = (&'static str, V)>>(&mut self, headers: I) {
        headers.into_iter().for_each(|header| self.push(header));
    }
}
