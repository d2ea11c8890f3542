//! Builds a [`Config`]: merges the sources, decides whether the node has peers, and plans its listeners.

use super::{
    Config, ConfigError, Environment, Notice, RawConfig, Transports, bitnami, cluster, console, ineffective,
    listener_security, listeners, log_dirs, providers, remote_storage, tls, zookeeper,
};
use crate::format_state;
use crate::listen;
use crate::start_args::{StartArgs, Transport};
use broker::config::broker as table;
use broker::config::broker::dynamic::{PER_IP_OVERRIDES, per_ip_overrides};
use broker::config::value::decimal;
use broker::settings::{ClusterSettings, ControllerListener};
use node_storage::member::Past;
use node_storage::quorum_log::Inspected;
use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// The only numeric setting here that may have a fraction.
const CLEAN_BYTES: &str = "log.cleaner.io.max.bytes.per.second";

impl Config {
    /// Loads the configuration from the command line, the properties file that it names, and the environment.
    pub fn load(args: &StartArgs) -> Result<Self, ConfigError> {
        Self::load_keeping(args, &mut None)
    }

    /// As [`Config::load`]. If the result depends on the metadata log, that is left in `log`.
    pub(crate) fn load_keeping(args: &StartArgs, log: &mut Option<Inspected>) -> Result<Self, ConfigError> {
        let file = match &args.properties {
            None => None,
            Some(path) => {
                let read = std::fs::read(path);
                let unreadable = |error| ConfigError::Read { path: path.clone(), hint: hint(path, &error), error };
                Some((path.as_path(), read.map_err(unreadable)?))
            }
        };
        let file = file.as_ref().map(|(path, bytes)| (*path, bytes.as_slice()));
        Self::from_sources(args, file, &zookeeper::environment(file), log)
    }

    /// As [`Config::load`], with the file's contents given and an empty environment.
    pub fn from_parts(args: &StartArgs, file: Option<(&Path, &[u8])>) -> Result<Self, ConfigError> {
        Self::from_sources(args, file, &Environment::default(), &mut None)
    }

