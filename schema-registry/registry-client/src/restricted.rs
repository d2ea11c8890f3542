//! Shares one client's credentials between users, each of whom may read only some subjects.
//!
//! The rule is that of the built-in registry: a schema is readable if one of its subjects is. So are its references, once this client
//! has read the schema. Only the reads that the console makes are passed on.

use crate::subject::{context, referenced};
use crate::{Client, Error, Transport, escape};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

struct Restricted<F> {
    client: Client,
    may_read: F,
    /// The paths of the versions that readable schemas reference, with their subjects.
    references: Mutex<HashMap<String, String>>,
}

/// A client that only reads, and only the subjects that `may_read` accepts. Any other call is rejected with status 403.
pub fn restrict(client: Client, may_read: impl Fn(&str) -> bool + Send + Sync + 'static) -> Client {
    Client::new(Restricted { client, may_read, references: Mutex::default() })
}

impl<F: Fn(&str) -> bool> Transport for Restricted<F> {
    fn send(&self, method: &str, path_and_query: &str, _body: Option<&str>) -> Result<(u16, String), String> {
        let result = if method == "GET" { self.follow(path_and_query) } else { Err(unsupported(path_and_query)) };
        match result {
            Ok(document) => Ok((200, document.to_string())),
            Err(Error::Rejected { status, code, message }) => {
                Ok((status, json!({"error_code": code, "message": message}).to_string()))
            }
            Err(error) => Err(error.to_string()),
        }
    }
}

impl<F: Fn(&str) -> bool> Restricted<F> {
    /// Reads a document, and allows reading the versions that it references.
    fn follow(&self, path_and_query: &str) -> Result<Value, Error> {
        let (path, query) = path_and_query.split_once('?').unwrap_or((path_and_query, ""));
        let granted = self.references().get(path).cloned();
        let document = if granted.is_some() { self.get(path_and_query)? } else { self.read(path_and_query)? };
        // An alias leads to another subject.
        if let Some((expected, actual)) = granted.as_deref().zip(document["subject"].as_str())
            && expected[context(expected).len()..] != actual[context(actual).len()..]
        {
            self.authorize(actual)?;
        }

        let references = document["references"].as_array().map(Vec::as_slice).unwrap_or_default();
        let mut referrers = match path.split('/').collect::<Vec<&str>>().as_slice() {
            _ if references.is_empty() => Vec::new(),
            ["", "schemas", "ids", id] => self.subjects_of_id(id, query)?,
            ["", "schemas", "guids", guid] => self.subjects_of_guid(guid)?,
            ["", "subjects", subject, ..] => {
                let requested = percent_decode_str(subject).decode_utf8_lossy();
                vec![document["subject"].as_str().unwrap_or(&requested).to_owned()]
            }
            _ => Vec::new(),
        };
        // The default context has two spellings.
        if referrers.iter().any(|it| context(it).is_empty()) {
            referrers.push(":.:".to_owned());
        }
        for reference in references {
            let (Some(subject), Some(version)) = (reference["subject"].as_str(), reference["version"].as_i64()) else {
                continue;
            };
            for target in referrers.iter().map(|it| referenced(it, subject)) {
                self.references().insert(format!("/subjects/{}/versions/{version}", escape(&target)), target);
            }
        }
        Ok(document)
    }

    fn references(&self) -> MutexGuard<'_, HashMap<String, String>> {
        self.references.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read(&self, path_and_query: &str) -> Result<Value, Error> {
        let (path, query) = path_and_query.split_once('?').unwrap_or((path_and_query, ""));
        let segments: Vec<&str> = path.split('/').skip(1).collect();
        match segments.as_slice() {
            ["subjects"] | ["schemas", "ids", _, "versions"] => self.readable(path_and_query).map(Value::Array),
            ["subjects", subject, "versions", ..] | ["config" | "mode", subject] => {
                self.authorize(&percent_decode_str(subject).decode_utf8_lossy())?;
                // An alias leads to another subject.
                let document = self.get(path_and_query)?;
                if let Some(target) = document["subject"].as_str() {
                    self.authorize(target)?;
                }
                Ok(document)
            }
            ["config" | "mode"] => self.get(path_and_query),
            ["schemas", "ids", id] if self.may_read_id(id, query)? => self.get(path_and_query),
            ["schemas", "guids", guid] if self.may_read_guid(guid)? => self.get(path_and_query),
            ["schemas", "ids" | "guids", id] => {
                Err(forbidden(format!("Schema {id} needs DESCRIBE on the topic of one of its subjects.")))
            }
            _ => Err(unsupported(path_and_query)),
        }
    }

    fn authorize(&self, subject: &str) -> Result<(), Error> {
        if (self.may_read)(subject) {
            return Ok(());
        }
        Err(forbidden(format!("Subject '{subject}' needs DESCRIBE on its topic.")))
    }

    fn may_read_id(&self, id: &str, query: &str) -> Result<bool, Error> {
        Ok(!self.subjects_of_id(id, query)?.is_empty())
    }

    fn may_read_guid(&self, guid: &str) -> Result<bool, Error> {
        Ok(!self.subjects_of_guid(guid)?.is_empty())
    }

