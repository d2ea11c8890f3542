//! `zookeeper.listener`: `HOST:PORT`, and behind it the path that `zookeeper.connect` had, if any.

use super::{ConfigError, Gathered, Notice};
use crate::listen;
use crate::zookeeper::Plan;
use zookeeper::Chroot;

const KEY: &str = "zookeeper.listener";

pub(super) fn plan(from: &Gathered, notices: &mut Vec<Notice>) -> Result<Option<Plan>, ConfigError> {
    let Some(text) = from.value(KEY).filter(|text| !text.is_empty()) else { return Ok(None) };
    let (address, path) = text.split_at(text.find('/').unwrap_or(text.len()));
    let (host, port) = host_and_port(address)
        .ok_or_else(|| from.unexpected(KEY, "one HOST:PORT or HOST:PORT/PATH, e.g. 127.0.0.1:2181"))?;
    let chroot = path.parse::<Chroot>().map_err(|error| from.unfit(KEY, error.to_string()))?;
    let bind = listen::resolve(host, port).map_err(|error| from.unfit(KEY, error.to_string()))?;
    if !bind.ip().is_loopback() {
        let text = format!(
            "other machines can list brokers, topics and settings, without authentication or encryption; \
             127.0.0.1:{port} closes it to them"
        );
        notices.push(from.warning(KEY, text));
    }
    Ok(Some(Plan { bind, chroot }))
}

pub(super) fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    Some((bare.or((!host.contains([':', ','])).then_some(host))?, port.parse().ok()?))
}
