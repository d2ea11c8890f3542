//! The directories and ports of a cluster on one machine.
//!
//! ```text
//! DIR/cluster.properties   how many nodes, and the first address; written when all nodes are formatted
//! DIR/nodes.pem            key and certificate of all nodes, for links over QUIC that were given none
//! DIR/node-N/              server.properties, server.log, pid, data/
//! ports                    PORT … for the brokers, then one for each voter
//!                          9644 … for the consoles and 9404 … for metrics, moved by as much as PORT is from 9092
//! ```
//!
//! Once `cluster.properties` exists, nothing is formatted again: a voter that lost its data must not bootstrap a new
//! quorum.

use super::{ClusterStartArgs, at, secure};
use crate::config::console::TOKEN;
use crate::config::tls::LINKS;
use crate::config::{Config, Environment};
use crate::failure::failed;
use crate::start_args::StartArgs;
use crate::{data_dir, identity, initial_users, scripts};
use cli::client::address::DEFAULT_PORT;
use cli::client::{Address, read_file};
use cli::failure::{Failure, Outcome};
use std::fs::{self, File, TryLockError};
use std::io;
use std::net::{IpAddr, TcpListener};
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};

/// The most nodes of a local cluster.
pub(super) const NODES_MAX: u16 = 64;
/// Further nodes are only brokers.
pub(super) const VOTERS_MAX: u16 = 5;
const NODES_DEFAULT: u16 = 3;
/// Controllers always listen on loopback, because all their peers are on this machine.
const LOOPBACK: &str = "127.0.0.1";
/// The range that port 0 chooses from. It is below the kernel's ephemeral ports, so that a restarted node finds its
/// port free.
const FREE_PORTS: Range<u16> = 10_000..32_000;
/// With port 0, the step between the base ports that are tried. It also keeps the HTTP ports of small clusters from
/// colliding.
const FREE_PORTS_STEP: usize = 100;
/// The HTTP listeners, with the first node's port if its broker has the default one.
const HTTP_PORTS: [(&str, u16); 2] = [("admin.listener", 9644), ("metrics.listener", 9404)];
/// The additional HTTP listener that `--registry` enables.
const REGISTRY_PORT: (&str, u16) = (broker::internal::SCHEMA_REGISTRY_LISTENER, 8081);
const RECORD: &str = "cluster.properties";
const NODES_PEM: &str = "nodes.pem";
/// The settings that are generated per node, or that connect the nodes.
const OWN_KEYS: [&str; 11] = [
    "node.id",
    "broker.id",
    "process.roles",
    "listeners",
    "advertised.listeners",
    "controller.listener.names",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "log.dirs",
    "log.dir",
    "metadata.log.dir",
];

#[derive(Clone, Debug)]
pub(super) struct Layout {
    /// Absolute, so that a node can be started from anywhere.
    dir: PathBuf,
    node_count: u16,
    first: Address,
}

/// The paths of one node.
pub(super) struct NodeFiles {
    pub id: u16,
    pub properties: PathBuf,
    pub log: PathBuf,
    pub pid: PathBuf,
    pub data: PathBuf,
}

/// Reads `--listen`.
pub(super) fn address(text: &str) -> Result<Address, String> {
    let parse = |text: &str| text.parse::<Address>().map_err(|error| error.to_string());
    match text.strip_suffix(":0") {
        Some(host) => Ok(Address::new(parse(host)?.host, 0)),
        None => parse(text),
    }
}

/// Reads `--override`.
pub(super) fn property(text: &str) -> Result<(String, String), String> {
    let is_key = |key: &str| !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    let (key, value) = text.split_once('=').filter(|(key, _)| is_key(key)).ok_or("expected KEY=VALUE")?;
    if OWN_KEYS.contains(&key) {
        return Err(format!("{key} is derived from --nodes, --listen and --data-dir"));
    }
    Ok((key.to_owned(), value.to_owned()))
}

