//! Which Kafka a data folder goes back to: the folders, and what the file that Kafka will be started with says of its controllers.
//! The file is read as Kafka 4.3.1 reads it, not as we do: what is refused here (TLS, say) may be just what somebody goes back for.

use cli::properties;
use node_storage::kafka_folder::read_by_kafka;
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Where Kafka's controllers are when there is one node.
const CONTROLLER_PORT: u16 = 9093;

/// The keys that decide what is written for Kafka.
const STATICS: [&str; 5] = [
    "min.insync.replicas",
    "durability",
    "log.flush.interval.messages",
    "log.flush.interval.ms",
    "log.flush.scheduler.interval.ms",
];

/// What to hand back to whom.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Target {
    /// The folders of `log.dirs`.
    pub dirs: Vec<PathBuf>,
    /// `metadata.log.dir`, where it is set.
    pub metadata_dir: Option<PathBuf>,
    /// `node.id`, where it is set.
    pub node_id: Option<i32>,
    /// Those of [`STATICS`] that are set.
    pub statics: BTreeMap<String, String>,
    /// Who votes; `None` where no file says it.
    pub voters: Option<Voters>,
}

/// Where a Kafka of one node has its voter written down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Voters {
    /// In the file (`controller.quorum.voters`).
    InFile,
    /// In the metadata log (`controller.quorum.bootstrap.servers`): name of the listener, host and port.
    InLog(String, String, u16),
    /// It is not one node. Why a folder that a node has served alone cannot go to it.
    Others(String),
}

impl Target {
    /// What one file, or a list of data folders, comes to. An error is for people.
    pub fn of(paths: &[PathBuf]) -> Result<Target, String> {
        match paths {
            [file] if file.is_file() => {
                let bytes = std::fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
                Target::of_file(file, &bytes)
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

    fn of_file(path: &Path, bytes: &[u8]) -> Result<Target, String> {
        let entries =
            properties::parse(bytes).map_err(|error| format!("{}:{}: {error}", path.display(), error.line))?;
        let values: BTreeMap<String, String> = entries.into_iter().map(|entry| (entry.key, entry.value)).collect_map();
        let file = File(&values);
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
            STATICS.iter().filter_map(|key| Some(((*key).to_owned(), file.get(key)?.to_owned()))).collect_map();
        Ok(Target { dirs, metadata_dir, node_id, statics, voters: Some(voters) })
    }
}

/// The settings of a file.
struct File<'a>(&'a BTreeMap<String, String>);

impl<'a> File<'a> {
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

    /// Who votes, if the file is one that a Kafka of one node starts with.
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
        let missing = self.missing(node, &roles);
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
        let (name, host, port) = self.controller().unwrap_or_default();
        // A listener on all addresses has no name that brokers could use; the servers' list has one.
        let named = servers.first().and_then(|server| server.rsplit_once(':')).map(|(host, _)| host);
        let host = if is_any(host) { named.unwrap_or("localhost") } else { host };
        Ok(Voters::InLog(name.to_owned(), host.to_owned(), port))
    }

    /// Lines without which Kafka refuses to start.
    fn missing(&self, node: i32, roles: &[&str]) -> Vec<String> {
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
        let port = match self.controller() {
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
    fn controller(&self) -> Option<(&'a str, &'a str, u16)> {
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

fn is_any(host: &str) -> bool {
    matches!(host, "" | "0.0.0.0" | "[::]" | "::")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(text: &str) -> Result<Voters, String> {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let text = format!("log.dirs={}\n{text}", dir.path().display());
        Target::of_file(Path::new("f"), text.as_bytes()).map(|target| target.voters.expect("a file says it"))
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
    fn a_file_that_kafka_does_not_start_with_is_told_its_missing_lines() {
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
    fn other_controllers_are_not_ours_to_give_topics_to() {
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
