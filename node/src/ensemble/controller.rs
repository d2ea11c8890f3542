//! Turns a ZooKeeper server's configuration into a dedicated controller's, and creates the cluster on the first start.
//!
//! ZooKeeper has no format step. Here the voter with the lowest id formats itself once every other voter has reported,
//! on its election port, that it is empty too. The others then join it like any empty node. A majority is not enough:
//! two servers that have lost their disks would create a second cluster.
//!
//! `zookeeper-server-start` starts in the background. Without `-daemon` it stays in the foreground at a terminal, or as
//! the main process of a service or container. If a single server cannot start in the background, it exits with 0, so
//! that a script for one broker goes on.

use super::announcement::{Announcement, Probe};
use super::zoo_cfg::{Server, ZooCfg};
use super::{CONTROLLER_ID_BASE, QUIET_WAIT, RETRY_PAUSE, is_wildcard};
use crate::cluster::format::FormatArgs;
use crate::cluster::join;
use crate::config::Config;
use crate::config::membership::{LISTENER, Voters, format_voters};
use crate::config::zookeeper::HEADER;
use crate::start_args::StartArgs;
use crate::zookeeper::{Plan, ZooKeeper};
use crate::{identity, listen, sys};
use clap::{Args, FromArgMatches};
use cli::client::Address;
use cli::client::text::joined;
use cli::io::Io;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, thread};

/// The controller's log directory. It is in `dataDir`, beside `myid` and anything that a real ZooKeeper has left.
const LOG_DIR: &str = "ringlog";
const SETTINGS: &str = "ringlog.properties";
/// ZooKeeper's customary client and quorum ports.
const USUAL_PORTS: (u16, u16) = (2181, 2888);
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// A controller whose client port is open.
pub(crate) struct Controller<'a> {
    cfg: &'a ZooCfg,
    data_dir: PathBuf,
    bind: SocketAddr,
    announcement: Announcement,
}

/// The arguments that start the controller, once it has been [prepared](Controller::prepare).
pub(crate) fn start_args(cfg: &ZooCfg) -> StartArgs {
    let (properties, overrides) = (Some(cfg.data_dir.join(SETTINGS)), cfg.overrides.clone());
    StartArgs { is_member: true, properties, overrides, shards: Some(1), ..StartArgs::default() }
}

impl<'a> Controller<'a> {
    /// Opens the client and election ports. From here on brokers wait for this controller.
    pub(crate) fn open(cfg: &'a ZooCfg) -> Result<Self, String> {
        let data_dir = fs::create_dir_all(&cfg.data_dir).and_then(|()| cfg.data_dir.canonicalize());
        let data_dir = data_dir.map_err(|error| format!("dataDir={}: {error}", cfg.data_dir.display()))?;
        let client = resolve(&cfg.client.host, cfg.client.port)?;

        let own = cfg.servers.iter().find(|it| it.id == cfg.myid);
        let (bind, voters): (_, Voters) = match own {
            Some(own) => {
                let voters = cfg.servers.iter().filter(|it| !it.is_observer);
                let host = if cfg.listens_on_all_ips { "" } else { &own.quorum.host };
                (
                    resolve(host, own.quorum.port)?,
                    voters.map(|it| (CONTROLLER_ID_BASE + it.id, it.quorum.clone())).collect(),
                )
            }
            None => {
                let bind = standalone_address(client, previous_address(cfg).map(|at| at.port))?;
                (bind, vec![(CONTROLLER_ID_BASE + cfg.myid, Address::new(bind.ip().to_string(), bind.port()))])
            }
        };
        let announcement = Announcement { myid: cfg.myid, voters, is_empty: false };

        let conf = format!("clientPort={}\n{announcement}", client.port());
        ZooKeeper::start_before_boot(&Plan { bind: client, chroot: Default::default() }, conf)
            .map_err(|error| error.to_string().replacen("zookeeper.listener", "clientPort", 1))?;
        if let Some(own) = own.filter(|_| cfg.servers.len() > 1) {
            let address = SocketAddr::new(bind.ip(), own.election_port);
            serve_peers(address, announcement.clone(), data_dir.join(LOG_DIR)).map_err(|error| {
                format!("server.{}: cannot listen on {address}: {error}. Is myid that of this host?", own.id)
            })?;
        }
        Ok(Controller { cfg, data_dir, bind, announcement })
    }

