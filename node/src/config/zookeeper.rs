//! `zookeeper.listener`, and the settings that [`crate::ensemble`] adds to a ZooKeeper-mode file.

use super::membership::Membership;
use super::{ConfigError, Environment, Notice, Origin, RawConfig};
use crate::listen;
use crate::zookeeper::Plan;
use std::path::{Path, PathBuf};
use zookeeper::Chroot;

const KEY: &str = "zookeeper.listener";
pub(crate) const CONNECT: &str = "zookeeper.connect";
pub(crate) const TIMEOUT: &str = "zookeeper.connection.timeout.ms";

/// The first line of the properties file that is generated for a controller.
pub(crate) const HEADER: &str = "# Generated from ZooKeeper's configuration at every start.";

/// With one of these, a file is in KRaft mode even if it has `zookeeper.connect`.
pub(crate) const KRAFT_KEYS: [&str; 3] =
    ["controller.listener.names", "controller.quorum.voters", "controller.quorum.bootstrap.servers"];

/// The environment variables that apply together with `file`. A controller may share a container with a broker, whose
/// variables must not override its own.
pub(super) fn environment(file: Option<(&Path, &[u8])>) -> Environment {
    let is_generated = file.is_some_and(|(_, bytes)| bytes.starts_with(HEADER.as_bytes()));
    if is_generated { Environment::default() } else { Environment::of_process() }
}

/// Makes a broker that has joined through `zookeeper.connect` a KRaft broker.
pub(super) fn add_membership(
    raw: &mut RawConfig,
    dirs: &[PathBuf],
    notices: &mut Vec<Notice>,
) -> Result<(), ConfigError> {
    if KRAFT_KEYS.iter().any(|key| raw.is_set(key)) {
        return Ok(());
    }
    let Some(membership) = Membership::read(dirs).map_err(|why| raw.unusable("log.dirs", why))? else { return Ok(()) };
    if !raw.is_set(CONNECT) {
        return Err(ConfigError::Missing { key: CONNECT, example: "HOST:2181" });
    }

    let id = ("node.id", super::node_id(raw)?.unwrap_or(membership.node_id).to_string());
    for (key, value) in membership.settings().into_iter().chain([id]) {
        raw.set(key, value, Origin::Default);
    }
    notices.retain(|notice| ![CONNECT, TIMEOUT].contains(&notice.key.as_str()));
    Ok(())
}

/// `HOST:PORT`, followed by the chroot path if there is one.
pub(super) fn plan(raw: &RawConfig, notices: &mut Vec<Notice>) -> Result<Option<Plan>, ConfigError> {
    let Some(text) = raw.value(KEY).filter(|text| !text.is_empty()) else { return Ok(None) };
    let (address, path) = text.split_at(text.find('/').unwrap_or(text.len()));
    let (host, port) = host_and_port(address)
        .ok_or_else(|| raw.unexpected(KEY, "one HOST:PORT or HOST:PORT/PATH, e.g. 127.0.0.1:2181"))?;
    let chroot = path.parse::<Chroot>().map_err(|error| raw.unusable(KEY, error.to_string()))?;
    let bind = listen::resolve(host, port).map_err(|error| raw.unusable(KEY, error.to_string()))?;
    if !bind.ip().is_loopback() {
        let text = format!(
            "other machines can list brokers, topics and settings, without authentication or encryption; \
             127.0.0.1:{port} closes it to them"
        );
        notices.push(raw.warning(KEY, text));
    }
    Ok(Some(Plan { bind, chroot }))
}

pub(super) fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    Some((bare.or((!host.contains([':', ','])).then_some(host))?, port.parse().ok()?))
}
