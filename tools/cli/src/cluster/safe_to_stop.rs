//! `ringlog cluster safe-to-stop`: whether the cluster stays fully available without a node, as an exit code.
//!
//! It fails if a partition would be offline or under min ISR, if the quorum would lose its majority, if a node that
//! shares partitions has a damaged replica, or if the user may not describe one of the node's topics. With fewer than
//! three voters, no voter ever passes it.

use super::{POLL, require_node};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json, progress_mode};
use crate::progress::Progress;
use clap::Args;
use client::admin::balancing;
use client::admin::health::{self, Risk};
use protocol::sickness::Sickness;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The most reasons that the text output lists. JSON has all.
const SHOWN_MAX: usize = 20;

/// `ringlog cluster safe-to-stop`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "Exits with 0 if it is safe, 1 if it is not, 3 if no broker is reachable, 5 if there is no such node."
)]
pub struct SafeToStopArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The node's id.
    #[arg(value_name = "NODE_ID")]
    node: i32,
    /// Wait up to this long for it to become safe, unless waiting cannot help; a bare number is seconds.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = crate::duration::seconds)]
    wait: Duration,
    /// Accept that partitions with replication factor 1 go offline.
    #[arg(long)]
    ignore_unreplicated: bool,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

impl SafeToStopArgs {
    /// Runs the command.
    pub fn run(&self, io: &mut Io<'_>) -> Outcome {
        let (node, reasons) = (self.node, Vec::from_iter(self.risks(io)?.iter().map(Risk::to_string)));
        let is_safe = reasons.is_empty();
        if self.output == Output::Json {
            let schema = "ringlog.cluster.safe-to-stop/v1";
            print_json(io, &json!({ "schema": schema, "node": node, "safe": is_safe, "reasons": reasons }))?;
        } else {
            writeln!(io.out, "node {node} is {}", if is_safe { "safe to stop" } else { "not safe to stop:" })?;
            reasons.iter().take(SHOWN_MAX).try_for_each(|reason| writeln!(io.out, "  {reason}"))?;
            if reasons.len() > SHOWN_MAX {
                writeln!(io.out, "  and {} more, which -o json lists", reasons.len() - SHOWN_MAX)?;
            }
        }
        if is_safe { Ok(()) } else { Err(Failure::failed("")) }
    }

    fn risks(&self, io: &mut Io<'_>) -> Result<Vec<Risk>, Failure> {
        let mut client = self.cluster.connect(io)?;
        let (start, progress) = (Instant::now(), Progress::begin(progress_mode(io), "checking the cluster"));
        let (mut has_warned, mut has_named_store) = (false, false);
        loop {
            let is_last = start.elapsed() >= self.wait;
            let described =
                health::describe(&mut client).and_then(|it| Ok((it.hidden_risks(&mut client, self.node)?, it)));
            match described {
                Err(error) if !is_last && error.is_transient() => {}
                Err(error) => return Err(error.into()),
                Ok((mut risks, snapshot)) => {
                    // Only the controller knows all nodes.
                    if snapshot.quorum.is_some() {
                        require_node(&snapshot, self.node)?;
                    }
                    let causes = snapshot.nodes.get(&self.node).map_or(&[][..], |node| &node.sickness);
                    if causes.contains(&Sickness::CertificateRejected) && !std::mem::replace(&mut has_named_store, true)
                    {
                        let cause = Sickness::CertificateRejected.description();
                        io.notice(format!("node {} may not start again: {cause}", self.node));
                    }
                    risks.extend(snapshot.risks_of_stopping(self.node));
                    risks.retain(|risk| !(self.ignore_unreplicated && matches!(risk, Risk::Unreplicated { .. })));
                    if is_last {
                        return Ok(risks);
                    }

                    // A running job may still move replicas or a vote away.
                    let mut permanent = snapshot.permanent(&risks);
                    if !permanent.is_empty() && balancing::status(&mut client).is_ok_and(|it| it.job.is_some()) {
                        permanent.clear();
                    }
                    if let Some(risk) = permanent.first().filter(|_| !has_warned) {
                        has_warned = true;
                        io.notice(format!("waiting cannot make this safe: {risk}; {}", remedy(risk)));
                    }

                    // A caller that stops the node regardless, like a preStop hook, still gains from replicas that
                    // catch up.
                    let permanent = BTreeSet::from_iter(permanent.into_iter().map(Risk::to_string));
                    match risks.iter().find(|risk| !permanent.contains(&risk.to_string())) {
                        Some(risk) => progress.set_message(format!("waiting: {risk}")),
                        None => return Ok(risks),
                    }
                }
            }
            std::thread::sleep(POLL);
        }
    }
}

/// What to do about a permanent risk.
fn remedy(risk: &Risk) -> &'static str {
    match risk {
        Risk::Majority { .. } => "with fewer than three voters, stopping one pauses the cluster",
        Risk::Unreplicated { .. } => "raise its replication factor, or accept that with --ignore-unreplicated",
        Risk::Hidden { .. } => "run this as a user who may describe all topics",
        _ => "raise its replication factor above min.insync.replicas",
    }
}
