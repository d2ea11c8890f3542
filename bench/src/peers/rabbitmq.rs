//! How RabbitMQ is started: without plugins, with a private epmd, and with every listener on loopback. It uses none of
//! the system's configuration or data.

use super::process::{Broker, BrokerError, confined, create_broker_dir, free_address};
use std::fs;
use std::path::Path;

/// The script in `/usr/sbin` would switch to the user `rabbitmq`.
const SERVER: &str = "/usr/lib/rabbitmq/bin/rabbitmq-server";

/// None if it is not installed.
pub(crate) fn version() -> Option<String> {
    let path = fs::canonicalize(SERVER).ok()?;
    path.iter().find_map(|part| Some(part.to_str()?.strip_prefix("rabbitmq_server-")?.to_owned()))
}

/// Returns the broker and its epmd.
pub(crate) fn start(parent: &Path, cpu: usize) -> Result<(Broker, Broker), BrokerError> {
    let address = free_address()?;
    let args = ["epmd", "-address", "127.0.0.1", "-port", &address.port().to_string()].map(str::to_owned);
    let mut epmd = Broker::launch(confined(args.into(), cpu, None), "epmd", address, create_broker_dir(parent)?)?;
    epmd.wait_for_port()?;

    let (dir, address) = (create_broker_dir(parent)?, free_address()?);
    let (home, config) = (dir.path().display(), dir.path().join("rabbitmq.conf"));
    fs::write(&config, format!("listeners.tcp.1 = {address}\n")).map_err(|error| BrokerError::file(&config, error))?;
    let args = vec![
        "env".to_owned(),
        "--ignore-environment".to_owned(),
        format!("--chdir={home}"),
        "PATH=/usr/bin:/bin".to_owned(),
        format!("HOME={home}"),
        format!("ERL_EPMD_PORT={}", epmd.address.port()),
        // These also reach the short-lived Erlang node that RabbitMQ starts to launch epmd.
        "ERL_EPMD_ADDRESS=127.0.0.1".to_owned(),
        "ERL_FLAGS=-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}".to_owned(),
        "RABBITMQ_NODENAME=bench@localhost".to_owned(),
        format!("RABBITMQ_DIST_PORT={}", free_address()?.port()),
        format!("RABBITMQ_CONFIG_FILE={}", config.display()),
        format!("RABBITMQ_CONFIG_FILES={home}/conf.d"),
        format!("RABBITMQ_CONF_ENV_FILE={home}/rabbitmq-env.conf"),
        format!("RABBITMQ_ADVANCED_CONFIG_FILE={home}/advanced.config"),
        format!("RABBITMQ_ENABLED_PLUGINS_FILE={home}/enabled_plugins"),
        format!("RABBITMQ_MNESIA_BASE={home}/data"),
        format!("RABBITMQ_LOG_BASE={home}"),
        // Idle schedulers must not spin, which would count as work.
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=+sbwt none +sbwtdcpu none +sbwtdio none".to_owned(),
        // The script then replaces itself with the Erlang VM, so the process that is measured and killed is the right
        // one.
        "RUNNING_UNDER_SYSTEMD=true".to_owned(),
        SERVER.to_owned(),
    ];

    let mut broker = Broker::launch(confined(args, cpu, None), "RabbitMQ", address, dir)?;
    broker.wait_for_port().map(|()| (broker, epmd))
}
