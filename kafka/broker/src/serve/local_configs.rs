//! Validation of broker configuration changes against what only the broker knows: its log directories and its static
//! settings. It runs before the request is forwarded. Key stores are validated in `keystores`, and everything else is
//! validated by the controller.

use crate::Chunk;
use crate::access::Access;
use crate::api::alter_configs;
use crate::api::controller_request::invalid;
use crate::config::alter::{Operation, Step};
use crate::config::cordon;
use crate::config::resource::ResourceType;
use crate::config::value::words_of;
use crate::controller::plan::Rejection;
use crate::metadata::MetadataImage;
use crate::request::Request;
use crate::settings::BrokerSettings;
use protocol::messages::incremental_alter_configs::AlterableConfig;
use protocol::{ApiKey, ErrorCode};

pub(super) const BROKER: i8 = ResourceType::Broker as i8;

const CLEANER_THREADS: &str = "log.cleaner.threads";
const DEDUPE_BUFFER: &str = "log.cleaner.dedupe.buffer.size";

/// The changes that a request makes to one BROKER resource.
pub(super) struct BrokerChange {
    /// A node id, or empty for the cluster-wide default.
    name: String,
    pub(super) steps: Vec<Step>,
}

impl BrokerChange {
    /// The broker changes in an AlterConfigs or IncrementalAlterConfigs request. Malformed ones are left out: the
    /// handler reports them.
    pub(super) fn all_in<C: Chunk>(request: &Request<C>) -> Vec<BrokerChange> {
        if !matches!(request.header.key, ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs) {
            return Vec::new();
        }

        let step = |config: &AlterableConfig<'_>| {
            let operation = Operation::of(config.config_operation)?;
            let value = if operation == Operation::Delete { "" } else { config.value.as_deref()? };
            Some(Step { key: config.name.to_string(), operation, value: value.to_owned() })
        };

        let body = alter_configs::decode(request).unwrap_or_default();
        let changes = body.resources.iter().filter(|it| it.resource_type == BROKER).map(|it| BrokerChange {
            name: it.resource_name.to_string(),
            steps: it.configs.iter().filter_map(step).collect(),
        });
        changes.collect()
    }

    /// Whether the resource is this node.
    pub(super) fn is_local(&self, settings: &BrokerSettings) -> bool {
        self.name.parse().is_ok_and(|id| settings.node_of(id) == settings.node_id)
    }

    /// The value that is set for `key`, or appended to it.
    fn added(&self, key: &str) -> Option<&str> {
        let adds = |step: &&Step| step.key == key && matches!(step.operation, Operation::Set | Operation::Append);
        self.steps.iter().find(adds).map(|step| step.value.trim())
    }

    /// The entries that this change adds to one broker's `cordoned.log.dirs`.
    fn cordons(&self) -> impl Iterator<Item = &str> {
        let list = self.added(cordon::KEY).filter(|_| !self.name.is_empty());
        words_of(list.unwrap_or_default()).filter(|entry| !entry.is_empty())
    }

    /// Checks new cordons against this node's log directories.
    fn check_local_cordons(&self, settings: &BrokerSettings) -> Result<(), Rejection> {
        if self.cordons().any(|entry| entry == cordon::ALL) && self.cordons().count() > 1 {
            return Err(invalid("When cordoned.log.dirs is set to *, it must not contain other values"));
        }

        let dirs = || settings.log_dirs.iter().enumerate().filter(|(at, _)| settings.is_for_partitions(*at));
        match self.cordons().find(|entry| !dirs().any(|(_, dir)| cordon::covers(entry, &dir.path))) {
            None => Ok(()),
            Some(entry) => Err(invalid(format!(
                "All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing entries : {entry:.1000}"
            ))),
        }
    }

    /// The paths of another node cannot be validated, so its cordons can only be lifted. That works while it is down.
    fn check_remote_cordons(&self, image: &MetadataImage) -> Result<(), Rejection> {
        let current = image.configs(ResourceType::Broker, &self.name).and_then(|values| values.get(cordon::KEY));
        if self.cordons().all(|entry| current.is_some_and(|list| words_of(list).any(|known| known == entry))) {
            return Ok(());
        }
        let message = "When updating cordoned.log.dirs via controllers or other brokers, the new value must be a subset \
                       of the current configuration value.";
        Err(Rejection::new(ErrorCode::InvalidConfig, message))
    }

    /// Ringlog has no log cleaner threads, but a Kafka broker that reads this metadata, in a mixed cluster or after a
    /// rollback, would reject an invalid value.
    fn check_cleaner_threads(&self, image: &MetadataImage) -> Result<(), Rejection> {
        let number = |key| self.added(key)?.parse::<i64>().ok();
        let buffer_bytes = || number(DEDUPE_BUFFER).or_else(|| image.layers().broker_parsed(DEDUPE_BUFFER));
        match number(CLEANER_THREADS) {
            Some(0) => Err(invalid("Log cleaner threads should be at least 1")),
            Some(threads @ 1..) if buffer_bytes().is_some_and(|bytes| bytes / threads <= 1 << 20) => {
                Err(invalid("log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread."))
            }
            _ => Ok(()),
        }
    }
}

/// Validates the broker configuration changes of a request. An error fails the whole request, and nothing is written.
pub(super) fn check(
    request: &Request<impl Chunk>,
    access: Access<'_>,
    settings: &BrokerSettings,
    image: &MetadataImage,
) -> Result<(), Rejection> {
    for change in BrokerChange::all_in(request) {
        // The handler rejects an unauthorized client, which must not learn the paths.
        if access.unaudited().configs(BROKER, &change.name).is_err() {
            continue;
        }
        if change.is_local(settings) {
            change.check_local_cordons(settings)?;
        } else {
            change.check_remote_cordons(image)?;
        }
        change.check_cleaner_threads(image)?;
    }
    Ok(())
}
