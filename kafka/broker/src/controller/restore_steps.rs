//! The changes of the metadata that `ringlog restore` requests. [`Plan::restore`](super::plan::Plan::restore) carries them out.
//!
//! Each step is a resource of a private type in an IncrementalAlterConfigs request, so it is forwarded to the active controller, and
//! acknowledged once it is committed. Every step can be repeated.

use crate::config::Values;
use crate::config::resource::ResourceType;
use protocol::Uuid;
use protocol::btree::CollectBTree;
use protocol::internal::calls::PrivateStep;
use protocol::internal::state::is_cluster_state;
use protocol::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use protocol::metadata_record::MetadataRecord;
use tiering::backup::{Snapshot, Topic};

/// The config that marks the first step of a drill. Release 0.4 ignores it.
const DRILL: &str = "drill";

/// One step, in the order of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreStep {
    /// Closes an empty cluster to clients, and raises its generation. It also checks that an interrupted restore can continue.
    Begin {
        /// The id of the old cluster.
        source: String,
        /// Its region generation.
        generation: i32,
        /// Identifies the backup's contents.
        fingerprint: u64,
    },
    /// Creates a topic with its old id.
    Topic(RestoredTopic),
    /// Commits the restore to the backup with this fingerprint, before the first revocation is appended.
    Cut(u64),
    /// Adds the ACL, SCRAM credential, quota or delegation token in this metadata record, unless the cluster has its own.
    Client(Vec<u8>),
    /// Opens the cluster to clients. Retention stays suspended, as after a recovery of the quorum.
    Finish,
}

/// What a restore is for. Only [`RestoreStep::Begin`] depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RestorePurpose {
    /// The cluster takes the old one's place, and inherits its tiered history.
    Takeover,
    /// It has no tiered topics, so the cluster needs no bucket.
    Drill,
}

/// A topic of the old cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredTopic {
    pub(super) name: String,
    pub(super) id: Uuid,
    pub(super) partition_count: usize,
    pub(super) replication_factor: usize,
    pub(super) overrides: Values,
}

/// A dynamic setting of all brokers, a group or a client metrics subscription. An ordinary request restores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredSetting {
    /// The resource type of the config APIs.
    pub resource_type: i8,
    /// Empty for all brokers.
    pub resource_name: String,
    /// The setting's name.
    pub key: String,
    /// It may be a secret.
    pub value: String,
}

impl RestorePurpose {
    pub(crate) fn of(resource: &AlterConfigsResource<'_>) -> RestorePurpose {
        if resource.configs.iter().any(|it| it.name == DRILL) {
            RestorePurpose::Drill
        } else {
            RestorePurpose::Takeover
        }
    }
}

impl RestoredSetting {
    /// The settings in a backup, except those of single brokers and the old cluster's own state.
    pub fn all(snapshot: &Snapshot) -> Vec<RestoredSetting> {
        let settings = snapshot.records.iter().filter_map(|bytes| {
            let MetadataRecord::Config(it) = MetadataRecord::decode(bytes).ok()? else { return None };
            let is_state = is_cluster_state(&it.name);
            if it.resource_type == ResourceType::Broker as i8 && (is_state || !it.resource_name.is_empty()) {
                return None;
            }
            Some(RestoredSetting {
                resource_type: it.resource_type,
                resource_name: it.resource_name.to_string(),
                key: it.name.to_string(),
                value: it.value.as_deref()?.to_owned(),
            })
        });
        settings.collect()
    }
}

impl RestoreStep {
    /// The step for a topic of a backup.
    pub fn topic(topic: &Topic) -> RestoreStep {
        RestoreStep::Topic(RestoredTopic {
            name: topic.name.clone(),
            id: Uuid(topic.id),
            partition_count: topic.partition_count.try_into().unwrap_or(0),
            replication_factor: topic.replication_factor.into(),
            overrides: topic.configs.iter().map(|it| (it.key.clone(), it.value.clone())).collect_map(),
        })
    }

    /// The steps for a backup's ACLs, users, quotas and delegation tokens.
    pub fn clients(snapshot: &Snapshot) -> Vec<RestoreStep> {
        use MetadataRecord::{AccessControlEntry, ClientQuota, DelegationToken, UserScramCredential};
        let of_clients = snapshot.records.iter().filter(|bytes| {
            matches!(
                MetadataRecord::decode(bytes),
                Ok(AccessControlEntry(_) | ClientQuota(_) | DelegationToken(_) | UserScramCredential(_))
            )
        });
        of_clients.cloned().map(RestoreStep::Client).collect()
    }