    pub(super) fn from_sources(
        args: &StartArgs,
        file: Option<(&Path, &[u8])>,
        environment: &Environment,
        log: &mut Option<Inspected>,
    ) -> Result<Self, ConfigError> {
        let mut notices = Vec::new();
        let quic = args.transport.contains(&Transport::Quic);
        let transports = Transports { tcp: !quic || args.transport.contains(&Transport::Tcp), quic };
        let mut raw = RawConfig { transports, ..RawConfig::default() };

        // Sources are added in increasing precedence: the file, the variables, `--override`, and last the flags.
        let has_variables = file.is_none() || environment.overrides_file()?;
        match file {
            Some((path, bytes)) if has_variables => {
                raw.add_file(path, bytes, &mut notices)?;
                raw.add_variables(environment, &mut notices);
            }
            Some((path, bytes)) => {
                raw.add_file(path, bytes, &mut notices)?;
                notices.extend(environment.ignored_notice(path));
            }
            None => raw.add_environment(environment, &mut notices),
        }
        let cluster_id = if has_variables { environment.cluster_id(&mut notices) } else { None };
        let is_set_up = file.is_some() || environment.describes_broker();
        let is_retention_unknown = !is_set_up
            && !raw.settings.keys().any(|key| key.starts_with("log.retention."))
            && !args.overrides.iter().any(|word| word.starts_with("log.retention."));
        raw.add_overrides(&args.overrides)?;

        // Placeholders and the images' shorthands are expanded first, so that the values that they yield are validated.
        providers::resolve(&mut raw)?;
        if has_variables && !listeners::are_plaintext(&raw) {
            providers::translate_image_variables(&mut raw)?;
        }
        if has_variables {
            environment.bitnami.apply(&mut raw, environment.jaas_file(), &mut notices)?;
        }
        raw.validate(&mut notices)?;
        remote_storage::check(&raw, &mut notices)?;
        if raw.value("log.cleaner.enable").is_some_and(|word| word.eq_ignore_ascii_case("false")) {
            let text = "compacted topics keep every record and grow without limit; only internal topics are compacted";
            notices.push(raw.warning("log.cleaner.enable", text));
        }

        raw.add_flags(args, &mut notices)?;
        let mut data_dirs = log_dirs::data_dirs(&raw, &mut notices)?;
        let mut cluster = plan_cluster(&mut raw, args, cluster_id.as_deref(), &mut data_dirs, log, &mut notices)?;

        let listeners = match &mut cluster {
            Some(cluster) => cluster::listeners(&raw, cluster)?,
            None => listeners::plan(&raw)?,
        };
        let tls = if quic { tls::plan(&raw, &listeners, &mut notices)? } else { Vec::new() };
        let mut security = listener_security::plan(&raw, cluster.as_ref(), &listeners, environment, &mut notices)?;
        listeners::warn(&raw, &listeners, &security, &mut notices);
        notices.extend(environment.bitnami_default(&raw, &security).filter(|_| has_variables));
        let console = console::plan(&raw, &listeners, environment, &mut security, &mut notices)?;

        let node = ineffective::Node {
            raw: &raw,
            cluster: cluster.as_ref(),
            listeners: &listeners,
            security: &security,
            log_dirs: &data_dirs,
        };
        node.report(&mut notices);

        let mut statics = raw.values();
        statics.retain(|key, _| !key.starts_with(ControllerListener::PREFIX));
        let additional = cluster::additional_listeners(&raw, cluster.as_ref())?;
        statics.extend(additional.iter().map(|(name, listener)| listener.setting(name)));

        Ok(Self {
            console,
            link_tls: tls::plan_links(&raw, cluster.as_ref(), &listeners, &mut notices)?,
            listeners,
            transports,
            security,
            tls,
            data_dirs,
            cluster,
            is_set_up,
            is_in_kafkas_place: environment.describes_broker(),
            cluster_id,
            is_retention_unknown,
            node_id: node_id(&raw)?,
            request_bytes_max: raw.number("socket.request.max.bytes"),
            idle_ms: raw.number::<i64>("connections.max.idle.ms").try_into().ok(),
            connections_max: raw.number("max.connections"),
            connections_per_ip_max: raw.optional("max.connections.per.ip"),
            connections_per_ip_overrides: per_ip(&raw, &mut notices)?,
            listen_backlog: raw.optional("socket.listen.backlog.size"),
            core_endpoints: core_endpoints(&raw)?,
            zookeeper: zookeeper::plan(&raw, &mut notices)?,
            retention_check_ms: raw.number("log.retention.check.interval.ms"),
            scrub_interval_ms: raw.number("log.scrub.interval.ms"),
            scrub_bytes_per_s: raw.number("log.scrub.bytes.per.second"),
            relocate_bytes_per_s: raw.number("replica.alter.log.dirs.io.max.bytes.per.second"),
            clean_backoff_ms: raw.number("log.cleaner.backoff.ms"),
            clean_keys_bytes: raw.number("log.cleaner.dedupe.buffer.size"),
            clean_bytes_per_s: raw
                .value(CLEAN_BYTES)
                .and_then(decimal)
                .unwrap_or_else(|| table::default::<f64>(CLEAN_BYTES)) as u64,
            statics,
            notices,
        })
    }
}