impl Layout {
    /// Prepares the cluster's directory, which stays locked while the returned file is open. Invalid options leave
    /// nothing behind.
    pub(super) fn prepare(args: &ClusterStartArgs) -> Result<(Layout, File), Failure> {
        let dir = std::path::absolute(&args.data_dir).map_err(at(&args.data_dir))?;
        if dir.to_str().is_none_or(|path| path.contains(',')) {
            return Err(Failure::usage("log.dirs cannot name a path that has a comma or is not UTF-8").within(&dir));
        }
        let record = dir.join(RECORD);
        let is_new = !record.exists();
        let layout = if is_new { Layout::new(dir, args)? } else { Layout::stored(dir, args)? };
        let (mut files, pem) = (Vec::new(), layout.dir.join(NODES_PEM));
        let (mut needs_pem, mut http_ports) = (false, Vec::new());
        if args.secure && !is_new && !layout.dir.join(secure::AUTHORITY).exists() {
            return Err(at(&layout.dir)("this cluster was created without --secure").hint("choose another --data-dir"));
        }
        let listeners = Vec::from_iter(HTTP_PORTS.into_iter().chain(args.registry.then_some(REGISTRY_PORT)));
        for node in layout.ids().map(|id| layout.node(id)) {
            let text = match is_new || !node.properties.exists() {
                true => layout.properties(node.id),
                false => client::input::read(&node.properties).map_err(at(&node.properties))?,
            };
            // The line is rewritten because the directory may be a copy, which must not serve the original's data.
            let text = with(&text, "log.dirs", &node.data.to_string_lossy());
            let mut text = args.overrides.iter().fold(text, |text, (key, value)| with(&text, key, value));
            text = layout.with_http_ports(text, node.id, &listeners, &mut http_ports);
            let has_no_key =
                text.lines().any(|line| line == format!("{LINKS}=quic")) && !text.contains("ssl.keystore.");
            // Its key is generated only once all files are valid.
            let mut checked = if has_no_key { with(&text, LINKS, "tcp") } else { text.clone() };
            if args.secure && is_new {
                checked = ["admin.listener", "metrics.listener", REGISTRY_PORT.0]
                    .iter()
                    .fold(checked, |text, key| with(&text, key, ""));
            }
            Config::from_parts(&StartArgs::default(), Some((&node.properties, checked.as_bytes()))).map_err(failed)?;
            if has_no_key && !args.secure {
                let keys = ["ssl.keystore.location", "ssl.truststore.location"];
                (text, needs_pem) =
                    (keys.iter().fold(text, |text, key| with(&text, key, &pem.to_string_lossy())), true);
            }
            files.push((node.properties, text));
        }
        let lock = layout.lock()?;
        if args.secure && is_new {
            let secured = secure::make(&layout.dir, &pem, &layout.first.host)?;
            let settings = secured.settings.iter().filter(|(key, _)| args.overrides.iter().all(|(own, _)| own != key));
            for (_, text) in &mut files {
                *text = settings
                    .clone()
                    .fold(text.replace("=PLAINTEXT://", "=SASL_SSL://"), |text, (key, value)| with(&text, key, value));
            }
            layout
                .ids()
                .map(|id| layout.node(id).data)
                .try_for_each(|data| initial_users::write(&data, &secured.users).map_err(at(&data)))?;
        }
        if needs_pem && !pem.exists() {
            let made = security::tls::self_signed(&["localhost".to_owned()]).map_err(at(&pem))?;
            identity::replace_with_mode(&pem, made.as_bytes(), 0o600).map_err(at(&pem))?;
        }
        files.iter().try_for_each(|(path, text)| replace(path, text).map_err(at(path)))?;
        if is_new {
            layout.format()?;
            replace(&record, &format!("nodes={}\nlisten={}\n", layout.node_count, layout.first))
                .map_err(at(&record))?;
        }
        Ok((layout, lock))
    }

    /// The path of the client configuration, if the cluster was created with `--secure`.
    pub(super) fn client_file(&self) -> Option<PathBuf> {
        Some(self.dir.join(secure::CLIENT)).filter(|path| path.exists())
    }

    pub(super) fn ids(&self) -> RangeInclusive<u16> {
        1..=self.node_count
    }

    pub(super) fn node(&self, id: u16) -> NodeFiles {
        let path = |name| self.dir.join(format!("node-{id}")).join(name);
        NodeFiles {
            id,
            properties: path("server.properties"),
            log: path("server.log"),
            pid: path("pid"),
            data: path("data"),
        }
    }

