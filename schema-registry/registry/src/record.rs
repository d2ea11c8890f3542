//! The records of `_schemas`, in Confluent's format. Their effects are in `state`.
//!
//! A rewrite keeps unknown fields, and a hard delete writes a tombstone for every spelling of the key. Unknown key
//! types are ignored. A record that does not parse is skipped, logged and counted.

use crate::ids::Mark;
use crate::json::{self, Json, Members, as_i32, find, number, object, string, take};
use crate::{guid, subject};
use base64::prelude::{BASE64_STANDARD, Engine};
use schemas::wire::{format_guid, parse_guid};
use std::sync::{Arc, OnceLock};

/// A key and a value. No value is a tombstone.
pub(crate) type Record = (Vec<u8>, Option<Vec<u8>>);

/// The subject in the key of the NOOP record that holds the [`Mark`].
const MARK_SUBJECT: &str = "__ringlog_ids";
/// The member of a value that holds [`Version::fingerprint`]. Other registries ignore it.
const FINGERPRINT: &str = "ringlogFingerprint";
/// The member that holds the text, if `schema` has [`Version::lossy_text`].
const FULL_TEXT: &str = "ringlogSchema";
/// The only tenant of Confluent's registry outside its cloud.
const TENANT: &str = "default";
const AVRO: &str = "AVRO";

/// What a record means.
#[derive(Debug)]
pub(crate) enum Entry {
    Version(Version),
    HardDelete {
        subject: String,
        version: i32,
    },
    /// Soft-deletes the versions up to this one.
    DeleteSubject {
        subject: String,
        version: i32,
    },
    /// Drops the soft-deleted versions of a subject, or of all. Older releases of Confluent write it before an import.
    ClearSubject {
        subject: String,
    },
    /// The empty scope is the global one.
    Setting {
        kind: Kind,
        scope: String,
        value: Option<Members>,
    },
    /// Confluent lists and searches only the contexts that have this record.
    Context {
        name: String,
        exists: bool,
    },
    Mark(Mark),
    /// A key type that has no effect here. It stays in the topic.
    Other,
}

/// The two kinds of settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Config,
    Mode,
}

/// What an id stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Content {
    /// `schemaType`. Another registry may have stored one that is unknown here.
    pub(crate) format: String,
    pub(crate) text: String,
    pub(crate) references: Vec<Reference>,
    pub(crate) metadata: Option<Json>,
    pub(crate) rule_set: Option<Json>,
}

/// A schema's use of another one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Reference {
    pub(crate) name: String,
    /// In the context of the referencing schema, unless it is qualified.
    pub(crate) subject: String,
    pub(crate) version: i32,
}

/// One version of a subject.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) subject: Arc<str>,
    pub(crate) number: i32,
    pub(crate) id: i32,
    pub(crate) content: Arc<Content>,
    /// The GUID that its record states, or else that 0.4 derives. See [`guid::in_response`].
    pub(crate) guid: [u8; 16],
    /// The GUIDs that another registry or release has for it. Empty for most.
    pub(crate) other_guids: Box<[[u8; 16]]>,
    /// The [`guid::fingerprint`] of a Protobuf schema that was stored in its own spelling.
    pub(crate) fingerprint: Option<[u8; 16]>,
    /// What other registries read instead of its text. See `schemas::Storable`.
    pub(crate) lossy_text: Option<Arc<str>>,
    pub(crate) is_deleted: bool,
    /// Every spelling of its key in the topic, the newest last. Compaction compares bytes, so each needs a tombstone.
    pub(crate) keys: Vec<Vec<u8>>,
    /// The fields that have no meaning here. A rewrite keeps them.
    pub(crate) unknown: Members,
    /// Filled when validation needs it. It has at least the name that the subject is derived from.
    pub(crate) record_names: OnceLock<Arc<[String]>>,
}

