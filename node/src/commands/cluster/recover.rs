//! `ringlog cluster recover`: makes a stopped controller the only voter, after a majority of the controllers has lost
//! its disks. With `--merge` it rebuilds the controller's damaged metadata log instead. The `cli` crate implements
//! `--finish`.

use crate::cluster::join::{self, Past};
use crate::cluster::lost_quorum::Survivor;
use crate::cluster::quorum_log::Merged;
use crate::config::Config;
use crate::failure::failed;
use crate::log_dirs::Places;
use crate::start_args::StartArgs;
use crate::{identity, stopped};
use broker::controller::recovery;
use broker::metadata::PartitionImage;
use clap::Args;
use cli::cluster::recovery::Consent;
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::options::{ClusterArgs, progress_mode};
use cli::progress::{Progress, counted};
use protocol::btree::CollectBTree;
use raft::{Address, Endpoints, KRAFT_VERSIONS, OffsetAndEpoch, ReplicaKey, Voter};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The options of `ringlog cluster recover`.
#[derive(Clone, Debug, Args)]
pub struct RecoverArgs {
    /// The server.properties of the surviving controller. For a node without one, give its --controller and --data-dir.
    #[arg(value_name = "server.properties", required_unless_present_any = ["controller", "finish"])]
    file: Option<PathBuf>,
    /// The node's controller listener, as at its start.
    #[arg(long, value_name = "HOST:PORT")]
    controller: Option<String>,
    /// The node's log directory, as at its start.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The node's id [default: that of the file, or with --controller that of the log directory].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    node_id: Option<i32>,
    /// The cluster's controllers, as at the node's start.
    #[arg(long, value_name = "HOST:PORT")]
    join: Option<String>,
    /// Override one property, as at the node's start; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
    /// The nodes whose disks are lost; the recovery waits for the others [default: all other voters].
    #[arg(long, value_name = "ID,…", value_delimiter = ',')]
    lost: Vec<i32>,
    /// Instead, rebuild this node's damaged metadata log, and keep the voters. Each DIR holds copies of another node's
    /// meta.properties and __cluster_metadata-0* directories, which may be damaged too.
    #[arg(long, value_name = "DIR,…", value_delimiter = ',', conflicts_with = "lost")]
    merge: Vec<PathBuf>,
    /// Once the cluster runs again, confirm its topics and settings, and resume retention.
    #[arg(long, conflicts_with_all = ["file", "controller", "data_dir", "node_id", "join", "overrides", "lost", "merge"])]
    finish: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Print the report and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation. With --finish, also give up the newer metadata of nodes that came too late.
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
}

/// What the loss means for one partition, by the survivor's metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// A surviving replica was in the ISR or an eligible leader replica. It may have fallen behind since, or the
    /// partition may have been reassigned.
    InSync,
    /// Only replicas that were out of sync are left.
    Incomplete,
    Lost,
}

