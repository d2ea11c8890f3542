//! How data folders without a cluster come to one at a start: the node asks the controllers that its file names, or waits until the
//! operator has formatted. It never draws an id by itself, because nodes that cannot reach each other would each draw their own.

use crate::config::Config;
use crate::data_dir::NOT_BY_FIRST;
use crate::identity::{self, IdentityError};
use crate::metadata_log::released;
use broker::settings::ClusterSettings;
use protocol::client::{Answer, InFlight, Incoming};
use protocol::messages::DescribeClusterRequest;
use std::io::Write;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::path::Path;
use std::time::Duration;
use std::{fs, io, thread};

/// In the first data folder of a node of a cluster: the version of its layout and, if it came by asking, [`ASKED`].
pub const MEMBER: &str = ".ringlog/member";
const VERSION: &str = "version=1";
const ASKED: &str = "joined=true";
/// What Kafka's container image formats with where `CLUSTER_ID` is not set.
const IMAGES_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
const PATIENCE: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(200);

/// What a data folder has been so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Past {
    /// Empty, formatted, or Kafka's.
    Unused,
    /// A node has served it alone.
    Alone,
    /// That of a node of a cluster.
    Member,
    /// The same, and it took the cluster's id from the controllers.
    Joined,
    /// The same, in a layout that this version does not know.
    Newer,
}

impl Past {
    /// That of the first data folder.
    pub fn of(data: &Path) -> Past {
        match fs::read_to_string(data.join(MEMBER)) {
            Ok(text) if text.lines().next() != Some(VERSION) => Past::Newer,
            Ok(text) if text.contains(ASKED) => Past::Joined,
            _ if data.join(MEMBER).exists() => Past::Member,
            _ if data.join(released::HOME).exists() => Past::Alone,
            _ => Past::Unused,
        }
    }

    /// Writes down that the folder is a member's, unless it is already.
    pub fn mark(self, data: &Path) -> io::Result<()> {
        let path = data.join(MEMBER);
        if path.exists() {
            return Ok(());
        }
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::File::create(data.join(NOT_BY_FIRST))?;
        identity::replace(&path, format!("{VERSION}\n{}\n", if self == Past::Joined { ASKED } else { "" }).as_bytes())?;
        fs::File::open(data)?.sync_all()
    }
}

/// Returns once the data folders have a cluster's id, or `config` has one for them. No folder is locked meanwhile.
pub fn wait_for_cluster(config: &mut Config, file: Option<&Path>) -> Result<Past, IdentityError> {
    let Some(cluster) = &mut config.cluster else { return Ok(Past::Alone) };
    let mut is_told = false;
    while identity::stored(&config.data_dirs[0])?.is_none() {
        if let Some(id) = ask_controllers(cluster) {
            cluster.auto_join |= !config.statics.contains_key("controller.quorum.auto.join.enable");
            config.cluster_id.get_or_insert(id);
            return Ok(Past::Joined);
        }
        if file.is_none() && config.is_in_kafkas_place && !cluster.voters.is_empty() {
            config.cluster_id.get_or_insert_with(|| IMAGES_CLUSTER_ID.to_owned());
            break;
        }
        if !std::mem::replace(&mut is_told, true) {
            let own = file.filter(|_| cluster.controller.is_some());
            tracing::warn!(
                "{} belongs to no cluster yet, and no controller answers: this node waits, and joins when one does. To begin a new \
                 cluster, run this for ONE of its controllers: ringlog format {}{}",
                config.data_dirs[0].display(),
                if cluster.voters.is_empty() { "--standalone " } else { "" },
                own.unwrap_or(Path::new("FILE")).display()
            );
        }
        thread::sleep(PAUSE);
    }
    Ok(Past::Member)
}

/// The cluster's id, from the first controller that says it.
pub fn ask_controllers(cluster: &ClusterSettings) -> Option<String> {
    let named = cluster.voters.values().chain(&cluster.bootstrap_servers);
    named.filter_map(|at| (at.host.as_str(), at.port).to_socket_addrs().ok()).flatten().find_map(ask)
}

fn ask(address: SocketAddr) -> Option<String> {
    let sent = InFlight { key: DescribeClusterRequest::KEY, version: 1, correlation_id: 0 };
    let request = DescribeClusterRequest { endpoint_type: 2, ..Default::default() };
    let mut stream = TcpStream::connect_timeout(&address, PATIENCE).ok()?;
    stream.set_read_timeout(Some(PATIENCE)).ok()?;
    stream.write_all(&sent.frame("ringlog", |w| request.encode(w, sent.version)).ok()?).ok()?;
    let answer = Answer::<DescribeClusterRequest>::new(&sent, Incoming::new(1 << 20).read(&mut stream).ok()?).ok()?;
    Some(answer.read().cluster_id.to_string()).filter(|id| super::format::check_id(id).is_ok())
}
