//! How data folders without a cluster come to one at a start: the node asks the controllers that its file names, or waits until the
//! operator has formatted. It never draws an id by itself, because nodes that cannot reach each other would each draw their own.

use crate::args::StartArgs;
use crate::config::Config;
use crate::data_dir::NOT_BY_FIRST;
use crate::identity::{self, Identity, IdentityError};
use crate::metadata_log::released;
use broker::metadata::features::{self, KRAFT_VERSION};
use broker::settings::ClusterSettings;
use protocol::ErrorCode;
use protocol::client::{Answer, Api, InFlight, Incoming};
use protocol::messages::{ApiVersionsRequest, DescribeClusterRequest};
use security::client::{Protection, Stream};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::time::Duration;
use std::{fmt, fs, io, thread};

/// In the first data folder of a node of a cluster: the version of its layout and, for [`Past::Joined`], [`JOINED`].
pub const MEMBER: &str = ".ringlog/member";
const VERSION: &str = "version=1";
const JOINED: &str = "joined=true";
/// What Kafka's container image formats with where `CLUSTER_ID` is not set.
const IMAGES_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
const PATIENCE: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(200);

/// What a data folder has been so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Past {
    /// Empty, formatted, or Kafka's.
    Unused,
    /// It has a private metadata log: its node has had no controller listener.
    Alone,
    /// That of a node of a cluster.
    Member,
    /// The same, and it came empty to a cluster whose log names the voters.
    Joined,
    /// The same, in a layout that this version does not know.
    Newer,
}

impl Past {
    /// That of the data folder with the metadata, wherever it stands in `log.dirs`.
    pub fn of(dirs: &[PathBuf]) -> Past {
        dirs.iter().map(|dir| Past::of_folder(dir)).find(|past| *past != Past::Unused).unwrap_or(Past::Unused)
    }

    fn of_folder(data: &Path) -> Past {
        match fs::read(data.join(MEMBER)) {
            Ok(bytes) => Past::of_member_file(&bytes),
            _ if data.join(MEMBER).exists() => Past::Member,
            _ if data.join(released::HOME).exists() => Past::Alone,
            _ => Past::Unused,
        }
    }

    /// The file has no checksum. But version 1 has only two texts, of different lengths, so a corrupt one is still recognized.
    fn of_member_file(bytes: &[u8]) -> Past {
        let text = String::from_utf8_lossy(bytes);
        let version = text.lines().next().and_then(|line| line.strip_prefix("version=")?.parse::<u32>().ok());
        let has_known_length = [Past::Member, Past::Joined].iter().any(|past| past.text().len() == bytes.len());
        if version > Some(1) || (version != Some(1) && !has_known_length) {
            Past::Newer
        } else if text.contains(JOINED) || bytes.len() == Past::Joined.text().len() {
            Past::Joined
        } else {
            Past::Member
        }
    }

    pub(crate) fn text(self) -> String {
        format!("{VERSION}\n{}\n", if self == Past::Joined { JOINED } else { "" })
    }

    /// Writes down that the folder is a member's, unless it is already. A corrupt file is rewritten.
    pub fn mark(self, data: &Path) -> io::Result<()> {
        let path = data.join(MEMBER);
        if path.exists() {
            let Ok(stored) = fs::read(&path) else { return Ok(()) };
            let past = Past::of_member_file(&stored);
            if past == Past::Newer || stored.trim_ascii_end() == past.text().trim_end().as_bytes() {
                return Ok(());
            }
            tracing::warn!("{} is corrupt, and is rewritten", path.display());
            return identity::replace(&path, past.text().as_bytes());
        }
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::File::create(data.join(NOT_BY_FIRST))?;
        identity::replace(&path, self.text().as_bytes())?;
        fs::File::open(data)?.sync_all()
    }
}

/// Whether the node starts from a private metadata log: it has one, or `--controller` is all that it knows of a quorum.
pub(crate) fn is_first_node(config: &Config, args: &StartArgs) -> bool {
    let knows_only_itself = args.controller.is_some()
        && args.join.is_none()
        && config.statics.get("controller.quorum.bootstrap.servers") == args.controller.as_ref();
    match Past::of(&config.data_dirs) {
        Past::Alone => true,
        Past::Unused => knows_only_itself,
        Past::Member | Past::Joined | Past::Newer => false,
    }
}