impl RecoverArgs {
    pub(super) fn run(&self, io: &mut Io<'_>) -> Outcome {
        if self.finish {
            let consent = match (self.dry_run, self.yes) {
                (true, _) => Consent::DryRun,
                (_, true) => Consent::Always,
                _ => Consent::IfComplete,
            };
            return cli::cluster::recovery::finish(&self.cluster, consent, io);
        } else if self.cluster.bootstrap_server.is_some() || self.cluster.command_config.is_some() {
            return Err(Failure::usage("--bootstrap-server and --command-config need --finish")
                .hint("the recovery itself works on the files of a stopped node"));
        }

        let args = StartArgs {
            properties: self.file.clone(),
            controller: self.controller.clone(),
            data_dir: self.data_dir.clone(),
            node_id: self.node_id,
            join: self.join.clone().map(Some),
            overrides: self.overrides.clone(),
            is_member: true,
            ..StartArgs::default()
        };
        let config = Config::load(&args).map_err(failed)?;
        let cluster = config.cluster.as_ref();
        let (Some(cluster), Some(listener), Some(id)) =
            (cluster, cluster.and_then(|it| it.controller.as_ref()), config.node_id)
        else {
            let source = self.file.as_deref().map_or("the command line".into(), Path::to_string_lossy);
            return Err(failed(format!("{source} does not configure a controller"))
                .hint("run this on a surviving node that has `controller` in process.roles")
                .hint("if only brokers survive, give one that role and a controller listener first"));
        };
        if !matches!(Past::of(&config.data_dirs), Past::Member | Past::Joined) {
            return Err(failed(format!("{} holds no metadata log of a cluster", config.data_dirs[0].display()))
                .hint("run this on the controller whose disk survived"));
        }

        // The locks keep the node from starting meanwhile.
        config.data_dirs.iter().try_for_each(|dir| check_owner(dir))?;
        let places = Places::open(&config.data_dirs).map_err(failed)?;
        let home = places.usable()[0].path.clone();
        let key = own_key(&home, id)?;
        if !self.merge.is_empty() {
            return self.merge_logs(&home, id, io);
        }
        let at = &listener.advertised;
        let endpoints = Endpoints::new([(cluster.controller_listener_name.as_str(), at.host.as_str(), at.port)]);
        let voter = Voter { key, endpoints: endpoints.map_err(failed)?, kraft_versions: KRAFT_VERSIONS };

        let (data, progress) = (home.clone(), Progress::begin(progress_mode(io), "reading the metadata log"));
        let survivor = stopped::run(async move |io| Survivor::read(io, &data).await).map_err(|error| {
            failed(error)
                .within(&home)
                .hint("run this on a controller whose metadata log is intact, or rebuild this one with --merge; nothing was changed")
        })?;
        drop(progress);
        if survivor.is_recovered(key) && !survivor.needs_another_run(&self.lost) {
            // The earlier run that made this node the only voter may have been interrupted before its flush.
            if !self.dry_run {
                force(survivor, voter, Vec::new(), &home)?;
            }
            return Ok(writeln!(io.out, "Node {id} is already the only voter. Start it.")?);
        }

        let mut voters: Vec<i32> = survivor.image().quorum().voters().into_iter().map(|(id, _)| id).collect();
        if let Some(unfinished) = survivor.unfinished().filter(|_| survivor.is_only_voter(key)) {
            voters = unfinished.voters.into_iter().collect();
        } else if voters.is_empty() || (survivor.is_only_voter(key) && !survivor.may_be_restored()) {
            voters = cluster.voters.keys().copied().collect();
        }
        if voters.is_empty() && self.lost.is_empty() {
            return Err(Failure::usage("an interrupted run has replaced the old voters")
                .hint("name the lost nodes with --lost"));
        }
        let lost = self.lost_nodes(&survivor, id, &voters)?;
        report(&survivor, id, &voters, &lost, io)?;
        if self.dry_run {
            return Ok(writeln!(io.out, "Nothing was changed.")?);
        }

        // Options may name no other controller, so the voters in the metadata log are queried too.
        let mut known = cluster.clone();
        if self.controller.is_some() {
            let endpoints = survivor.image().quorum().voter_endpoints();
            known.bootstrap_servers.extend(endpoints.into_iter().map(|(host, port)| Address { host, port }));
        }
        if join::probe_controllers_with_progress(&known, &config.security.to_controllers, io).is_some() {
            return Err(failed(
                "another controller is running, so this could split the cluster in two; nothing was changed",
            )
            .hint("if a majority of the voters still has its disks, just start them; otherwise stop all nodes first"));
        }
        if !self.yes {
            confirm(io)?;
        }

        force(survivor, voter, lost, &home)?;
        Ok(writeln!(
            io.out,
            "Node {id} is now the only voter. Start it, then the other nodes: those with empty log directories replicate their \
             partitions and become voters again. Add a controller that kept its disk with kafka-metadata-quorum add-controller."
        )?)
    }