    /// The readable ones. `query` selects the id's context. Records outlive a soft deletion of their schema, so deleted versions count.
    fn subjects_of_id(&self, id: &str, query: &str) -> Result<Vec<String>, Error> {
        let path = format!("/schemas/ids/{id}/versions?deleted=true&{query}");
        let entries = self.readable(path.trim_end_matches('&'))?;
        Ok(entries.iter().filter_map(|it| it["subject"].as_str()).map(str::to_owned).collect())
    }

    fn subjects_of_guid(&self, guid: &str) -> Result<Vec<String>, Error> {
        let (ids, mut subjects) = (self.get(&format!("/schemas/guids/{guid}/ids"))?, Vec::new());
        for entry in ids.as_array().into_iter().flatten() {
            let (Some(id), Some(context)) = (entry["id"].as_i64(), entry["context"].as_str()) else { continue };
            let query = format!("subject={}", escape(&format!(":{context}:")));
            subjects.extend(self.subjects_of_id(&id.to_string(), &query)?);
        }
        Ok(subjects)
    }

    /// The readable entries of a list of subjects or of versions.
    fn readable(&self, path: &str) -> Result<Vec<Value>, Error> {
        let Value::Array(mut entries) = self.get(path)? else { return Err(Error::Malformed(path.to_owned())) };
        entries.retain(|it| it.get("subject").unwrap_or(it).as_str().is_some_and(&self.may_read));
        Ok(entries)
    }

    fn get(&self, path: &str) -> Result<Value, Error> {
        self.client.call("GET", path, None)
    }
}

fn forbidden(message: String) -> Error {
    Error::Rejected { status: 403, code: 40301, message }
}

fn unsupported(path: &str) -> Error {
    forbidden(format!("The call to {path} is not allowed with shared credentials."))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The subject `a/b` has schema 1, and `closed` has both 1 and 2. `alias` leads to `closed`.
    struct Registry;

    impl Transport for Registry {
        fn send(&self, _: &str, path: &str, _: Option<&str>) -> Result<(u16, String), String> {
            let reference = |subject: &str| json!({"name": subject, "subject": subject, "version": 1});
            let document = match path.split('?').next().unwrap() {
                "/subjects" => json!(["a/b", "closed"]),
                "/schemas/ids/1/versions" => json!([{"subject": "closed"}, {"subject": "a/b"}]),
                "/schemas/ids/2/versions" => json!([{"subject": "closed"}]),
                "/schemas/guids/one/ids" => json!([{"context": ".", "id": 1}]),
                "/schemas/guids/two/ids" => json!([{"context": ".", "id": 2}]),
                "/subjects/alias/versions/1" => json!({"subject": "closed"}),
                "/schemas/ids/3/versions" => json!([{"subject": "a/b"}]),
                "/schemas/ids/3" => json!({"references": [reference("part"), reference("alias")]}),
                "/subjects/part/versions/1" => json!({"subject": "part", "references": [reference("leaf")]}),
                _ => json!({}),
            };
            Ok((200, document.to_string()))
        }
    }

    #[test]
    fn the_references_of_a_schema_that_was_read_are_passed_on() {
        let client = restrict(Client::new(Registry), |subject| subject == "a/b");
        for (path, is_allowed) in [
            ("/subjects/part/versions/1", false),
            ("/schemas/ids/3", true),
            ("/subjects/part/versions/1?deleted=true", true),
            ("/subjects/leaf/versions/1", true),
            ("/subjects/%3A.%3Aleaf/versions/1", true),
            ("/subjects/%3A.eu%3Aleaf/versions/1", false),
            ("/subjects/part/versions/2", false),
            ("/subjects/alias/versions/1", false),
        ] {
            assert_eq!(client.call("GET", path, None).is_ok(), is_allowed, "{path}");
        }
    }

    #[test]
    fn only_readable_subjects_and_their_schemas_are_passed_on() {
        let client = restrict(Client::new(Registry), |subject| ["a/b", "alias"].contains(&subject));
        let is_forbidden =
            |method, path| matches!(client.call(method, path, None), Err(Error::Rejected { status: 403, .. }));

        assert_eq!(client.subjects().unwrap(), ["a/b"]);
        assert_eq!(client.call("GET", "/schemas/ids/1/versions", None).unwrap(), json!([{"subject": "a/b"}]));
        for path in [
            "/subjects/a%2Fb/versions/1",
            "/config/a%2Fb",
            "/mode/a%2Fb",
            "/mode",
            "/schemas/ids/1",
            "/schemas/guids/one",
        ] {
            assert!(client.call("GET", path, None).is_ok(), "{path}");
            assert!(is_forbidden("DELETE", path), "{path}");
        }
        for path in [
            "/subjects/closed/versions",
            "/subjects/alias/versions/1",
            "/config/closed",
            "/mode/closed",
            "/schemas/ids/2?subject=a%2Fb",
            "/schemas/guids/two",
            "/schemas",
        ] {
            assert!(is_forbidden("GET", path), "{path}");
        }
    }
}
