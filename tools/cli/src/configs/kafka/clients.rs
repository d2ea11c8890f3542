//! `kafka-configs` for users, clients and ips: their quotas, and the SCRAM credentials of users.

use super::ConfigsArgs;
use crate::client::Client;
use crate::console::numbers;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::java;
use client::admin::configs::resource::Change;
pub(super) use client::admin::quotas::Part;
use client::admin::{quotas, users};
use client::text::{escaped, joined};
use security::sasl::Mechanism;
use security::sasl::scram::{Hash, Salted};

/// Describes or alters quotas and credentials. In `parts`, the user comes first.
pub(super) fn run(args: &ConfigsArgs, parts: &[Part], io: &mut Io<'_>) -> Outcome {
    if args.describe {
        return describe(&mut args.cluster.connect(io)?, parts, io);
    } else if parts.iter().any(|(_, name)| name.is_none()) {
        return Err(Failure::usage("--alter needs --entity-name or --entity-default for each --entity-type"));
    }
    let changes = args.requested_changes()?;
    let hash = |change: &Change| {
        if let Some(Mechanism::Scram(hash)) = Mechanism::named(change.name()) { Some(hash) } else { None }
    };
    let credentials: Vec<(Hash, &Change)> = changes.iter().filter_map(|change| Some((hash(change)?, change))).collect();
    match parts {
        _ if credentials.is_empty() => alter_quotas(&mut args.cluster.connect(io)?, parts, &changes)?,
        _ if credentials.len() < changes.len() => {
            return Err(Failure::usage("quotas and SCRAM credentials must be altered in separate commands"));
        }
        [("user", Some(user))] if !user.is_empty() => {
            alter_credentials(&mut args.cluster.connect(io)?, user, &credentials)?
        }
        _ => return Err(Failure::usage("SCRAM credentials belong to one user: name it, and no client")),
    }
    let kind = parts[0].0.trim_end_matches("-id");
    match parts[0].1.as_deref().unwrap_or_default() {
        "" => writeln!(io.out, "Completed updating default config for {kind}s in the cluster.")?,
        name => writeln!(io.out, "Completed updating config for {kind} {}.", escaped(name))?,
    }
    Ok(())
}

fn alter_quotas(client: &mut Client, parts: &[Part], changes: &[Change]) -> Outcome {
    let op = |change: &Change| {
        let value = match change {
            Change::Set(name, value) => Some(value.parse().map_err(|_| {
                Failure::usage(format!("{name}: expected a quota with a number, SCRAM-SHA-256 or SCRAM-SHA-512"))
            })?),
            _ => None,
        };
        Ok((change.name().to_owned(), value))
    };
    let values: Vec<(String, Option<f64>)> = changes.iter().map(op).collect::<Result<_, Failure>>()?;
    Ok(quotas::alter(client, parts, &values)?)
}

/// Sends one request per mechanism, because a broker rejects a request that names a user twice. Kafka's tool fails for
/// two mechanisms.
fn alter_credentials(client: &mut Client, user: &str, changes: &[(Hash, &Change)]) -> Outcome {
    let parse = |&(hash, change): &(Hash, &Change)| match change {
        Change::Set(key, text) => {
            let (_, credential) = Salted::parse(hash, text).map_err(|why| Failure::usage(format!("{key}: {why}")))?;
            Ok((hash, Some(credential)))
        }
        _ => Ok((hash, None)),
    };
    for (hash, credential) in changes.iter().map(parse).collect::<Result<Vec<_>, Failure>>()? {
        match credential {
            Some(credential) => users::set(client, user, &credential)?,
            None => users::delete(client, user, hash)?,
        }
    }
    Ok(())
}

fn describe(client: &mut Client, parts: &[Part], io: &mut Io<'_>) -> Outcome {
    // Kafka's tool prints in the iteration order of the Java client's `HashMap`, whose capacity is the entry count.
    let mut entries = quotas::describe(client, parts)?;
    let count = entries.len();
    java::hash_order(&mut entries, count, |entry| {
        let parts = entry.entity.iter();
        let hashes = parts.map(|(kind, name)| java::string_hash(kind) ^ name.as_deref().map_or(0, java::string_hash));
        hashes.fold(31, i32::wrapping_add)
    });
    for mut entry in entries {
        client::sort::by(&mut entry.entity, |one, other| other.0.cmp(&one.0));
        let entities = entry.entity.iter().map(|(kind, name)| {
            let kind = if kind == "user" { "user-principal" } else { kind.as_str() };
            name.as_ref().map_or_else(|| format!("the default {kind}"), |name| format!("{kind} '{name}'"))
        });
        let values = entry.values.iter().map(|(key, value)| format!("{key}={}", numbers::text(*value)));
        writeln!(io.out, "Quota configs for {} are {}", escaped(joined(entities, ", ")), joined(values, ", "))?;
    }
    let name = match parts {
        [("user", name)] if name.as_deref() != Some("") => name.as_deref(),
        _ => return Ok(()),
    };
    for user in users::list(client, name)? {
        let all = user.credentials.iter().map(|(mechanism, iterations)| format!("{mechanism}=iterations={iterations}"));
        writeln!(
            io.out,
            "SCRAM credential configs for user-principal '{}' are {}",
            escaped(&user.name),
            joined(all, ", ")
        )?;
    }
    Ok(())
}
