//! Settings from lists of keys and values.

use crate::config::Values;
use crate::metadata::MetadataImage;
use crate::settings::{BrokerSettings, ClusterSettings};
use std::sync::Arc;

/// Owned copies of the pairs. The last value of a key counts.
pub fn values(pairs: &[(&str, &str)]) -> Values {
    pairs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// The settings of node 1 with the default listener.
pub fn settings_with(statics: &[(&str, &str)]) -> BrokerSettings {
    BrokerSettings::new(1, BrokerSettings::default().listeners, values(statics))
}

/// An empty image on node 1 of a cluster.
pub fn cluster_image(statics: &[(&str, &str)]) -> MetadataImage {
    let cluster = Some(ClusterSettings::new(&values(statics)));
    MetadataImage::new(Arc::new(BrokerSettings { cluster, ..settings_with(statics) }))
}
