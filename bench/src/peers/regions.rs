//! The brokers at both ends of a WAN link: Ringlog with a follower region, or two Kafka brokers with MirrorMaker 2 at
//! the far end.
//!
//! Each site has its own network namespace, so both use the standard ports. All traffic across the link is encrypted
//! with the same cipher.

use super::cluster::{kafka_node, ringlog_node};
use super::process::{Broker, Tools, confined, create_broker_dir, run_tool};
use crate::frames;
use crate::load::send_request;
use crate::measure::{Context, wait_for_leaders};
use crate::wan::{Failure, Link, PARTITIONS, Site, TOPIC};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;

/// Plaintext, for the load at the same site.
const PORT: u16 = 9092;
/// A node's listener for other sites and nodes is this far above its plaintext one.
const TLS_PORT_OFFSET: u16 = 100;

const ONE_BROKER: &str = "controller.quorum.voters=0@127.0.0.1:9093\noffsets.topic.replication.factor=1\ngroup.initial.rebalance.delay.ms=0\n";

/// On tmpfs, preallocation takes real pages. Partitions that all grow by a large step at once would stall the node.
const SMALL_SEGMENTS: &str = "log.segment.bytes=4194304\n";

const MIRROR: &str = "clusters=A,B\nA->B.enabled=true\nA->B.topics=wan\nsync.topic.acls.enabled=false\nemit.heartbeats.enabled=false\n\
    A->B.emit.checkpoints.enabled=false\nreplication.factor=1\noffset-syncs.topic.replication.factor=1\n\
    checkpoints.topic.replication.factor=1\nheartbeats.topic.replication.factor=1\noffset.storage.replication.factor=1\n\
    status.storage.replication.factor=1\nconfig.storage.replication.factor=1\n";

/// One connection per partition, the OS's socket buffers, and large fetches and batches. The target is local, so the
/// producer does not linger.
const MIRROR_TUNED: &str = "tasks.max=9\nA.consumer.receive.buffer.bytes=-1\nA.consumer.max.partition.fetch.bytes=8388608\n\
    A.consumer.fetch.max.bytes=67108864\nA.consumer.max.poll.records=20000\nB.producer.batch.size=1048576\nB.producer.linger.ms=0\n\
    B.producer.buffer.memory=134217728\nB.producer.max.request.size=8388608\n";

/// The mechanism that replicates the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replicator {
    /// A follower region, with `inter.broker.transport` and `num.replica.fetchers`, or 0 for its default.
    Region(&'static str, u8),
    /// MirrorMaker 2, tuned (true) or with its defaults.
    Mirror(bool),
}

/// The running processes. Dropping this kills them.
#[derive(Debug)]
pub struct Regions {
    /// The source broker.
    pub near: SocketAddr,
    /// The broker that has the replicated topic.
    pub far: SocketAddr,
    /// The topic's name there.
    pub copy: String,
    processes: Vec<Broker>,
}

impl Regions {
    /// Starts all processes, creates the topic, and sets up its replication.
    pub fn start(replicator: Replicator, link: &Link, context: &Context) -> Result<Regions, Failure> {
        Regions::start_with(replicator, PARTITIONS, link, context)
    }

