//! What stands at the two ends of a line: a Ringlog and its follower region, or two Kafkas and MirrorMaker 2 at the far one. Each site is a
//! network namespace of its own, so the ports are the usual ones.

use super::cluster::{kafka_node, our_node};
use super::process::{Broker, Tools, confined, fresh_folder, run_tool};
use crate::frames;
use crate::load::ask;
use crate::measure::Context;
use crate::wan::{Failure, Line, PARTITIONS, Site, TOPIC};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

const PORT: u16 = 9092;

const ONE_BROKER: &str = "offsets.topic.replication.factor=1\ngroup.initial.rebalance.delay.ms=0\n";

const MIRROR: &str = "clusters=A,B\nA->B.enabled=true\nA->B.topics=wan\nsync.topic.acls.enabled=false\nemit.heartbeats.enabled=false\n\
    A->B.emit.checkpoints.enabled=false\nreplication.factor=1\noffset-syncs.topic.replication.factor=1\n\
    checkpoints.topic.replication.factor=1\nheartbeats.topic.replication.factor=1\noffset.storage.replication.factor=1\n\
    status.storage.replication.factor=1\nconfig.storage.replication.factor=1\n";

/// A connection for each partition, the system's buffers, large fetches and large batches. Nothing lingers: the target is near.
const MIRROR_TUNED: &str = "tasks.max=9\nA.consumer.receive.buffer.bytes=-1\nA.consumer.max.partition.fetch.bytes=8388608\n\
    A.consumer.fetch.max.bytes=67108864\nA.consumer.max.poll.records=20000\nB.producer.batch.size=1048576\nB.producer.linger.ms=0\n\
    B.producer.buffer.memory=134217728\nB.producer.max.request.size=8388608\n";

/// What copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copier {
    /// A follower region, with `inter.broker.transport` and `num.replica.fetchers`.
    Region(&'static str, u8),
    /// MirrorMaker 2, tuned or as it comes.
    Mirror(bool),
}

/// The processes, which end with this.
#[derive(Debug)]
pub struct Regions {
    /// The broker that is written to.
    pub near: SocketAddr,
    /// The one that has the copy.
    pub far: SocketAddr,
    /// The topic's name there.
    pub copy: String,
    processes: Vec<Broker>,
}

impl Regions {
    /// Starts all, makes the topic, and has it copied.
    pub fn start(copier: Copier, line: &Line, context: &Context) -> Result<Regions, Failure> {
        let [near, far] = [&line.near, &line.far].map(|site| SocketAddr::new(site.ip, PORT));
        let settings = match copier {
            Copier::Region(transport, fetchers) => format!("num.replica.fetchers={fetchers}\n{}", links(transport)?),
            // Kafka's own default, in place of the comparison's.
            Copier::Mirror(false) => "socket.send.buffer.bytes=102400\n".to_owned(),
            Copier::Mirror(true) => "socket.send.buffer.bytes=-1\nmessage.max.bytes=8388608\n".to_owned(),
        };
        let mut processes = Vec::new();
        for (site, address, cluster_id) in
            [(&line.near, near, "Ringlog_bench_near_00A"), (&line.far, far, "Ringlog_bench_far_000A")]
        {
            let text = format!("controller.quorum.voters=0@127.0.0.1:9093\n{ONE_BROKER}{settings}");
            processes.push(node(
                context,
                site,
                (0, address, 9093),
                cluster_id,
                &text,
                matches!(copier, Copier::Mirror(_)),
            )?);
        }
        line.near.within(|| make_topic(&mut processes[0]))?;
        line.far.within(|| Ok(processes[1].wait_for_port()?))?;
        let copy = match copier {
            Copier::Region(..) => {
                let (program, [near, far]) =
                    (context.tools.ringlog.display().to_string(), [near, far].map(|at| at.to_string()));
                line.far.within(|| {
                    Ok(run_tool("ringlog region", &program, &["region", "add", "--from", &near, "-b", &far])?)
                })?;
                TOPIC.to_owned()
            }
            Copier::Mirror(is_tuned) => {
                let text = format!(
                    "{MIRROR}A.bootstrap.servers={near}\nB.bootstrap.servers={far}\n{}",
                    if is_tuned { MIRROR_TUNED } else { "" }
                );
                processes.push(line.far.within(|| mirror_maker(context, &text, far))?);
                format!("A.{TOPIC}")
            }
        };
        Ok(Regions { near, far, copy, processes })
    }

