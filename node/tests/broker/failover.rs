//! Three nodes as processes: acknowledged records survive `kill -9` of their leader, and of the whole cluster.

use crate::common::{Broker, Client, program, retry, succeeds, temp_dir};
use protocol::build::VERSION;
use rigs::node::cluster_properties;
use rigs::ports::Reservation;
use std::fs;
use std::path::PathBuf;

const TOPIC: &str = "orders";
const NODES: usize = 3;

struct Cluster {
    files: Vec<PathBuf>,
    /// By node id; `None` while the node is down.
    nodes: Vec<Option<Broker>>,
    _held: (tempfile::TempDir, Vec<Reservation>),
}

impl Cluster {
    fn start() -> Cluster {
        let directory = temp_dir();
        let ports = Vec::from_iter((0..2 * NODES).map(|_| Reservation::bind().unwrap()));
        let addresses = Vec::from_iter(ports.iter().map(Reservation::address));
        let (brokers, controllers) = addresses.split_at(NODES);

        let files = Vec::from_iter((0..NODES).map(|id| directory.path().join(format!("{id}.properties"))));
        for (id, file) in files.iter().enumerate() {
            let text = cluster_properties(id, brokers, controllers, &file.with_extension("data"));
            fs::write(file, text + "admin.listener=\nmetrics.listener=\n").unwrap();
            succeeds(program(&["kafka-storage", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c"]).arg(file));
        }

        let mut cluster = Cluster { files, nodes: (0..NODES).map(|_| None).collect(), _held: (directory, ports) };
        cluster.start_stopped_nodes();
        cluster
    }

    /// Starts them concurrently: a node is ready only once a majority runs.
    fn start_stopped_nodes(&mut self) {
        std::thread::scope(|scope| {
            for (node, file) in self.nodes.iter_mut().zip(&self.files).filter(|(node, _)| node.is_none()) {
                let mut command = program(&["start", "--shards", "1"]);
                command.arg(file);
                scope.spawn(move || *node = Some(Broker::spawn(command)));
            }
        });
    }

    fn any(&self) -> &Broker {
        self.nodes.iter().flatten().next().expect("a node runs")
    }

    /// The partition's leader and the size of its ISR, once a running node leads it.
    fn leader(&self) -> Result<(usize, usize), String> {
        let response = self.any().client().ask(9, &requests::metadata(TOPIC));
        let response = response.read();
        let partition = response.topics[0].partitions.first().ok_or("the topic is unknown")?;
        let leader = usize::try_from(partition.leader_id).ok().filter(|id| self.nodes[*id].is_some());
        Ok((leader.ok_or_else(|| format!("the leader is {}", partition.leader_id))?, partition.isr_nodes.len()))
    }

    /// A connection to the leader, once it has all replicas that run in its ISR, and has committed `end` records.
    fn await_leader(&self, end: usize) -> (usize, Client) {
        retry("a leader", || {
            let (id, isr) = self.leader()?;
            let mut client = self.nodes[id].as_ref().expect("it runs").client();
            let latest = client.list_offset(TOPIC, 0, -1);
            if (isr, latest) == (self.nodes.iter().flatten().count(), (0, end as i64)) {
                return Ok((id, client));
            }
            Err(format!("node {id} leads, with {isr} in the ISR and the latest offset {latest:?}"))
        })
    }

    fn kill(&mut self, id: usize) {
        self.nodes[id].take().expect("it runs").kill();
    }

    /// The rows of nodes in `cluster status`, each split into its cells.
    fn status_rows(&self) -> Vec<Vec<String>> {
        let (_, stdout, _) = crate::common::output(&mut program(&["cluster", "status", "-b", &self.address()]));
        let table = stdout.lines().skip_while(|line| !line.starts_with("NODE")).skip(1).take(NODES);
        table.map(|line| line.split_whitespace().map(str::to_owned).collect()).collect()
    }

    fn address(&self) -> String {
        self.any().address.to_string()
    }
}

#[test]
fn acknowledged_records_survive_the_kill_of_their_leader_and_of_all_nodes() {
    let mut cluster = Cluster::start();
    let create =
        ["topics", "create", TOPIC, "--partitions", "1", "--replication-factor", "3", "-b", &cluster.address()];
    succeeds(&mut program(&create));
    let values = Vec::from_iter((0..40).map(|offset| format!("order {offset}")));
    let value = |offset: i64| values[offset as usize].clone();

    let (first, mut client) = cluster.await_leader(0);
    client.produce_each(TOPIC, 0..20, value);
    cluster.kill(first);

    let (_, mut client) = cluster.await_leader(20);
    assert_eq!(client.fetch_all(TOPIC, 0), values[..20]);
    client.produce_each(TOPIC, 20..40, value);

    // The first leader catches up, so any of the three may lead after the next kill.
    cluster.start_stopped_nodes();
    cluster.await_leader(40);
    (0..NODES).for_each(|id| cluster.kill(id));
    cluster.start_stopped_nodes();

    cluster.await_leader(40);
    let consumed = succeeds(&mut program(&["consume", TOPIC, "--offset", "start", "--exit", "-b", &cluster.address()]));
    assert_eq!(Vec::from_iter(consumed.lines()), values);
}

#[test]
fn cluster_status_shows_the_build_of_each_node_that_responds() {
    let mut cluster = Cluster::start();
    let commit = crate::version::commit();
    let builds = |cluster: &Cluster, expected: [[&str; 2]; NODES]| {
        let rows = cluster.status_rows();
        if rows.iter().map(|row| &row[row.len() - 2..]).eq(expected) { Ok(()) } else { Err(rows) }
    };

    retry("three builds", || builds(&cluster, [[VERSION, &commit]; NODES]));
    cluster.kill(1);
    retry("two builds", || builds(&cluster, [[VERSION, &commit], ["-", "-"], [VERSION, &commit]]));
}