/// A first node becomes the only voter. Beside a running quorum it would be a second leader, perhaps under the same cluster id.
pub(crate) fn check_no_quorum(config: &Config) -> Result<(), String> {
    match config.cluster.as_ref().and_then(|cluster| ask_controllers(cluster, &config.security.to_controllers)) {
        None => Ok(()),
        Some((id, _)) => Err(format!(
            "a configured controller already runs, in cluster {id}. To join it, use an empty log directory. If it is a new node that \
             is to join this one, start this one first"
        )),
    }
}

/// Returns once the data folders have a cluster's id, or `config` has one for them. No folder is locked meanwhile.
pub fn wait_for_cluster(config: &mut Config, file: Option<&Path>) -> Result<Past, IdentityError> {
    let Some(cluster) = &mut config.cluster else { return Ok(Past::Alone) };

    // The other folders know the cluster, but not how this node has voted.
    let has_lost_metadata = Past::of(&config.data_dirs) == Past::Unused
        && stored(&config.data_dirs[..1])?.is_none()
        && config.data_dirs[1..].iter().any(|dir| matches!(identity::stored(dir), Ok(Some(_))));
    // Kafka's images format by themselves. Beside a mounted file, `CLUSTER_ID` asks for that.
    let is_as_in_images = if file.is_some() { config.cluster_id.is_some() } else { config.is_in_kafkas_place };
    cluster.founds_unanimously = is_as_in_images && !cluster.voters.is_empty() && !has_lost_metadata;
    let mut is_told = false;
    while has_lost_metadata || stored(&config.data_dirs)?.is_none() {
        if let Some((id, past)) = ask_controllers(cluster, &config.security.to_controllers) {
            cluster.voters_are_in_log = past == Past::Joined;
            cluster.auto_join |=
                past == Past::Joined && !config.statics.contains_key("controller.quorum.auto.join.enable");
            config.cluster_id.get_or_insert(id);
            return Ok(past);
        }
        if cluster.founds_unanimously {
            tracing::info!(
                "{} is empty: a new cluster begins once all voters run, if all are empty",
                config.data_dirs[0].display()
            );
            config.cluster_id.get_or_insert_with(|| IMAGES_CLUSTER_ID.to_owned());
            break;
        }
        if has_lost_metadata && !std::mem::replace(&mut is_told, true) {
            tracing::warn!(
                "{} has no metadata log, and no controller responds: this node waits to copy theirs. Is its disk mounted?",
                config.data_dirs[0].display()
            );
        } else if !std::mem::replace(&mut is_told, true) {
            let own = file.filter(|_| cluster.controller.is_some());
            tracing::warn!(
                "{} belongs to no cluster yet, and no controller responds: this node waits, and joins when one does. \
                 If most controllers have lost their disks, see `ringlog cluster recover --help`, and do not format. \
                 To create a new cluster, which has no topics, run this for ONE of its controllers: ringlog format \
                 {}{}",
                config.data_dirs[0].display(),
                if cluster.voters.is_empty() { "--standalone " } else { "" },
                own.unwrap_or(Path::new("FILE")).display()
            );
        }
        thread::sleep(PAUSE);
    }
    Ok(Past::Member)
}

/// Refuses a first start in a cluster that has feature levels which this version lacks, before the log directories are changed.
///
/// The controllers' levels count, since the local metadata log may predate a downgrade. A node whose file names no other controller
/// has only that log. If neither says anything, the levels are checked once the node has joined.
pub(crate) fn check_levels(config: &Config) -> Result<(), String> {
    let Some(cluster) = config.cluster.as_ref().filter(|_| Past::of(&config.data_dirs) == Past::Unused) else {
        return Ok(());
    };

    let responses = addresses(cluster)
        .filter_map(|(host, address)| api_versions(&mut connect(address, host, &config.security.to_controllers)?));
    if let Some(newest) = responses.max_by_key(|versions| versions.read().finalized_features_epoch) {
        let finalized = newest.read().finalized_features;
        return features::check(
            finalized.iter().map(|it| (&*it.name, it.max_version_level)).filter(|(_, level)| *level > 0),
        );
    }

    let is_only_voter = cluster.controller.is_some() && cluster.voters.len().max(cluster.bootstrap_servers.len()) == 1;
    let image = is_only_voter.then(|| crate::stopped::metadata_of_member(&config.data_dirs[0])).flatten();
    image.map_or(Ok(()), |image| features::check(image.levels()))
}

