//! The routes of the Schemas page. They only read, and the registry authorizes each call.

use super::Caller;
use crate::Console;
use crate::http::Request;
use client::exit::Exit;
use client::failure::Failure;
use registry_client::{Client, Error, Version, VersionSelector, escape};
use schemas::wire::{SchemaId, parse_guid};
use serde_json::{Value, json};

/// The routes `subjects`, `subject` and `schema`.
pub(super) fn read(console: &Console, caller: &Caller, route: &str, request: &Request) -> Result<Value, Failure> {
    // The registry trusts the user name, so the brokers must verify that the password is still valid.
    caller.connect()?;
    let registry = caller.registry(console, request);
    if route == "subjects" {
        let subjects = registry.as_ref().map(Client::subjects).transpose().map_err(failure)?;
        return Ok(json!({ "has_registry": registry.is_some(), "subjects": subjects.unwrap_or_default() }));
    }

    let (registry, name) = (registry.ok_or_else(no_registry)?, request.parameter("name"));
    let result = if route == "schema" {
        schema(&registry, parse_id(&request.parameter("id").unwrap_or_default())?, name.as_deref())
    } else {
        let name = name.ok_or_else(|| Failure::usage("name is required"))?;
        subject(&registry, &name, parse_version(request.parameter("version").as_deref())?)
    };
    result.map_err(failure)
}

pub(super) fn no_registry() -> Failure {
    Failure::not_found("no schema registry is configured")
        .hint("set schema.registry.listener or admin.schema.registry.url")
}

pub(super) fn failure(error: Error) -> Failure {
    let exit = match &error {
        Error::Rejected { status: 401 | 403, .. } => Exit::Denied,
        Error::Rejected { status: 404, .. } => Exit::NotFound,
        _ => Exit::Failed,
    };
    Failure::new(exit, format!("schema registry: {error}"))
}

/// One version, with the subject's other versions and its compatibility level.
fn subject(registry: &Client, name: &str, selector: VersionSelector) -> Result<Value, Error> {
    let Version { subject, version, id, definition } = registry.version(name, selector)?;
    let definition = definition.under(&subject);
    let escaped = escape(name);
    let versions = optional(registry, &format!("/subjects/{escaped}/versions"))?;
    let config = optional(registry, &format!("/config/{escaped}?defaultToGlobal=true"))?;
    let referrers = optional(registry, &format!("/subjects/{escaped}/versions/{version}/referencedby"))?;

    let integers = |list: &Value| Vec::from_iter(list.as_array().into_iter().flatten().filter_map(Value::as_i64));
    Ok(json!({
        "version": version, "id": id, "definition": definition.to_json(), "versions": integers(&versions),
        "compatibility": config["compatibilityLevel"].as_str(), "referenced_by": integers(&referrers),
    }))
}

/// The schema that a record names, and the versions that have it. `subject` selects the context, as when decoding.
fn schema(registry: &Client, id: SchemaId, subject: Option<&str>) -> Result<Value, Error> {
    let (definition, subject) = match registry.definition(id, subject) {
        Err(error) if error.is_not_found() && subject.is_some() => (registry.definition(id, None)?, None),
        result => (result?, subject),
    };
    let query = subject.map(|it| format!("?subject={}", escape(it))).unwrap_or_default();
    let uses = match id {
        SchemaId::Id(id) => optional(registry, &format!("/schemas/ids/{id}/versions{query}"))?,
        SchemaId::Guid(_) => Value::Null,
    };

    // The lookup may have succeeded in another context than that of `subject`, and the references are then in that one
    // too.
    let definition = definition.under(uses[0]["subject"].as_str().or(subject).unwrap_or_default());

    let uses = uses.as_array().into_iter().flatten().filter_map(|it| {
        let (subject, version) = (it["subject"].as_str()?, it["version"].as_i64()?);
        Some(json!({ "subject": subject, "version": version }))
    });
    Ok(json!({ "definition": definition.to_json(), "uses": Value::from_iter(uses) }))
}

/// Null for a detail that the user may not see, or that this registry does not offer.
fn optional(registry: &Client, path: &str) -> Result<Value, Error> {
    match registry.call("GET", path, None) {
        Err(Error::Rejected { status: 400..=499, .. }) => Ok(Value::Null),
        result => result,
    }
}

fn parse_id(text: &str) -> Result<SchemaId, Failure> {
    let id = text.parse().ok().map(SchemaId::Id).or_else(|| parse_guid(text).map(SchemaId::Guid));
    id.ok_or_else(|| Failure::usage(format!("id: expected a number or a GUID, got `{text}`")))
}

fn parse_version(text: Option<&str>) -> Result<VersionSelector, Failure> {
    let Some(text) = text else { return Ok(VersionSelector::Latest) };
    let number = text.parse().map_err(|_| Failure::usage(format!("version: expected a number, got `{text}`")))?;
    Ok(VersionSelector::Number(number))
}

#[cfg(test)]
mod tests {
    use super::*;
    use registry_client::Transport;

    /// Has only `:.eu:box`, with id 2, which references `size` without a context.
    struct Registry;

    impl Transport for Registry {
        fn send(&self, _: &str, path: &str, _: Option<&str>) -> Result<(u16, String), String> {
            let references = json!([{"name": "Size", "subject": "size", "version": 1}]);
            let version =
                json!({"subject": ":.eu:box", "version": 1, "id": 2, "schema": "{}", "references": references});
            let document = if path.starts_with("/schemas/ids/2/versions") { json!([version]) } else { version };
            Ok((200, document.to_string()))
        }
    }

    #[test]
    fn a_reference_links_to_the_context_of_its_schema() {
        let registry = Client::new(Registry);
        for page in
            [subject(&registry, ":.eu:box", VersionSelector::Latest), schema(&registry, SchemaId::Id(2), Some("box"))]
        {
            assert_eq!(page.unwrap()["definition"]["references"][0]["subject"], ":.eu:size");
        }
    }
}
