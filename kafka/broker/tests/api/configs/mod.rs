//! Dynamic configuration: the responses, that shards apply acknowledged changes, and that the changes survive a
//! restart. If this breaks, acknowledged settings have no effect, are partly restored, or are lost.

mod brokers;
mod describe;
mod other_resources;
mod topics;

use crate::calls::{Calls, encoded};
use broker::ConnId;
use broker::testing::{World, settings_with};
use protocol::messages::alter_configs::{self as legacy, AlterConfigsRequest};
use protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResourceResult};
use protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::messages::list_config_resources::ListConfigResourcesRequest;
use protocol::{ErrorCode, Uuid};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

const OK: (ErrorCode, &str) = (ErrorCode::None, "");

type Step<'a> = (&'a str, i8, Option<&'a str>);

/// A started broker and a connection at its last shard.
struct Cluster {
    world: World,
    conn: ConnId,
}

impl Cluster {
    fn started(shards: u16, statics: &[(&str, &str)]) -> Cluster {
        let mut world = World::with(shards, 7, settings_with(statics)).started();
        let conn = world.connect(usize::from(shards) - 1);
        Cluster { world, conn }
    }

    /// Like `started`, with the topic `t` of one partition.
    fn with_topic(shards: u16, statics: &[(&str, &str)]) -> Cluster {
        let mut cluster = Cluster::started(shards, statics);
        cluster.topic("t", 1);
        cluster
    }

    fn topic(&mut self, name: &str, partitions: i32) -> Uuid {
        crate::admin::make(&mut self.world, self.conn, name, partitions)
    }

    fn restart(&mut self, shards: u16) {
        self.world.restart_from_metadata(shards);
        self.conn = self.world.connect(usize::from(shards) - 1);
    }

    fn alter_all(&mut self, resources: &[(i8, &str, &[Step<'_>])], validate_only: bool) -> Vec<(ErrorCode, String)> {
        let resources = resources.iter().map(|(kind, name, steps)| resource(*kind, name, steps)).collect();
        let request = IncrementalAlterConfigsRequest { resources, validate_only };
        let response = self.world.call(self.conn, 1, &request);
        response
            .responses
            .iter()
            .map(|result| error_and_message(result.error_code, result.error_message.as_deref()))
            .collect()
    }

    fn alter(&mut self, kind: i8, name: &str, steps: &[Step<'_>]) -> (ErrorCode, String) {
        self.alter_all(&[(kind, name, steps)], false).remove(0)
    }

    #[track_caller]
    fn check(&mut self, kind: i8, name: &str, steps: &[Step<'_>], expected: (ErrorCode, &str)) {
        assert_eq!(self.alter(kind, name, steps), expect(expected), "{name} {steps:?}");
    }

    fn replace(&mut self, kind: i8, name: &str, values: &[(&str, Option<&str>)]) -> (ErrorCode, String) {
        let configs = values
            .iter()
            .map(|(key, value)| legacy::AlterableConfig { name: (*key).into(), value: value.map(Into::into) });
        let resource = legacy::AlterConfigsResource {
            resource_type: kind,
            resource_name: name.into(),
            configs: configs.collect(),
        };
        let request = AlterConfigsRequest { resources: vec![resource], validate_only: false };
        let response = self.world.call(self.conn, 2, &request);
        error_and_message(response.responses[0].error_code, response.responses[0].error_message.as_deref())
    }

    fn described(&mut self, kind: i8, name: &str) -> Vec<DescribeConfigsResourceResult<'static>> {
        let request = DescribeConfigsRequest { include_documentation: true, ..requests::describe_configs(kind, name) };
        self.world.call(self.conn, 4, &request).results.remove(0).configs
    }

    /// The value of a config and its source.
    fn value(&mut self, kind: i8, name: &str, key: &str) -> (String, i8) {
        let configs = self.described(kind, name);
        let config = configs.iter().find(|config| config.name == key).unwrap_or_else(|| panic!("{key} of {name}"));
        (config.value.as_deref().unwrap_or("null").to_owned(), config.config_source)
    }

    /// Names and types of resources that have a configuration.
    fn listed(&mut self, version: i16, kinds: &[i8]) -> Vec<(String, i8)> {
        let request = ListConfigResourcesRequest { resource_types: kinds.to_vec() };
        let response = self.world.call(self.conn, version, &request);
        let resources = response.config_resources.iter();
        resources.map(|resource| (resource.resource_name.to_string(), resource.resource_type)).collect()
    }

    /// The topic's own config overrides.
    fn overrides(&mut self, name: &str) -> Vec<(String, String)> {
        let configs = self.described(TOPIC, name);
        let own = configs.iter().filter(|config| config.config_source == 1);
        let mut own: Vec<_> =
            own.map(|config| (config.name.to_string(), config.value.as_deref().unwrap_or("null").to_owned())).collect();
        own.sort();
        own
    }
}

/// An IncrementalAlterConfigs frame for the topic `t`.
fn alter_t(steps: &[Step<'_>]) -> Vec<u8> {
    encoded(1, &IncrementalAlterConfigsRequest { resources: vec![resource(TOPIC, "t", steps)], validate_only: false })
}

fn resource<'a>(kind: i8, name: &'a str, steps: &[Step<'a>]) -> AlterConfigsResource<'a> {
    let configs = steps.iter().map(|(key, operation, value)| AlterableConfig {
        name: (*key).into(),
        config_operation: *operation,
        value: value.map(Into::into),
    });
    AlterConfigsResource { resource_type: kind, resource_name: name.into(), configs: configs.collect() }
}

fn error_and_message(code: i16, message: Option<&str>) -> (ErrorCode, String) {
    (ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError), message.unwrap_or_default().to_owned())
}

fn expect(expected: (ErrorCode, &str)) -> (ErrorCode, String) {
    (expected.0, expected.1.to_owned())
}

fn pairs<const N: usize>(pairs: [(&str, &str); N]) -> Vec<(String, String)> {
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec()
}
