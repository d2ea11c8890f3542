//! A command's failure as the user sees it: an exit code, a message with Kafka's error name, and hints.

use crate::exit::Exit;
use crate::text::{escaped, escaped_message};
use crate::{Error, SettingsError, Unreachable};
use protocol::ErrorCode;
use std::io::{self, Write};
use std::path::Path;

/// What every command returns.
pub type Outcome = Result<(), Failure>;

/// A failed command.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The exit code.
    pub exit: Exit,
    /// What happened. It is empty if the message was already printed to standard output.
    pub message: String,
    /// What the user can do about it, one line each.
    pub hints: Vec<String>,
}

impl Failure {
    /// A failure without hints.
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        Failure { exit, message: message.into(), hints: Vec::new() }
    }

    /// The command line is invalid.
    pub fn usage(message: impl Into<String>) -> Self {
        Failure::new(Exit::Usage, message)
    }

    /// The operation failed.
    pub fn failed(message: impl Into<String>) -> Self {
        Failure::new(Exit::Failed, message)
    }

    /// A named resource does not exist.
    pub fn not_found(message: impl Into<String>) -> Self {
        Failure::new(Exit::NotFound, message)
    }

    /// Adds a hint.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hints.push(hint.into());
        self
    }

    /// Adds a "did you mean" hint if one of the `known` names is similar.
    #[must_use]
    pub fn did_you_mean<'a>(self, got: &str, known: impl IntoIterator<Item = &'a str>) -> Self {
        match crate::suggest::nearest(got, known) {
            Some(near) => self.hint(format!("did you mean `{}`?", escaped(near))),
            None => self,
        }
    }

    /// Prefixes the message with a file's path.
    #[must_use]
    pub fn within(self, path: &Path) -> Self {
        Failure { message: format!("{}: {}", path.display(), self.message), ..self }
    }

    /// Clears the message, and keeps the exit code and hints. It is for errors that were already printed to standard
    /// output, as Kafka's tool does.
    #[must_use]
    pub fn without_message(self) -> Self {
        Failure { message: String::new(), ..self }
    }

    /// Prints the message and the hints.
    pub fn report(&self, err: &mut dyn Write) -> io::Result<()> {
        if !self.message.is_empty() {
            writeln!(err, "error: {}", escaped_message(&self.message))?;
        }
        for hint in &self.hints {
            writeln!(err, "hint: {}", escaped_message(hint))?;
        }
        err.flush()
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

/// Merges failures into one outcome, with a line for each message. The exit code is the common one, or 1 if they
/// differ.
pub fn all(failures: Vec<Failure>) -> Outcome {
    let mut failures = failures.into_iter();
    let Some(mut first) = failures.next() else { return Ok(()) };
    for failure in failures {
        first.message = format!("{}\nerror: {}", first.message, failure.message);
        first.hints.extend(failure.hints);
        if failure.exit != first.exit {
            first.exit = Exit::Failed;
        }
    }
    Err(first)
}

/// Read-only broker settings, each with the dynamic setting that overrides it.
const DYNAMIC_FORMS: [(&str, &str); 4] = [
    ("log.retention.hours", "log.retention.ms"),
    ("log.retention.minutes", "log.retention.ms"),
    ("log.roll.hours", "log.roll.ms"),
    ("log.roll.jitter.hours", "log.roll.jitter.ms"),
];

/// The broker's error message for a tiered topic when no bucket is configured.
const NO_TIERED_STORAGE: &str = "Tiered Storage functionality is disabled in the broker.";

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let exit = match &error {
            Error::Setup(failure) => return failure.clone(),
            Error::Unreachable(Unreachable { attempts, .. })
                if attempts.iter().any(|(_, cause)| matches!(cause, crate::Cause::Security(_))) =>
            {
                Exit::Denied
            }
            Error::Unreachable(_) | Error::Lost { .. } => Exit::Unreachable,
            Error::Late { .. } => Exit::TimedOut,
            Error::UnknownBroker { .. } => Exit::NotFound,
            Error::Refused { code, .. } => Exit::from(*code),
            Error::NotServed { .. } | Error::Unreadable { .. } | Error::Unsayable { .. } => Exit::Failed,
        };
        let failure = Failure::new(exit, error.to_string());
        if let Error::Unreachable(Unreachable { attempts, .. }) = &error
            && let Some(why) = attempts.iter().find_map(|(address, _)| crate::quic::failure_behind(address))
        {
            return failure.hint(why);
        }
        if let Some(hint) = kerberos_hint(&error) {
            return failure.hint(hint);
        }
        match error {
            Error::Unreachable(Unreachable { attempts, .. }) if attempts.iter().any(|(_, cause)| matches!(cause, crate::Cause::Security(_))) => {
                failure.hint("see security.protocol, ssl.* and sasl.* in the --command-config file, and the broker's log")
            }
            Error::Lost { cause, .. } if cause.kind() == io::ErrorKind::UnexpectedEof => {
                failure.hint("its log says why; if its listener requires authentication, give --command-config a file with security.protocol and sasl.*")
            }
            Error::Unreachable(Unreachable { named_by_cluster: true, .. }) => failure.hint(
                "the cluster advertises this address for a broker (its advertised.listeners): the address must work from this machine",
            ).hint("a cluster without a majority of its controllers keeps listing brokers that have stopped: see ringlog cluster status"),
            Error::Unreachable(Unreachable { attempts, .. }) if attempts.iter().any(|(_, cause)| matches!(cause, crate::Cause::NotKafka(_))) => {
                failure.hint("check the port in --bootstrap-server; a TLS or SASL listener needs --command-config with security.protocol")
            }
            Error::Unreachable(_) => {
                failure.hint("is the broker running, and is this its address? see --bootstrap-server, and quic:// for one with --transport quic")
            }
            Error::NotServed { api: protocol::ApiKey::Metadata, theirs: None, .. } => {
                failure.hint("this is a controller's listener; --bootstrap-server takes a broker's")
            }
            Error::NotServed { .. } => failure.hint("the broker is older than this tool, or cannot do this yet"),
            Error::Refused { code: ErrorCode::SecurityDisabled, .. } => failure.hint(
                "to enable ACLs, set authorizer.class.name and super.users on every node and restart; see docs/security.md",
            ),
            // The broker uses Kafka's message, which does not name the setting.
            Error::Refused { message: Some(message), .. } if message.contains(NO_TIERED_STORAGE) => {
                failure.hint("for Ringlog, restart every broker with remote.log.storage.url; see docs/tiered-storage.md")
            }
            // Kafka has no error code of its own for a read-only setting.
            Error::Refused { message: Some(message), .. } if message.contains("Cannot update these configs dynamically") => {
                failure.hint(match DYNAMIC_FORMS.iter().find(|(fixed, _)| message.contains(fixed)) {
                    Some((fixed, dynamic)) => format!("set {dynamic} instead: it overrides {fixed}, and needs no restart"),
                    None => "set it in server.properties or with --override, and restart each broker".to_owned(),
                })
            }
            _ => failure,
        }
    }
}

