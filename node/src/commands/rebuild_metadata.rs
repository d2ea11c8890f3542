//! `ringlog rebuild-metadata`: gives a stopped single node, whose metadata log is damaged, a new one that keeps all its
//! records.

use crate::config::Config;
use crate::failure::failed;
use crate::log_dirs::Places;
use crate::metadata_log::rebuild::{self, Diagnosis, Partitions, REBUILT};
use crate::start_args::StartArgs;
use crate::{identity, stopped};
use broker::BrokerSettings;
use broker::internal::rebuilt_image;
use broker::metadata::MetadataImage;
use clap::Args;
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::options::progress_mode;
use cli::progress::Progress;
use cli::table::Table;
use client::text::{escaped_message, joined};
use engine::log::{Advice, parse_partition_dir, verify};
use node_storage::metadata_log::TOPIC;
use node_storage::stopped::missing_folders;
use std::collections::BTreeSet;
use std::io::Error;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The options of `ringlog rebuild-metadata`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RebuildArgs {
    /// The node's settings. For a node without a file, give the options of its start.
    #[arg(value_name = "server.properties")]
    file: Option<PathBuf>,
    /// The node's log directory, as at its start.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The node's controller listener, as at its start.
    #[arg(long, value_name = "HOST:PORT")]
    controller: Option<String>,
    /// Override one property, as at the node's start; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
    /// Print what would be kept and what would be lost; change nothing.
    #[arg(long)]
    dry_run: bool,
}

/// The state of the old metadata log.
enum Found {
    Damaged,
    Intact,
    /// Other nodes repair this one's partitions.
    IntactInCluster,
}

impl RebuildArgs {
    pub(super) fn run(&self, io: &mut Io<'_>) -> Outcome {
        let args = StartArgs {
            properties: self.file.clone(),
            data_dir: self.data_dir.clone(),
            controller: self.controller.clone(),
            overrides: self.overrides.clone(),
            ..StartArgs::default()
        };
        let config = Config::load(&args).map_err(failed)?;
        config.data_dirs.iter().try_for_each(|dir| check_dir(dir))?;
        // The locks keep the node from starting meanwhile.
        let places = Places::open(&config.data_dirs).map_err(failed)?;
        let dirs = Vec::from_iter(places.usable().iter().map(|dir| dir.path.clone()));
        if dirs.len() < config.data_dirs.len() {
            return Err(failed("a log directory is unusable, and its partitions would be lost; nothing was changed"));
        }

        let home = dirs[0].clone();
        if home.join(REBUILT).exists() {
            writeln!(io.out, "An earlier run was interrupted after it had rebuilt the metadata.")?;
        } else {
            match self.stage(&config, dirs.clone(), io)? {
                Found::Damaged => {}
                // An earlier run may have rebuilt it, and left partitions damaged.
                Found::Intact if !self.dry_run => return check_partitions(&dirs, io),
                Found::Intact | Found::IntactInCluster => return Ok(()),
            }
        }
        if self.dry_run {
            return Ok(writeln!(io.out, "Nothing was changed.")?);
        }
        let stray = stopped::run(async move |io| rebuild::finish(io, &home).await.map_err(Error::other));
        let stray = stray.map_err(|error| failed(error).hint("run this command again"))?;
        writeln!(io.out, "The metadata is rebuilt, and the old log is in {}. Start the node.", stray.display())?;
        check_partitions(&dirs, io)
    }

    /// If the log is damaged, reports the new metadata and, unless this is a dry run, writes it.
    fn stage(&self, config: &Config, dirs: Vec<PathBuf>, io: &mut Io<'_>) -> Result<Found, Failure> {
        let home = dirs[0].clone();
        let own = identity::stored(&home).map_err(failed)?;
        let own =
            own.ok_or_else(|| failed("meta.properties is missing, so the cluster id is unknown").within(&home))?;

        let (data, node_id) = (home.clone(), own.node_id);
        let progress = Progress::begin(progress_mode(io), "reading the metadata log");
        let diagnosis = stopped::run(async move |io| rebuild::diagnose(io, &data, node_id).await.map_err(Error::other));
        drop(progress);
        let Diagnosis { damage, known, has_peers, .. } = diagnosis.map_err(failed)?;
        let Some(damage) = damage else {
            writeln!(io.out, "The metadata log is intact. Nothing was changed.")?;
            return Ok(if has_peers { Found::IntactInCluster } else { Found::Intact });
        };
        if has_peers {
            return Err(failed(
                "this is not a single node, and new metadata would split its cluster; nothing was changed",
            )
            .hint("other nodes have copies of the log: see \"Damaged metadata log\" in docs/recovery.md"));
        }

        let is_dry_run = self.dry_run;
        let progress = Progress::begin(progress_mode(io), "reading the partition directories");
        let partitions = stopped::run(async move |io| {
            let found =
                if is_dry_run { Partitions::list(io, &dirs).await } else { Partitions::recover(io, &dirs).await };
            found.map_err(Error::other)
        });
        drop(progress);
        let partitions = partitions.map_err(failed)?;
        let mut settings = BrokerSettings::new(node_id, Vec::new(), config.statics.clone());
        settings.cluster_id = Some(own.cluster_id);
        let empty = MetadataImage::new(Arc::new(settings));
        let image = rebuilt_image(empty, &known, partitions.topics(), partitions.producer_id);

        writeln!(io.out, "{}: {}\n", home.display(), escaped_message(damage))?;
        report(&image, &known, io)?;
        if !is_dry_run {
            stopped::run(async move |io| rebuild::stage(io, &home, &image).await.map_err(Error::other))
                .map_err(failed)?;
        }
        Ok(Found::Damaged)
    }
}