    /// Rebuilds the metadata log from the copies in `--merge`. That loses nothing and changes no voter, so it needs no
    /// confirmation.
    fn merge_logs(&self, home: &Path, id: i32, io: &mut Io<'_>) -> Outcome {
        let cluster_id = |dir: &Path| identity::stored(dir).map(|it| it.map(|it| it.cluster_id)).map_err(failed);
        for dir in &self.merge {
            if cluster_id(dir)? != cluster_id(home)? {
                return Err(failed(format!("{} has no meta.properties of this cluster", dir.display())).hint(
                    "copy that file and the __cluster_metadata-0* directories from another node's log directory",
                ));
            }
        }

        let (data, others) = (home.to_owned(), self.merge.clone());
        let progress = Progress::begin(progress_mode(io), "reading the copies of the metadata log");
        let merged = stopped::run(async move |io| Merged::read(io, &data, &others).await).map_err(|error| {
            failed(error).within(home).hint("add the copies of more nodes, brokers too; nothing was changed")
        })?;
        drop(progress);
        let Some(merged) = merged else {
            return Ok(writeln!(io.out, "The metadata log of node {id} is complete. Nothing was changed.")?);
        };
        let OffsetAndEpoch { epoch, offset } = merged.end();
        writeln!(io.out, "Together the copies have the whole metadata log, up to offset {offset} in epoch {epoch}.")?;
        if self.dry_run {
            return Ok(writeln!(io.out, "Nothing was changed.")?);
        }

        stopped::run(async move |io| merged.write(io).await)
            .map_err(|error| failed(error).within(home).hint("fix the cause, and run this command again"))?;
        Ok(writeln!(io.out, "The metadata log of node {id} is rebuilt. Start the node.")?)
    }

    /// A mistyped id would hide lost partitions, so it is refused.
    fn lost_nodes(&self, survivor: &Survivor, id: i32, voters: &[i32]) -> Result<Vec<i32>, Failure> {
        let (image, known) = (survivor.image(), survivor.recovery(id, &[]).unwrap_or_default().voters);
        if self.lost.contains(&id) {
            return Err(Failure::usage(format!("--lost names node {id}, which is the survivor")));
        }
        let has_replicas =
            |node| image.topics().flat_map(|topic| &topic.partitions).any(|it| it.replicas.contains(node));
        let is_known =
            |node| voters.contains(node) || known.contains(node) || image.broker(*node).is_some() || has_replicas(node);
        if let Some(unknown) = self.lost.iter().find(|node| !is_known(*node)) {
            return Err(Failure::usage(format!(
                "--lost names node {unknown}, which is neither a voter nor a broker of this cluster"
            )));
        }
        Ok(match survivor.unfinished() {
            _ if !self.lost.is_empty() => self.lost.clone(),
            Some(unfinished) => unfinished.lost.difference(&unfinished.refused).copied().collect(),
            None => voters.iter().copied().filter(|voter| *voter != id).collect(),
        })
    }
}

/// The identity that the node will start with. A quorum of any other voter could never elect a leader.
fn own_key(home: &Path, id: i32) -> Result<ReplicaKey, Failure> {
    let (Some(stored), Some(directory_id)) =
        (identity::stored(home).map_err(failed)?, identity::directory_id(home).map_err(failed)?)
    else {
        return Err(failed(format!("{} has no meta.properties with a directory.id", home.display())));
    };
    if stored.node_id != id {
        return Err(failed(format!("{} belongs to node {}, but node.id is {id}", home.display(), stored.node_id))
            .hint("use the server.properties or the options of the surviving node"));
    }
    Ok(ReplicaKey { id, directory_id: directory_id.parse().map_err(failed)? })
}

