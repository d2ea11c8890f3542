//! The routes that check, register and delete schemas, and set compatibility and mode. The registry authorizes each
//! call as the console's user.

use super::Caller;
use super::subjects::{failure, no_registry};
use crate::Console;
use crate::http::Request;
use client::exit::Exit;
use client::failure::Failure;
use registry_client::{Client, Definition, Error, escape};
use serde_json::{Value, json};

/// The routes of this module.
pub(super) const ROUTES: [&str; 7] = [
    "check-schema",
    "create-subject",
    "register-schema",
    "delete-subject",
    "delete-version",
    "configure-subject",
    "configure-registry",
];

pub(super) fn apply(
    console: &Console,
    caller: &Caller,
    route: &str,
    request: &Request,
    body: &Value,
) -> Result<Value, Failure> {
    // The registry trusts the user name, so the brokers must verify that the password is still valid.
    caller.connect()?;
    if let Some(why) = console.node.schema_registry_read_only() {
        return Err(Failure::new(Exit::Denied, why));
    }
    let registry = caller.registry(console, request).ok_or_else(no_registry)?;
    if route == "configure-registry" {
        return configure(&registry, "", body);
    }

    // An empty name would address the global settings.
    let name = body["name"].as_str().filter(|it| !it.is_empty()).ok_or_else(|| Failure::usage("name is required"))?;
    match route {
        "check-schema" => {
            let verdict = registry.check(name, &parse_definition(body)?).map_err(failure)?;
            Ok(json!({ "compatible": verdict.is_compatible, "messages": verdict.messages }))
        }
        "create-subject" | "register-schema" => {
            let versions = match registry.versions(name) {
                Err(error) if error.is_not_found() => Vec::new(),
                result => result.map_err(failure)?,
            };
            if route == "create-subject" && !versions.is_empty() {
                let exists = Failure::failed(format!("subject `{name}` already exists"));
                return Err(exists.hint("to add a version, use New version on its page"));
            }
            register(&registry, name, &parse_definition(body)?, &versions).map_err(failure)
        }
        "delete-subject" => delete(&registry, name, "", body),
        "delete-version" => {
            let version = body["version"].as_u64().ok_or_else(|| Failure::usage("version: expected a number"))?;
            delete(&registry, name, &format!("/versions/{version}"), body)
        }
        "configure-subject" => configure(&registry, &format!("/{}", escape(name)), body),
        _ => Err(Failure::not_found("there is no such route")),
    }
}

/// The result is not `new` if one of the subject's `versions` already has the schema.
fn register(registry: &Client, name: &str, definition: &Definition, versions: &[i32]) -> Result<Value, Error> {
    let path = format!("/subjects/{}/versions", escape(name));
    let response = registry.call("POST", &path, Some(&definition.to_json()))?;
    let version = response["version"].as_i64().ok_or(Error::Malformed(path))?;
    Ok(json!({ "version": version, "new": !versions.iter().any(|it| i64::from(*it) == version) }))
}

/// The registry deletes permanently only what is already soft-deleted. `suffix` selects a version, or is empty.
fn delete(registry: &Client, name: &str, suffix: &str, body: &Value) -> Result<Value, Failure> {
    if let Some(target) = registry.alias_target(name).map_err(failure)? {
        return Err(Failure::failed(format!(
            "`{name}` is an alias of `{target}`, so nothing was deleted; open `{target}` to delete from it, or remove the \
             alias with `ringlog schemas config {name} --unset alias`"
        )));
    }
    let path = format!("/subjects/{}{suffix}", escape(name));
    let is_permanent = body["permanent"].as_bool().unwrap_or(false);
    registry.call("DELETE", &format!("{path}?permanent={is_permanent}"), None).map_err(failure)?;
    Ok(json!({}))
}

/// `scope` is `/SUBJECT`, or empty for the global setting. With an empty `to`, only that setting is cleared.
fn configure(registry: &Client, scope: &str, body: &Value) -> Result<Value, Failure> {
    let setting = body["setting"].as_str().unwrap_or_default();
    let path = match setting {
        "compatibility" | "compatibilityPolicy" => format!("/config{scope}"),
        "mode" => format!("/mode{scope}"),
        _ => return Err(Failure::usage("setting: expected compatibility, compatibilityPolicy or mode")),
    };
    let to = body["to"].as_str().ok_or_else(|| Failure::usage("to is required"))?;
    let value = if to.is_empty() { Value::Null } else { json!(to) };
    registry.call("PUT", &path, Some(&json!({ setting: value }))).map_err(failure)?;
    Ok(json!({}))
}

fn parse_definition(body: &Value) -> Result<Definition, Failure> {
    Definition::from_json(body).ok_or_else(|| {
        Failure::usage(
            "expected a schema, its type (AVRO, PROTOBUF or JSON), and references with name, subject and version",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use registry_client::Transport;

    /// Every subject is an alias of `real`.
    struct Aliases;

    impl Transport for Aliases {
        fn send(&self, method: &str, _: &str, _: Option<&str>) -> Result<(u16, String), String> {
            assert_eq!(method, "GET");
            Ok((200, json!({"alias": "real"}).to_string()))
        }
    }

    #[test]
    fn nothing_is_deleted_through_an_alias() {
        for suffix in ["", "/versions/1"] {
            let failure = delete(&Client::new(Aliases), "other", suffix, &json!({})).unwrap_err();
            assert!(failure.message.contains("is an alias of `real`"), "{failure}");
        }
    }
}
