//! Tests of whole configurations: what starts, what is refused, and what is reported. This file has their helpers.

mod addresses;
mod images;
mod no_effect;
mod quorum;
mod remote_storage;
mod sources;
mod tls_and_sasl;

#[path = "../../../tests/broker/stock_properties.rs"]
mod stock;

use super::listeners::Listener;
use super::{Config, ConfigError, Environment, Level};
use crate::start_args::StartArgs;
use broker::config::broker as table;
use broker::config::broker::dynamic::PER_IP_OVERRIDES;
use broker::settings::ControllerListener;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

fn args(overrides: &[&str]) -> StartArgs {
    StartArgs { overrides: overrides.iter().map(|text| (*text).to_owned()).collect(), ..StartArgs::default() }
}

fn file(text: &str) -> Result<Config, ConfigError> {
    Config::from_parts(&args(&[]), Some((Path::new("server.properties"), text.as_bytes())))
}

fn error(text: &str) -> String {
    file(text).expect_err(text).to_string()
}

fn notices_for(config: &Config, key: &str) -> Vec<(Level, String)> {
    let of_key = config.notices.iter().filter(|notice| notice.key == key);
    of_key.map(|notice| (notice.level, notice.to_string())).collect()
}

/// The texts of all warnings, by key.
fn warned(text: &str) -> Vec<(String, String)> {
    let notices = file(text).unwrap_or_else(|error| panic!("{text}: {error}")).notices;
    let warnings = notices.into_iter().filter(|notice| notice.level == Level::Warning);
    warnings.map(|notice| (notice.key, notice.text)).collect()
}

/// A file with a key and a certificate, and the settings that name it as keystore and truststore.
fn stores() -> (tempfile::TempDir, String) {
    let dir = tempfile::tempdir().expect("a directory");
    let pem = dir.path().join("node.pem");
    std::fs::write(&pem, security::tls::self_signed(&["localhost".to_owned()]).expect("a name")).expect("writable");
    (dir, format!("ssl.keystore.location={0}\nssl.truststore.location={0}\n", pem.display()))
}

/// A node of a cluster, without `listener.security.protocol.map`.
const MEMBER: &str = "node.id=1\ncontroller.quorum.voters=1@localhost:2,2@localhost:3\ncontroller.listener.names=C\n\
                      listeners=IN://localhost:1,C://localhost:2\ninter.broker.listener.name=IN\n";
