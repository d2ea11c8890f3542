//! The routes of the Security page: ACLs and SCRAM users. The brokers authorize each request.

use super::Caller;
use client::admin::{acls, users};
use client::failure::Failure;
use protocol::ErrorCode;
use security::acl::{Acl, Operation, Pattern, Permission, Resource};
use security::sasl::Mechanism;
use security::sasl::scram::{Hash, ITERATIONS, Salted};
use serde_json::{Value, json};

pub(super) fn list_acls(caller: &Caller) -> Result<Value, Failure> {
    let all = match acls::list(&mut caller.connect()?, acls::ALL) {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
            return Ok(json!({ "has_authorizer": false, "acls": [] }));
        }
        result => result?,
    };

    let rows = all.iter().map(|acl| {
        json!({
            "principal": acl.principal, "host": acl.host, "permission": acl.permission.name(), "operation": acl.operation.name(),
            "resource": acl.resource.name(), "pattern": acl.pattern.name(), "name": acl.name,
        })
    });
    Ok(json!({ "has_authorizer": true, "acls": Value::from_iter(rows) }))
}

pub(super) fn create_acl(caller: &Caller, body: &Value) -> Result<Value, Failure> {
    let acl = parse_acl(body)?;
    // Brokers would store it, and it would never match.
    if acl.host != security::acl::WILDCARD && acl.host.parse::<std::net::IpAddr>().is_err() {
        return Err(Failure::usage(format!("host: expected an IP address or *, got `{}`", acl.host)));
    }

    acls::add(&mut caller.connect()?, &[acl])?;
    Ok(json!({}))
}

pub(super) fn delete_acl(caller: &Caller, body: &Value) -> Result<Value, Failure> {
    let acl = parse_acl(body)?;
    match acls::remove(&mut caller.connect()?, std::iter::once(acls::exactly(&acl)))? {
        0 => Err(Failure::not_found("there is no such ACL")),
        _ => Ok(json!({})),
    }
}

pub(super) fn list_users(caller: &Caller) -> Result<Value, Failure> {
    let all = users::list(&mut caller.connect()?, None)?;
    let rows = all.iter().flat_map(|user| {
        let credentials = user.credentials.iter();
        credentials.map(|(mechanism, count)| json!({ "name": user.name, "mechanism": mechanism, "iterations": count }))
    });
    Ok(json!({ "users": Value::from_iter(rows) }))
}

pub(super) fn set_user(caller: &Caller, body: &Value) -> Result<Value, Failure> {
    let (password, salt) = (required(body, "password")?, security::random::<32>().to_vec());
    let credential = Salted::new(parse_hash(body)?, password.as_bytes(), salt, *ITERATIONS.start());
    users::set(&mut caller.connect()?, required(body, "name")?, &credential)?;
    Ok(json!({}))
}

pub(super) fn delete_user(caller: &Caller, body: &Value) -> Result<Value, Failure> {
    users::delete(&mut caller.connect()?, required(body, "name")?, parse_hash(body)?)?;
    Ok(json!({}))
}

fn parse_acl(body: &Value) -> Result<Acl, Failure> {
    // ANY and MATCH are filters, with which one deletion would remove many ACLs.
    Ok(Acl {
        resource: parse(body, "resource", |text| Resource::named(text).filter(|it| *it != Resource::Any))?,
        name: required(body, "name")?.to_owned(),
        pattern: parse(body, "pattern", |text| {
            Pattern::named(text).filter(|it| matches!(it, Pattern::Literal | Pattern::Prefixed))
        })?,
        principal: required(body, "principal")?.to_owned(),
        host: required(body, "host")?.to_owned(),
        operation: parse(body, "operation", |text| Operation::named(text).filter(|it| *it != Operation::Any))?,
        permission: parse(body, "permission", |text| Permission::named(text).filter(|it| *it != Permission::Any))?,
    })
}

fn parse_hash(body: &Value) -> Result<Hash, Failure> {
    match Mechanism::named(required(body, "mechanism")?) {
        Some(Mechanism::Scram(hash)) => Ok(hash),
        _ => Err(Failure::usage("mechanism: expected SCRAM-SHA-256 or SCRAM-SHA-512")),
    }
}

fn parse<T>(body: &Value, key: &str, named: fn(&str) -> Option<T>) -> Result<T, Failure> {
    let text = required(body, key)?;
    named(text).ok_or_else(|| Failure::usage(format!("`{text}` is not a valid {key} for an ACL")))
}

fn required<'a>(body: &'a Value, key: &str) -> Result<&'a str, Failure> {
    body[key].as_str().filter(|it| !it.is_empty()).ok_or_else(|| Failure::usage(format!("{key} is required")))
}
