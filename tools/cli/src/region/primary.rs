//! Connects to the primary, and distinguishes one that is down from one that rejects the command.

use super::state::{PEER_ID, State};
use crate::client::{Cause, Client, Error, Topics};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::io::Io;
use crate::options::ClusterArgs;
use clap::Args;
use client::admin::quorum;
use protocol::ErrorCode;
use std::path::PathBuf;

/// The most brokers to try that accept a connection but cannot reach their quorum.
const ATTEMPTS_MAX: usize = 3;

pub(super) const HOW_TO_REACH: &str =
    "--from and --from-config give this command the other region's addresses and client properties";

/// How the command reaches the primary.
#[derive(Clone, Debug, Args)]
pub(super) struct PrimaryArgs {
    /// Brokers of the primary, at any listener [default: those that the follower replicates from].
    #[arg(long, value_name = "HOST:PORT,…")]
    from: Option<String>,
    /// A file of client properties for the primary [default: --command-config].
    #[arg(long, value_name = "FILE")]
    from_config: Option<PathBuf>,
}

/// What the command sees of the primary.
pub(super) enum Primary {
    /// Its quorum responds.
    Alive(Box<Client>),
    /// A broker is running, and rejects the command.
    Rejects(Failure),
    /// It may be dead, or only out of the command's reach.
    Unreachable(Failure),
}

impl PrimaryArgs {
    pub(super) fn reach(&self, cluster: &ClusterArgs, state: &State, io: &mut Io<'_>) -> Result<Primary, Failure> {
        let addresses = self.from.clone().unwrap_or_else(|| state.peer_addresses().join(","));
        let (settings, _) = args_for(&addresses, self.from_config.as_ref(), cluster).settings(io, &[])?;
        let mut verdict = Primary::Unreachable(Failure::failed("the other region's quorum does not respond"));
        let mut attempts = 0;
        for outcome in Client::connect_each(&settings) {
            attempts += usize::from(outcome.is_ok());
            match outcome.and_then(|mut client| check_quorum(&mut client, state).map(|()| client)) {
                Ok(client) => return Ok(Primary::Alive(Box::new(client))),
                Err(error) if matches!(verdict, Primary::Unreachable(_)) => verdict = classify(error),
                Err(_) => {}
            }
            if attempts == ATTEMPTS_MAX {
                break;
            }
        }
        Ok(verdict)
    }
}

/// The options for the other region: this one's, unless it has a `config` of its own.
pub(super) fn args_for(addresses: &str, config: Option<&PathBuf>, cluster: &ClusterArgs) -> ClusterArgs {
    let command_config = config.or(cluster.command_config.as_ref()).cloned();
    ClusterArgs { bootstrap_server: Some(addresses.to_owned()), command_config, ..cluster.clone() }
}

fn classify(error: Error) -> Primary {
    // A load balancer accepts connections for dead brokers, and closes them during the TLS or SASL handshake.
    let is_eof =
        |cause: &Cause| matches!(cause, Cause::Security(it) if it.to_string().contains("closed the connection"));
    let is_closed = matches!(&error, Error::Unreachable(it) if it.attempts.iter().all(|(_, cause)| is_eof(cause)));
    let failure = Failure::from(error);
    if failure.exit == Exit::Denied && !is_closed { Primary::Rejects(failure) } else { Primary::Unreachable(failure) }
}

fn check_quorum(client: &mut Client, state: &State) -> Result<(), Error> {
    let what = || "the other region's quorum".to_owned();
    let reply = client.any_within(&quorum::request(), client.settings().connect_timeout)?;

    let id = client.metadata(Topics::None)?.id;
    if id.as_deref() != state.value(PEER_ID) {
        let message = Some(format!("cluster {} responds in its place", id.unwrap_or_default()));
        return Err(Error::Refused { what: what(), code: ErrorCode::InconsistentClusterId, message });
    }
    let response = reply.read();
    Error::check(response.error_code, None, what)?;
    response.topics.iter().flat_map(|it| &it.partitions).try_for_each(|it| Error::check(it.error_code, None, what))
}