    pub(crate) fn start_with(
        replicator: Replicator,
        partitions: usize,
        link: &Link,
        context: &Context,
    ) -> Result<Regions, Failure> {
        let tls = Tls::issue(&[&link.near, &link.far])?;
        let [near, far] = [&link.near, &link.far].map(|site| SocketAddr::new(site.ip, PORT));
        let settings = match replicator {
            Replicator::Region(transport, 0) => format!("inter.broker.transport={transport}\n{SMALL_SEGMENTS}"),
            Replicator::Region(transport, fetchers) => {
                format!("num.replica.fetchers={fetchers}\ninter.broker.transport={transport}\n{SMALL_SEGMENTS}")
            }
            // Kafka's own default, in place of the comparison's.
            Replicator::Mirror(false) => "socket.send.buffer.bytes=102400\n".to_owned(),
            Replicator::Mirror(true) => "socket.send.buffer.bytes=-1\nmessage.max.bytes=8388608\n".to_owned(),
        };
        let mut processes = Vec::new();
        for (site, address, cluster_id) in
            [(&link.near, near, "Ringlog_bench_near_00A"), (&link.far, far, "Ringlog_bench_far_000A")]
        {
            let text = format!("{ONE_BROKER}{settings}{}", tls.node);
            let program =
                if matches!(replicator, Replicator::Mirror(_)) { Program::Kafka } else { Program::Ringlog(&[]) };
            processes.push(node(context, site, (0, address, 9093), cluster_id, &text, program)?);
        }
        link.near.within(|| create_topic(&mut processes[0], partitions))?;
        link.far.within(|| Ok(processes[1].wait_for_port()?))?;
        let copy = match replicator {
            Replicator::Region(..) => {
                let file = processes[1].dir().join("source.properties");
                fs::write(&file, &tls.client)?;
                let [program, file] = [&context.tools.ringlog, &file].map(|path| path.display().to_string());
                let [near, far] = [tls_address(near), far].map(|at| at.to_string());
                let args = ["region", "add", "--from", &near, "--from-config", &file, "-b", &far];
                link.far.within(|| Ok(run_tool("ringlog region", &program, &args)?))?;
                TOPIC.to_owned()
            }
            Replicator::Mirror(is_tuned) => {
                let text = format!(
                    "{MIRROR}A.bootstrap.servers={}\nB.bootstrap.servers={far}\n{}{}",
                    tls_address(near),
                    tls.client.lines().map(|line| format!("A.{line}\n")).collect::<String>(),
                    if is_tuned { MIRROR_TUNED } else { "" }
                );
                processes.push(link.far.within(|| mirror_maker(context, &text, far))?);
                format!("A.{TOPIC}")
            }
        };
        Ok(Regions { near, far, copy, processes })
    }

    /// The total CPU seconds of all processes so far.
    pub fn cpu_s(&self) -> f64 {
        self.processes.iter().map(|process| process.usage().cpu_s).sum()
    }
}

/// One node at the near end that serves TLS and QUIC, for a client at the far end.
pub(crate) struct RemoteBroker {
    pub(crate) broker: Broker,
    /// All that the client needs to connect.
    pub(crate) client_properties: String,
    tls: Tls,
    gateway: Option<Broker>,
}

impl RemoteBroker {
    pub(crate) fn start(partitions: usize, link: &Link, context: &Context) -> Result<RemoteBroker, Failure> {
        let (tls, address) = (Tls::issue(&[&link.near])?, SocketAddr::new(link.near.ip, PORT));
        let (text, program) =
            (format!("{ONE_BROKER}{SMALL_SEGMENTS}{}", tls.node), Program::Ringlog(&["--transport", "tcp,quic"]));
        let mut broker = node(context, &link.near, (0, address, 9093), super::kafka::CLUSTER_ID, &text, program)?;
        link.near.within(|| create_topic(&mut broker, partitions))?;
        let client_properties = format!("bootstrap.servers={}\n{}", tls_address(address), tls.client);
        Ok(RemoteBroker { broker, client_properties, tls, gateway: None })
    }

    /// Starts a gateway beside the client, and points the client's properties to it.
    pub(crate) fn add_gateway(&mut self, link: &Link, context: &Context) -> Result<(), Failure> {
        let (dir, address) = (create_broker_dir(&context.dir)?, SocketAddr::from(([127, 0, 0, 1], PORT)));
        let file = dir.path().join("gateway.properties");
        fs::write(&file, &self.tls.client)?;
        let program = vec![
            context.tools.ringlog.display().to_string(),
            "gateway".to_owned(),
            format!("--listen={address}"),
            format!("--upstream=quic://{}", tls_address(self.broker.address)),
            format!("--command-config={}", file.display()),
            format!("--state-dir={}", dir.path().display()),
        ];
        self.client_properties = format!("bootstrap.servers={address}\n");
        link.far.within(|| {
            let gateway = Broker::launch(confined(program, context.cpus.all(), None), "the gateway", address, dir)?;
            Ok(self.gateway.insert(gateway).wait_for_port()?)
        })
    }
}

/// Starts three Ringlog nodes at one site, connected by `transport`.
pub fn three_nodes(transport: &str, site: &Site, context: &Context) -> Result<Vec<Broker>, Failure> {
    let text = format!(
        "controller.quorum.voters=0@127.0.0.1:9100,1@127.0.0.1:9101,2@127.0.0.1:9102\ninter.broker.transport={transport}\n{}",
        Tls::issue(&[site])?.node
    );
    let start = |id| {
        let place = (id, SocketAddr::new(site.ip, PORT + id), 9100 + id);
        node(context, site, place, super::kafka::CLUSTER_ID, &text, Program::Ringlog(&[]))
    };
    (0..3).map(start).collect()
}