    /// Where a client on this machine finds a node.
    pub(super) fn reached_at(&self, id: u16) -> Address {
        let address = self.broker(id);
        let is_any = address.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified());
        if is_any { Address::new("localhost", address.port) } else { address }
    }

    fn new(dir: PathBuf, args: &ClusterStartArgs) -> Result<Layout, Failure> {
        if data_dir::is_data_folder(&dir) {
            return Err(Failure::failed("this is the log directory of a single broker")
                .within(&dir)
                .hint("choose another with --data-dir"));
        }
        let first = args.listen.clone().unwrap_or_else(|| Address::new(LOOPBACK, DEFAULT_PORT));
        let mut layout = Layout { dir, node_count: args.nodes.unwrap_or(NODES_DEFAULT), first };
        if layout.first.port == 0 {
            // Each process starts at another port, so that concurrent ones rarely collide.
            let blocks = FREE_PORTS.step_by(FREE_PORTS_STEP);
            let count = blocks.len();
            for port in blocks.cycle().skip(std::process::id() as usize % count).take(count) {
                layout.first.port = port;
                if layout.check_ports().is_ok() {
                    break;
                }
            }
        }
        layout.check_ports()?;
        Ok(layout)
    }

    fn stored(dir: PathBuf, args: &ClusterStartArgs) -> Result<Layout, Failure> {
        let path = dir.join(RECORD);
        let entries = read_file(&path)?;
        let value = |key: &str| entries.iter().rfind(|entry| entry.key == key).map(|entry| &entry.value);
        let read = || {
            let node_count = value("nodes")?.parse().ok().filter(|count| (1..=NODES_MAX).contains(count))?;
            Some(Layout { dir, node_count, first: value("listen")?.parse().ok()? })
                .filter(|layout| layout.last_port().is_some())
        };
        let layout = read().ok_or("expected the lines nodes=N and listen=HOST:PORT").map_err(at(&path))?;
        let Layout { dir, node_count, first } = &layout;
        let is_there = |requested: &Address| requested.host == first.host && [0, first.port].contains(&requested.port);
        if args.nodes.is_some_and(|requested| requested != *node_count) || !args.listen.as_ref().is_none_or(is_there) {
            let text =
                format!("{} has a cluster that was created with --nodes {node_count} --listen {first}", dir.display());
            return Err(Failure::failed(text).hint("omit these options to resume it, or choose another --data-dir"));
        }
        Ok(layout)
    }

    fn voters(&self) -> RangeInclusive<u16> {
        1..=self.node_count.min(VOTERS_MAX)
    }

    /// `None` if the ports would exceed 65535. The address methods below assume that they do not.
    fn last_port(&self) -> Option<u16> {
        self.first.port.checked_add(self.node_count + self.voters().end() - 1)
    }

    fn broker(&self, id: u16) -> Address {
        Address::new(&self.first.host, self.first.port + (id - 1))
    }

    fn controller(&self, id: u16) -> Address {
        Address::new(LOOPBACK, self.first.port + self.node_count + (id - 1))
    }

    /// Gives a node the HTTP listeners that its file lacks, so that they are the same at every start. A port that is in
    /// use or `chosen` for another node is replaced by the next free one.
    fn with_http_ports(&self, mut text: String, id: u16, listeners: &[(&str, u16)], chosen: &mut Vec<u16>) -> String {
        let entries = cli::properties::parse(text.as_bytes()).unwrap_or_default();
        let is_set = |key: &str| entries.iter().any(|entry| entry.key == key);
        let own = self.first.port..=self.last_port().unwrap_or(u16::MAX);

        for (key, default) in listeners.iter().copied().filter(|(key, _)| !is_set(key)) {
            let wanted =
                u16::try_from(i32::from(self.broker(id).port) + i32::from(default) - i32::from(DEFAULT_PORT)).ok();
            let is_free = |port: &u16| {
                !own.contains(port) && !chosen.contains(port) && TcpListener::bind((LOOPBACK, *port)).is_ok()
            };
            let port = wanted.and_then(|wanted| (wanted..=u16::MAX).find(is_free)).unwrap_or(0);
            chosen.push(port);

            // A published port does not reach a container's loopback address, so bind all addresses there, as the
            // default listeners do.
            let is_open = Environment::of_process().is_container() && (key != "admin.listener" || is_set(TOKEN));
            text = with(&text, key, &format!("{}:{port}", if is_open { "" } else { LOOPBACK }));
        }
        text
    }

    fn check_ports(&self) -> Outcome {
        let first = self.first.port;
        let last = self
            .last_port()
            .ok_or_else(|| Failure::usage(format!("--listen: there are too few ports above {first}")))?;
        for address in self.ids().map(|id| self.broker(id)).chain(self.voters().map(|id| self.controller(id))) {
            TcpListener::bind((address.host.as_str(), address.port)).map_err(|error| {
                Failure::failed(format!("cannot listen on {address}: {error}"))
                    .hint(format!("the nodes need the ports {first} to {last}; --listen {LOOPBACK}:0 takes free ones"))
            })?;
        }
        Ok(())
    }

    /// A node's initial `server.properties`, without its log directory.
    fn properties(&self, id: u16) -> String {
        let (roles, controller) = match self.voters().contains(&id) {
            true => ("broker,controller", format!(",CONTROLLER://{}", self.controller(id))),
            false => ("broker", String::new()),
        };
        let voters = self.voters().map(|id| format!("{id}@{}", self.controller(id))).collect::<Vec<_>>().join(",");
        let (broker, replicas, in_sync) =
            (self.broker(id), self.node_count.min(3), if self.node_count >= 3 { 2 } else { 1 });
        format!(
            "node.id={id}\n\
             process.roles={roles}\n\
             listeners=PLAINTEXT://{broker}{controller}\n\
             controller.listener.names=CONTROLLER\n\
             controller.quorum.voters={voters}\n\
             default.replication.factor={replicas}\n\
             offsets.topic.replication.factor={replicas}\n\
             min.insync.replicas={in_sync}\n\
             transaction.state.log.replication.factor={replicas}\n\
             transaction.state.log.min.isr={in_sync}\n\
             group.initial.rebalance.delay.ms=0\n"
        )
    }

    fn lock(&self) -> Result<File, Failure> {
        let handle = fs::create_dir_all(&self.dir).and_then(|()| File::open(&self.dir)).map_err(at(&self.dir))?;
        match handle.try_lock() {
            Err(TryLockError::WouldBlock) => Err(at(&self.dir)("another `ringlog cluster start` runs this cluster")),
            // If the file system cannot lock directories, the nodes' own locks still protect the data.
            Ok(()) | Err(TryLockError::Error(_)) => Ok(handle),
        }
    }

    /// Gives all nodes one cluster id: that of an interrupted attempt, or a new one.
    fn format(&self) -> Outcome {
        let (mut known, mut empty) = (None, Vec::new());
        for node in self.ids().map(|id| self.node(id)) {
            let stored = identity::stored(&node.data).map_err(at(&self.dir))?;
            match stored {
                Some(identity) => known = Some(identity.cluster_id),
                None => empty.push(node),
            }
        }
        let cluster_id = known.map_or_else(identity::random_id, Ok).map_err(at(&self.dir))?;
        for NodeFiles { id, properties, .. } in empty {
            let done =
                scripts::program()?.args(["format", &format!("--cluster-id={cluster_id}")]).arg(&properties).output();
            let done = done.map_err(at(&properties))?;
            if !done.status.success() {
                let stderr = String::from_utf8_lossy(&done.stderr);
                return Err(Failure::failed(format!("node {id} cannot be formatted:\n{}", stderr.trim_end())));
            }
        }
        Ok(())
    }
}

