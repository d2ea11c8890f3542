//! What a plan changes, in sentences for the log. They are derived from its records, so they omit what was refused or has no effect.

use super::Plan;
use crate::config::broker;
use crate::config::remote::EVER_TIERED;
use crate::config::resource::ResourceType;
use crate::config::value::Kind;
use crate::metadata::MetadataImage;
use crate::metadata::record::Record;
use protocol::internal::state;
use protocol::messages::{ClientQuotaRecord, ConfigRecord};
use security::acl::Acl;
use security::printable;
use security::sasl::scram::Hash;

impl Plan {
    /// One sentence for each topic, configured resource, ACL, credential, quota and feature that differs from `before`.
    pub(crate) fn summary(&self, before: &MetadataImage) -> Vec<String> {
        let is_same_change = |a: &Record, b: &Record| match (a, b) {
            (Record::Topic(_), Record::Partition(_) | Record::Config(_)) => true,
            (Record::Partition(a), Record::Partition(b)) => a.topic_id == b.topic_id,
            // A new topic's configuration follows its partitions.
            (Record::Partition(a), Record::Config(b)) => {
                before.topic_by_id(a.topic_id).is_none() && b.resource_type == ResourceType::Topic as i8
            }
            (Record::Config(a), Record::Config(b)) => {
                (a.resource_type, &a.resource_name) == (b.resource_type, &b.resource_name)
            }
            _ => false,
        };
        self.records.chunk_by(is_same_change).filter_map(|records| self.sentence(before, records)).collect()
    }

    fn sentence(&self, before: &MetadataImage, records: &[Record]) -> Option<String> {
        let configs = records.iter().filter_map(|record| match record {
            Record::Config(it) if it.name != EVER_TIERED => Some(setting(it)),
            _ => None,
        });
        let configs = Vec::from_iter(configs).join(", ");

        Some(match records.first()? {
            Record::Topic(it) => {
                let partitions = &self.image.topic_by_id(it.topic_id)?.partitions;
                let (count, factor) = (partitions.len(), partitions.first()?.replicas.len());
                let separator = if configs.is_empty() { "" } else { ", " };
                format!(
                    "Created topic {} (id {}): partitions={count}, replication.factor={factor}{separator}{configs}",
                    it.name, it.topic_id
                )
            }
            Record::Partition(it) => {
                let topic = before.topic_by_id(it.topic_id)?;
                let count = topic.partitions.len();
                format!("Increased the partitions of topic {} from {count} to {}", topic.name, count + records.len())
            }
            Record::RemoveTopic(it) => {
                format!("Deleted topic {} (id {})", before.topic_by_id(it.topic_id)?.name, it.topic_id)
            }
            // The controller lists duplicates while it refuses their registration, which requests no change.
            Record::Config(it) if records.len() == 1 && it.name == protocol::duplicate::KEY => return None,
            Record::Config(_) if configs.is_empty() => return None,
            Record::Config(it) => format!("Changed the configuration of {}: {configs}", resource(it)?),
            Record::AccessControlEntry(it) => format!("Created ACL {}", acl(self.image.clients().acls.get(it.id)?)),
            Record::RemoveAccessControlEntry(it) => format!("Deleted ACL {}", acl(before.clients().acls.get(it.id)?)),
            Record::UserScramCredential(it) => format!("Set the {}", credential(&it.name, it.mechanism)?),
            Record::RemoveUserScramCredential(it) => format!("Deleted the {}", credential(&it.name, it.mechanism)?),
            Record::ClientQuota(it) => quota(it),
            Record::FeatureLevel(it) => format!("Set feature {} to level {}", it.name, it.feature_level),
            _ => return None,
        })
    }
}

/// `None` for the controller's own bookkeeping, which no principal has requested.
fn resource(record: &ConfigRecord<'_>) -> Option<String> {
    let name = printable(&record.resource_name);
    Some(match ResourceType::of(record.resource_type)? {
        ResourceType::Topic => format!("topic {name}"),
        ResourceType::Broker if state::BROKERS.contains(&&*record.resource_name) => return None,
        ResourceType::Broker if name.is_empty() => "all brokers".to_owned(),
        ResourceType::Broker | ResourceType::BrokerLogger => format!("broker {name}"),
        ResourceType::ClientMetrics => format!("client metrics subscription {name}"),
        ResourceType::Group => format!("group {name}"),
    })
}

/// Only brokers have secrets. As in DescribeConfigs, a key that is unknown may be one.
fn setting(record: &ConfigRecord<'_>) -> String {
    let is_secret = record.resource_type == ResourceType::Broker as i8
        && broker::base(&record.name).is_none_or(|key| key.kind == Kind::Password);
    let name = printable(&record.name);
    match record.value.as_deref() {
        None => format!("{name} unset"),
        Some(_) if is_secret => format!("{name}=(hidden)"),
        Some(value) => format!("{name}={}", printable(value)),
    }
}

fn acl(acl: &Acl) -> String {
    let Acl { permission, operation, pattern, resource, .. } = acl;
    let [principal, name, host] = [&acl.principal, &acl.name, &acl.host].map(|text| printable(text));
    format!("{permission} {principal} {operation} on {pattern} {resource} {name} from {host}")
}

fn credential(user: &str, mechanism: i8) -> Option<String> {
    Some(format!("SCRAM-SHA-{} credential of user {}", Hash::of(mechanism)?.size_bytes() * 8, printable(user)))
}

fn quota(record: &ClientQuotaRecord<'_>) -> String {
    let parts = record
        .entity
        .iter()
        .map(|it| format!("{} {}", it.entity_type, printable(it.entity_name.as_deref().unwrap_or("<default>"))));
    let (entity, key) = (Vec::from_iter(parts).join(" and "), &record.key);
    if record.remove {
        format!("Deleted the quota {key} of {entity}")
    } else {
        format!("Set the quota of {entity}: {key}={}", record.value)
    }
}
