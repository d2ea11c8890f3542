//! The calls of the REST API, over any [`Transport`].

use crate::Error;
use crate::http::Http;
use crate::subject::{context, has_same_name, referenced};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use schemas::limits::{DEPENDENCIES_MAX, REFERENCE_DEPTH_MAX, TOTAL_BYTES_MAX};
use schemas::wire::{SchemaId, format_guid};
use schemas::{Dependency, Format, Schema, Strictness};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Carries requests to a registry.
pub trait Transport {
    /// Returns the response's status and body, or why there is none.
    fn send(&self, method: &str, path_and_query: &str, body: Option<&str>) -> Result<(u16, String), String>;
}

/// A client. Clones share their connections.
#[derive(Clone)]
pub struct Client(Arc<dyn Transport + Send + Sync>);

/// The transport of [`Client::with_guard`].
struct Guarded<F> {
    client: Client,
    guard: F,
}

impl<F: Fn() -> G, G> Transport for Guarded<F> {
    fn send(&self, method: &str, path_and_query: &str, body: Option<&str>) -> Result<(u16, String), String> {
        let _guard = (self.guard)();
        self.client.0.send(method, path_and_query, body)
    }
}

/// A schema's text, with what is needed to parse it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    /// Its language.
    pub format: Format,
    /// Its text.
    pub text: String,
    /// The schemas that it imports.
    pub references: Vec<Reference>,
}

/// Binds a name in a schema to a version of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// A type name, an import path or a URL.
    pub name: String,
    /// The subject of the referenced schema.
    pub subject: String,
    /// Its version.
    pub version: i32,
}

/// A version of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// The subject.
    pub subject: String,
    /// From 1.
    pub version: i32,
    /// The schema's id.
    pub id: i32,
    /// The schema.
    pub definition: Definition,
}

/// Selects a version of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionSelector {
    /// The highest one that is not deleted.
    Latest,
    /// This one, even if it is soft-deleted.
    Number(i32),
}

/// The result of a compatibility check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// Whether the registry would accept the schema.
    pub is_compatible: bool,
    /// Why not.
    pub messages: Vec<String>,
}

impl Client {
    /// A client that uses `transport`.
    pub fn new(transport: impl Transport + Send + Sync + 'static) -> Client {
        Client(Arc::new(transport))
    }

    /// A client of the registry at `urls`, optionally with `user:password`.
    pub fn http(urls: &str, basic_user_info: Option<&str>) -> Result<Client, Error> {
        let properties = basic_user_info.map(|it| ("basic.auth.user.info".to_owned(), it.to_owned()));
        Client::with_properties(urls, &properties.into_iter().collect())
    }

    /// A client of the registry at `urls`, which are separated by commas and can contain credentials.
    ///
    /// It reads Confluent's `basic.auth.user.info`, `bearer.auth.token` and `ssl.*`. Each can have the prefix `schema.registry.`, which
    /// takes precedence.
    pub fn with_properties(urls: &str, properties: &BTreeMap<String, String>) -> Result<Client, Error> {
        Http::new(urls, properties).map(Client::new)
    }

    /// This client, which now holds a result of `guard` for the duration of each request. A command uses that to report a wait.
    #[must_use]
    pub fn with_guard<G>(self, guard: impl Fn() -> G + Send + Sync + 'static) -> Client {
        Client::new(Guarded { client: self, guard })
    }

    /// Any call. Names in the path must be [`escape`]d.
    pub fn call(&self, method: &str, path_and_query: &str, body: Option<&Value>) -> Result<Value, Error> {
        let body = body.map(Value::to_string);
        let (status, text) = self.0.send(method, path_and_query, body.as_deref()).map_err(Error::Unreachable)?;
        let document = text.parse::<Value>();
        if (200..300).contains(&status) {
            return document.map_err(|_| Error::Malformed(path_and_query.to_owned()));
        }

        let document = document.unwrap_or_default();
        let code = document["error_code"].as_i64().unwrap_or(status.into());
        let message = match document["message"].as_str() {
            Some(message) => message.to_owned(),
            None => format!("the registry responded to {path_and_query} with HTTP status {status}"),
        };
        Err(Error::Rejected { status, code, message })
    }

    /// The subjects that have a live version.
    pub fn subjects(&self) -> Result<Vec<String>, Error> {
        self.read("GET", "/subjects", None, strings)
    }

    /// The numbers of a subject's live versions.
    pub fn versions(&self, subject: &str) -> Result<Vec<i32>, Error> {
        let path = format!("/subjects/{}/versions", escape(subject));
        self.read("GET", &path, None, |it| it.as_array()?.iter().map(integer).collect())
    }

    /// One version of a subject.
    pub fn version(&self, subject: &str, selector: VersionSelector) -> Result<Version, Error> {
        let path = match selector {
            VersionSelector::Latest => format!("/subjects/{}/versions/latest", escape(subject)),
            VersionSelector::Number(number) => format!("/subjects/{}/versions/{number}?deleted=true", escape(subject)),
        };
        self.read("GET", &path, None, Version::from_json)
    }

