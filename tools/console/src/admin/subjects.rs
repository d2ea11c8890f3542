//! The routes that read subjects and schemas. The registry authorizes each call. Changes are in `subject_changes`.

use super::{Caller, subject_list};
use crate::Console;
use crate::http::Request;
use client::exit::Exit;
use client::failure::Failure;
use client::{Cluster, Topics};
use registry_client::{Client, Error, Remedy, Version, VersionSelector, escape};
use schemas::wire::{SchemaId, parse_guid};
use serde_json::{Value, json};

/// The routes `subjects`, `subject-list`, `subject` and `schema`.
pub(super) fn read(console: &Console, caller: &Caller, route: &str, request: &Request) -> Result<Value, Failure> {
    // The registry trusts the user name, so the brokers must verify that the password is still valid.
    let mut client = caller.connect()?;
    let (registry, read_only) = (caller.registry(console, request), console.node.schema_registry_read_only());
    if route == "subjects" {
        let subjects = registry.as_ref().map(Client::subjects).transpose().map_err(failure)?.unwrap_or_default();
        return Ok(json!({ "has_registry": registry.is_some(), "subjects": subjects, "read_only": read_only }));
    }

    let (registry, name) = (registry.ok_or_else(no_registry)?, request.parameter("name"));
    if route == "schema" {
        let id = parse_id(&request.parameter("id").unwrap_or_default())?;
        return schema(&registry, id, name.as_deref()).map_err(failure);
    }

    let cluster = client.metadata(Topics::All)?;
    let result = if route == "subject-list" {
        subject_list::read(&registry, &cluster, request)
    } else {
        let name = name.ok_or_else(|| Failure::usage("name is required"))?;
        subject(&registry, &cluster, &name, parse_version(request.parameter("version").as_deref())?)
    };
    let mut document = result.map_err(failure)?;
    document["read_only"] = read_only.into();
    Ok(document)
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
    let message = error.to_string();
    let Some((problem, remedy)) = Remedy::split(&message) else {
        return Failure::new(exit, format!("schema registry: {message}"));
    };
    // The advice is part of the message, because the page is not sent hints that name an option.
    let advice = match remedy {
        Remedy::SetMode { scope, mode } if scope.is_empty() => format!("set the global mode to {mode}"),
        Remedy::SetMode { scope, mode } => format!("set the mode of `{scope}` to {mode}"),
        Remedy::Force => "`ringlog schemas config [SUBJECT] --mode IMPORT --force` sets it anyway".to_owned(),
        Remedy::DeletePermanently => "reload the page to delete it permanently".to_owned(),
        Remedy::SkipValidation => {
            "`ringlog schemas config SUBJECT --set validateNewSchemas=false` accepts it anyway".to_owned()
        }
    };
    Failure::new(exit, format!("schema registry: {}; {advice}", problem.trim_end_matches('.')))
}

/// The subject's topic under the default naming strategy, if it exists and the user may describe it.
pub(super) fn topic_of<'a>(cluster: &Cluster, subject: &'a str) -> Option<&'a str> {
    let name = subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"))?;
    cluster.topic(name).is_some().then_some(name)
}

/// One version, with the subject's other versions and its settings. An alias leads to its target.
fn subject(registry: &Client, cluster: &Cluster, name: &str, selector: VersionSelector) -> Result<Value, Error> {
    let path = format!("/subjects/{}/versions", escape(name));
    let stored = match selector {
        VersionSelector::Number(number) => registry.call("GET", &format!("{path}/{number}?deleted=true"), None)?,
        VersionSelector::Latest => match registry.call("GET", &format!("{path}/latest"), None) {
            // A soft-deleted subject still has a page, but `latest` never names a deleted version.
            Err(error) if error.is_not_found() => {
                let all = registry.call("GET", &format!("{path}?deleted=true"), None)?;
                let last = all.as_array().into_iter().flatten().filter_map(Value::as_i64).max().ok_or(error)?;
                registry.call("GET", &format!("{path}/{last}?deleted=true"), None)?
            }
            result => result?,
        },
    };
    let Version { subject, version, id, definition } = Version::from_json(&stored).ok_or(Error::Malformed(path))?;

    let escaped = escape(&subject);
    let integers = |suffix: &str| -> Result<Vec<i64>, Error> {
        let list = optional(registry, &format!("/subjects/{escaped}/versions{suffix}"))?;
        Ok(list.as_array().into_iter().flatten().filter_map(Value::as_i64).collect())
    };
    let (versions, mut deleted) = (integers("")?, integers("?deleted=true")?);
    deleted.retain(|it| !versions.contains(it));
    let referrers = integers(&format!("/{version}/referencedby"))?;
    let config = optional(registry, &format!("/config/{escaped}?defaultToGlobal=true"))?;
    let mode = optional(registry, &format!("/mode/{escaped}?defaultToGlobal=true"))?;

    Ok(json!({
        "name": subject, "topic": topic_of(cluster, &subject), "version": version, "id": id,
        "definition": definition.under(&subject).to_json(), "metadata": stored["metadata"], "rules": stored["ruleSet"],
        "versions": versions, "deleted_versions": deleted, "referenced_by": referrers,
        "compatibility": config["compatibilityLevel"].as_str(), "policy": config["compatibilityPolicy"].as_str(),
        "mode": mode["mode"].as_str(),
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
pub(super) fn optional(registry: &Client, path: &str) -> Result<Value, Error> {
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
    fn an_error_names_no_http_call() {
        let message = "Subject 's' is in read-only mode (READONLY). Set READWRITE with PUT /mode.".to_owned();
        let shown = failure(Error::Rejected { status: 422, code: 42205, message });
        assert!(shown.message.ends_with("(READONLY); set the mode of `s` to READWRITE"), "{shown}");
    }

    #[test]
    fn a_reference_links_to_the_context_of_its_schema() {
        let registry = Client::new(Registry);
        let of_subject = subject(&registry, &Cluster::default(), ":.eu:box", VersionSelector::Latest);
        for page in [of_subject, schema(&registry, SchemaId::Id(2), Some("box"))] {
            assert_eq!(page.unwrap()["definition"]["references"][0]["subject"], ":.eu:size");
        }
    }
}
