//! Extracts a store's own account of an error from its response.
//!
//! The body is never repeated as a whole, because S3 puts the session token and the signature into it.

use crate::settings::is_name;
use hyper::header::HeaderValue;
use hyper::{HeaderMap, StatusCode, Uri};
use object_store::client::HttpRequest;
use serde_json::Value;
use std::fmt;

/// The most characters of a store's own text that a message repeats. AWS names two ARNs and a policy in one sentence.
const QUOTE_CHARS_MAX: usize = 600;

/// Of S3, of STS, of Azure, of Google Cloud Storage, and of R2.
const REQUEST_ID_HEADERS: [&str; 5] =
    ["x-amz-request-id", "x-amzn-requestid", "x-ms-request-id", "x-guploader-uploadid", "cf-ray"];

const SECRET_HEADERS: [&str; 3] = ["authorization", "x-amz-security-token", "x-aws-ec2-metadata-token"];
const SECRET_PARAMETERS: [&str; 2] = ["sig=", "WebIdentityToken="];

/// What an error response says. Each text is fit for a log line, and is empty if the response lacks it.
pub(super) struct ErrorResponse {
    pub(super) status: u16,
    pub(super) code: String,
    pub(super) message: String,
    request_id: String,
    /// The bucket's region.
    pub(super) region: String,
}

impl ErrorResponse {
    /// The stores and STS respond in XML. Other issuers of credentials use JSON or plain text.
    pub(super) fn parse(status: StatusCode, headers: &HeaderMap, body: &str, secrets: &Secrets) -> ErrorResponse {
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let json: Value = serde_json::from_str(body).unwrap_or_default();
        let field = |names: &[&str]| names.iter().find_map(|name| json.get(name)?.as_str());

        // Google's message is generic, and its details name the missing permission.
        let texts = [
            element(body, "Message"),
            element(body, "Details"),
            field(&["message", "Message", "error_description"]),
            Some(body).filter(|body| !body.contains(['<', '{'])),
        ];
        let texts = texts.into_iter().flatten().map(|text| quote(secrets.hide(unescape(text)).trim()));
        let message = Vec::from_iter(texts.filter(|text| !text.is_empty())).join(" ");

        let name = |text: Option<&str>| text.filter(|text| is_name(text)).unwrap_or_default().to_owned();
        let request_id = REQUEST_ID_HEADERS.into_iter().find_map(header).or(element(body, "RequestId"));
        ErrorResponse {
            status: status.as_u16(),
            code: name(element(body, "Code").or(header("x-ms-error-code")).or(field(&["code", "Code", "error"]))),
            message,
            request_id: quote(request_id.unwrap_or_default()),
            region: name(element(body, "Region").or(header("x-amz-bucket-region"))),
        }
    }
}

/// Such as `HTTP 503 SlowDown "Please reduce your request rate.", request id 4F2A`.
impl fmt::Display for ErrorResponse {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "HTTP {}", self.status)?;
        if !self.code.is_empty() {
            write!(out, " {}", self.code)?;
        }
        if !self.message.is_empty() {
            write!(out, " \"{}\"", self.message)?;
        }
        if !self.request_id.is_empty() {
            write!(out, ", request id {}", self.request_id)?;
        }
        Ok(())
    }
}

/// The credentials in a request, which the message of its response might repeat.
#[derive(Default)]
pub(super) struct Secrets {
    headers: [Option<HeaderValue>; SECRET_HEADERS.len()],
    uri: Uri,
}

impl Secrets {
    pub(super) fn of(request: &HttpRequest) -> Secrets {
        Secrets { headers: SECRET_HEADERS.map(|name| request.headers().get(name).cloned()), uri: request.uri().clone() }
    }

    fn hide(&self, text: String) -> String {
        // A header's secret follows its scheme, such as `Bearer`.
        let in_headers = self.headers.iter().flatten().filter_map(|value| value.to_str().ok()?.rsplit(' ').next());
        let pairs = self.uri.query().unwrap_or_default().split('&');
        let in_query = pairs.filter_map(|pair| SECRET_PARAMETERS.iter().find_map(|name| pair.strip_prefix(name)));
        let secrets = in_headers.chain(in_query).filter(|secret| !secret.is_empty());
        secrets.fold(text, |text, secret| text.replace(secret, "(secret)"))
    }
}

/// The text of the first XML element called `name`.
pub(super) fn element<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    Some(body.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

/// The beginning of a store's text, fit for one log line.
pub(super) fn quote(text: &str) -> String {
    text.chars().take_while(|char| !char.is_control()).take(QUOTE_CHARS_MAX).collect()
}

fn unescape(xml: &str) -> String {
    let entities = [
        ("&quot;", "\""),
        ("&#34;", "\""),
        ("&apos;", "'"),
        ("&#39;", "'"),
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&amp;", "&"),
    ];
    entities.into_iter().fold(xml.to_owned(), |text, (entity, char)| text.replace(entity, char))
}