impl Entry {
    /// Parses a record, but not the schema in it.
    pub(crate) fn parse(key_bytes: &[u8], value: Option<&[u8]>) -> Result<Entry, String> {
        let key = json::parse_object(key_bytes).map_err(|error| format!("invalid key: {error}"))?;
        let subject = find(&key, "subject").and_then(Json::as_str).unwrap_or_default();
        let subject = subject::qualify(subject::DEFAULT_CONTEXT, subject);
        let value = || {
            let parsed = value.filter(|bytes| !bytes.is_empty()).map(json::parse_object);
            parsed.transpose().map_err(|error| format!("invalid value: {error}"))
        };

        Ok(match find(&key, "keytype").and_then(Json::as_str).ok_or("the key has no `keytype`")? {
            "SCHEMA" => {
                let version = integer(&key, "version")?;
                match value()? {
                    Some(value) => Entry::Version(Version::parse(&subject, version, key_bytes, value)?),
                    None => Entry::HardDelete { subject, version },
                }
            }
            "DELETE_SUBJECT" => match value()? {
                Some(value) => Entry::DeleteSubject { subject, version: integer(&value, "version")? },
                None => Entry::Other,
            },
            "CLEAR_SUBJECT" if value()?.is_some() => Entry::ClearSubject { subject },
            "CONFIG" => Entry::Setting { kind: Kind::Config, scope: subject, value: value()? },
            "MODE" => Entry::Setting { kind: Kind::Mode, scope: subject, value: value()? },
            "CONTEXT" => match find(&key, "context").and_then(Json::as_str) {
                Some(name) => Entry::Context { name: name.to_owned(), exists: value()?.is_some() },
                None => Entry::Other,
            },
            "NOOP" if subject == MARK_SUBJECT => value()?.map_or(Entry::Other, |it| Entry::Mark(Mark::parse(&it))),
            _ => Entry::Other,
        })
    }
}

impl Content {
    /// Takes its fields out of a record's value or a request's body. A missing schema is empty.
    pub(crate) fn take(members: &mut Members) -> Result<Content, String> {
        let mut text = |name: &str| match take(members, name) {
            Some(Json::String(text)) => Ok(text),
            None => Ok(String::new()),
            Some(_) => Err(format!("`{name}` must be a string")),
        };
        let (format, text) = (text("schemaType")?.to_ascii_uppercase(), text("schema")?);
        let format = if format.is_empty() { AVRO.to_owned() } else { format };

        let references = match take(members, "references") {
            Some(list) => list.as_array().and_then(|list| list.iter().map(Reference::parse).collect()),
            None => Some(Vec::new()),
        };
        let mut references = references.ok_or("`references` must list objects with `name`, `subject` and `version`")?;
        references.shrink_to_fit();

        let mut nested = |name: &str| match take(members, name) {
            Some(value) if value.as_object().is_none() => Err(format!("`{name}` must be an object")),
            value => Ok(value),
        };
        Ok(Content { format, text, references, metadata: nested("metadata")?, rule_set: nested("ruleSet")? })
    }

    /// Its fields in a record or a response.
    pub(crate) fn members(&self) -> Members {
        let references = || Json::Array(self.references.iter().map(Reference::json).collect());
        let fields = [
            ("schemaType", (self.format != AVRO).then(|| string(&self.format))),
            ("references", (!self.references.is_empty()).then(references)),
            ("metadata", self.metadata.clone()),
            ("ruleSet", self.rule_set.clone()),
            ("schema", Some(string(&self.text))),
        ];
        json::members(fields.into_iter().filter_map(|(name, value)| Some((name, value?))))
    }

    /// A property of its metadata.
    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.metadata.as_ref()?.get("properties")?.get(name)?.as_str()
    }
}

impl Reference {
    fn parse(json: &Json) -> Option<Reference> {
        let text = |name: &str| json.get(name).and_then(Json::as_str).map(str::to_owned);
        Some(Reference { name: text("name")?, subject: text("subject")?, version: as_i32(json.get("version")?)? })
    }

    fn json(&self) -> Json {
        object([("name", string(&self.name)), ("subject", string(&self.subject)), ("version", number(self.version))])
    }
}

impl Version {
    /// A version that is not in the topic yet.
    pub(crate) fn new(subject: &str, version: i32, id: i32, content: Content) -> Version {
        let stated = guid::to_state(&content).map(|it| ("guid", string(&format_guid(it))));
        Version::with_key(subject, version, id, content, version_key(subject, version), json::members(stated))
    }

    /// A version that is not in the topic yet, with the id, the content and the GUID of this one.
    pub(crate) fn copy_to(&self, subject: &str, number: i32) -> Version {
        let unknown = self.unknown.iter().filter(|(name, _)| name == "guid" || name == "md5").cloned().collect();
        let keys = vec![version_key(subject, number)];
        Version { subject: subject.into(), number, is_deleted: false, keys, unknown, ..self.clone() }
    }

    /// The record then states the GUID, as `guid` for 0.4 and as `md5` for Confluent, which would derive it from the other text.
    ///
    /// The GUID covers both texts, since either alone can be that of another id, and Confluent maps a GUID to one id.
    pub(crate) fn with_lossy_text(mut self, text: &str) -> Version {
        let stated = guid::fingerprint(&self.content, &[self.content.text.as_str(), text].concat());
        json::set(&mut self.unknown, "guid", string(&format_guid(stated)));
        json::set(&mut self.unknown, "md5", string(&BASE64_STANDARD.encode(stated)));
        let (guid, other_guids) = guid::all(&self.content, &self.unknown);
        Version { guid, other_guids, lossy_text: Some(text.into()), ..self }
    }

