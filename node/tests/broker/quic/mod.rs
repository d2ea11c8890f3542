//! The binary with `--transport quic`, reached through `ringlog gateway` and by our own commands.

mod certificates;
mod relay;
mod serving;

use crate::common::{Broker, program};

const QUIC: [&str; 2] = ["--transport", "quic"];

/// Starts a gateway. It prints a ready line as a broker does, so [`Broker`] can manage it.
fn gateway(upstream: &str, args: &[&str]) -> Broker {
    Broker::spawn(program(&[&["gateway", "--listen", "127.0.0.1:0", "--upstream", upstream], args].concat()))
}

/// The addresses with certificate fingerprints in the startup banner.
fn printed(broker: &Broker) -> Vec<String> {
    let words = broker.started.iter().flat_map(|line| line.split_whitespace());
    words.filter(|word| word.contains("#sha256:")).map(str::to_owned).collect()
}
