//! The replication protocol's state machines, without logs or connections. `partition` applies them to logs, and `fetcher` sends a
//! follower's requests. `kafka/broker/design/cluster.md` explains the design.
//!
//! | Module | Contents |
//! |---|---|
//! | `leader` | A leader's view of its followers, the high watermark rule, and ISR proposals |
//! | `session` | A follower's side of a fetch session |
//! | `assignment` | Which of a leader's fetchers a partition uses |
//! | `throttle` | Replication quotas |
//! | [`checkpoint`] | The format of the high watermark checkpoint |
//! | `repair` | The repair of a damaged replica from its peers |
//! | `report` | The state of replicas, as reported to the controller for elections |
//! | `wan` | The fetch queues of a follower region |

pub(crate) mod assignment;
pub mod checkpoint;
pub(crate) mod leader;
pub(crate) mod repair;
pub(crate) mod report;
pub(crate) mod session;
pub(crate) mod throttle;
pub(crate) mod wan;