    /// Writes the settings, and blocks until there is a cluster to start in.
    pub(crate) fn prepare(&self) -> Result<StartArgs, String> {
        let (args, mut reported, mut config) = (start_args(self.cfg), Vec::new(), None);
        let peers = || self.cfg.servers.iter().filter(|it| it.id != self.cfg.myid && !it.is_observer);
        let (founder, start) = (self.announcement.voters[0].0 - CONTROLLER_ID_BASE, Instant::now());

        loop {
            if config.is_none()
                && let Some(advertised) = self.advertised(peers())
            {
                self.write_settings(&advertised)?;
                config = Some(Config::load(&args).map_err(|error| error.to_string())?);
            }
            if let Some(config) = &config {
                let is_running = |cluster| join::ask_controllers(cluster, &config.security.to_controllers).is_some();
                let stored = join::stored(&config.data_dirs).map_err(|error| error.to_string())?;
                if stored.is_some() || (peers().count() > 0 && config.cluster.as_ref().is_some_and(is_running)) {
                    return Ok(args);
                }
            }

            let mut obstacles: Vec<String> = peers().filter_map(|peer| self.obstacle(peer)).collect();
            if obstacles.is_empty() && founder == self.cfg.myid && config.is_some() {
                return format(&self.data_dir.join(SETTINGS)).map(|()| args);
            }
            if obstacles.is_empty() && start.elapsed() > QUIET_WAIT {
                obstacles.push(format!("server.{founder} creates it once it has reached the others"));
            }
            if !obstacles.is_empty() && obstacles != reported {
                tracing::warn!(
                    "this node waits, because a new cluster needs all its servers: {}",
                    obstacles.join("; ")
                );
                reported = obstacles;
            }
            thread::sleep(RETRY_PAUSE);
        }
    }

    fn node_id(&self) -> i32 {
        CONTROLLER_ID_BASE + self.cfg.myid
    }

    /// Why a cluster cannot be created with this peer now.
    fn obstacle(&self, peer: &Server) -> Option<String> {
        let ids = |it: &Announcement| it.voters.iter().map(|(id, _)| *id).collect::<Vec<_>>();
        let why = match Announcement::request(&election_address(peer)) {
            Probe::Silent => "does not respond",
            Probe::Foreign => "is not Ringlog",
            Probe::Controller(it) if it.myid != peer.id => "has another myid",
            Probe::Controller(it) if ids(&it) != ids(&self.announcement) => "has other server lines",
            Probe::Controller(it) if !it.is_empty => "has a cluster, but its quorum port does not respond yet",
            Probe::Controller(_) => return None,
        };
        Some(format!("server.{} at {} {why}", peer.id, election_address(peer)))
    }

