//! The code that the group tools share: connecting, reporting errors, and selecting, listing and deleting groups.

use super::options::CommonArgs;
use crate::client::{Client, Error};
use crate::failure::{Failure, Outcome};
use crate::groups::print;
use crate::groups::table::{self, Width};
use crate::io::Io;
use crate::java;
use client::admin::groups::read::{self, Kind, Listed};
use client::admin::groups::reset::ResetError;
use client::admin::groups::{change, explain};
use client::text::escaped;
use protocol::ErrorCode;
use std::time::Duration;

/// Why an action failed. `Printed` has the text that Kafka's tool prints on standard output, and the failure that sets
/// the exit code.
pub(super) enum Stop {
    Printed(String, Failure),
    Other(Failure),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        match error.code() {
            Some(_) => Stop::Printed(print::exception_of(&error), error.into()),
            None => Stop::Other(error.into()),
        }
    }
}

impl From<ResetError> for Stop {
    fn from(error: ResetError) -> Self {
        match error {
            ResetError::Client(Error::Refused { what, code: code @ ErrorCode::UnknownTopicOrPartition, .. }) => {
                Stop::Printed(print::message(code, None), Failure::not_found(format!("{what} does not exist")))
            }
            ResetError::Client(error) => error.into(),
            ResetError::NothingToShift { .. } => Stop::Other(Failure::failed(error.to_string())),
            ResetError::NoSuchPartitions(_) => Stop::Printed(error.to_string(), Failure::not_found(error.to_string())),
            ResetError::NoLeader(_) => Stop::Printed(error.to_string(), Failure::failed(error.to_string())),
        }
    }
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Stop::Other(failure)
    }
}

impl From<std::io::Error> for Stop {
    fn from(error: std::io::Error) -> Self {
        Stop::Other(error.into())
    }
}

impl Stop {
    /// The error of describing group `name`, with a hint if it does not exist.
    pub(super) fn describing(client: &mut Client, name: &str, error: Error) -> Stop {
        let Error::Refused { code: code @ ErrorCode::GroupIdNotFound, message, .. } = &error else {
            return error.into();
        };
        // Before DescribeGroups had an error message, Kafka's clients generated this one.
        let message = message.clone().unwrap_or_else(|| format!("Group {name} not found."));
        Stop::Printed(print::exception(*code, Some(&message)), explain(client, name, error))
    }

    pub(super) fn report(self, kind: Kind, io: &mut Io<'_>) -> Outcome {
        match self {
            Stop::Other(failure) => Err(failure),
            Stop::Printed(message, failure) => {
                writeln!(
                    io.out,
                    "\nError: Executing {} group command failed due to {}",
                    type_name(kind),
                    escaped(message)
                )?;
                Err(failure.without_message())
            }
        }
    }
}

/// Fails with the exit code of a failure that standard output has reported.
pub(super) fn reported(failure: Option<Failure>) -> Result<(), Stop> {
    failure.map_or(Ok(()), |failure| Err(Stop::Other(failure.without_message())))
}

impl CommonArgs {
    pub(super) fn connect(&self, io: &mut Io<'_>) -> Result<Client, Failure> {
        let (mut settings, _) = self.cluster.settings(io, &[])?;
        if let Some(ms) = self.timeout {
            settings.request_timeout = Duration::from_millis(ms);
        }
        Ok(Client::connect(settings)?)
    }

    /// The selected groups, in the order in which Kafka's tool processes them.
    pub(super) fn groups(&self, client: &mut Client, kind: Kind) -> Result<Vec<String>, Error> {
        if !self.all_groups {
            return Ok(self.group.clone());
        }
        Ok(listed(client, kind, &[])?.into_iter().map(|group| group.id).collect())
    }
}

/// Parses a comma-separated list of names from `known`, ignoring case.
pub(super) fn filter(text: Option<&str>, what: &str, known: &[&str]) -> Result<Vec<String>, Failure> {
    let Some(text) = text.filter(|text| !text.is_empty()) else { return Ok(Vec::new()) };
    let find = |name: &str| known.iter().find(|known| known.eq_ignore_ascii_case(name.trim()));
    let named = |name| {
        let invalid =
            || Failure::usage(format!("Invalid {what} list '{text}'. Valid {what} are: {}", known.join(", ")));
        find(name).map(|name| (*name).to_owned()).ok_or_else(|| invalid().did_you_mean(name, known.iter().copied()))
    };
    text.split(',').map(named).collect()
}

