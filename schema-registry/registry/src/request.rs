//! From a method, a path and a body to a typed request. Unknown parameters and fields are ignored, because newer clients add them.

use crate::error::{Code, Error, Result};
use crate::json::{self, Members, as_i32, find};
use crate::limits::{BODY_BYTES_MAX, BODY_VALUES_MAX};
use crate::record::{Content, Kind};
use crate::subject::{self, DEFAULT_CONTEXT};
use schemas::wire::{SchemaId, parse_guid};

/// A request. Its subjects are qualified, but their aliases are not resolved.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) route: Route,
    pub(crate) query: Query,
}

#[derive(Debug)]
pub(crate) enum Route {
    /// A response that depends on no state.
    Constant(&'static str),
    ClusterId,
    Read(Read),
    Write(Write),
}

#[derive(Debug)]
pub(crate) enum Read {
    Subjects,
    Contexts,
    Schemas,
    Schema(SchemaId, Shape),
    SubjectsOf(SchemaId),
    VersionsOf(SchemaId),
    /// The ids of a GUID, in all contexts.
    IdsOf(SchemaId),
    Versions(String),
    Version(String, Selector, Shape),
    ReferencedBy(String, Selector),
    LatestWithMetadata(String),
    Lookup(String, Content),
    /// Without a selector, against the versions that a registration would be checked against.
    Check(String, Option<Selector>, Content),
    Setting(Kind, String),
}

#[derive(Debug)]
pub(crate) enum Write {
    Register(String, Submission),
    DeleteSubject(String),
    DeleteVersion(String, Selector),
    /// By its scope, `:.name:`.
    DeleteContext(String),
    Set(Kind, String, Members),
    Unset(Kind, String),
}

/// A version in a path or a registration.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Selector {
    Latest,
    Number(i32),
}

/// Whether a schema is returned in an object, or as bare text.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Shape {
    Object,
    Text,
}

/// The body of a registration.
#[derive(Debug)]
pub(crate) struct Submission {
    pub(crate) content: Content,
    pub(crate) id: Option<i32>,
    /// `Latest` asks for the schema to be the newest version, even if an older one has it.
    pub(crate) version: Option<Selector>,
}

/// The decoded parameters.
#[derive(Debug)]
pub(crate) struct Query(Vec<(String, String)>);

impl Request {
    pub(crate) fn parse(method: &str, target: &str, body: &[u8]) -> Result<Request> {
        if body.len() > BODY_BYTES_MAX {
            return Err(Code::TooLarge.with(format!("The body exceeds {BODY_BYTES_MAX} bytes.")));
        }
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let mut query = Query::parse(query)?;

        // A subject can contain an encoded slash, so the path is split first.
        let segments = path.split('/').filter(|it| !it.is_empty()).map(decode).collect::<Result<Vec<String>>>()?;
        let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
        let (context, segments) = match segments.as_slice() {
            ["contexts", context, rest @ ..] if !rest.is_empty() => {
                let context = context_name(context);
                for name in ["subject", "subjectPrefix"] {
                    let qualified = subject::qualify(&context, query.text(name).unwrap_or_default());
                    query.0.insert(0, (name.to_owned(), qualified));
                }
                (context, rest)
            }
            all => (DEFAULT_CONTEXT.to_owned(), all),
        };

        if let Some(route) = route(method, &context, segments, body)? {
            return Ok(Request { route, query });
        }
        let has_route = |method: &str| !matches!(route(method, &context, segments, b""), Ok(None));
        Err(if ["GET", "POST", "PUT", "DELETE"].into_iter().any(has_route) {
            Code::MethodNotAllowed.with("HTTP 405 Method Not Allowed")
        } else {
            Code::NoRoute.with("HTTP 404 Not Found")
        })
    }
}

