//! Client properties and option checks that the performance tools share.

use crate::client::Settings;
use crate::console::kafka_producer::ProducerArgs;
use crate::console::keys::{Keys, default_client_id};
use crate::failure::Failure;
use crate::io::Io;
use crate::options::{BOOTSTRAP_VARIABLE, KafkaArgs};
use client::producer::ProducerSettings;

const BOOTSTRAP: &str = "bootstrap.servers";

/// Where the Java producer's defaults differ from the console producer's.
const PRODUCER_DEFAULTS: [(&str, &str); 3] =
    [("linger.ms", "5"), ("retries", "2147483647"), ("request.timeout.ms", "30000")];

/// Options override `properties`, which override the file. A key that is neither `known` nor common to all clients gets
/// a notice.
pub(super) fn load(
    cluster: &KafkaArgs,
    properties: &[String],
    known: &[&str],
    client_id: &str,
    io: &mut Io<'_>,
) -> Result<(Settings, Keys), Failure> {
    cluster.refuse_zookeeper()?;
    if let Some(property) = properties.iter().find(|property| !property.contains('=')) {
        return Err(Failure::usage(format!("the property `{property}` is invalid: expected KEY=VALUE")));
    }

    let known = [known, &[BOOTSTRAP]].concat();
    let (mut settings, file) = cluster.as_ours().settings(io, &known)?;
    let keys = Keys::new(file, properties, &mut settings, &known, io)?;
    match (&cluster.bootstrap_server, keys.text(BOOTSTRAP)) {
        (None, Some(list)) => {
            settings.set_bootstrap(list).map_err(|error| Failure::usage(format!("{BOOTSTRAP}: {error}")))?
        }
        (None, None) if std::env::var_os(BOOTSTRAP_VARIABLE).is_none() => return Err(missing("--bootstrap-server")),
        _ => {}
    }

    default_client_id(&mut settings, client_id);
    Ok((settings, keys))
}

/// A producer with the Java client's defaults.
pub(super) fn producer(topic: String, keys: &Keys) -> Result<ProducerSettings, Failure> {
    let settings = ProducerArgs::default().settings(topic, &keys.with_defaults(&PRODUCER_DEFAULTS))?;
    if settings.buffer_memory == 0 {
        return Err(Failure::usage("buffer.memory=0 is invalid: expected a number of bytes, 1 or more"));
    }
    Ok(settings)
}

/// Rejects a record before its memory is allocated.
pub(super) fn check_record_size(bytes: u64, settings: &ProducerSettings) -> Result<(), Failure> {
    let max = settings.max_request_size;
    if bytes > max as u64 {
        let text = format!("a record of {bytes} bytes is larger than max.request.size, {max} bytes");
        return Err(Failure::usage(text).hint("raise max.request.size here, and max.message.bytes of the topic"));
    }
    Ok(())
}

/// `keys` without those that a tool sets itself.
pub(super) fn except(keys: &[&'static str], fixed: &[&str]) -> Vec<&'static str> {
    keys.iter().copied().filter(|key| !fixed.contains(key)).collect()
}

/// Required options are not left to clap, so that `--version` works alone.
pub(super) fn missing(option: &str) -> Failure {
    Failure::usage(format!("{option} is missing"))
}

pub(super) fn positive(text: &str) -> Result<u64, &'static str> {
    text.parse().ok().filter(|number| *number > 0).ok_or("expected a whole number, 1 or more")
}

pub(super) fn non_negative(text: &str) -> Result<u64, &'static str> {
    text.parse().map_err(|_| "expected a whole number, 0 or more")
}

/// For a group or transactional id that no other run uses.
pub(super) fn unique_suffix() -> u64 {
    std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0_u8)
}
