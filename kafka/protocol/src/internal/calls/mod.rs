//! The table of Ringlog's private calls, which travel as config resources of a private type.
//!
//! ```text
//! DescribeConfigs          name: the call       keys: the request's lines   ─►  entry names: the response's lines
//! IncrementalAlterConfigs  name: step and text  configs: long or secret values
//! ```
//!
//! Each row names the types that encode and decode its text. Those of released interfaces are outside this module.

pub mod catalog;
pub mod clients;
pub mod salts;
pub mod strays;
pub mod traffic;
pub mod zones;

#[cfg(test)]
mod tests;

use crate::Str;
use crate::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use crate::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};

/// The resource type of all private calls. Kafka rejects it with INVALID_REQUEST.
pub const RESOURCE_TYPE: i8 = 70;

/// Who serves a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// The broker that receives it. It must be the request's first resource.
    AnyBroker(Permission),
    /// The active controller, to which brokers forward it. It must be the request's only resource.
    Controller(Permission),
    /// The shard that owns the subject of the request, which decides the permission. It must be the only resource.
    Shard,
}

/// What a caller needs on the cluster, besides DESCRIBE_CONFIGS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// DESCRIBE, for tools.
    Describe,
    /// CLUSTER_ACTION, for the nodes of another region.
    ClusterAction,
}

macro_rules! calls {
    ($($(#[$doc:meta])+ $call:ident = $name:literal, $route:expr;)+) => {
        /// A call that travels in DescribeConfigs.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum PrivateCall {
            $($(#[$doc])+ $call,)+
        }

        impl PrivateCall {
            /// All calls.
            pub const ALL: &[PrivateCall] = &[$(PrivateCall::$call),+];

            /// The name of its resource.
            pub const fn name(self) -> &'static str {
                match self {
                    $(PrivateCall::$call => $name,)+
                }
            }

            /// Who serves it.
            pub const fn route(self) -> Route {
                match self {
                    $(PrivateCall::$call => $route,)+
                }
            }
        }
    };
}

calls! {
    /// The primary region's changed topics: [`catalog::Request`], and lines of [`catalog::Line`].
    Catalog = "catalog", Route::AnyBroker(Permission::ClusterAction);
    /// The primary region's group settings, ACLs, users and quotas: [`clients::Request`], and lines of [`clients::Line`].
    Clients = "clients", Route::AnyBroker(Permission::ClusterAction);
    /// A [`salts::Salt`] for each SCRAM credential.
    Salts = "salts", Route::AnyBroker(Permission::Describe);
    /// A follower region's controller sends its [`Report`](crate::region::Report) to the primary's.
    RegionReport = "report", Route::Controller(Permission::ClusterAction);
    /// The controller's [reports](crate::region::Report): its own in a follower region, its followers' in a primary.
    RegionStatus = "status", Route::Controller(Permission::Describe);
    /// The balancer's `Status`, from the crate `balancer`.
    Balancer = "balancer", Route::Controller(Permission::Describe);
    /// Lists or deletes stray directories: [`strays::Request`], and lines of [`Stray`](crate::strays::Stray).
    Strays = "strays", Route::Shard;
    /// Finds or skips corrupt batches: [`damage::Request`](crate::damage::Request), which names its responses.
    Damage = "damage", Route::Shard;
    /// The state of tiered storage: [`tiers::Request`](crate::tiers::Request) and [`tiers::Report`](crate::tiers::Report).
    Tiers = "tiers", Route::Shard;
    /// Each topic's traffic: [`traffic::Request`] and [`traffic::Response`].
    Traffic = "traffic", Route::Shard;
    /// The traffic between zones: [`zones::Request`] and [`zones::Response`].
    Zones = "zones", Route::Shard;
}

impl PrivateCall {
    /// The call that a resource stands for. `None` for Kafka's resources, and for the calls of a later release.
    pub fn of(resource: &DescribeConfigsResource<'_>) -> Option<PrivateCall> {
        if resource.resource_type != RESOURCE_TYPE {
            return None;
        }
        PrivateCall::ALL.iter().copied().find(|call| call.name() == &*resource.resource_name)
    }

    /// Its resource, with the lines of a request if the call has any.
    pub fn resource(self, lines: Option<Vec<String>>) -> DescribeConfigsResource<'static> {
        DescribeConfigsResource {
            resource_type: RESOURCE_TYPE,
            resource_name: self.name().into(),
            configuration_keys: lines.map(|lines| lines.into_iter().map(Str::Owned).collect()),
        }
    }

    /// A request with only that resource.
    pub fn request(self, lines: Option<Vec<String>>) -> DescribeConfigsRequest<'static> {
        DescribeConfigsRequest { resources: vec![self.resource(lines)], ..Default::default() }
    }
}

/// A call that changes the metadata. It travels in IncrementalAlterConfigs, so it is forwarded to the active
/// controller, and acknowledged once it is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrivateStep {
    /// The broker's `RestoreStep`.
    Restore,
    /// The broker's `BucketStep`.
    Bucket,
}

impl PrivateStep {
    /// The first word of its resource's name.
    pub const fn name(self) -> &'static str {
        match self {
            PrivateStep::Restore => "restore",
            PrivateStep::Bucket => "bucket",
        }
    }

    /// Its resource. `text` has the arguments that are neither long nor secret.
    pub fn resource(self, text: &str, configs: Vec<AlterableConfig<'static>>) -> AlterConfigsResource<'static> {
        let resource_name = format!("{} {text}", self.name()).into();
        AlterConfigsResource { resource_type: RESOURCE_TYPE, resource_name, configs }
    }

    /// The `text` of a resource, if the resource is a step of this kind.
    pub fn text<'r>(self, resource: &'r AlterConfigsResource<'_>) -> Option<&'r str> {
        let text = resource.resource_name.strip_prefix(self.name())?.strip_prefix(' ')?;
        (resource.resource_type == RESOURCE_TYPE).then_some(text)
    }
}