    /// The subject that this one is an alias of. Every call under `/subjects` acts on that one instead, even a deletion.
    pub fn alias_target(&self, subject: &str) -> Result<Option<String>, Error> {
        let config = match self.call("GET", &format!("/config/{}", escape(subject)), None) {
            Err(Error::Rejected { status: 404, .. }) => return Ok(None),
            // Another registry may let a user delete a subject, but not read its config. A version names its real subject.
            Err(Error::Rejected { status: 403, .. }) => {
                let path = format!("/subjects/{}/versions/latest?deleted=true", escape(subject));
                let actual = self.read("GET", &path, None, Version::from_json)?.subject;
                return Ok((!has_same_name(&actual, subject)).then_some(actual));
            }
            result => result?,
        };
        let target = config["alias"].as_str().filter(|it| !it.is_empty()).map(|it| referenced(subject, it));
        Ok(target.filter(|it| it.trim_start_matches(":.:") != subject.trim_start_matches(":.:")))
    }

    /// The schema with this id. Ids are unique only within a context: `subject` says where to look first.
    pub fn definition(&self, id: SchemaId, subject: Option<&str>) -> Result<Definition, Error> {
        let path = match (id, subject) {
            (SchemaId::Id(id), Some(subject)) => format!("/schemas/ids/{id}?subject={}", escape(subject)),
            (SchemaId::Id(id), None) => format!("/schemas/ids/{id}"),
            (SchemaId::Guid(guid), _) => format!("/schemas/guids/{}", format_guid(guid)),
        };
        self.read("GET", &path, None, Definition::from_json)
    }

    /// The subjects of this name in named contexts that have `id` for another schema than [`Client::definition`] returns.
    ///
    /// A record does not say which context its id belongs to. The list is empty if the registry's URL selects a named context.
    pub fn conflicting_subjects(&self, id: i32, subject: &str) -> Result<Vec<String>, Error> {
        let path = format!("/subjects?deleted=true&subjectPrefix={}", escape(&format!(":*:{subject}")));
        let is_namesake = |it: &String| it != subject && it[context(it).len()..] == *subject;
        let definition = |subject: &str| self.definition(SchemaId::Id(id), Some(subject));

        let mut conflicting = Vec::new();
        for other in self.read("GET", &path, None, strings)?.into_iter().filter(is_namesake) {
            let path = format!("/schemas/ids/{id}/subjects?deleted=true&subject={}", escape(&other));
            let holders = match self.read("GET", &path, None, strings) {
                Err(Error::Rejected { status: 400..=499, .. }) => continue,
                result => result?,
            };
            if holders.contains(&other) && definition(&other)? != definition(subject)? {
                conflicting.push(other);
            }
        }
        Ok(conflicting)
    }

    /// Registers a schema unless the subject has it already, and returns its id.
    pub fn register(&self, subject: &str, definition: &Definition) -> Result<i32, Error> {
        let path = format!("/subjects/{}/versions", escape(subject));
        self.read("POST", &path, Some(&definition.to_json()), |it| integer(&it["id"]))
    }

    /// Finds a schema among a subject's versions, or else among those of its namesakes in other contexts.
    pub fn look_up(&self, subject: &str, definition: &Definition) -> Result<Version, Error> {
        self.read("POST", &format!("/subjects/{}", escape(subject)), Some(&definition.to_json()), Version::from_json)
    }

    /// Like [`Client::look_up`], but `None` unless the subject itself has the schema. Only such a version can be referenced.
    pub fn look_up_own(&self, subject: &str, definition: &Definition) -> Result<Option<Version>, Error> {
        let own = self.look_up(subject, definition).and_then(|found| {
            // An alias or the registry's URL can also select another context. A list of versions has no fallback.
            let is_own = context(&found.subject) == context(subject)
                || (self.versions(subject)?.contains(&found.version)
                    && self.version(subject, VersionSelector::Number(found.version))?.subject == found.subject);
            Ok(is_own.then_some(found))
        });
        own.or_else(|error| if error.is_not_found() { Ok(None) } else { Err(error) })
    }

    /// Checks a schema against the versions that the subject's compatibility level covers.
    pub fn check(&self, subject: &str, definition: &Definition) -> Result<Verdict, Error> {
        let path = format!("/compatibility/subjects/{}/versions?verbose=true", escape(subject));
        let verdict = self.read("POST", &path, Some(&definition.to_json()), |it| {
            let messages = strings(&it["messages"]).unwrap_or_default();
            Some(Verdict { is_compatible: it["is_compatible"].as_bool()?, messages })
        })?;
        // A verbose check reports an invalid schema as an incompatible one.
        match verdict.messages.as_slice() {
            [message] if message.starts_with("Invalid schema") => {
                Err(Error::Rejected { status: 422, code: 42201, message: message.clone() })
            }
            _ => Ok(verdict),
        }
    }

