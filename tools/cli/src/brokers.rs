//! `kafka-broker-api-versions`: prints the API versions that each broker supports. Many health checks call it.

use crate::client::{Broker, Topics};
use crate::failure::Outcome;
use crate::io::Io;
use crate::options::KafkaArgs;
use clap::Args;
use protocol::ApiKey;
use protocol::messages::ApiVersionsResponse;
use protocol::messages::keys::supported;

/// The API keys of Kafka 4.4.0 that only brokers and controllers use. They are not advertised to clients.
const INTERNAL: [i16; 16] = [4, 5, 6, 7, 52, 53, 54, 56, 58, 59, 62, 63, 67, 70, 73, 82];
/// The highest API key of Kafka 4.4.0.
const LAST_KEY: i16 = 94;

/// The options of `kafka-broker-api-versions`.
#[derive(Clone, Debug, Default, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct ApiVersionsArgs {
    #[command(flatten)]
    cluster: KafkaArgs,
}

/// Runs `kafka-broker-api-versions`.
pub fn api_versions(args: &ApiVersionsArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.version {
        return crate::applet::print_version(io);
    }
    let mut client = args.cluster.connect(io)?;
    let brokers = client.metadata(Topics::None)?.brokers;
    for broker in brokers {
        let request = client::api_versions_request("ringlog");
        let response = client.broker(broker.id, &request)?;
        write!(io.out, "{}", format_broker(&broker, &response.read()))?;
    }
    Ok(())
}

/// Formats one broker as Kafka's tool does. The usable version is the highest that both it and this build support.
fn format_broker(broker: &Broker, response: &ApiVersionsResponse<'_>) -> String {
    let served = &response.api_keys;
    let known = (0..=LAST_KEY).filter(|key| !INTERNAL.contains(key));
    let mut keys: Vec<i16> = known.chain(served.iter().map(|row| row.api_key)).collect();
    client::sort::ascending(&mut keys);
    keys.dedup();
    let line = |key: i16| {
        let api = ApiKey::try_from(key).ok();
        let name = api.map_or("UNKNOWN", ApiKey::name);
        let Some(row) = served.iter().rfind(|row| row.api_key == key) else {
            return format!("\t{name}({key}): UNSUPPORTED");
        };
        let (min, max) = (row.min_version, row.max_version);
        let range = if min == max { min.to_string() } else { format!("{min} to {max}") };
        let usable = match api.and_then(supported) {
            None => String::new(),
            Some(ours) if ours.max < min => " [unusable: node too new]".to_owned(),
            Some(ours) if ours.min > max => " [unusable: node too old]".to_owned(),
            Some(ours) => format!(" [usable: {}]", ours.max.min(max)),
        };
        format!("\t{name}({key}): {range}{usable}")
    };
    let lines: Vec<String> = keys.into_iter().map(line).collect();
    let (address, id, rack) = (&broker.address, broker.id, broker.rack.as_deref().unwrap_or("null"));
    let at = format!("{}:{} (id: {id} rack: {rack} isFenced: false)", address.shown().host, address.shown().port);
    format!("{at} -> (\n{}\n)\n", lines.join(",\n"))
}