    /// What all of them have used so far.
    pub fn cpu_s(&self) -> f64 {
        self.processes.iter().map(|process| process.usage().cpu_s).sum()
    }
}

/// Three nodes of ours at one site, linked by `transport`.
pub fn three_nodes(transport: &str, site: &Site, context: &Context) -> Result<Vec<Broker>, Failure> {
    let text =
        format!("controller.quorum.voters=0@127.0.0.1:9100,1@127.0.0.1:9101,2@127.0.0.1:9102\n{}", links(transport)?);
    let start = |id| {
        node(
            context,
            site,
            (id, SocketAddr::new(site.ip, PORT + id), 9100 + id),
            super::kafka::CLUSTER_ID,
            &text,
            false,
        )
    };
    (0..3).map(start).collect()
}

/// The lines that choose a transport, with one certificate for all who get them.
fn links(transport: &str) -> Result<String, Failure> {
    let pem = transport_quic::tls::self_signed(&["localhost".to_owned()])?.replace('\n', " ");
    let keys = ["keystore.key", "keystore.certificate.chain", "truststore.certificates"]
        .map(|key| format!("ssl.{key}={pem}\n"));
    Ok(format!("inter.broker.transport={transport}\n{}", keys.concat()))
}

fn cpus(context: &Context) -> String {
    format!("{},{}", context.broker_cpu, context.load_cpu)
}

/// Starts a broker and controller, by its id, its address and its controller's port.
fn node(
    context: &Context,
    site: &Site,
    place: (u16, SocketAddr, u16),
    cluster_id: &str,
    more: &str,
    is_kafka: bool,
) -> Result<Broker, Failure> {
    let ((id, address, controller), folder) = (place, fresh_folder(&context.dir)?);
    let file = folder.path().join("server.properties");
    let text = format!(
        "node.id={id}\nprocess.roles=broker,controller\nlisteners=PLAINTEXT://{address},CONTROLLER://127.0.0.1:{controller}\n\
         controller.listener.names=CONTROLLER\nlog.dirs={}\n{more}",
        folder.path().join("data").display()
    );
    let program = if is_kafka {
        kafka_node(&context.tools, &file, &text, cluster_id)?
    } else {
        our_node(&context.tools, &file, &text, cluster_id)?
    };
    site.within(|| Ok(Broker::launch(confined(program, cpus(context), None), "a broker", address, folder)?))
}

fn make_topic(broker: &mut Broker) -> Result<(), Failure> {
    broker.wait_for_port()?;
    frames::created(&ask(broker.address, &frames::create_topic(TOPIC, PARTITIONS as i32, 1, &[])?)?)?;
    let began = Instant::now();
    while frames::leaders(&ask(broker.address, &frames::metadata(TOPIC)?)?)? < PARTITIONS
        && began.elapsed().as_secs() < 60
    {
        std::thread::sleep(Duration::from_millis(100));
    }
    // Kafka's metadata name a leader a moment before it serves.
    std::thread::sleep(Duration::from_secs(1));
    Ok(())
}

fn mirror_maker(context: &Context, text: &str, beside: SocketAddr) -> Result<Broker, Failure> {
    let (folder, Tools { kafka_libs, .. }) = (fresh_folder(&context.dir)?, &context.tools);
    let (file, more) = (folder.path().join("mm2.properties"), kafka_libs.join("../../ecosystem/libs"));
    if !has_jar(&more, "connect-mirror") {
        return Err(format!("MirrorMaker is not in {}: run `cargo xtask install`", more.display()).into());
    }
    fs::write(&file, text)?;
    let jars = format!("{}/*:{}/*", kafka_libs.display(), more.display());
    let words = ["java", "-Xms2g", "-Xmx2g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", &jars];
    let rest = ["org.apache.kafka.connect.mirror.MirrorMaker", &file.display().to_string(), "--clusters", "B"];
    let program = words.into_iter().chain(rest).map(str::to_owned).collect();
    Ok(Broker::launch(confined(program, cpus(context), None), "MirrorMaker 2", beside, folder)?)
}

fn has_jar(folder: &Path, name: &str) -> bool {
    fs::read_dir(folder).into_iter().flatten().flatten().any(|jar| jar.file_name().to_string_lossy().starts_with(name))
}
