//! The target of a hand-back: the log directories, and the controller quorum in the `server.properties` that Kafka will
//! start with.
//!
//! The file is read by the rules of Kafka 4.3.1, not Ringlog's: a setting that Ringlog refuses may be the very reason
//! for going back.

use cli::properties;
use node_storage::kafka_folder::read_by_kafka;
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The default controller port of a single-node Kafka.
const CONTROLLER_PORT: u16 = 9093;

/// The static settings that affect what is written for Kafka.
const STATIC_KEYS: [&str; 5] = [
    "min.insync.replicas",
    "durability",
    "log.flush.interval.messages",
    "log.flush.interval.ms",
    "log.flush.scheduler.interval.ms",
];

/// The log directories to hand back, and the settings of the Kafka that gets them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Target {
    /// The directories of `log.dirs`.
    pub dirs: Vec<PathBuf>,
    /// `metadata.log.dir`, where it is set.
    pub metadata_dir: Option<PathBuf>,
    /// `node.id`, where it is set.
    pub node_id: Option<i32>,
    /// The values of those [`STATIC_KEYS`] that are set.
    pub statics: BTreeMap<String, String>,
    /// The voters; `None` without a `server.properties`.
    pub voters: Option<Voters>,
}

/// Where a single-node Kafka records its voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Voters {
    /// In the file (`controller.quorum.voters`).
    InFile,
    /// In the metadata log (`controller.quorum.bootstrap.servers`), with the listener name, host and port.
    InLog(String, String, u16),
    /// The file is not that of a single-node cluster. The text says why directories that Ringlog served as one cannot
    /// go to it.
    Others(String),
}

impl Target {
    /// Reads the target from one `server.properties` or a list of log directories. An error is a message for the
    /// operator.
    pub fn of(paths: &[PathBuf]) -> Result<Target, String> {
        match paths {
            [file] if file.is_file() => {
                let bytes = std::fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
                Target::from_file(file, &bytes)
            }
            dirs => match dirs.iter().find(|dir| !dir.is_dir()) {
                Some(file) if file.exists() => {
                    Err(format!("{} is a file: name it alone, or log directories without a file", file.display()))
                }
                Some(missing) => Err(format!("{} does not exist", missing.display())),
                None => Ok(Target { dirs: dirs.to_vec(), ..Target::default() }),
            },
        }
    }

    fn from_file(path: &Path, bytes: &[u8]) -> Result<Target, String> {
        let entries =
            properties::parse(bytes).map_err(|error| format!("{}:{}: {error}", path.display(), error.line))?;
        let values: BTreeMap<String, String> = entries.into_iter().map(|entry| (entry.key, entry.value)).collect_map();
        let file = Properties(&values);
        let of_controller =
            || file.list("metadata.log.dir").filter(|_| file.get("process.roles") == Some("controller"));
        let dirs: Vec<PathBuf> = file
            .list("log.dirs")
            .or_else(|| file.list("log.dir"))
            .or_else(of_controller)
            .into_iter()
            .flatten()
            .map(read_by_kafka)
            .collect();
        if dirs.is_empty() {
            return Err(format!(
                "{} names no log.dirs: Kafka would look in /tmp/kafka-logs. Add log.dirs with the directory that \
                 Ringlog served, and hand back again",
                path.display()
            ));
        }
        if let Some(missing) = dirs.iter().find(|dir| !dir.is_dir()) {
            let (path, missing) = (path.display(), missing.display());
            return Err(format!("{path}: log.dirs points to {missing}, which is not a directory"));
        }
        let node_id = file.node_id();
        let voters = file.voters(node_id.unwrap_or(1)).map_err(|why| format!("{}: {why}", path.display()))?;
        let metadata_dir = file.get("metadata.log.dir").map(PathBuf::from);
        let statics =
            STATIC_KEYS.iter().filter_map(|key| Some(((*key).to_owned(), file.get(key)?.to_owned()))).collect_map();
        Ok(Target { dirs, metadata_dir, node_id, statics, voters: Some(voters) })
    }
}

/// The settings of a `server.properties`.
struct Properties<'a>(&'a BTreeMap<String, String>);