/// The settings of a cluster's node, or `None` for a node that accepts no peers. `metadata.log.dir` is moved to the
/// front of `data_dirs`.
fn plan_cluster(
    raw: &mut RawConfig,
    args: &StartArgs,
    cluster_id: Option<&str>,
    data_dirs: &mut Vec<PathBuf>,
    log: &mut Option<Inspected>,
    notices: &mut Vec<Notice>,
) -> Result<Option<ClusterSettings>, ConfigError> {
    cluster::add_flags(raw, args, data_dirs)?;
    zookeeper::add_membership(raw, data_dirs, notices)?;

    // The controller listener stays optional if the metadata log is unreadable. Boot reads it again, with the
    // directories locked.
    let wants_peers = args.is_member || args.join.is_some() || args.controller.is_some();
    let is_controller_optional = !wants_peers
        && format_state::is_listener_optional(data_dirs, log) != Some(false)
        && cluster::key_naming_peers(raw).is_none();
    let past = match cluster::past(raw, data_dirs) {
        _ if is_controller_optional => Past::Alone,
        Past::Unused if wants_peers || bitnami::bootstraps_cluster(raw, data_dirs) => Past::Member,
        Past::Alone if wants_peers => cluster::check_can_accept_peers(raw, args).map(|()| Past::Joined)?,
        Past::Alone if cluster::is_told_to_grow(raw, args, cluster_id, data_dirs) => Past::Joined,
        past => past,
    };

    let mut settings = cluster::plan(raw, past, notices)?;
    if let Some(settings) = &mut settings {
        cluster::order_metadata_dir(raw, settings, data_dirs, notices);
    }
    Ok(settings)
}

/// What to do about a file that cannot be read.
fn hint(path: &Path, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::IsADirectory => {
            format!("It is a directory; name the file in it, e.g. {}", path.join("server.properties").display())
        }
        // This looks like a mistyped command rather than a file.
        io::ErrorKind::NotFound if path.extension().is_none() && path.components().count() == 1 => {
            "There is no such command either: ringlog --help lists them, and kafka-server-stop stops a broker"
                .to_owned()
        }
        io::ErrorKind::NotFound => "Pass an existing file, or none to start with defaults".to_owned(),
        io::ErrorKind::PermissionDenied => "Give the user that runs ringlog read permission".to_owned(),
        _ => "Name another file".to_owned(),
    }
}

pub(super) fn node_id(raw: &RawConfig) -> Result<Option<i32>, ConfigError> {
    let named = |key: &str| raw.value(key).and_then(|text| text.parse::<i32>().ok()).filter(|id| *id != -1);
    match (named("node.id"), named("broker.id")) {
        (Some(node), Some(broker)) if node != broker => {
            Err(raw.unusable("broker.id", format!("node.id is {node}, and both name the same node")))
        }
        (_, Some(id)) if id < -1 => Err(raw.unexpected("broker.id", format!("a whole number from 0 to {}", i32::MAX))),
        (node, broker) => Ok(node.or(broker)),
    }
}

/// Reads `core.endpoints`. Clients then choose a core by its port, so connections must not migrate.
pub(super) fn core_endpoints(raw: &RawConfig) -> Result<bool, ConfigError> {
    let is_on = |key: &str| raw.value(key).is_some_and(|text| text.eq_ignore_ascii_case("true"));
    if is_on("core.endpoints") && is_on("core.connection.moves") {
        let why =
            "must be false with core.endpoints=true: a client that chose a core by its port would be moved to another";
        return Err(raw.unusable("core.connection.moves", why));
    }
    Ok(is_on("core.endpoints"))
}

/// Reads the per-host connection limits. As in Kafka, host names are resolved once; one that cannot be resolved is
/// ignored.
fn per_ip(raw: &RawConfig, notices: &mut Vec<Notice>) -> Result<HashMap<IpAddr, usize>, ConfigError> {
    let text = raw.value(PER_IP_OVERRIDES).unwrap_or_default();
    let wrong = |_| raw.unexpected(PER_IP_OVERRIDES, "a list of ADDRESS:NUMBER or NAME:NUMBER");
    let pairs = per_ip_overrides(text).map_err(wrong)?;
    let (limits, unknown) = listen::addresses_of_all(pairs);
    let warnings = unknown.into_iter().map(|error| raw.warning(PER_IP_OVERRIDES, error));
    notices.extend(warnings);
    Ok(limits)
}
