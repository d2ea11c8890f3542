//! `kafka-storage`, which scripts and tutorials run before a first start. A single node needs no formatting, but keeps
//! a cluster id that is given. For a cluster's node, see [`format`](mod@crate::cluster::format).

use crate::boot::AUTO_FORMAT;
use crate::cluster::format::{BootstrapArgs, check_id};
use crate::config::Config;
use crate::failure::failed;
use crate::identity::{self, Identity};
use crate::kafka_bootstrap;
use crate::start_args::StartArgs;
use clap::{Args, Subcommand};
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use std::fs;
use std::path::{Path, PathBuf};

/// The options of `kafka-storage`.
#[derive(Clone, Debug, Args)]
pub struct StorageArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// Generate a cluster id.
    RandomUuid,
    /// Validate the settings, and write the cluster id to new log directories. The first start does the rest.
    Format(FormatArgs),
    /// Print which cluster and node the log directories belong to.
    Info {
        /// The broker's server.properties.
        #[arg(short, long, value_name = "server.properties")]
        config: PathBuf,
    },
    /// See kafka-features.
    VersionMapping(super::Ignored),
    /// See kafka-features.
    FeatureDependencies(super::Ignored),
}

#[derive(Clone, Debug, Args)]
#[allow(dead_code, reason = "what has no effect is taken so that scripts go on")]
struct FormatArgs {
    /// The broker's server.properties.
    #[arg(short, long, value_name = "server.properties")]
    config: PathBuf,
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// No effect: log directories that are already formatted are always skipped.
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
}

pub(super) fn run(args: &StorageArgs, io: &mut Io<'_>) -> Outcome {
    match &args.action {
        Action::RandomUuid => Ok(writeln!(io.out, "{}", identity::random_id().map_err(failed)?)?),
        Action::Format(args) => format(args, io),
        Action::Info { config } => info(&load(config)?, io),
        Action::VersionMapping(_) | Action::FeatureDependencies(_) => {
            io.notice("`kafka-features` has this command, and `describe`");
            Ok(())
        }
    }
}

/// Loads the configuration, with the same validation as at startup.
fn load(path: &Path) -> Result<Config, Failure> {
    Config::load(&StartArgs { properties: Some(path.to_owned()), ..StartArgs::default() }).map_err(failed)
}

fn format(args: &FormatArgs, io: &mut Io<'_>) -> Outcome {
    let users = args.bootstrap.users()?;
    let config = load(&args.config)?;

    let offers = config.security.listeners.values().flat_map(|listener| &listener.offers);
    for (name, salted) in &users {
        let mechanism = security::sasl::Mechanism::Scram(salted.hash);
        io.notice(format!(
            "{} credentials for {name} will be created at the next start, unless users exist",
            mechanism.name()
        ));
        if !offers.clone().any(|offer| offer.mechanism() == mechanism) {
            io.notice(format!(
                "no listener offers {}: see sasl.enabled.mechanisms, or {name} cannot log in",
                mechanism.name()
            ));
        }
    }
    if config.cluster.is_some() {
        return args.bootstrap.format(&config, io);
    }
    if args.bootstrap.no_initial_controllers {
        let keys = "log.dirs, controller.quorum.bootstrap.servers and advertised.listeners";
        io.notice(format!("this node will be a separate single-node cluster. To join another, check {keys}"));
    }
    let levels = standalone_levels(&args.bootstrap, &config, io);

    // Without an id the start formats the directories, unless the file forbids that.
    let mut cluster_id = args.bootstrap.cluster_id.clone();
    let is_new = !config.data_dirs.iter().any(|dir| has_contents(dir));
    if cluster_id.is_none()
        && is_new
        && config.statics.get(AUTO_FORMAT).is_some_and(|it| it.trim().eq_ignore_ascii_case("false"))
    {
        cluster_id = Some(identity::random_id().map_err(failed)?);
    }
    for dir in &config.data_dirs {
        let stored = identity::stored(dir).map_err(failed)?;
        let shown = dir.display();
        match (&cluster_id, stored) {
            (Some(id), Some(stored)) if stored.cluster_id != *id => {
                io.notice(format!("{shown} belongs to cluster {} already, and stays there", stored.cluster_id));
            }
            (_, Some(stored)) => io.notice(format!("{shown} belongs to cluster {} already", stored.cluster_id)),
            (None, None) => {}
            (Some(id), None) => {
                check_id(id)?;
                if has_contents(dir) {
                    io.notice(format!("{shown} is in use and has no cluster id yet; a start gives it one"));
                    continue;
                }
                let made = fs::create_dir_all(dir).map_err(|error| failed(format!("{shown}: {error}")));
                let identity =
                    Identity { cluster_id: id.clone(), node_id: config.node_id.unwrap_or(identity::NODE_ID_DEFAULT) };
                made.and_then(|()| identity::complete(dir, &identity).map_err(failed))?;
                if args.bootstrap.standalone && *dir == config.data_dirs[0] {
                    crate::cluster::standalone::mark(&config).map_err(|error| failed(format!("{shown}: {error}")))?;
                }
                writeln!(io.out, "{shown} belongs to cluster {id}.")?;
            }
        }
    }
    let data = &config.data_dirs[0];
    let written = crate::initial_users::write(data, &users).and_then(|()| kafka_bootstrap::write(data, &levels));
    written.map_err(|error| failed(format!("{}: {error}", data.display())))?;
    Ok(writeln!(io.out, "Nothing has to be formatted: start the broker.")?)
}