    /// Fetches a schema's references, and parses it. Also returns the size of all texts.
    ///
    /// A schema of a named context must come from [`Definition::under`].
    pub fn parse(&self, definition: &Definition, strictness: Strictness) -> Result<(Schema, usize), Error> {
        let mut fetched = Vec::new();
        self.fetch_references(definition, 0, &mut fetched)?;

        let dependencies: Vec<_> = fetched.iter().map(|(name, text)| Dependency { name, text }).collect();
        let schema = Schema::parse(definition.format, &definition.text, &dependencies, strictness);
        let bytes = definition.text.len() + fetched.iter().map(|it| it.1.len()).sum::<usize>();
        Ok((schema.map_err(|error| Error::Schema(error.0))?, bytes))
    }

    /// Appends each name and text after those that it references.
    fn fetch_references(
        &self,
        of: &Definition,
        depth: usize,
        fetched: &mut Vec<(String, String)>,
    ) -> Result<(), Error> {
        for Reference { name, subject, version } in &of.references {
            if fetched.iter().any(|it| it.0 == *name) {
                continue;
            }
            let bytes: usize = fetched.iter().map(|it| it.1.len()).sum();
            if depth == REFERENCE_DEPTH_MAX || fetched.len() == DEPENDENCIES_MAX || bytes > TOTAL_BYTES_MAX {
                return Err(Error::Schema(format!("the references are too many or too deep, at {name:?}")));
            }
            let target = self.version(subject, VersionSelector::Number(*version))?.definition.under(subject);
            self.fetch_references(&target, depth + 1, fetched)?;
            fetched.push((name.clone(), target.text));
        }
        Ok(())
    }

    fn read<T>(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
        from_json: impl Fn(&Value) -> Option<T>,
    ) -> Result<T, Error> {
        from_json(&self.call(method, path, body)?).ok_or_else(|| Error::Malformed(path.to_owned()))
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Client")
    }
}

impl Definition {
    /// From the fields `schemaType`, `schema` and `references`.
    pub fn from_json(json: &Value) -> Option<Definition> {
        let reference = |it: &Value| {
            let (name, subject) = (it["name"].as_str()?.to_owned(), it["subject"].as_str()?.to_owned());
            Some(Reference { name, subject, version: integer(&it["version"])? })
        };
        Some(Definition {
            format: json["schemaType"].as_str().map_or(Some(Format::Avro), Format::from_name)?,
            text: json["schema"].as_str()?.to_owned(),
            references: json["references"].as_array().into_iter().flatten().map(reference).collect::<Option<_>>()?,
        })
    }

    /// The definition as a version of `subject`: each reference names the context that it is resolved in.
    #[must_use]
    pub fn under(mut self, subject: &str) -> Definition {
        for reference in &mut self.references {
            reference.subject = referenced(subject, &reference.subject);
        }
        self
    }

    /// The inverse of [`Definition::from_json`].
    pub fn to_json(&self) -> Value {
        let reference = |it: &Reference| json!({"name": it.name, "subject": it.subject, "version": it.version});
        let references: Vec<Value> = self.references.iter().map(reference).collect();
        json!({"schemaType": self.format.name(), "schema": self.text, "references": references})
    }
}

impl Version {
    /// From the fields `subject`, `version` and `id`, and those of a [`Definition`].
    pub fn from_json(json: &Value) -> Option<Version> {
        Some(Version {
            subject: json["subject"].as_str()?.to_owned(),
            version: integer(&json["version"])?,
            id: integer(&json["id"])?,
            definition: Definition::from_json(json)?,
        })
    }
}

/// A name as one segment of a path, or as the value of a parameter.
pub fn escape(name: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(name, RESERVED).to_string()
}

fn integer(json: &Value) -> Option<i32> {
    json.as_i64()?.try_into().ok()
}

fn strings(json: &Value) -> Option<Vec<String>> {
    json.as_array()?.iter().map(|it| it.as_str().map(str::to_owned)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A lookup finds version 1 of `:.eu:s`. The name `s` stands for this subject, if for any.
    struct Contexts(Option<&'static str>);

    impl Transport for Contexts {
        fn send(&self, method: &str, path: &str, _: Option<&str>) -> Result<(u16, String), String> {
            let version = |subject: &str| json!({"subject": subject, "version": 1, "id": 1, "schema": "{}"});
            let (status, body) = match (method, self.0) {
                ("POST", _) => (200, version(":.eu:s")),
                (_, None) => (404, json!({"error_code": 40401})),
                _ if path.ends_with("/versions") => (200, json!([1])),
                (_, Some(subject)) => (200, version(subject)),
            };
            Ok((status, body.to_string()))
        }
    }

    #[test]
    fn a_version_of_a_namesake_is_not_the_subjects_own() {
        let definition = Definition { format: Format::Json, text: "{}".to_owned(), references: Vec::new() };
        for (subject, is_own) in [(None, false), (Some("s"), false), (Some(":.eu:s"), true)] {
            let found = Client::new(Contexts(subject)).look_up_own("s", &definition).unwrap();
            assert_eq!(found.is_some(), is_own, "{subject:?}");
        }
    }
}
