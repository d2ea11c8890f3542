//! Keys about who may do what.

use super::{BrokerKey, boolean, class, long, password, string};
use crate::config::broker::Scope::{Broker, Fixed};
use crate::config::broker::why::SWEEP;
use crate::config::value::Rule::{Any, Min};

pub(super) const KEYS: &[BrokerKey] = &[
    boolean("allow.everyone.if.no.acl.found", Some("false"), Any, Fixed)
        .used("Whether all users may access a resource that has no ACL."),
    string("authorizer.class.name", Some(""), Any, Fixed).built_in(
        &["org.apache.kafka.metadata.authorizer.StandardAuthorizer", "kafka.security.authorizer.AclAuthorizer"],
        "Authorizer class; enables ACLs.",
    ),
    long("delegation.token.expiry.check.interval.ms", Some("3600000"), Min(1), Fixed)
        .unused(SWEEP, "Interval between checks for delegation tokens that have expired."),
    long("delegation.token.expiry.time.ms", Some("86400000"), Min(1), Fixed)
        .used("How long a delegation token is valid unless it is renewed."),
    long("delegation.token.max.lifetime.ms", Some("604800000"), Min(1), Fixed)
        .used("Maximum lifetime of a delegation token, including renewals."),
    password("delegation.token.secret.key", None, Any, Fixed).used("Secret that delegation tokens are signed with."),
    class(
        "principal.builder.class",
        Some("org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"),
        Any,
        Broker,
    )
    .built_in(
        &["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"],
        "Class that builds a client's principal.",
    ),
    string("super.users", Some(""), Any, Fixed).used("Super users, who bypass ACLs, separated by semicolons."),
];
