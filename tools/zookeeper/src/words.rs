//! The four-letter commands that monitors send instead of a connect request. Latencies are always reported as 0.

use crate::cluster::Mode;
use crate::connection::Connection;
use crate::layout::session_of;
use crate::server::Server;
use std::collections::BTreeSet;

/// The response to a command, after which the connection is closed.
pub(crate) fn respond(server: &Server, word: &[u8; 4], now_ms: u64) -> String {
    let Server { cluster, tree, connections, .. } = server;
    let sum = |of: fn(&Connection) -> u64| connections.values().map(of).sum::<u64>();
    let received = server.past_frames_received + sum(|connection| connection.frames_received);
    let sent = server.past_frames_sent + sum(|connection| connection.frames_sent);
    let (open, znodes, zxid) = (connections.len(), tree.count(), tree.zxid());
    let mode = match cluster.mode {
        Mode::Standalone => "standalone",
        Mode::Leader => "leader",
        Mode::Follower => "follower",
    };
    let summary = format!(
        "Latency min/avg/max: 0/0/0\nReceived: {received}\nSent: {sent}\nConnections: {open}\nOutstanding: 0\n\
         Zxid: {zxid:#x}\nMode: {mode}\nNode count: {znodes}\n"
    );
    // Monitors parse this with patterns that expect a ZooKeeper version and a build date.
    let version = format!("3.8.4-ringlog-{}, built on 01/01/1970 00:00 GMT", protocol::build::VERSION);
    let clients = || connections.values().map(client_line).collect::<String>();
    match word {
        b"ruok" => "imok".to_owned(),
        b"envi" => format!("Environment:\nzookeeper.version={version}\n"),
        b"conf" if server.conf.is_some() => server.conf.clone().unwrap_or_default(),
        _ if znodes == 0 || (server.conf.is_some() && cluster.controller.is_none()) => {
            "This ZooKeeper instance is not currently serving requests\n".to_owned()
        }
        // To a monitor "ro" means that the quorum is lost.
        b"isro" => "rw".to_owned(),
        b"srvr" => format!("Zookeeper version: {version}\n{summary}"),
        b"stat" => format!("Zookeeper version: {version}\nClients:\n{}\n{summary}", clients()),
        b"cons" => clients() + "\n",
        b"dump" => dump(server),
        b"mntr" => format!(
            "zk_version\t{version}\nzk_avg_latency\t0\nzk_max_latency\t0\nzk_min_latency\t0\n\
             zk_packets_received\t{received}\nzk_packets_sent\t{sent}\nzk_num_alive_connections\t{open}\n\
             zk_outstanding_requests\t0\nzk_server_state\t{mode}\nzk_znode_count\t{znodes}\nzk_watch_count\t{}\n\
             zk_ephemerals_count\t{}\nzk_approximate_data_size\t{}\nzk_uptime\t{now_ms}\n",
            sum(|connection| connection.watches.path_count() as u64),
            cluster.brokers.len() + usize::from(cluster.controller.is_some()),
            tree.size(),
        ),
        _ => format!("{} is not executed because it is not in the whitelist.\n", word.escape_ascii()),
    }
}

fn client_line(connection: &Connection) -> String {
    let Connection { peer, frames_received, frames_sent, .. } = connection;
    format!(" /{peer}[{}](queued=0,recved={frames_received},sent={frames_sent})\n", u8::from(connection.is_reading()))
}

/// The ephemeral znodes by session: scripts list the brokers with `echo dump | nc … | grep brokers`.
fn dump(Server { cluster, chroot, .. }: &Server) -> String {
    let nodes: BTreeSet<i32> = cluster.brokers.keys().copied().chain(cluster.controller).collect();
    let mut text =
        format!("SessionTracker dump:\nephemeral nodes dump:\nSessions with Ephemerals ({}):\n", nodes.len());
    for id in nodes {
        text += &format!("{:#x}:\n", session_of(id));
        if cluster.controller == Some(id) {
            text += &format!("\t{chroot}/controller\n");
        }
        if cluster.brokers.contains_key(&id) {
            text += &format!("\t{chroot}/brokers/ids/{id}\n");
        }
    }
    text
}