/// The chosen feature levels, if a standalone broker can begin with them.
fn standalone_levels(args: &BootstrapArgs, config: &Config, io: &mut Io<'_>) -> Vec<(&'static str, i16)> {
    if config.data_dirs.iter().any(|dir| has_contents(dir)) {
        args.ignore_levels(io);
        return Vec::new();
    }
    let levels = args.levels.levels(io);
    if levels.first().is_some_and(|(_, metadata)| !kafka_bootstrap::suits_private_log(*metadata)) {
        io.notice(
            "a standalone broker cannot begin below release 4.3, so it gets the default feature levels. For older ones, \
             create a cluster of one node with `ringlog format`",
        );
        return Vec::new();
    }
    levels
}

/// Whether the directory contains anything but `lost+found`.
fn has_contents(dir: &Path) -> bool {
    fs::read_dir(dir).into_iter().flatten().flatten().any(|entry| entry.file_name() != "lost+found")
}

/// Prints the log directories' identity in Kafka's format.
fn info(config: &Config, io: &mut Io<'_>) -> Outcome {
    let (found, missing): (Vec<_>, Vec<_>) = config.data_dirs.iter().partition(|dir| dir.is_dir());
    let mut problems: Vec<String> = missing.iter().map(|dir| format!("{} does not exist", dir.display())).collect();
    let mut metadata = None;
    for dir in &found {
        match identity::lines(dir).map_err(failed)? {
            Some(lines) => metadata = metadata.or(Some(lines)),
            None => problems.push(format!("{} is not formatted.", dir.display())),
        }
    }
    if !found.is_empty() {
        writeln!(io.out, "Found log director{}:", if found.len() == 1 { "y" } else { "ies" })?;
        found.iter().try_for_each(|dir| writeln!(io.out, "  {}", dir.display()))?;
        writeln!(io.out)?;
    }
    if let Some(lines) = metadata {
        writeln!(io.out, "Found metadata: {{{}}}\n", lines.join(", "))?;
    }
    if problems.is_empty() {
        return Ok(());
    }
    writeln!(io.out, "Found problem{}:", if problems.len() == 1 { "" } else { "s" })?;
    problems.iter().try_for_each(|problem| writeln!(io.out, "  {problem}"))?;
    writeln!(io.out)?;
    Err(failed("").hint("no action is needed: the broker creates and formats its directories at its first start"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `kafka-storage` with these words on a file that names `data`; standard output, standard error.
    fn storage(line: &str, data: &Path) -> Result<(String, String), Failure> {
        use clap::Parser;
        #[derive(Parser)]
        struct Line {
            #[command(flatten)]
            args: StorageArgs,
        }
        let file = data.with_extension("properties");
        fs::write(&file, format!("node.id=7\nlog.dirs={}\n", data.display())).expect("writable");
        let words = line.split(' ').map(|word| if word == "FILE" { file.as_os_str() } else { word.as_ref() });
        let Line { args } = Line::parse_from(std::iter::once("kafka-storage".as_ref()).chain(words));
        let (mut out, mut err) = (Vec::new(), Vec::new());
        run(&args, &mut Io { out: &mut out, err: &mut err, watched: false, cluster: None })?;
        let text = |bytes| String::from_utf8(bytes).expect("text");
        Ok((text(out), text(err)))
    }

    #[test]
    fn formatting_is_idempotent() {
        let temp = tempfile::tempdir().expect("a directory");
        let data = temp.path().join("data");
        let id = storage("random-uuid", &data).expect("random bytes").0;
        let id = id.trim_end();
        assert_eq!(id.len(), 22);
        assert!(storage("info -c FILE", &data).is_err());
        let (out, _) = storage(&format!("format --standalone -t {id} -c FILE"), &data).expect("a new directory");
        assert!(out.ends_with("Nothing has to be formatted: start the broker.\n"), "{out}");
        let stored = identity::stored(&data).expect("readable").expect("written");
        assert_eq!((stored.cluster_id.as_str(), stored.node_id), (id, 7));
        let (out, _) = storage("info -c FILE", &data).expect("a directory with an id");
        assert!(out.contains(&format!("Found metadata: {{cluster.id={id}, directory.id=")), "{out}");
        // Again, with the same id and another: nothing changes, and scripts continue.
        let (_, err) = storage("format -N -t other -c FILE", &data).expect("no error");
        assert!(err.contains("a separate single-node cluster"), "{err}");
        assert!(err.contains(&format!("belongs to cluster {id} already, and stays there")), "{err}");
        assert_eq!(identity::stored(&data).expect("readable"), Some(stored));
    }

    #[test]
    fn feature_levels_are_stored_only_where_they_can_apply() {
        let temp = tempfile::tempdir().expect("a directory");
        let format = |name: &str, options: &str| {
            let data = temp.path().join(name);
            let (_, err) = storage(&format!("format -t x -c FILE {options}"), &data).expect("valid options");
            (kafka_bootstrap::read(&[data]).map(|image| image.metadata_version()), err)
        };
        assert_eq!(format("new", "--release-version 4.4"), (Some(33), String::new()));

        let (level, err) = format("new", "--release-version 4.3");
        assert!(level == Some(33) && err.contains("apply only to a new cluster"), "{level:?} {err}");
        let (level, err) = format("old", "--release-version 3.9");
        assert!(level.is_none() && err.contains("cannot begin below release 4.3"), "{level:?} {err}");
    }

    #[test]
    fn invalid_options_are_refused() {
        let temp = tempfile::tempdir().expect("a directory");
        let data = temp.path().join("data");
        for line in
            ["format -t a=b -c FILE", "format -t x -S SCRAM-SHA-256=[name=a] -c FILE", "format -t x -c /nowhere"]
        {
            assert!(storage(line, &data).is_err(), "{line}");
            assert!(!data.exists(), "{line}");
        }
    }
}
