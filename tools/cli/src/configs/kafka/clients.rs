//! `kafka-configs` for users, clients and ips: their quotas, and the SCRAM credentials of users.

use super::ConfigsArgs;
use crate::client::{Client, Error};
use crate::console::numbers;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use client::admin::configs::resource::Change;
use client::admin::users;
use client::text::joined;
use protocol::messages::alter_client_quotas::{AlterClientQuotasRequest, EntityData, EntryData, OpData};
use protocol::messages::describe_client_quotas::{ComponentData, DescribeClientQuotasRequest};
use security::sasl::Mechanism;
use security::sasl::scram::{Hash, Salted};

/// A type of entity as the protocol names it, and a name: empty for the default, none for any.
pub(super) type Part = (&'static str, Option<String>);

/// Describes or alters; `parts` has the user first.
pub(super) fn run(args: &ConfigsArgs, parts: &[Part], io: &mut Io<'_>) -> Outcome {
    if args.describe {
        return describe(&mut args.cluster.connect(io)?, parts, io);
    } else if parts.iter().any(|(_, name)| name.is_none()) {
        return Err(Failure::usage("--alter needs --entity-name or --entity-default for each --entity-type"));
    }
    let changes = args.asked()?;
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
        name => writeln!(io.out, "Completed updating config for {kind} {name}.")?,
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
        Ok(OpData { key: change.name().to_owned().into(), value: value.unwrap_or(0.0), remove: value.is_none() })
    };
    let entity =
        parts.iter().map(|(kind, name)| EntityData { entity_type: (*kind).into(), entity_name: own_name(name) });
    let entry = EntryData { entity: entity.collect(), ops: changes.iter().map(op).collect::<Result<_, Failure>>()? };
    let answer = client.any(&AlterClientQuotasRequest { entries: vec![entry], validate_only: false })?;
    Ok(answer
        .read()
        .entries
        .iter()
        .try_for_each(|it| Error::check(it.error_code, it.error_message.as_deref(), String::new))?)
}

fn own_name(name: &Option<String>) -> Option<protocol::Str<'_>> {
    name.as_deref().filter(|name| !name.is_empty()).map(Into::into)
}

/// One request for each: a broker takes a user once in a request, so Kafka's tool fails for two mechanisms.
fn alter_credentials(client: &mut Client, user: &str, changes: &[(Hash, &Change)]) -> Outcome {
    let parse = |&(hash, change): &(Hash, &Change)| match change {
        Change::Set(key, words) => {
            let (_, credential) = Salted::parse(hash, words).map_err(|why| Failure::usage(format!("{key}: {why}")))?;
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
    let components = parts.iter().map(|(kind, name)| {
        let match_type = name.as_ref().map_or(2, |name| i8::from(name.is_empty()));
        ComponentData { entity_type: (*kind).into(), match_type, match_: own_name(name) }
    });
    let answer = client.any(&DescribeClientQuotasRequest { components: components.collect(), strict: true })?;
    let response = answer.read();
    Error::check(response.error_code, response.error_message.as_deref(), String::new)?;
    for mut entry in response.entries.unwrap_or_default() {
        client::sort::by(&mut entry.entity, |one, other| other.entity_type.cmp(&one.entity_type));
        let whose = entry.entity.iter().map(|it| {
            let kind = if it.entity_type == "user" { "user-principal" } else { &it.entity_type };
            it.entity_name.as_ref().map_or_else(|| format!("the default {kind}"), |name| format!("{kind} '{name}'"))
        });
        let values = entry.values.iter().map(|it| format!("{}={}", it.key, numbers::text(it.value)));
        writeln!(io.out, "Quota configs for {} are {}", joined(whose, ", "), joined(values, ", "))?;
    }
    let name = match parts {
        [("user", name)] if name.as_deref() != Some("") => name.as_deref(),
        _ => return Ok(()),
    };
    for user in users::list(client, name)? {
        let all = user.credentials.iter().map(|(mechanism, iterations)| format!("{mechanism}=iterations={iterations}"));
        writeln!(io.out, "SCRAM credential configs for user-principal '{}' are {}", user.name, joined(all, ", "))?;
    }
    Ok(())
}