impl From<SettingsError> for Failure {
    fn from(error: SettingsError) -> Self {
        Failure::usage(error.to_string())
    }
}

/// Treats an I/O error as an error on standard output. Commands report input errors themselves, with the file name.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        // A reader that closes the pipe early (`… | head -1`) is not a failure. Kafka's tools also exit with 0.
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Failure::new(Exit::Done, "");
        }
        Failure::failed(format!("standard output: {error}"))
    }
}

/// A Kerberos login that may succeed later is reported as an I/O error, although the broker was reached.
fn kerberos_hint(error: &Error) -> Option<&'static str> {
    let Error::Unreachable(Unreachable { attempts, .. }) = error else { return None };
    let mentions = |text: &str| attempts.iter().any(|(_, cause)| cause.to_string().contains(text));
    if mentions("the KDC is unavailable") {
        Some("is the KDC running, and does krb5.conf have its address?")
    } else if mentions("instead of accepting the Kerberos ticket") {
        Some("if the broker's key has changed, run kinit again")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Address, Cause};

    fn reported(failure: &Failure) -> String {
        let mut text = Vec::new();
        failure.report(&mut text).unwrap();
        String::from_utf8(text).unwrap()
    }

    #[test]
    fn the_message_precedes_the_hints() {
        let failure = Failure::not_found("topic `ordrs` does not exist").did_you_mean("ordrs", ["orders", "x"]);
        assert_eq!(reported(&failure), "error: topic `ordrs` does not exist\nhint: did you mean `orders`?\n");
        assert_eq!(reported(&failure.without_message()), "hint: did you mean `orders`?\n");

        let no_authorizer = Error::refused(ErrorCode::SecurityDisabled, "ACLs");
        assert!(reported(&Failure::from(no_authorizer)).contains("authorizer.class.name"));
        let message = Some("Cannot update these configs dynamically: [num.partitions]".to_owned());
        let read_only = Error::Refused { what: "broker 1".to_owned(), code: ErrorCode::InvalidRequest, message };
        assert!(reported(&Failure::from(read_only)).contains("hint: set it in server.properties"));
        let message = Some(NO_TIERED_STORAGE.to_owned());
        let no_bucket = Error::Refused { what: "topic `t`".to_owned(), code: ErrorCode::InvalidConfig, message };
        assert!(reported(&Failure::from(no_bucket)).contains("remote.log.storage.url"));
    }

    #[test]
    fn an_unreachable_cluster_has_its_own_code() {
        let failure = |named_by_cluster| {
            let attempts = vec![(Address::new("a", 1), Cause::RefusedConnection)];
            Failure::from(Error::from(Unreachable { attempts, named_by_cluster }))
        };
        assert_eq!(failure(false).exit, Exit::Unreachable);
        assert!(reported(&failure(false)).contains("\n  a:1: connection refused"));
        assert!(!reported(&failure(false)).contains("advertised.listeners"));
        assert!(reported(&failure(true)).contains("advertised.listeners"));

        let attempts = vec![(Address::new("a", 1), Cause::NotKafka("it closed the connection".to_owned()))];
        let text = reported(&Failure::from(Error::from(Unreachable { attempts, named_by_cluster: false })));
        assert!(text.contains("security.protocol") && !text.contains("quic"), "{text}");
    }

    #[test]
    fn several_failures_are_reported_together() {
        let failure = all(vec![Failure::not_found("a"), Failure::not_found("b")]).unwrap_err();
        assert_eq!((failure.exit, reported(&failure).as_str()), (Exit::NotFound, "error: a\nerror: b\n"));
        let mixed = all(vec![Failure::not_found("a"), Failure::new(Exit::TimedOut, "b")]).unwrap_err();
        assert_eq!(mixed.exit, Exit::Failed);
        assert!(all(Vec::new()).is_ok());
    }

    #[test]
    fn a_broken_pipe_is_not_a_failure() {
        let failure = Failure::from(io::Error::from(io::ErrorKind::BrokenPipe));
        assert_eq!((failure.exit, reported(&failure).as_str()), (Exit::Done, ""));
    }
}