/// The settings for one self-signed certificate that all nodes share.
struct Tls {
    node: String,
    client: String,
}

impl Tls {
    fn issue(sites: &[&Site]) -> Result<Tls, Failure> {
        let hosts: Vec<String> = sites.iter().map(|site| site.ip.to_string()).collect();
        let pem = transport_quic::tls::self_signed(&hosts)?.replace('\n', " ");
        let trust = format!("ssl.truststore.type=PEM\nssl.truststore.certificates={pem}\n");
        let keys = format!("ssl.keystore.type=PEM\nssl.keystore.key={pem}\nssl.keystore.certificate.chain={pem}\n");
        Ok(Tls {
            node: format!("{trust}{keys}ssl.enabled.protocols=TLSv1.3\nssl.cipher.suites=TLS_AES_128_GCM_SHA256\n"),
            client: format!("{trust}security.protocol=SSL\n"),
        })
    }
}

enum Program {
    /// With these further options.
    Ringlog(&'static [&'static str]),
    Kafka,
}

fn tls_address(plaintext: SocketAddr) -> SocketAddr {
    SocketAddr::new(plaintext.ip(), plaintext.port() + TLS_PORT_OFFSET)
}

/// Starts a combined broker and controller. `place` has its id, its address and its controller's port.
fn node(
    context: &Context,
    site: &Site,
    place: (u16, SocketAddr, u16),
    cluster_id: &str,
    more: &str,
    program: Program,
) -> Result<Broker, Failure> {
    let ((id, address, controller), dir) = (place, create_broker_dir(&context.dir)?);
    let file = dir.path().join("server.properties");
    let text = format!(
        "node.id={id}\nprocess.roles=broker,controller\nlisteners=PLAINTEXT://{address},SSL://{},CONTROLLER://127.0.0.1:{controller}\n\
         controller.listener.names=CONTROLLER\ninter.broker.listener.name=SSL\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT\nlog.dirs={}\n{more}",
        tls_address(address),
        dir.path().join("data").display()
    );
    let program = match program {
        Program::Kafka => kafka_node(&context.tools, &file, &text, cluster_id, 1)?,
        Program::Ringlog(options) => {
            let args = ringlog_node(&context.tools, &file, &text, cluster_id, 1)?;
            args.into_iter().chain(options.iter().map(ToString::to_string)).collect()
        }
    };
    site.within(|| Ok(Broker::launch(confined(program, context.cpus.all(), None), "a broker", address, dir)?))
}

fn create_topic(broker: &mut Broker, partitions: usize) -> Result<(), Failure> {
    broker.wait_for_port()?;
    frames::created(&send_request(broker.address, &frames::create_topic(TOPIC, partitions as i32, 1, &[])?)?)?;
    Ok(wait_for_leaders(broker, TOPIC, partitions as i32)?)
}

fn mirror_maker(context: &Context, text: &str, beside: SocketAddr) -> Result<Broker, Failure> {
    let (dir, Tools { kafka_libs, .. }) = (create_broker_dir(&context.dir)?, &context.tools);
    let (file, more) = (dir.path().join("mm2.properties"), kafka_libs.join("../../ecosystem/libs"));
    if !has_jar(&more, "connect-mirror") {
        return Err(format!("MirrorMaker is not in {}: run `cargo xtask install`", more.display()).into());
    }
    fs::write(&file, text)?;
    let jars = format!("{}/*:{}/*", kafka_libs.display(), more.display());
    let args = ["java", "-Xms2g", "-Xmx2g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", &jars];
    let rest = ["org.apache.kafka.connect.mirror.MirrorMaker", &file.display().to_string(), "--clusters", "B"];
    let program = args.into_iter().chain(rest).map(str::to_owned).collect();
    Ok(Broker::launch(confined(program, context.cpus.all(), None), "MirrorMaker 2", beside, dir)?)
}

fn has_jar(dir: &Path, name: &str) -> bool {
    fs::read_dir(dir).into_iter().flatten().flatten().any(|jar| jar.file_name().to_string_lossy().starts_with(name))
}