    fn with_key(subject: &str, number: i32, id: i32, content: Content, key: Vec<u8>, unknown: Members) -> Version {
        let (guid, other_guids) = guid::all(&content, &unknown);
        Version {
            subject: subject.into(),
            number,
            id,
            content: Arc::new(content),
            guid,
            other_guids,
            fingerprint: None,
            lossy_text: None,
            is_deleted: false,
            keys: vec![key],
            unknown,
            record_names: OnceLock::new(),
        }
    }

    fn parse(subject: &str, number: i32, key: &[u8], mut value: Members) -> Result<Version, String> {
        find(&value, "schema").ok_or("`schema` is missing")?;
        let (id, mut content) = (integer(&value, "id")?, Content::take(&mut value)?);
        let lossy_text = match take(&mut value, FULL_TEXT) {
            Some(Json::String(text)) => Some(std::mem::replace(&mut content.text, text).into()),
            _ => None,
        };
        let is_deleted = find(&value, "deleted").and_then(Json::as_bool).unwrap_or(false);
        let fingerprint = take(&mut value, FINGERPRINT).and_then(|it| parse_guid(it.as_str()?));

        value.retain(|(name, _)| !matches!(name.as_str(), "subject" | "version" | "id" | "deleted"));
        value.shrink_to_fit();
        Ok(Version {
            is_deleted,
            fingerprint,
            lossy_text,
            ..Version::with_key(subject, number, id, content, key.to_vec(), value)
        })
    }

    /// Every GUID that a record's header may have for it, each once.
    pub(crate) fn guids(&self) -> impl Iterator<Item = [u8; 16]> {
        std::iter::once(self.guid).chain(self.other_guids.iter().copied())
    }

    pub(crate) fn context(&self) -> &str {
        subject::context(&self.subject)
    }

    /// The subject, version and id, with which records and responses start.
    pub(crate) fn head(&self) -> Members {
        json::members([("subject", string(&self.subject)), ("version", number(self.number)), ("id", number(self.id))])
    }

    pub(crate) fn record(&self) -> Record {
        let deleted = json::members([("deleted", Json::Bool(self.is_deleted))]);
        let fingerprint = json::members(self.fingerprint.map(|it| (FINGERPRINT, string(&format_guid(it)))));
        let mut content = self.content.members();
        if let Some(lossy_text) = &self.lossy_text {
            json::set(&mut content, "schema", string(lossy_text));
            json::set(&mut content, FULL_TEXT, string(&self.content.text));
        }
        let value = [self.head(), content, self.unknown.clone(), fingerprint, deleted].concat();
        (self.keys.last().cloned().unwrap_or_default(), Some(bytes(&Json::Object(value))))
    }
}

/// The key of a setting. The empty scope is the global one.
pub(crate) fn setting_key(kind: Kind, scope: &str) -> Vec<u8> {
    key(if kind == Kind::Config { "CONFIG" } else { "MODE" }, scope)
}

pub(crate) fn delete_subject(subject: &str, version: i32) -> Record {
    let value = object([("subject", string(subject)), ("version", number(version))]);
    (key("DELETE_SUBJECT", subject), Some(bytes(&value)))
}

pub(crate) fn context(name: &str) -> Record {
    let names = [("tenant", string(TENANT)), ("context", string(name))];
    let key = [("keytype", string("CONTEXT"))].into_iter().chain(names.clone()).chain([("magic", number(0))]);
    (bytes(&object(key)), Some(bytes(&object(names))))
}

pub(crate) fn mark(mark: &Mark) -> Record {
    (key("NOOP", MARK_SUBJECT), Some(bytes(&mark.json())))
}

pub(crate) fn bytes(json: &Json) -> Vec<u8> {
    json.to_string().into_bytes()
}

fn version_key(subject: &str, version: i32) -> Vec<u8> {
    let key = [("subject", string(subject)), ("version", number(version)), ("magic", number(1))];
    bytes(&object([("keytype", string("SCHEMA"))].into_iter().chain(key)))
}

fn key(keytype: &str, subject: &str) -> Vec<u8> {
    let subject = if subject.is_empty() { Json::Null } else { string(subject) };
    bytes(&object([("keytype", string(keytype)), ("subject", subject), ("magic", number(0))]))
}

fn integer(members: &[(String, Json)], name: &str) -> Result<i32, String> {
    find(members, name).and_then(as_i32).ok_or_else(|| format!("`{name}` is not a 32-bit integer"))
}
