//! Keys about the controllers and how they agree.

use super::{BrokerKey, boolean, int, list};
use crate::config::broker::Scope::{Cluster, Fixed};
use crate::config::broker::why::QUORUM;
use crate::config::value::Rule::{Any, Min};

pub(super) const KEYS: &[BrokerKey] = &[
    list("controller.listener.names", None, Any, Fixed).used("Names of the controller listeners."),
    int("controller.quorum.append.linger.ms", Some("25"), Min(0), Fixed)
        .unused(QUORUM, "Linger time of the active controller's writes."),
    boolean("controller.quorum.auto.join.enable", Some("false"), Any, Fixed)
        .used("Whether a controller adds itself to the voters when it starts. Unless set: on for those of controller.quorum.voters, those that joined with an empty log directory, and voters whose disk was replaced."),
    list("controller.quorum.bootstrap.servers", Some(""), Any, Fixed)
        .used("Bootstrap addresses of the controller quorum."),
    int("controller.quorum.election.backoff.max.ms", Some("1000"), Min(0), Fixed)
        .used("Maximum backoff between controller elections."),
    int("controller.quorum.election.timeout.ms", Some("1000"), Min(0), Fixed)
        .used("Controller election timeout. 250 unless set."),
    int("controller.quorum.fetch.max.bytes", Some("1048576"), Min(1), Fixed)
        .used("Maximum number of bytes of metadata that are fetched at a time."),
    int("controller.quorum.fetch.snapshot.max.bytes", Some("1048576"), Min(1), Fixed)
        .unused(QUORUM, "Maximum number of bytes of a metadata snapshot that are fetched at a time."),
    int("controller.quorum.fetch.timeout.ms", Some("2000"), Min(0), Fixed)
        .used("How long the active controller may be unreachable before another one is elected. 1000 unless set."),
    int("controller.quorum.request.timeout.ms", Some("2000"), Min(0), Fixed)
        .used("Timeout of requests between controllers."),
    int("controller.quorum.retry.backoff.ms", Some("20"), Min(0), Fixed)
        .used("Backoff before a controller retries a failed request."),
    list("controller.quorum.voters", Some(""), Any, Fixed)
        .used("Voters of the controller quorum, as ID@HOST:PORT."),
    int("controller.socket.timeout.ms", Some("30000"), Any, Fixed)
        .unused(QUORUM, "How long a broker waits for the controller's response."),
    int("initial.broker.registration.timeout.ms", Some("60000"), Any, Fixed)
        .used("How long a broker retries its registration while another process has its id."),
    list(protocol::duplicate::KEY, None, Any, Cluster)
        .used("Ringlog only: processes that were refused because a running broker had their node.id. Set by the controller."),
];