fn route(method: &str, context: &str, segments: &[&str], body: &[u8]) -> Result<Option<Route>> {
    let scope = |name: &str| subject::checked(context, name);
    let fields = || parse_body(body);
    let content = || submitted_content(&mut fields()?);
    let (read, write) = (Route::Read, Route::Write);

    Ok(Some(match (method, segments) {
        ("GET" | "POST", []) => Route::Constant("{}"),
        ("GET", ["schemas", "types"]) => Route::Constant(r#"["JSON","PROTOBUF","AVRO"]"#),
        ("GET", ["v1", "metadata", "id"]) => Route::ClusterId,
        ("GET", ["contexts"]) => read(Read::Contexts),
        ("DELETE", ["contexts", name]) => write(Write::DeleteContext(subject::checked(&context_name(name), "")?)),
        ("GET", ["schemas"]) => read(Read::Schemas),
        ("GET", ["schemas", by @ ("ids" | "guids"), id, rest @ ..]) => {
            let parsed =
                if *by == "ids" { id.parse().ok().map(SchemaId::Id) } else { parse_guid(id).map(SchemaId::Guid) };
            let id = parsed.ok_or_else(|| Code::SchemaNotFound.with(format!("Schema {id} not found")))?;
            read(match rest {
                [] => Read::Schema(id, Shape::Object),
                ["schema"] => Read::Schema(id, Shape::Text),
                ["subjects"] => Read::SubjectsOf(id),
                ["versions"] => Read::VersionsOf(id),
                ["ids"] if *by == "guids" => Read::IdsOf(id),
                _ => return Ok(None),
            })
        }

        ("GET", ["subjects"]) => read(Read::Subjects),
        ("POST", ["subjects", name]) => read(Read::Lookup(scope(name)?, content()?)),
        ("DELETE", ["subjects", name]) => write(Write::DeleteSubject(scope(name)?)),
        ("GET", ["subjects", name, "metadata"]) => read(Read::LatestWithMetadata(scope(name)?)),
        ("GET", ["subjects", name, "versions"]) => read(Read::Versions(scope(name)?)),
        ("POST", ["subjects", name, "versions"]) => write(Write::Register(scope(name)?, submission(fields()?)?)),
        ("DELETE", ["subjects", name, "versions", it]) => write(Write::DeleteVersion(scope(name)?, selector(it)?)),
        ("GET", ["subjects", name, "versions", it, rest @ ..]) => read(match rest {
            [] => Read::Version(scope(name)?, selector(it)?, Shape::Object),
            ["schema"] => Read::Version(scope(name)?, selector(it)?, Shape::Text),
            ["referencedby"] => Read::ReferencedBy(scope(name)?, selector(it)?),
            _ => return Ok(None),
        }),
        ("POST", ["compatibility", "subjects", name, "versions", rest @ ..]) if rest.len() <= 1 => {
            read(Read::Check(scope(name)?, rest.first().copied().map(selector).transpose()?, content()?))
        }

        (_, [kind @ ("config" | "mode"), rest @ ..]) if rest.len() <= 1 => {
            let kind = if *kind == "config" { Kind::Config } else { Kind::Mode };
            let scope = scope(rest.first().copied().unwrap_or_default())?;
            match method {
                "GET" => read(Read::Setting(kind, scope)),
                "PUT" => write(Write::Set(kind, scope, fields()?)),
                "DELETE" => write(Write::Unset(kind, scope)),
                _ => return Ok(None),
            }
        }
        _ => return Ok(None),
    }))
}

/// A path may spell the context `.name` as `name` or `:.name:`.
fn context_name(segment: &str) -> String {
    format!(".{}", segment.trim_matches(':').trim_start_matches('.'))
}

fn parse_body(body: &[u8]) -> Result<Members> {
    if json::value_count(body) > BODY_VALUES_MAX {
        return Err(Code::TooLarge.with(format!("The body has more than {BODY_VALUES_MAX} JSON values.")));
    }
    // A file that is posted with curl can start with a byte order mark.
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    json::parse_object(body).map_err(|error| Code::BadRequest.with(format!("Invalid body: {error}")))
}

fn submission(mut fields: Members) -> Result<Submission> {
    // Clients send 0 for "not set", and also -1 for an id.
    let integer = |name: &str| find(&fields, name).and_then(as_i32);
    let id = integer("id").filter(|it| *it > 0);
    let version = match integer("version") {
        Some(number @ 1..) => Some(Selector::Number(number)),
        Some(-1) => Some(Selector::Latest),
        _ => None,
    };
    Ok(Submission { content: submitted_content(&mut fields)?, id, version })
}

/// The text of a file can start with a byte order mark. Confluent and Java's clients cannot parse one, so it is never stored.
fn submitted_content(fields: &mut Members) -> Result<Content> {
    let mut content = Content::take(fields).map_err(Error::invalid_schema)?;
    if let Some(text) = content.text.strip_prefix('\u{feff}') {
        content.text = text.to_owned();
    }
    Ok(content)
}

fn selector(text: &str) -> Result<Selector> {
    match text.parse::<i32>() {
        Ok(number @ 1..) => Ok(Selector::Number(number)),
        Ok(-1) => Ok(Selector::Latest),
        _ if text.eq_ignore_ascii_case("latest") => Ok(Selector::Latest),
        _ => Err(Code::InvalidVersion.with(format!(
            "The specified version '{text}' is not a valid version id. Use a positive 32-bit number or \"latest\"."
        ))),
    }
}

impl Query {
    fn parse(text: &str) -> Result<Query> {
        let pair = |pair: &str| -> Result<(String, String)> {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Ok((decode(name)?, decode(&value.replace('+', " "))?))
        };
        text.split('&').filter(|it| !it.is_empty()).map(pair).collect::<Result<_>>().map(Query)
    }

    pub(crate) fn all<'a>(&'a self, name: &'static str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn text(&self, name: &'static str) -> Option<&str> {
        self.all(name).next()
    }

    /// Python sends `True`.
    pub(crate) fn flag(&self, name: &'static str) -> bool {
        self.text(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The items that `offset` and `limit` select. A limit below 1 is none.
    pub(crate) fn page<I: IntoIterator>(&self, items: I) -> std::iter::Take<std::iter::Skip<I::IntoIter>> {
        let count = |name| self.text(name).and_then(|value| value.parse::<usize>().ok()).filter(|it| *it > 0);
        items.into_iter().skip(count("offset").unwrap_or(0)).take(count("limit").unwrap_or(usize::MAX))
    }
}

fn decode(text: &str) -> Result<String> {
    let invalid = || Code::BadRequest.with("The URL has an invalid percent-encoding.");
    let (mut decoded, mut bytes) = (Vec::with_capacity(text.len()), text.bytes());
    while let Some(byte) = bytes.next() {
        let mut digit = || bytes.next().and_then(|it| char::from(it).to_digit(16)).ok_or_else(invalid);
        decoded.push(if byte == b'%' { (digit()? * 16 + digit()?) as u8 } else { byte });
    }
    String::from_utf8(decoded).map_err(|_| invalid())
}