/// Reads every partition, and fails if one has a fault that a start would not fix.
fn check_partitions(dirs: &[PathBuf], io: &mut Io<'_>) -> Outcome {
    let mut damaged = BTreeSet::new();
    for dir in dirs {
        let (path, _progress) =
            (dir.clone(), Progress::begin(progress_mode(io), format!("verifying {}", dir.display())));
        let verified = stopped::run(async move |io| Box::pin(verify(io, &path)).await);
        let verified = verified.map_err(|error| failed(error).within(dir))?;
        let findings = verified.findings.into_iter().chain(missing_folders(dir, &verified.unclaimed));
        for finding in findings.filter(|finding| finding.advice != Advice::NextStart) {
            let name = finding.file.strip_prefix(dir).ok().and_then(|path| path.iter().next()?.to_str());
            let is_partition = |name: &&str| parse_partition_dir(name).is_some_and(|(topic, _)| topic != TOPIC);
            damaged.extend(name.filter(is_partition).map(|name| dir.join(name).display().to_string()));
        }
    }
    if damaged.is_empty() {
        return Ok(());
    }
    Err(failed(format!("these partitions are damaged: {}", joined(&damaged, ", ")))
        .hint("`ringlog verify` on their log directory names the files and the fix"))
}

/// Checks that `dir` is an existing log directory, because opening would create it, and that this user owns it, because
/// the node could not write to another user's files.
fn check_dir(dir: &Path) -> Outcome {
    let owner = |path: &Path| std::fs::metadata(path).map(|metadata| metadata.uid());
    let Ok(user) = owner(&dir.join(".ringlog")) else {
        return Err(failed(format!("{} is not a log directory of Ringlog", dir.display()))
            .hint("give the node's server.properties or --data-dir, and check that its disks are mounted"));
    };
    if user != owner(Path::new("/proc/self"))? {
        return Err(failed(format!("{} belongs to user {user}", dir.display()))
            .hint(format!("run this as that user: sudo -u '#{user}' ringlog rebuild-metadata …")));
    }
    Ok(())
}

fn report(image: &MetadataImage, known: &MetadataImage, io: &mut Io<'_>) -> Outcome {
    let mut table = Table::new(&["TOPIC", "PARTITIONS", "LAST KNOWN SETTINGS"]);
    for topic in image.topics() {
        let settings = match known.topic_by_id(topic.id) {
            None if topic.internal => "defaults".to_owned(),
            None => "lost".to_owned(),
            Some(old) if old.overrides.is_empty() => "defaults".to_owned(),
            Some(old) => joined(old.overrides.iter().map(|(key, value)| format!("{key}={value}")), " "),
        };
        table.row(vec![topic.name.to_string(), topic.partitions.len().to_string(), settings]);
    }
    table.print(io.out)?;

    writeln!(io.out, "\nKept: all records and committed offsets.")?;
    writeln!(
        io.out,
        "Check access first: without its ACLs a topic is open to all if allow.everyone.if.no.acl.found=true, and a SCRAM user that is \
         lost must be created again through a listener without SCRAM."
    )?;
    match known.end_offset() {
        0 => writeln!(io.out, "Lost: all dynamic settings, users, ACLs and quotas.")?,
        end => writeln!(
            io.out,
            "Lost: changes to settings, users, ACLs and quotas from offset {end} of the metadata log on. Check them: one that was \
             removed may be back. Users, ACLs and quotas that are kept: {}.",
            known.clients().records().count()
        )?,
    }
    writeln!(
        io.out,
        "Also lost: raised feature levels, and topics and last partitions that were never written and are not listed."
    )?;
    Ok(writeln!(
        io.out,
        "Retention and compaction are off for every topic. Set cleanup.policy first, then retention.ms and retention.bytes.\n"
    )?)
}
