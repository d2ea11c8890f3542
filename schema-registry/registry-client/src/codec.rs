//! Converts keys and values between the wire format and JSON, with the schemas of a registry.

use crate::{Client, Definition, Error, VersionSelector, escape};
use schemas::wire::{self, SchemaId};
use schemas::{EncodeError, Format, Schema, Strictness, Style};
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The cache is emptied when it has this many entries, or this much memory.
const CACHED_MAX: usize = 4096;
const CACHED_BYTES_MAX: usize = 64 << 20;
/// How long a failed lookup is remembered, so that a topic of such records does not cost a request each.
const FAILURE_LIFETIME: Duration = Duration::from_secs(5);
/// Binary keys can look like ever new ids. After this many misses within [`FAILURE_LIFETIME`], further ids are not looked up.
const MISSES_MAX: usize = 100;

/// Decodes records, and caches their schemas.
#[derive(Debug)]
pub struct Codec {
    client: Client,
    /// By the subject that the lookup named, because an id can differ between contexts.
    cache: HashMap<(String, SchemaId), Arc<Schema>>,
    cached_bytes: usize,
    failures: HashMap<(String, SchemaId), Error>,
    first_failure: Instant,
}

/// A decoded key or value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// The schema that it named.
    pub id: SchemaId,
    /// That schema's language.
    pub format: Format,
    /// One line.
    pub json: String,
}

/// Why a key or value was not decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Undecoded {
    /// It does not start with a schema id, and no header has one.
    #[error("it has no schema id")]
    NoSchemaId,
    /// The registry did not provide the schema. The bytes may only resemble an id.
    #[error("schema {0} is not available: {1}")]
    Lookup(SchemaId, Error),
    /// The payload does not match the schema.
    #[error("it does not match schema {0}: {1}")]
    Payload(SchemaId, String),
}

/// Encodes documents with one schema.
#[derive(Debug)]
pub struct Encoder {
    id: i32,
    schema: Schema,
    message: Option<String>,
}

impl Codec {
    /// A codec with an empty cache.
    pub fn new(client: Client) -> Codec {
        Codec {
            client,
            cache: HashMap::new(),
            cached_bytes: 0,
            failures: HashMap::new(),
            first_failure: Instant::now(),
        }
    }

    /// Decodes a key or value. `subject` is `TOPIC-key` or `TOPIC-value`, and `header` is the value of the last header named
    /// [`wire::KEY_HEADER`] or [`wire::VALUE_HEADER`].
    pub fn decode(
        &mut self,
        subject: &str,
        bytes: &[u8],
        header: Option<&[u8]>,
        style: Style,
    ) -> Result<Decoded, Undecoded> {
        let (id, payload) = match header.and_then(wire::split) {
            Some((id, indexes)) => (id, Cow::Owned([indexes, bytes].concat())),
            None => wire::split(bytes).map(|(id, rest)| (id, Cow::Borrowed(rest))).ok_or(Undecoded::NoSchemaId)?,
        };
        let schema = self.schema(subject, id).map_err(|error| Undecoded::Lookup(id, error))?;
        let json = schema.decode(&payload, style).map_err(|error| Undecoded::Payload(id, error.0))?;
        Ok(Decoded { id, format: schema.format(), json })
    }

    fn schema(&mut self, subject: &str, id: SchemaId) -> Result<Arc<Schema>, Error> {
        let key = (subject.to_owned(), id);
        if let Some(schema) = self.cache.get(&key) {
            return Ok(Arc::clone(schema));
        }
        if let Some(error) = self.recent_failure(&key) {
            return Err(error);
        }

        match self.fetch(subject, id) {
            Ok(schema) => {
                let bytes = schema.prepare_decoding();
                if self.cache.len() == CACHED_MAX || self.cached_bytes + bytes > CACHED_BYTES_MAX {
                    self.cache.clear();
                    self.cached_bytes = 0;
                }
                self.cached_bytes += bytes;
                Ok(Arc::clone(self.cache.entry(key).or_insert(Arc::new(schema))))
            }
            Err(error) => {
                if self.failures.is_empty() {
                    self.first_failure = Instant::now();
                }
                self.failures.insert(key, error.clone());
                Err(error)
            }
        }
    }

    /// The reason not to send a request for `key` now, if there is one.
    fn recent_failure(&mut self, key: &(String, SchemaId)) -> Option<Error> {
        if self.first_failure.elapsed() > FAILURE_LIFETIME {
            self.failures.clear();
        }
        let outage = || self.failures.values().find(|it| matches!(it, Error::Unreachable(_)));
        let too_many = || Error::Schema("too many records named unknown schemas, so it was not looked up".to_owned());
        self.failures.get(key).or_else(outage).cloned().or_else(|| (self.failures.len() >= MISSES_MAX).then(too_many))
    }

    fn fetch(&self, subject: &str, id: SchemaId) -> Result<Schema, Error> {
        // With a record name strategy, the schema is under another subject than the topic's.
        let (definition, subject) = match self.client.definition(id, Some(subject)) {
            Err(error) if error.is_not_found() => (self.client.definition(id, None)?, ""),
            result => (result?, subject),
        };
        let holder = if definition.references.is_empty() { None } else { self.holder(id, subject)? };
        Ok(self.client.parse(&definition.under(holder.as_deref().unwrap_or(subject)), Strictness::Stored)?.0)
    }

