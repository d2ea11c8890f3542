//! The startup banner on standard output: the listeners, log directories, I/O driver, shards and durability.

use crate::config::Transports;
use crate::driver::Choice;
use crate::shards::MetadataCounts;
use crate::transports::{self, Prepared};
use client::text::{counted, joined};
use std::fmt::Write;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The contents of the banner.
pub struct Banner<'a> {
    /// Each client listener's name and bound address.
    pub listeners: &'a [(String, SocketAddr)],
    /// Where the controller listens, in a cluster.
    pub controller: Option<SocketAddr>,
    /// The address of `zookeeper.listener`.
    pub zookeeper: Option<&'a str>,
    /// The names and URLs of the metrics and console listeners.
    pub for_operators: &'a [(&'static str, String)],
    /// The transports that serve clients.
    pub transports: Transports,
    /// The addresses and certificates that the transports add.
    pub quic: &'a Prepared,
    /// The log directories.
    pub data_dirs: &'a [PathBuf],
    /// The cluster's id.
    pub cluster_id: &'a str,
    /// This node's id.
    pub node_id: i32,
    /// The I/O driver, and why it was chosen.
    pub driver: &'a Choice,
    /// The capabilities that the driver reports.
    pub driver_notes: &'a [String],
    /// Number of shards.
    pub shards: usize,
    /// The cores that the shards are pinned to, if they are.
    pub cores: Option<&'a [usize]>,
    /// The cgroup CPU quota in cores, if it is below the number of cores.
    pub quota: Option<usize>,
    /// Memory that the broker was sized for, in bytes.
    pub memory_bytes: u64,
    /// The description of the default durability.
    pub durability: &'a str,
}

impl Banner<'_> {
    /// The lines that are printed before the node serves.
    pub fn text(&self) -> String {
        self.text_with_bucket(None)
    }

    /// As [`Banner::text`], with the location of tiered storage's bucket.
    pub(crate) fn text_with_bucket(&self, bucket: Option<&str>) -> String {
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
        if let Some(location) = bucket {
            line("bucket", location.to_owned());
        }
        line("identity", format!("node {} of cluster {}", self.node_id, self.cluster_id));
        line("I/O driver", self.driver_line());
        line("shards", self.shards_line());
        line("durability", self.durability.to_owned());
        out
    }

    /// The last line, which is printed once clients can connect.
    pub fn ready(&self, counts: MetadataCounts) -> String {
        if let (Some(address), []) = (self.controller, self.listeners) {
            return format!("ready: brokers can connect to the controller at {address}");
        }
        let gateway = if self.transports.tcp { "" } else { " through `ringlog gateway`" };
        let addresses = self.listeners.iter().map(|(_, at)| transports::client_address(self.transports, *at));
        let topics = counted(counts.topics as u64, "topic");
        let partitions = counted(counts.partitions as u64, "partition");
        format!("ready: Kafka clients can connect{gateway} to {} ({topics}, {partitions})", joined(addresses, ", "))
    }

    /// The line before [`Banner::ready`], if the advertised addresses differ from the bound ones. It is separate
    /// because programs parse the last line.
    pub(crate) fn advertising(&self, advertised: &[String]) -> Option<String> {
        let (bound, advertised) = (joined(self.listeners.iter().map(|(_, at)| at), ", "), advertised.join(", "));
        (self.transports.tcp && advertised != bound)
            .then(|| format!("advertised: clients must be able to reach {advertised}"))
    }

    /// The phrases that Kafka logs once it serves. Testcontainers waits for one of them in a container's output.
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
        let pinning = match (self.cores, self.quota) {
            (Some(cores), _) => format!("pinned to core {}", joined(cores, ", ")),
            (None, Some(quota)) => format!("not pinned, with the time of {}", counted(quota as u64, "core")),
            (None, None) if self.shards < crate::machine::Machine::probe().cores.len() => {
                "fewer than cores, not pinned".to_owned()
            }
            (None, None) => "more than cores, not pinned".to_owned(),
        };
        format!("{count}, {pinning}; sized for {} MiB of memory", self.memory_bytes >> 20)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::{Kind, Rings};

    #[test]
    fn the_banner_has_one_line_per_fact() {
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
        assert_eq!(banner.text_with_bucket(Some("s3://b")), expect.replace("/data\n", "/data\n  bucket      s3://b\n"));
        // The patterns of Testcontainers for Java, Go and Python.
        let line = banner.kafka_ready_line();
        for part in ["Transitioning from RECOVERY to RUNNING", "[KafkaServer id=1] started", "Kafka Server started"] {
            assert!(line.contains(part), "{line}");
        }
        let counts = MetadataCounts { topics: 1, partitions: 2 };
        assert_eq!(banner.ready(counts), "ready: Kafka clients can connect to 127.0.0.1:9092 (1 topic, 2 partitions)");
    }
}