fn report(survivor: &Survivor, id: i32, voters: &[i32], lost: &[i32], io: &mut Io<'_>) -> Outcome {
    let (image, OffsetAndEpoch { epoch, offset }) = (survivor.image(), survivor.end());
    writeln!(
        io.out,
        "The metadata log of node {id} ends at offset {offset} in epoch {epoch}, with the voters {voters:?}."
    )?;
    let recovery = survivor.recovery(id, lost);
    let awaited = Vec::from_iter(recovery.iter().flat_map(|it| it.awaited(image, id)));
    if !awaited.is_empty() {
        writeln!(
            io.out,
            "At its start it waits for nodes {awaited:?}, and continues from the newest metadata that any node has."
        )?;
    }
    if recovery.is_some() {
        writeln!(io.out, "Later changes to topics, settings and ACLs, if only the lost nodes had them, are lost.")?;
        writeln!(
            io.out,
            "So are later reassignments. Such a partition can restart empty, with its records in a -stray directory."
        )?;
        writeln!(
            io.out,
            "Retention is suspended until you confirm the result with `ringlog cluster recover --finish`."
        )?;
    }
    writeln!(io.out, "This report comes from the metadata. Run `ringlog verify` to check the surviving logs.")?;
    if image.broker(id).is_some() {
        writeln!(
            io.out,
            "If node {id} stopped before the other nodes, its replicas also lack what was written since."
        )?;
    }
    writeln!(io.out, "Without the disks of nodes {lost:?}:")?;
    for (wanted, text) in [
        (Fate::InSync, "with a replica that was in sync then; whether it still is, is unknown"),
        (Fate::Incomplete, "that may lack their newest records"),
        (Fate::Lost, "without any replica left, which restart empty"),
    ] {
        let partitions = image.topics().flat_map(|topic| topic.partitions.iter().map(move |it| (&topic.name, it)));
        let partitions = partitions.filter(|(_, partition)| fate(partition, lost) == wanted);
        let names: Vec<String> =
            partitions.map(|(name, partition)| format!("{name}-{}", partition.partition_id)).collect();
        write!(io.out, "  {} {text}", counted(names.len() as u64, "partition"))?;
        if wanted != Fate::InSync && !names.is_empty() {
            write!(io.out, ": {}", names.join(", "))?;
        }
        writeln!(io.out)?;
    }

    let partitions = image.topics().flat_map(|topic| &topic.partitions);
    if partitions.map(|partition| fate(partition, lost)).any(|fate| fate != Fate::InSync) {
        io.notice(
            "the bucket was not checked. With a backup or tiered storage, these partitions continue from it after their unclean \
             election; `ringlog restore server.properties --dry-run` says how far a backup reaches",
        );
    }

    let partitions = image.topics().flat_map(|topic| &topic.partitions);
    let awaited = partitions.flat_map(|it| recovery::awaited(image, it, lost)).collect_set();
    if !awaited.is_empty() {
        writeln!(
            io.out,
            "Partitions stay offline until their replicas on brokers {:?} have started.",
            Vec::from_iter(awaited)
        )?;
    }
    Ok(())
}

fn fate(partition: &PartitionImage, lost: &[i32]) -> Fate {
    let survives = |id: &i32| !lost.contains(id);
    if partition.isr.iter().chain(partition.eligible_leader_replicas.iter().flatten()).any(survives) {
        Fate::InSync
    } else if partition.replicas.iter().any(survives) {
        Fate::Incomplete
    } else {
        Fate::Lost
    }
}

fn confirm(io: &mut Io<'_>) -> Outcome {
    writeln!(
        io.out,
        "Stop all nodes first. If the other voters still have a majority, this splits the cluster in two."
    )?;
    write!(io.out, "Make this node the only voter? Type yes: ")?;
    io.out.flush()?;
    let mut confirmation = String::new();
    std::io::stdin().read_line(&mut confirmation).map_err(failed)?;
    if confirmation.trim() != "yes" {
        return Err(failed("not confirmed, so nothing was changed").hint("type yes, or pass --yes"));
    }
    Ok(())
}

fn force(survivor: Survivor, voter: Voter, lost: Vec<i32>, home: &Path) -> Outcome {
    stopped::run(async move |io| survivor.force(io, voter, &lost).await)
        .map_err(|error| failed(error).within(home).hint("fix the cause, and run this command again"))
}

/// The node could not write to files that another user creates here.
fn check_owner(dir: &Path) -> Outcome {
    let owner = |path: &Path| std::fs::metadata(path).map(|metadata| metadata.uid()).map_err(super::at(path));
    let user = owner(dir)?;
    if user != owner(Path::new("/proc/self"))? {
        return Err(failed(format!("{} belongs to user {user}", dir.display()))
            .hint(format!("run this as that user: sudo -u '#{user}' ringlog cluster recover …")));
    }
    Ok(())
}