    /// The resource for a request. Its name has the step's arguments, and its configs what may be long or secret.
    pub fn encode(&self) -> AlterConfigsResource<'static> {
        self.encode_for(RestorePurpose::Takeover)
    }

    /// Like [`RestoreStep::encode`], for any purpose.
    pub fn encode_for(&self, purpose: RestorePurpose) -> AlterConfigsResource<'static> {
        let (text, values) = match self {
            RestoreStep::Begin { source, generation, fingerprint } => {
                let mark = (purpose == RestorePurpose::Drill).then(|| (DRILL.to_owned(), "true".to_owned()));
                (format!("begin {generation} {fingerprint} {source}"), mark.into_iter().collect_map())
            }
            RestoreStep::Topic(RestoredTopic { name, id, partition_count, replication_factor, overrides }) => {
                (format!("topic {id} {partition_count} {replication_factor} {name}"), overrides.clone())
            }
            RestoreStep::Cut(fingerprint) => (format!("cut {fingerprint}"), Values::new()),
            RestoreStep::Client(record) => {
                let nibbles = record.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
                let hex: String = nibbles.filter_map(|nibble| char::from_digit(nibble.into(), 16)).collect();
                ("client".to_owned(), Values::from([("record".to_owned(), hex)]))
            }
            RestoreStep::Finish => ("finish".to_owned(), Values::new()),
        };

        let configs = values.into_iter().map(|(key, value)| AlterableConfig {
            name: key.into(),
            config_operation: 0,
            value: Some(value.into()),
        });
        PrivateStep::Restore.resource(&text, configs.collect())
    }

    /// `None` unless the resource is a well-formed step.
    pub(crate) fn decode(resource: &AlterConfigsResource<'_>) -> Option<RestoreStep> {
        let text = PrivateStep::Restore.text(resource)?;
        let (kind, arguments) = text.split_once(' ').unwrap_or((text, ""));
        let values = resource.configs.iter().filter_map(|it| Some((&*it.name, it.value.as_deref()?)));

        Some(match kind {
            "begin" => {
                let mut words = arguments.splitn(3, ' ');
                RestoreStep::Begin {
                    generation: words.next()?.parse().ok()?,
                    fingerprint: words.next()?.parse().ok()?,
                    source: words.next()?.to_owned(),
                }
            }
            "topic" => {
                let mut words = arguments.splitn(4, ' ');
                RestoreStep::Topic(RestoredTopic {
                    id: words.next()?.parse().ok()?,
                    partition_count: words.next()?.parse().ok()?,
                    replication_factor: words.next()?.parse().ok()?,
                    name: words.next()?.to_owned(),
                    overrides: values.map(|(key, value)| (key.to_owned(), value.to_owned())).collect_map(),
                })
            }
            "cut" => RestoreStep::Cut(arguments.parse().ok()?),
            "client" => {
                let hex = resource.configs.first()?.value.as_deref()?;
                let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok());
                RestoreStep::Client(bytes.collect::<Option<_>>()?)
            }
            "finish" => RestoreStep::Finish,
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::{record, region, restore};

    #[test]
    fn steps_have_their_released_text() {
        let overrides = Values::from([("retention.ms".to_owned(), "5".to_owned())]);
        let topic =
            RestoredTopic { name: "t".into(), id: Uuid([7; 16]), partition_count: 3, replication_factor: 2, overrides };
        let begin = RestoreStep::Begin { source: "old cluster".into(), generation: 1, fingerprint: u64::MAX };
        for (step, name, configs) in [
            (begin, "restore begin 1 18446744073709551615 old cluster", ""),
            (RestoreStep::Topic(topic), "restore topic BwcHBwcHBwcHBwcHBwcHBw 3 2 t", "retention.ms=5"),
            (RestoreStep::Cut(9), "restore cut 9", ""),
            (RestoreStep::Client(vec![0, 15, 255]), "restore client", "record=000fff"),
            (RestoreStep::Finish, "restore finish", ""),
        ] {
            let resource = step.encode();
            let sent = resource.configs.iter().map(|it| format!("{}={}", it.name, it.value.as_deref().unwrap()));
            assert_eq!(resource.resource_name, name);
            assert_eq!(Vec::from_iter(sent).join(","), configs);
            assert_eq!(RestoreStep::decode(&resource), Some(step));
        }
    }

    #[test]
    fn the_state_of_the_old_cluster_is_not_restored() {
        let records = [
            (ResourceType::Broker, "", "log.retention.ms"),
            (ResourceType::Broker, "", region::GENERATION),
            (ResourceType::Broker, "", restore::KEY),
            (ResourceType::Broker, "1", "log.roll.ms"),
            (ResourceType::Group, "g", "share.auto.offset.reset"),
        ];
        let records = records.map(|(kind, name, key)| record::encode(&record::config(kind, name, key, Some("1")), 0));
        let settings = RestoredSetting::all(&Snapshot { records: records.into(), ..Snapshot::default() });
        assert_eq!(Vec::from_iter(settings.iter().map(|it| &*it.key)), ["log.retention.ms", "share.auto.offset.reset"]);
    }
}
