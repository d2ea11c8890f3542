//! Converts a metadata image into the ZooKeeper view. Secrets are left out here.

use crate::sys;
use broker::config::resource::ResourceType;
use broker::config::{Values, broker as keys};
use broker::metadata::{MetadataImage, PartitionImage, TopicImage};
use broker::settings::ListenerSettings;
use protocol::btree::CollectBTree;
use protocol::messages::RegisterBrokerRecord;
use security::Protocol;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use zookeeper::{Broker, Cluster, Configs, Endpoint, Mode, Partition, Topic};

/// The last metadata image, and its converted topics, which are reused while they do not change.
#[derive(Default)]
pub(super) struct View {
    image: Arc<MetadataImage>,
    topics: Arc<BTreeMap<String, Topic>>,
}

impl View {
    /// Whether to show an image. A node that has yet to find its cluster would report to monitors that all brokers are
    /// gone.
    pub(super) fn should_show(&self, image: &MetadataImage) -> bool {
        !image.has_peers() || self.image.end_offset() > 0 || (image.end_offset() > 0 && image.controller_id().is_some())
    }

    pub(super) fn cluster(&mut self, image: Arc<MetadataImage>) -> Cluster {
        if !image.has_same_topics(&self.image) {
            self.topics = Arc::new(image.topics().map(|one| (one.name.to_string(), topic(one))).collect_map());
        }
        self.image = image;
        let (image, settings) = (&self.image, self.image.settings());
        let controller = image.controller_id();
        let (mode, brokers) = if settings.has_inter_broker_listener() {
            let alive = image.members().brokers.values().filter(|record| !record.fenced);
            let mode = if controller == Some(settings.node_id) { Mode::Leader } else { Mode::Follower };
            (mode, alive.map(|record| (record.broker_id, registered(record))).collect_map())
        } else {
            let endpoints = settings
                .listeners
                .iter()
                .map(|it| own_endpoint(it, settings.security.protocol(&it.name).name()))
                .collect();
            (Mode::Standalone, [(settings.node_id, Broker { epoch: 0, endpoints, rack: settings.rack.clone() })].into())
        };
        // The controller keeps state of its own under a negative id.
        let configs = |name: &str| {
            let values = image.configs(ResourceType::Broker, name).filter(|_| !name.starts_with('-'))?;
            Some((name.parse().ok(), public(values)))
        };
        Cluster {
            version: image.end_offset(),
            id: image.cluster_id().or(settings.cluster_id.as_deref()).map(str::to_owned),
            mode,
            controller,
            // Kafka's first controller had epoch 1.
            controller_epoch: image.quorum().epoch.max(1),
            brokers,
            broker_configs: image.configured(ResourceType::Broker).filter_map(configs).collect_map(),
            topics: Arc::clone(&self.topics),
        }
    }
}

/// As for DescribeConfigs, an unknown key may be the secret of a plug-in.
fn public(values: &Values) -> Configs {
    let mut configs = values.clone();
    configs.retain(|name, _| keys::base(name).is_some() && !keys::is_secret(name));
    configs
}

fn topic(image: &TopicImage) -> Topic {
    let partition = |image: &PartitionImage| Partition {
        replicas: image.replicas.clone(),
        adding_replicas: image.adding_replicas.clone(),
        removing_replicas: image.removing_replicas.clone(),
        isr: image.isr.clone(),
        leader: image.leader,
        leader_epoch: image.leader_epoch,
    };
    let mut configs = Values::clone(&image.overrides);
    configs.retain(|name, _| !keys::is_secret(name));
    Topic { id: image.id.to_string(), partitions: image.partitions.iter().map(partition).collect(), configs }
}

fn registered(record: &RegisterBrokerRecord<'_>) -> Broker {
    let endpoints = record.end_points.iter().map(|at| Endpoint {
        listener: at.name.to_string(),
        security_protocol: Protocol::NAMES.get(at.security_protocol as usize).copied().unwrap_or("PLAINTEXT"),
        host: at.host.to_string(),
        port: at.port,
    });
    Broker {
        epoch: record.broker_epoch,
        endpoints: endpoints.collect(),
        rack: record.rack.as_deref().map(str::to_owned),
    }
}

/// A znode is the same for every client, so a listener on all addresses goes by the machine's name, as Kafka's did.
fn own_endpoint(listener: &ListenerSettings, security_protocol: &'static str) -> Endpoint {
    let (mut host, port) = listener.endpoint(listener.bind);
    if host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
        host = sys::hostname().unwrap_or_else(|| "localhost".to_owned());
    }
    Endpoint { listener: listener.name.clone(), security_protocol, host, port }
}