impl<'a> Properties<'a> {
    fn get(&self, key: &str) -> Option<&'a str> {
        self.0.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    fn list(&self, key: &str) -> Option<Vec<&'a str>> {
        self.get(key).map(|value| value.split(',').map(str::trim).filter(|word| !word.is_empty()).collect())
    }

    fn node_id(&self) -> Option<i32> {
        let named = |key| self.get(key)?.parse().ok().filter(|id| *id >= 0);
        named("node.id").or_else(|| named("broker.id"))
    }

    /// The voters. It fails for a single-node file with which Kafka would not start.
    fn voters(&self, node: i32) -> Result<Voters, String> {
        let roles = self.list("process.roles").unwrap_or_default();
        if roles == ["controller"] {
            return Ok(Voters::Others(
                "process.roles=controller serves no partitions. Set process.roles=broker,controller".to_owned(),
            ));
        } else if roles == ["broker"] {
            return Ok(Voters::Others(
                "process.roles=broker has its controllers elsewhere, and they decide which topics there are: topics \
                 created here since would be treated as stray. Start the directory as a single-node cluster \
                 (process.roles=broker,controller), and copy its topics into the cluster, with MirrorMaker for \
                 example"
                    .to_owned(),
            ));
        }
        let voters = self.list("controller.quorum.voters").unwrap_or_default();
        let servers = self.list("controller.quorum.bootstrap.servers").unwrap_or_default();
        let me = node.to_string();
        let others = voters.iter().filter(|voter| voter.split('@').next() != Some(me.as_str())).count();
        if others > 0 || voters.len() > 1 || servers.len() > 1 {
            let key =
                if voters.is_empty() { "controller.quorum.bootstrap.servers" } else { "controller.quorum.voters" };
            return Ok(Voters::Others(format!(
                "{key} names other controllers, and they decide which topics there are: topics created here since \
                 would be treated as stray. Name this node alone, hand back again, and copy its topics into the cluster, \
                 with MirrorMaker for example"
            )));
        }
        let missing = self.missing_lines(node, &roles);
        if !missing.is_empty() {
            let why = if self.get("zookeeper.connect").is_some() && roles.is_empty() {
                "Kafka 4 has no ZooKeeper, and does not start with this file"
            } else {
                "Kafka 4 does not start with this file"
            };
            return Err(format!("{why}. Add these lines, and hand back again:\n{}", missing.join("\n")));
        }
        if !voters.is_empty() {
            return Ok(Voters::InFile);
        }
        let (name, host, port) = self.controller_listener().unwrap_or_default();
        // A wildcard listener has no host that brokers could connect to, but the bootstrap servers name one.
        let named = servers.first().and_then(|server| server.rsplit_once(':')).map(|(host, _)| host);
        let host = if is_wildcard(host) { named.unwrap_or("localhost") } else { host };
        Ok(Voters::InLog(name.to_owned(), host.to_owned(), port))
    }

    /// The lines that the file lacks and without which Kafka refuses to start.
    fn missing_lines(&self, node: i32, roles: &[&str]) -> Vec<String> {
        let mut lines = Vec::new();
        if self.node_id().is_none() {
            lines.push(format!("node.id={node}"));
        }
        if !(roles.contains(&"broker") && roles.contains(&"controller")) {
            lines.push("process.roles=broker,controller".to_owned());
        }
        let name = self.list("controller.listener.names").and_then(|names| names.first().copied());
        if name.is_none() {
            lines.push("controller.listener.names=CONTROLLER".to_owned());
        }
        let port = match self.controller_listener() {
            Some((_, _, port)) => port,
            None => {
                let (name, others) =
                    (name.unwrap_or("CONTROLLER"), self.get("listeners").unwrap_or("PLAINTEXT://:9092"));
                lines.push(format!("listeners={others},{name}://localhost:{CONTROLLER_PORT}"));
                let protocols = self.get("listener.security.protocol.map");
                if let Some(map) = protocols.filter(|map| !map.contains(&format!("{name}:"))) {
                    lines.push(format!("listener.security.protocol.map={map},{name}:PLAINTEXT"));
                }
                CONTROLLER_PORT
            }
        };
        if self.get("controller.quorum.voters").or(self.get("controller.quorum.bootstrap.servers")).is_none() {
            lines.push(format!("controller.quorum.bootstrap.servers=localhost:{port}"));
        }
        lines
    }

    /// Name, host and port of the controller's listener.
    fn controller_listener(&self) -> Option<(&'a str, &'a str, u16)> {
        let name = self.list("controller.listener.names")?.first().copied()?;
        let mut listeners = self.list("advertised.listeners").into_iter().chain(self.list("listeners")).flatten();
        let of_name = |listener: &'a str| {
            let (of, address) = listener.split_once("://")?;
            let (host, port) = address.rsplit_once(':')?;
            of.eq_ignore_ascii_case(name).then_some((name, host, port.parse().ok()?))
        };
        listeners.find_map(of_name)
    }
}

fn is_wildcard(host: &str) -> bool {
    matches!(host, "" | "0.0.0.0" | "[::]" | "::")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(text: &str) -> Result<Voters, String> {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let text = format!("log.dirs={}\n{text}", dir.path().display());
        Target::from_file(Path::new("f"), text.as_bytes())
            .map(|target| target.voters.expect("a file always gives voters"))
    }

    const STOCK: &str = "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n\
                         listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n";

    #[test]
    fn a_voter_is_in_the_file_or_in_the_log() {
        assert_eq!(voters(&format!("{STOCK}controller.quorum.voters=1@localhost:9093")), Ok(Voters::InFile));
        let in_log = Voters::InLog("CONTROLLER".into(), "here".into(), 9093);
        assert_eq!(voters(&format!("{STOCK}controller.quorum.bootstrap.servers=here:9093")), Ok(in_log));
    }

    #[test]
    fn an_incomplete_file_is_refused_with_its_missing_lines() {
        for (text, expect) in [
            (
                "process.roles=broker,controller",
                "f: Kafka 4 does not start with this file. Add these lines, and hand back again:\nnode.id=1\n\
                 controller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://:9092,CONTROLLER://localhost:9093\n\
                 controller.quorum.bootstrap.servers=localhost:9093",
            ),
            (
                "broker.id=3\nzookeeper.connect=zk:2181\nlisteners=PLAINTEXT://:9092",
                "f: Kafka 4 has no ZooKeeper, and does not start with this file. Add these lines, and hand back again:\n\
                 process.roles=broker,controller\ncontroller.listener.names=CONTROLLER\n\
                 listeners=PLAINTEXT://:9092,CONTROLLER://localhost:9093\ncontroller.quorum.bootstrap.servers=localhost:9093",
            ),
        ] {
            assert_eq!(voters(text), Err(expect.to_owned()));
        }
    }

    #[test]
    fn a_file_with_other_controllers_is_not_a_single_node_target() {
        for text in [
            &format!("{STOCK}controller.quorum.voters=1@a:9093,2@b:9093"),
            &format!("{STOCK}controller.quorum.voters=2@b:9093"),
            &format!("{STOCK}controller.quorum.bootstrap.servers=a:9093,b:9093"),
            "process.roles=broker\nnode.id=1",
        ] {
            let Ok(Voters::Others(error)) = voters(text) else { panic!("{text}") };
            assert!(error.contains("they decide which topics there are"), "{error}");
        }
    }
}