    /// The address at which other nodes reach this one. If its own `server.N` line has a wildcard address, it is taken
    /// from a peer's configuration.
    fn advertised<'s>(&self, mut peers: impl Iterator<Item = &'s Server>) -> Option<Address> {
        let own = self.cfg.servers.iter().find(|it| it.id == self.cfg.myid);
        let host = own.map_or(&self.cfg.client.host, |own| &own.quorum.host);
        if !is_wildcard(host) {
            return Some(Address::new(host, self.bind.port()));
        }
        if self.announcement.voters.len() == 1 || own.is_some_and(|own| own.is_observer) {
            let name = sys::hostname().unwrap_or_default();
            let host = if listen::addresses_of(&name).is_ok() { name.as_str() } else { "127.0.0.1" };
            return Some(Address::new(host, self.bind.port()));
        }

        let named_by = |peer| match Announcement::request(&election_address(peer)) {
            Probe::Controller(it) => it.voters.into_iter().find(|(id, _)| *id == self.node_id()).map(|(_, at)| at),
            _ => None,
        };
        peers.find_map(named_by).or_else(|| previous_address(self.cfg))
    }

    fn write_settings(&self, advertised: &Address) -> Result<(), String> {
        let mut voters = self.announcement.voters.clone();
        let quorum = match voters.iter_mut().find(|(id, _)| *id == self.node_id()) {
            Some((_, own)) => {
                own.clone_from(advertised);
                format!("controller.quorum.voters={}", format_voters(&voters))
            }
            None => format!(
                "controller.quorum.bootstrap.servers={}\ncontroller.quorum.auto.join.enable=false",
                joined(voters.iter().map(|(_, at)| at), ",")
            ),
        };

        // The default HTTP ports are left to a broker on the same host.
        let text = format!(
            "{HEADER}\n\
             process.roles=controller\nnode.id={}\ncontroller.listener.names={LISTENER}\nlisteners={LISTENER}://{}\n\
             advertised.listeners={LISTENER}://{advertised}\n{quorum}\nlog.dirs={log_dir}\n\
             zookeeper.listener={}\nmetrics.listener=\nadmin.listener=\n",
            self.node_id(),
            self.bind,
            self.cfg.client,
            log_dir = self.data_dir.join(LOG_DIR).display().to_string().replace('\\', "\\\\"),
        );
        let path = self.data_dir.join(SETTINGS);

        // An unchanged file is not written, so that the controller starts on a full disk.
        if fs::read(&path).is_ok_and(|old| old == text.as_bytes()) {
            return Ok(());
        }
        identity::replace(&path, text.as_bytes()).map_err(|error| format!("cannot write {}: {error}", path.display()))
    }
}

fn resolve(host: &str, port: u16) -> Result<SocketAddr, String> {
    if is_wildcard(host) {
        Ok(listen::everywhere(port))
    } else {
        listen::resolve(host, port).map_err(|it| it.to_string())
    }
}

fn election_address(server: &Server) -> Address {
    Address::new(&server.quorum.host, server.election_port)
}

/// The address that the previous start advertised.
fn previous_address(cfg: &ZooCfg) -> Option<Address> {
    let entries = cli::client::read_file(&cfg.data_dir.join(SETTINGS)).ok()?;
    entries.iter().find(|it| it.key == "advertised.listeners")?.value.split_once("://")?.1.parse().ok()
}

/// A standalone server's file has no quorum port. It keeps the first one that it chose, which running brokers know.
fn standalone_address(client: SocketAddr, previous: Option<u16>) -> Result<SocketAddr, String> {
    if let Some(port) = previous {
        return Ok(SocketAddr::new(client.ip(), port));
    }

    let free = |port| TcpListener::bind((client.ip(), port))?.local_addr();
    let preferred = if client.port() == USUAL_PORTS.0 { USUAL_PORTS.1 } else { 0 };
    free(preferred).or_else(|_| free(0)).map_err(|error| format!("cannot listen on {}: {error}", client.ip()))
}

/// Responds to `conf` on the election port for as long as the process lives.
fn serve_peers(address: SocketAddr, mut announcement: Announcement, log_dir: PathBuf) -> io::Result<()> {
    let listener = listen::bind_once(address)?;
    listener.set_nonblocking(false)?;
    let mut respond = move || {
        let (mut stream, _) = listener.accept()?;
        stream.set_read_timeout(Some(PEER_TIMEOUT))?;
        stream.read_exact(&mut [0; 4])?;
        announcement.is_empty = matches!(identity::stored(&log_dir), Ok(None));
        stream.write_all(announcement.to_string().as_bytes())
    };

    sys::spawn_without_signals("ensemble", move || {
        loop {
            // Without file descriptors, `accept` fails at once.
            if respond().is_err() {
                thread::sleep(RETRY_PAUSE);
            }
        }
    })
}

/// `ringlog format FILE`.
fn format(settings: &Path) -> Result<(), String> {
    let command = FormatArgs::augment_args(clap::Command::new("format"));
    let matches = command.try_get_matches_from([Path::new("format"), settings]);
    let Ok(args) = matches.and_then(|matches| FormatArgs::from_arg_matches(&matches)) else {
        unreachable!("an absolute path is a valid argument");
    };
    tracing::info!("no server has any metadata: creating a new cluster");
    args.run(&mut Io { out: &mut io::sink(), err: &mut io::stderr(), watched: false, cluster: None })
        .map_err(|failure| failure.message)
}
