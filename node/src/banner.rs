//! What a start tells the operator, on standard output: where it serves, from what, how, and how safe an
//! acknowledgement is.

use crate::config::Transports;
use crate::driver::Choice;
use crate::shards::MetadataCounts;
use crate::transports::{self, Prepared};
use client::text::{counted, joined};
use std::fmt::Write;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Everything worth a line.
pub struct Banner<'a> {
    /// Where clients are served, by listener name.
    pub listeners: &'a [(String, SocketAddr)],
    /// Where the controller listens, in a cluster.
    pub controller: Option<SocketAddr>,
    /// Where ZooKeeper's clients are served.
    pub zookeeper: Option<&'a str>,
    /// What else listens, by name.
    pub for_operators: &'a [(&'static str, String)],
    /// Over what.
    pub transports: Transports,
    /// The addresses and certificates that the transports add.
    pub quic: &'a Prepared,
    /// Data folders.
    pub data_dirs: &'a [PathBuf],
    /// The cluster's id.
    pub cluster_id: &'a str,
    /// This node's id.
    pub node_id: i32,
    /// Driver and reason.
    pub driver: &'a Choice,
    /// What the driver says of itself.
    pub driver_notes: &'a [String],
    /// Number of shards.
    pub shards: usize,
    /// Their cores, where each has its own.
    pub cores: Option<&'a [usize]>,
    /// How many cores' time a control group allows, where that is less than there are.
    pub quota: Option<usize>,
    /// Memory that the broker was sized for, in bytes.
    pub memory_bytes: u64,
    /// When an append is acknowledged.
    pub durability: &'a str,
}

impl Banner<'_> {
    /// The lines before the last one.
    pub fn text(&self) -> String {
        let mut out = format!("ringlog {}\n", crate::version::text());
        let mut line = |name: &str, value: String| {
            let _ = writeln!(out, "  {name:<11} {value}");
        };
        for (name, address) in self.listeners.iter().filter(|_| self.transports.tcp) {
            line("address", format!("{name}://{address}"));
        }
        for address in &self.quic.addresses {
            line("address", address.clone());
        }
        if let Some(address) = self.controller {
            line("controller", address.to_string());
        }
        if let Some(links) = self.quic.links_line() {
            line("links", links.to_owned());
        }
        if let Some(address) = self.zookeeper {
            line("ZooKeeper", format!("{address}, for reading only"));
        }
        self.for_operators.iter().for_each(|(name, address)| line(name, address.clone()));
        if let Some(path) = &self.quic.made {
            line("certificate", format!("signed by itself, kept in {}", path.display()));
        }
        for dir in self.data_dirs {
            line("data folder", dir.display().to_string());
        }
        line("identity", format!("node {} of cluster {}", self.node_id, self.cluster_id));
        line("I/O driver", self.driver_line());
        line("shards", self.shards_line());
        line("durability", self.durability.to_owned());
        out
    }

    /// The last line.
    pub fn ready(&self, contents: MetadataCounts) -> String {
        if let (Some(address), []) = (self.controller, self.listeners) {
            return format!("ready: brokers can connect to the controller at {address}");
        }
        let way = if self.transports.tcp { "" } else { " through `ringlog gateway`" };
        let addresses = self.listeners.iter().map(|(_, at)| transports::client_address(self.transports, *at));
        let topics = counted(contents.topics as u64, "topic");
        let partitions = counted(contents.partitions as u64, "partition");
        format!("ready: Kafka clients can connect{way} to {} ({topics}, {partitions})", joined(addresses, ", "))
    }

    /// The line before it, if clients are told other addresses than those that are bound. Programs parse the last line.
    pub(crate) fn advertising(&self, advertised: &[String]) -> Option<String> {
        let (bound, advertised) = (joined(self.listeners.iter().map(|(_, at)| at), ", "), advertised.join(", "));
        (self.transports.tcp && advertised != bound)
            .then(|| format!("advertised: clients must be able to reach {advertised}"))
    }

    /// What Kafka logs once it serves, for those who wait for it: Testcontainers looks for one of these in a container's output.
    pub fn kafka_ready_line(&self) -> String {
        format!(
            "in Kafka's words: Transitioning from RECOVERY to RUNNING, [KafkaServer id={}] started, Kafka Server started",
            self.node_id
        )
    }

    fn driver_line(&self) -> String {
        let name = self.driver.kind.name();
        let notes =
            if self.driver_notes.is_empty() { String::new() } else { format!("; {}", self.driver_notes.join(", ")) };
        format!("{name} ({}){notes}", self.driver.why)
    }

    fn shards_line(&self) -> String {
        let count = counted(self.shards as u64, "shard");
        let place = match (self.cores, self.quota) {
            (Some(cores), _) => format!("pinned to core {}", joined(cores, ", ")),
            (None, Some(quota)) => format!("not pinned, with the time of {}", counted(quota as u64, "core")),
            (None, None) if self.shards < crate::machine::Machine::probe().cores.len() => {
                "fewer than cores, not pinned".to_owned()
            }
            (None, None) => "more than cores, not pinned".to_owned(),
        };
        format!("{count}, {place}; sized for {} MiB of memory", self.memory_bytes >> 20)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::{Kind, Rings};

    #[test]
    fn lines() {
        let driver =
            Choice { kind: Kind::Posix, why: "asked for with --io".into(), warning: None, rings: Rings::default() };
        let banner = Banner {
            controller: None,
            for_operators: &[],
            zookeeper: None,
            listeners: &[("PLAINTEXT".into(), ([127, 0, 0, 1], 9092).into())],
            transports: Transports { tcp: true, quic: false },
            quic: &Prepared::default(),
            data_dirs: &["/data".into()],
            cluster_id: "c",
            node_id: 1,
            driver: &driver,
            driver_notes: &["epoll".into()],
            shards: 2,
            cores: Some(&[0, 1]),
            quota: None,
            memory_bytes: 2 << 30,
            durability: "fsync",
        };
        let expect = format!(
            "ringlog {}
  address     PLAINTEXT://127.0.0.1:9092
  data folder /data
  identity    node 1 of cluster c
  I/O driver  posix (asked for with --io); epoll
  shards      2 shards, pinned to core 0, 1; sized for 2048 MiB of memory
  durability  fsync
",
            crate::version::text()
        );
        assert_eq!(banner.text(), expect);
        // The patterns of Testcontainers for Java, Go and Python.
        let said = banner.kafka_ready_line();
        for part in ["Transitioning from RECOVERY to RUNNING", "[KafkaServer id=1] started", "Kafka Server started"] {
            assert!(said.contains(part), "{said}");
        }
        let contents = MetadataCounts { topics: 1, partitions: 2 };
        assert_eq!(
            banner.ready(contents),
            "ready: Kafka clients can connect to 127.0.0.1:9092 (1 topic, 2 partitions)"
        );
    }
}
