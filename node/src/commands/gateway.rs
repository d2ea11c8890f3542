//! `ringlog gateway`: proxies Kafka clients from TCP to brokers over QUIC. The `gateway` crate has the proxy; this file
//! has its options, banner and shutdown.

use crate::start_args::CongestionChoice;
use clap::Args;
use cli::failure::Outcome;
use cli::io::Io;
use std::path::PathBuf;
use std::process::ExitCode;

/// The options of `ringlog gateway`.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct GatewayArgs {
    /// Address for Kafka clients. Each broker gets a port of its own above this one: port + 1 + its id.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9092")]
    listen: String,
    /// Bootstrap brokers. Append a fingerprint to an address to pin that broker's certificate; without --ca, list every
    /// broker.
    #[arg(long, value_name = "quic://HOST:PORT[#sha256:HEX],…")]
    upstream: String,
    /// Serve only these clusters, such as the two regions of a failover [default: whichever --upstream leads to]
    #[arg(long, value_name = "ID,…", value_delimiter = ',', allow_hyphen_values = true, value_parser = cluster_id)]
    cluster_id: Vec<String>,
    /// Trusted CA certificates for brokers, in PEM.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// A Kafka client's properties: ssl.keystore.* for brokers that require mTLS, ssl.truststore.* instead of --ca,
    /// ssl.cipher.suites.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Records each broker's port across restarts. Gateways on one host should share it [default:
    /// ~/.local/state/ringlog/gateway]
    #[arg(long, value_name = "DIR")]
    state_dir: Option<PathBuf>,
    /// Handshake timeout; a bare number is milliseconds.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = cli::duration::positive_millis)]
    connect_timeout: u64,
    /// Congestion control for requests.
    #[arg(long, value_enum, default_value_t)]
    congestion: CongestionChoice,
}

const EXAMPLES: &str = "Examples:
  ringlog gateway --upstream quic://broker-1.example:9092,quic://broker-2.example:9092 --ca ca.pem
  ringlog gateway --listen 127.0.0.1:19092 --upstream quic://10.0.0.7:9092#sha256:2d7116…

A broker that is started with --transport quic prints its address with the fingerprint.";

impl GatewayArgs {
    /// Serves until a signal.
    pub fn run(&self) -> ExitCode {
        cli::io::on_process(|io| self.serve(io))
    }

    #[cfg(not(feature = "gateway"))]
    fn serve(&self, _: &mut Io<'_>) -> Outcome {
        Err(cli::failure::Failure::usage("this program was built without QUIC"))
    }

    #[cfg(feature = "gateway")]
    fn serve(&self, io: &mut Io<'_>) -> Outcome {
        with_quic::serve(self, io)
    }
}

/// Lets this program's own commands use `quic://` addresses, through an in-process gateway.
pub fn lend_to_commands() -> Option<cli::client::quic::Gateways> {
    #[cfg(feature = "gateway")]
    return Some(cli::client::quic::register_gateway(with_quic::lend));
    #[cfg(not(feature = "gateway"))]
    None
}

#[cfg(feature = "gateway")]
mod with_quic {
    use super::GatewayArgs;
    use crate::quic::Policy;
    use crate::sys::{self, Signal, Signals};
    use crate::systemd::{self, State};
    use cli::client::{Address, quic};
    use cli::exit::Exit;
    use cli::failure::{Failure, Outcome};
    use cli::io::Io;
    use cli::properties::Entry;
    use gateway::{Gateway, Listen, Settings, StartError, Upstream};
    use protocol::btree::CollectBTree;
    use security::Keys;
    use security::tls::config::{PROTOCOLS, SUITES};
    use security::tls::{self, Stores, Trusted};
    use std::io::Write;
    use std::net::SocketAddr;
    use std::time::Duration;