/// The identity that any of the folders has.
pub fn stored(dirs: &[PathBuf]) -> Result<Option<Identity>, IdentityError> {
    dirs.iter()
        .find_map(|dir| identity::stored(dir).ok().flatten())
        .map_or_else(|| identity::stored(&dirs[0]), |found| Ok(Some(found)))
}

/// The cluster's id, if a controller says it, and what a folder is that joins now.
pub fn ask_controllers(cluster: &ClusterSettings, protection: &Protection) -> Option<(String, Past)> {
    addresses(cluster)
        .filter_map(|(host, address)| ask(address, host, protection))
        .max_by_key(|(_, past)| *past == Past::Joined)
}

/// Every address of the controllers that the file names, with its host; blocks.
fn addresses(cluster: &ClusterSettings) -> impl Iterator<Item = (&str, SocketAddr)> {
    cluster.voters.values().chain(&cluster.bootstrap_servers).flat_map(|at| {
        let resolved = (at.host.as_str(), at.port).to_socket_addrs().into_iter().flatten();
        resolved.map(move |address| (at.host.as_str(), address))
    })
}

fn warn_once(address: SocketAddr, why: &dyn fmt::Display) {
    static TOLD: Once = Once::new();
    TOLD.call_once(|| tracing::warn!("cannot query the controller at {address}: {why}"));
}

fn connect(address: SocketAddr, host: &str, protection: &Protection) -> Option<Stream> {
    let socket = TcpStream::connect_timeout(&address, PATIENCE).ok()?;
    socket.set_read_timeout(Some(PATIENCE)).ok()?;
    protection.open(socket, host).inspect_err(|error| warn_once(address, error)).ok()
}

fn api_versions(stream: &mut Stream) -> Option<Answer<ApiVersionsRequest<'static>>> {
    let hello = ApiVersionsRequest {
        client_software_name: "ringlog".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
    };
    call(stream, &hello, 3)
}

fn ask(address: SocketAddr, host: &str, protection: &Protection) -> Option<(String, Past)> {
    let mut stream = connect(address, host, protection)?;
    let versions = api_versions(&mut stream)?;
    let names_voters =
        versions.read().finalized_features.iter().any(|it| it.name == KRAFT_VERSION && it.max_version_level > 0);
    let described = call(&mut stream, &DescribeClusterRequest { endpoint_type: 2, ..Default::default() }, 1)?;
    if described.read().error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        warn_once(address, &"this node is not among its super.users");
    }
    let id = described.read().cluster_id.to_string();
    super::format::check_id(&id).ok().map(|()| (id, if names_voters { Past::Joined } else { Past::Member }))
}

fn call<Q: Api>(stream: &mut Stream, request: &Q, version: i16) -> Option<Answer<Q>> {
    let sent = InFlight { key: Q::KEY, version, correlation_id: 0 };
    stream.send(sent.frame("ringlog", |w| request.encode(w, version)).ok()?).ok()?;
    Answer::new(&sent, Incoming::new(1 << 20).read(stream).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flipped_bit_in_the_member_file_is_repaired_unless_it_spells_a_newer_version() {
        for past in [Past::Member, Past::Joined] {
            let text = past.text().into_bytes();
            for (at, bit) in (0..text.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
                let mut bytes = text.clone();
                bytes[at] ^= 1 << bit;
                let is_newer = at == VERSION.len() - 1 && matches!(bytes[at], b'2'..=b'9');
                assert_eq!(Past::of_member_file(&bytes), if is_newer { Past::Newer } else { past }, "{bytes:?}");
            }
        }

        assert_eq!(Past::of_member_file(b""), Past::Newer, "it may have been either");

        let data = tempfile::tempdir().unwrap();
        Past::Joined.mark(data.path()).unwrap();
        fs::write(data.path().join(MEMBER), "wersion=1\njoined=true\n").unwrap();
        Past::Member.mark(data.path()).unwrap();
        assert_eq!(fs::read_to_string(data.path().join(MEMBER)).unwrap(), Past::Joined.text());
    }
}
