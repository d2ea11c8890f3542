//! The controller's rules for `replication.path=bucket`.

use super::{Plan, Rejection};
use crate::config::Values;
use crate::config::relay::{self, BUCKET, PATH};
use crate::config::remote::URL;
use crate::metadata::INTERNAL_TOPICS;
use crate::metadata::features::{RELAY_SINCE, RINGLOG_VERSION};
use protocol::ErrorCode;

impl Plan {
    /// Refuses to turn the setting on where it would have no effect. Turning it off is always allowed.
    pub(super) fn check_replication_path(&self, name: &str, before: &Values, after: &Values) -> Result<(), Rejection> {
        if !relay::is_requested(after) || relay::is_requested(before) {
            return Ok(());
        }

        // Every registered broker counts, even a fenced one, because it may get a replica.
        let lacking =
            |has: &dyn Fn(i32) -> bool| Vec::from_iter(self.image.brokers().into_iter().filter(|id| !has(*id)));
        let kafka = lacking(&|id| self.image.is_ringlog(id));
        let without_bucket = lacking(&|id| self.image.has_bucket(id));
        let without_rack = lacking(&|id| self.image.rack(id).is_some_and(|rack| !rack.is_empty()));
        let invalid =
            |need: &str| Err(Rejection::new(ErrorCode::InvalidConfig, format!("{PATH}={BUCKET} needs {need}")));
        if INTERNAL_TOPICS.contains(&name) {
            return invalid(&format!("an ordinary topic, but {name} is internal."));
        } else if !kafka.is_empty() {
            return invalid(&format!("Ringlog on every broker, but {kafka:?} run Kafka."));
        }

        // All are named together, so that one rolling restart is enough.
        let mut needs = Vec::new();
        if !without_bucket.is_empty() {
            needs.push(format!("a bucket on every broker. Restart {without_bucket:?} with {URL}."));
        }
        if !without_rack.is_empty() {
            needs.push(format!("the zone of every broker. Restart {without_rack:?} with broker.rack."));
        }
        if !self.image.supports_relay() {
            needs.push(format!(
                "{RINGLOG_VERSION} {RELAY_SINCE}, which prevents a rollback to release 0.4 or to Kafka. Run: ringlog \
                 kafka-features --bootstrap-server HOST:PORT upgrade --feature {RINGLOG_VERSION}={RELAY_SINCE}"
            ));
        }
        if needs.is_empty() { Ok(()) } else { invalid(&needs.join(" It also needs ")) }
    }

    /// Why `ringlog.version` cannot be lowered to `level`.
    pub(super) fn relay_prevents_level(&self, level: i16) -> Option<String> {
        let topic = self.image.topics().take_while(|_| level < RELAY_SINCE).find(|it| self.image.is_relayed(it))?;
        Some(format!("The topic {} has {PATH}={BUCKET}. Remove that setting first.", topic.name))
    }
}