    pub(super) fn serve(args: &GatewayArgs, io: &mut Io<'_>) -> Outcome {
        let listen: Listen = args.listen.parse().map_err(|error| Failure::usage(format!("--listen: {error}")))?;
        let upstream =
            gateway::parse_list(&args.upstream).map_err(|error| Failure::usage(format!("--upstream: {error}")))?;
        let brokers: Vec<String> = upstream.iter().map(|Upstream { address, .. }| address.to_string()).collect();
        let mut client = cli::client::Settings::default();
        if let Some(path) = &args.command_config {
            let (_, notices) = client.apply(cli::client::read_file(path)?, &[])?;
            notices.iter().for_each(|notice| io.notice(format!("{}: {notice}", path.display())));
        }
        for Entry { key, .. } in &client.sasl.0 {
            io.notice(format!("{key} has no effect in a gateway: each client authenticates itself"));
        }
        let (mut stores, policy) = read_tls(&client.tls, io.err)?;
        if let Some(path) = &args.ca {
            let trusted = tls::read_store(path).and_then(|text| Trusted::from_store(&text, None));
            stores.trusted = Some(trusted.map_err(|why| Failure::usage(format!("--ca {}: {why}", path.display())))?);
        }
        let system = |what| move |error| Failure::failed(format!("cannot {what}: {error}"));
        // Block the signals before any thread starts, so that only this thread receives them.
        let signals = Signals::block().map_err(system("block signals"))?;
        // Each client needs a file descriptor.
        sys::raise_descriptors().map_err(system("read the file descriptor limit"))?;
        let connect_timeout = Duration::from_millis(args.connect_timeout);
        let settings = Settings { listen, upstream, stores, congestion: args.congestion.into(), connect_timeout };
        let gateway = Gateway::start_for_clusters(settings, policy, args.state_dir.as_deref(), &args.cluster_id)
            .map_err(failure)?;
        if !gateway.address().ip().is_loopback() {
            tracing::warn!(
                "--listen {}: other machines can connect, without authentication or encryption, and brokers see them with this gateway's identity",
                args.listen
            );
        }
        writeln!(io.out, "ringlog {}\n  {:<11} {}", crate::version::text(), "brokers", brokers.join(", "))?;
        writeln!(io.out, "ready: Kafka clients can connect to {}", gateway.address())?;
        io.out.flush()?;
        systemd::notify(State::Ready);
        let name = loop {
            if let Signal::Stop(name) = signals.wait() {
                break name;
            }
        };
        tracing::info!("{name}: stopping");
        systemd::notify(State::Stopping);
        gateway.stop();
        tracing::info!("stopped cleanly");
        Ok(())
    }

    pub(super) fn lend(brokers: &str, client: &cli::client::Settings) -> Result<Box<dyn quic::Gateway>, Failure> {
        let upstream = gateway::parse_list(brokers).map_err(|error| failure(error.into()))?;
        let (stores, policy) = read_tls(&client.tls, &mut std::io::stderr())?;
        let settings = Settings { stores, connect_timeout: client.connect_timeout, ..Settings::new(upstream) };
        Ok(Box::new(EmbeddedGateway(Gateway::start_in_process_with(settings, policy, quic::is_own).map_err(failure)?)))
    }

    struct EmbeddedGateway(Gateway);

    impl quic::Gateway for EmbeddedGateway {
        fn address(&self) -> SocketAddr {
            self.0.address()
        }

        fn failure_at(&self, port: u16) -> Option<String> {
            self.0.failure_at(port).map(|error| error.to_string())
        }

        fn broker_at(&self, port: u16) -> Option<Address> {
            self.0.broker_at(port).map(|broker| Address::new(broker.host, broker.port))
        }
    }

    /// Reads the TLS settings of a client's properties. Later entries take precedence.
    fn read_tls(entries: &[Entry], notices: &mut dyn Write) -> Result<(Stores, Policy), Failure> {
        let is_of_librdkafka = |entry: &&Entry| {
            ["ssl.ca.", "ssl.certificate.", "ssl.key.location", "ssl.key.pem"]
                .iter()
                .any(|key| entry.key.starts_with(key))
        };
        if let Some(Entry { key, .. }) = entries.iter().find(is_of_librdkafka) {
            let hint = "name the CA in ssl.truststore.location, and one file with key and certificate in ssl.keystore.location";
            return Err(Failure::usage(format!(
                "{key} is a librdkafka setting; use the settings of Kafka's Java client"
            ))
            .hint(hint));
        }

        let values = entries.iter().map(|entry| (entry.key.clone(), entry.value.clone())).collect_map();
        let keys = Keys::new(&values);
        // These are only notices, because TLS 1.3 is at least as secure as any older version, and the same file may be
        // used for TCP.
        if keys.get(PROTOCOLS).is_some() && !keys.list(PROTOCOLS).contains(&"TLSv1.3") {
            let _ = writeln!(notices, "notice: {PROTOCOLS} has no effect over QUIC, which always uses TLSv1.3");
        }
        let policy = Policy::read(keys);
        if !keys.list(SUITES).is_empty() && !policy.restricts_suites() {
            let _ = writeln!(notices, "notice: {SUITES} has no effect over QUIC, because it names no TLS 1.3 suite");
        }
        let stores = Stores::read(|key| keys.raw(key)).map_err(|error| Failure::usage(error.to_string()))?;
        Ok((stores, policy))
    }

    fn failure(error: StartError) -> Failure {
        let exit = match error {
            StartError::Upstream(_) | StartError::Trust(_) => Exit::Usage,
            StartError::Link(_) => Exit::Unreachable,
            StartError::Listen { .. } | StartError::System { .. } => Exit::Failed,
        };
        Failure::new(exit, error.to_string())
    }
}

fn cluster_id(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" => Err("a cluster id is empty; `ringlog cluster status` prints it"),
        id => Ok(id.to_owned()),
    }
}