    /// A subject or context that has the schema, if the registry names one. A lookup can succeed in another context than that of
    /// `subject`, and the references are then in that one too.
    fn holder(&self, id: SchemaId, subject: &str) -> Result<Option<String>, Error> {
        let path = match id {
            SchemaId::Id(id) => format!("/schemas/ids/{id}/versions?deleted=true&subject={}", escape(subject)),
            SchemaId::Guid(guid) => format!("/schemas/guids/{}/ids", wire::format_guid(guid)),
        };
        let holders = match self.client.call("GET", &path, None) {
            Err(Error::Rejected { status: 400..=499, .. }) => return Ok(None),
            result => result?,
        };
        Ok(match id {
            SchemaId::Id(_) => holders[0]["subject"].as_str().map(str::to_owned),
            // Several contexts can share a GUID. The reader's own then counts, as in Confluent's clients.
            SchemaId::Guid(_) if !holders[1].is_null() => None,
            SchemaId::Guid(_) => holders[0]["context"].as_str().map(|context| format!(":{context}:")),
        })
    }
}

impl Encoder {
    /// With a version of a subject. `message` selects a Protobuf message other than the first.
    pub fn of_subject(
        client: &Client,
        subject: &str,
        version: VersionSelector,
        message: Option<&str>,
    ) -> Result<Encoder, Error> {
        let version = client.version(subject, version)?;
        Encoder::new(client, version.id, &version.definition.under(&version.subject), message)
    }

    /// With the schema that has this id.
    pub fn of_id(client: &Client, id: i32, message: Option<&str>) -> Result<Encoder, Error> {
        Encoder::new(client, id, &client.definition(SchemaId::Id(id), None)?, message)
    }

    fn new(client: &Client, id: i32, definition: &Definition, message: Option<&str>) -> Result<Encoder, Error> {
        let (schema, _) = client.parse(definition, Strictness::Stored)?;
        Ok(Encoder { id, schema, message: message.map(str::to_owned) })
    }

    /// A key or value in the wire format.
    pub fn encode(&self, json: &str) -> Result<Vec<u8>, EncodeError> {
        Ok(wire::join(self.id, &self.schema.encode(json, self.message.as_deref())?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Transport;
    use serde_json::json;
    use std::sync::atomic::{AtomicUsize, Ordering};

    /// Has schema 7, which references `id-value`, and schema 8, which references itself. Counts its requests.
    struct Registry(Arc<AtomicUsize>);

    impl Transport for Registry {
        fn send(&self, _: &str, path: &str, _: Option<&str>) -> Result<(u16, String), String> {
            self.0.fetch_add(1, Ordering::Relaxed);
            let version = |id: i32, schema: &str, subject: Option<&str>| {
                let references: Vec<_> =
                    subject.iter().map(|it| json!({"name": "id.json", "subject": it, "version": 1})).collect();
                json!({"subject": "s", "version": 1, "id": id, "schemaType": "JSON", "schema": schema, "references": references})
            };
            let found = match path {
                "/schemas/ids/7" | "/subjects/a%2Fb/versions/latest" => {
                    version(7, r#"{"properties":{"id":{"$ref":"id.json"}}}"#, Some("id-value"))
                }
                "/subjects/id-value/versions/1?deleted=true" => version(6, r#"{"type":"integer"}"#, None),
                "/schemas/ids/8" | "/subjects/loop/versions/1?deleted=true" => version(8, "{}", Some("loop")),
                _ => return Ok((404, json!({"error_code": 40403, "message": "Schema not found"}).to_string())),
            };
            Ok((200, found.to_string()))
        }
    }

    fn client() -> (Client, Arc<AtomicUsize>) {
        let requests = Arc::default();
        (Client::new(Registry(Arc::clone(&requests))), requests)
    }

    #[test]
    fn a_value_round_trips_through_a_reference_and_its_schema_is_fetched_once() {
        let (client, requests) = client();
        let encoder = Encoder::of_subject(&client, "a/b", VersionSelector::Latest, None).unwrap();
        assert!(encoder.encode(r#"{"id":"x"}"#).is_err());
        let value = encoder.encode(r#"{"id":1}"#).unwrap();

        let mut codec = Codec::new(client);
        let decoded = codec.decode("t-value", &value, None, Style::Readable).unwrap();
        assert_eq!((decoded.id, decoded.json.as_str()), (SchemaId::Id(7), r#"{"id":1}"#));

        let before = requests.load(Ordering::Relaxed);
        assert_eq!(codec.decode("t-value", &value[5..], Some(&value[..5]), Style::Readable), Ok(decoded));
        assert_eq!(requests.load(Ordering::Relaxed), before);
    }

    #[test]
    fn each_failure_has_its_reason() {
        let mut codec = Codec::new(client().0);
        let mut reason = |bytes: &[u8]| codec.decode("t-value", bytes, None, Style::Readable).unwrap_err().to_string();
        assert_eq!(reason(b"plain"), "it has no schema id");
        assert_eq!(reason(&wire::join(9, b"{}")), "schema 9 is not available: Schema not found");
        assert!(reason(&wire::join(7, b"{")).starts_with("it does not match schema 7"));
        assert!(reason(&wire::join(8, b"{}")).contains("too deep"));
    }

    #[test]
    fn keys_that_resemble_ids_cost_a_bounded_number_of_requests() {
        let (client, requests) = client();
        let mut codec = Codec::new(client);
        for counter in 1000..3000 {
            assert!(codec.decode("t-key", &wire::join(counter, b""), None, Style::Readable).is_err());
            // However slow the machine is, the failures do not expire.
            codec.first_failure = Instant::now();
        }
        assert_eq!(requests.load(Ordering::Relaxed), 2 * MISSES_MAX);
    }
}