/// `--list` of share or streams groups.
pub(super) fn list(
    args: &CommonArgs,
    kind: Kind,
    states: &[&str],
    client: &mut Client,
    io: &mut Io<'_>,
) -> Result<(), Stop> {
    let groups = listed(client, kind, &filter(args.state.as_deref(), "states", states)?)?;
    if args.state.is_none() {
        return Ok(groups.iter().try_for_each(|group| writeln!(io.out, "{}", escaped(&group.id)))?);
    }
    let rows = groups.into_iter().map(|group| vec![group.id, group.state]).collect();
    Ok(table::print(&[("GROUP", Width::AtLeast(15)), ("STATE", Width::Unpadded)], rows, io.out)?)
}

/// Deletes share or streams groups, and prints the result. Returns the deleted groups and the first failure.
pub(super) fn delete(
    names: &[String],
    kind: Kind,
    client: &mut Client,
    io: &mut Io<'_>,
) -> Result<(Vec<String>, Option<Failure>), Stop> {
    // DeleteGroups would delete a group of any type.
    let (listed, type_name) = (listed(client, kind, &[])?, type_name(kind));
    let (or_missing, full_stop) = if kind == Kind::Streams { ("does not exist or ", ".") } else { ("", "") };
    let (mut deleted, mut failed) = (Vec::new(), Vec::new());
    for (_, name) in names.iter().enumerate().filter(|(index, name)| !names[..*index].contains(name)) {
        let outcome = match listed.iter().find(|group| group.id == *name) {
            None => {
                let message = format!("Group '{}' {or_missing}is not a {type_name} group.", escaped(name));
                Err(Stop::Printed(
                    format!("java.lang.IllegalArgumentException: {message}"),
                    Failure::not_found(message),
                ))
            }
            Some(group) if group.state != "Empty" => {
                let message = format!("{kind:?} group '{name}' is not EMPTY.");
                Err(Stop::Printed(print::exception(ErrorCode::NonEmptyGroup, Some(&message)), Failure::failed(message)))
            }
            Some(_) => change::delete(client, name).map_err(Stop::from),
        };
        match outcome {
            Ok(()) => deleted.push(name.clone()),
            Err(Stop::Printed(exception, failure)) => failed.push((name, exception, failure)),
            Err(stop) => return Err(stop),
        }
    }

    java::hash_order(&mut deleted, 16, |name| java::string_hash(name));
    // Kafka's tool for share groups copies its map of failures, which shrinks the table to fit.
    let capacity = if kind == Kind::Share { failed.len() } else { 16 };
    java::hash_order(&mut failed, 16, |(name, ..)| java::string_hash(name));
    java::hash_order(&mut failed, capacity, |(name, ..)| java::string_hash(name));

    let quoted = if deleted.is_empty() && kind == Kind::Share {
        String::new()
    } else {
        format!("'{}'", escaped(deleted.join("', '")))
    };
    if failed.is_empty() {
        writeln!(io.out, "Deletion of requested {type_name} groups ({quoted}) was successful.")?;
        return Ok((deleted, None));
    }
    writeln!(io.out, "\nError: Deletion of some {type_name} groups failed:")?;
    for (name, exception, _) in &failed {
        writeln!(io.out, "* Group '{}' could not be deleted due to: {exception}", escaped(name))?;
    }
    if !deleted.is_empty() {
        writeln!(io.out, "\nThese {type_name} groups were deleted successfully: {quoted}{full_stop}")?;
    }
    Ok((deleted, failed.into_iter().next().map(|(.., failure)| failure)))
}

fn listed(client: &mut Client, kind: Kind, states: &[String]) -> Result<Vec<Listed>, Error> {
    let mut groups = match kind {
        Kind::Classic | Kind::Consumer => return read::list(client, states, &[]),
        Kind::Share | Kind::Streams => read::list_all(client, states, &[type_name(kind)])?,
    };
    java::hash_order(&mut groups, 16, |group| java::string_hash(&group.id));
    Ok(groups)
}

fn type_name(kind: Kind) -> String {
    format!("{kind:?}").to_lowercase()
}