/// Returns the properties file `text` with `key` set to `value` on its last line.
pub(super) fn with(text: &str, key: &str, value: &str) -> String {
    // A multi-line entry stays, and the new line overrides it.
    let is_old =
        |line: &str| line.split_once('=').is_some_and(|(old, _)| old.trim_end() == key) && !line.ends_with('\\');
    let value = value.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r");
    let kept: String = text.lines().filter(|line| !is_old(line)).flat_map(|line| [line, "\n"]).collect();
    format!("{kept}{key}={value}\n")
}

/// Replaces a file atomically and durably.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    fs::create_dir_all(path.with_file_name(""))?;
    // A file that contains passwords is readable only by its owner.
    identity::replace_with_mode(path, text.as_bytes(), if text.contains("password") { 0o600 } else { 0o666 })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(node_count: u16, port: u16) -> Layout {
        Layout { dir: "/c".into(), node_count, first: Address::new("::1", port) }
    }

    #[test]
    fn files_by_the_size_of_the_cluster() {
        for (count, id, lines) in [
            (1, 1, "voters=1@127.0.0.1:101\ndefault.replication.factor=1\n"),
            (2, 1, "offsets.topic.replication.factor=2\nmin.insync.replicas=1\n"),
            (3, 2, "roles=broker,controller\nlisteners=PLAINTEXT://[::1]:101,CONTROLLER://127.0.0.1:104\n"),
            (1, 1, "transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n"),
            (3, 2, "min.insync.replicas=2\n"),
            (7, 6, "roles=broker\nlisteners=PLAINTEXT://[::1]:105\n"),
            (7, 6, ",5@127.0.0.1:111\ndefault.replication.factor=3\n"),
        ] {
            assert!(layout(count, 100).properties(id).contains(lines), "node {id} of {count}: {lines}");
        }
        assert_eq!([65_530, 65_531].map(|port| layout(3, port).last_port()), [Some(65_535), None]);
    }

    #[test]
    fn an_override_takes_the_place_of_its_line() {
        assert_eq!(with("# mine\na = 1\nab=2", "a", "x\\y\nz"), "# mine\nab=2\na=x\\\\y\\nz\n");
        assert!(["a", "=1", "a b=1", "node.id=7"].iter().all(|text| property(text).is_err()));
    }
}
