//! Request handling for one shard: the [`Broker`](crate::Broker), and the code that connects its state machines.
//!
//! Each connection, partition, group and transactional id is owned by one shard. A request takes this path:
//!
//! 1. `dispatch` decodes the header, checks authentication and quotas, and calls the handler in [`api`].
//! 2. The handler sends each partition's part to its owner, in a `shard_message` if that is another shard.
//! 3. The request waits for the results in `pending_produces` or `pending_requests`, like a delayed operation in Kafka.
//! 4. `partitions` collects the results from the replicas, and the handler encodes the response.
//! 5. The response leaves as an [`Effect`](crate::internal::Effect), through `respond` or `response_buffer`.
//!
//! | Concern | Modules |
//! |---|---|
//! | Connections | `connections`, `authentication`, `kerberos_logins`, `scram_users`, `throttle` |
//! | Coordinators | `coordinators`, `groups`, `transactions`, `share_state`, `queries` |
//! | Metadata | `controller_host` changes it; `apply_metadata` applies it to this shard |
//! | Other nodes | `cluster` drives the quorum, forwarding and the replica fetchers; `relay` sends records through the bucket |

pub(crate) mod admin_log;
pub mod api;
mod apply_metadata;
mod authentication;
pub(crate) mod broker;
pub(crate) mod bundle;
pub(crate) mod cluster;
mod connections;
pub(crate) mod controller_host;
mod coordinators;
mod corrupt_batches;
mod deadlines;
mod dispatch;
pub(crate) mod group_queries;
pub(crate) mod group_responses;
pub(crate) mod groups;
mod hanging_transactions;
pub(crate) mod host;
pub mod idle_fetches;
mod kerberos_logins;
mod keystores;
mod local_configs;
pub(crate) mod log_dirs;
mod lost_coordinator;
mod memory_usage;
mod metrics;
mod parked_fetches;
mod partitions;
pub(crate) mod pending_produces;
pub(crate) mod pending_requests;
mod producer_ids;
mod queries;
mod relay;
mod remote;
mod respond;
pub(crate) mod response_buffer;
mod response_memory;
mod scram_users;
pub(crate) mod shard_message;
pub(crate) mod share_state;
pub mod shares;
pub(crate) mod strays;
pub(crate) mod throttle;
mod tier_reports;
mod traffic_reports;
mod transactions;

#[doc(hidden)]
pub use crate::compat::in_serve::*;
