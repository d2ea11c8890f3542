//! Keys about SASL.

use super::{BrokerKey, boolean, class, double, int, list, long, password, short, string};
use crate::config::broker::Scope::{Broker, Fixed};
use crate::config::broker::why::{NO_ASSERTIONS, OWN_LOGINS, SCOPES};
use crate::config::value::Rule::{Any, Min, Range};

pub(super) const KEYS: &[BrokerKey] = &[
    int("connection.failed.authentication.delay.ms", Some("100"), Min(0), Fixed)
        .used("Delay before a connection is closed after failed authentication."),
    long("connections.max.reauth.ms", Some("0"), Any, Fixed)
        .used("Session lifetime after which a client must re-authenticate; 0 disables re-authentication."),
    class("sasl.client.callback.handler.class", None, Any, Fixed).built_in(&[], "SASL client callback handler class."),
    list("sasl.enabled.mechanisms", Some("GSSAPI"), Any, Broker).used("SASL mechanisms that clients may use."),
    password("sasl.jaas.config", None, Any, Broker).used("JAAS configuration for SASL authentication."),
    string("sasl.kerberos.kinit.cmd", Some("/usr/bin/kinit"), Any, Broker)
        .used("Command that renews the tickets of a Kerberos ticket cache."),
    long("sasl.kerberos.min.time.before.relogin", Some("60000"), Any, Broker)
        .used("Minimum time between Kerberos login attempts."),
    list("sasl.kerberos.principal.to.local.rules", Some("DEFAULT"), Any, Broker)
        .used("Rules that map Kerberos principals to short names."),
    string("sasl.kerberos.service.name", None, Any, Broker)
        .used("Kerberos service name of the other nodes; kafka if unset."),
    double("sasl.kerberos.ticket.renew.jitter", Some("0.05"), Any, Broker)
        .used("Random jitter of Kerberos ticket renewal."),
    double("sasl.kerberos.ticket.renew.window.factor", Some("0.8"), Any, Broker)
        .used("Fraction of a Kerberos ticket's lifetime after which it is renewed."),
    class("sasl.login.callback.handler.class", None, Any, Fixed).built_in(
        &["org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler"],
        "SASL login callback handler class.",
    ),
    class("sasl.login.class", None, Any, Fixed).built_in(&[], "SASL login class."),
    int("sasl.login.connect.timeout.ms", None, Any, Fixed)
        .unused(OWN_LOGINS, "Connect timeout for the OAuth provider."),
    int("sasl.login.read.timeout.ms", None, Any, Fixed).unused(OWN_LOGINS, "Read timeout for the OAuth provider."),
    short("sasl.login.refresh.buffer.seconds", Some("300"), Any, Broker)
        .unused(OWN_LOGINS, "Minimum remaining lifetime of a SASL token when it is refreshed."),
    short("sasl.login.refresh.min.period.seconds", Some("60"), Any, Broker)
        .unused(OWN_LOGINS, "Minimum time between refreshes of a SASL token."),
    double("sasl.login.refresh.window.factor", Some("0.8"), Any, Broker)
        .unused(OWN_LOGINS, "Fraction of a SASL token's lifetime after which it is refreshed."),
    double("sasl.login.refresh.window.jitter", Some("0.05"), Any, Broker)
        .unused(OWN_LOGINS, "Random jitter of SASL token refresh."),
    long("sasl.login.retry.backoff.max.ms", Some("10000"), Any, Fixed)
        .unused(OWN_LOGINS, "Maximum backoff between attempts to log in with SASL."),
    long("sasl.login.retry.backoff.ms", Some("100"), Any, Fixed)
        .unused(OWN_LOGINS, "Initial backoff between attempts to log in with SASL."),
    string("sasl.mechanism.controller.protocol", Some("GSSAPI"), Any, Fixed)
        .used("SASL mechanism for connections to controllers."),
    string("sasl.mechanism.inter.broker.protocol", Some("GSSAPI"), Any, Broker)
        .used("SASL mechanism for inter-broker connections."),
    boolean("sasl.oauthbearer.allow.unverified.audience", Some("false"), Any, Fixed)
        .used("Without an expected audience: true accepts any, false fails startup, and unset logs a warning."),
    boolean("sasl.oauthbearer.allow.unverified.issuer", Some("false"), Any, Fixed)
        .used("Without an expected issuer: true accepts any, false fails startup, and unset logs a warning."),
    string("sasl.oauthbearer.assertion.algorithm", Some("RS256"), Any, Fixed)
        .refused(NO_ASSERTIONS, "Signing algorithm of OAuth JWT assertions."),
    string("sasl.oauthbearer.assertion.claim.aud", None, Any, Fixed)
        .refused(NO_ASSERTIONS, "Audience (aud) claim of an assertion."),
    int("sasl.oauthbearer.assertion.claim.exp.seconds", Some("300"), Range(0, 86400), Fixed)
        .refused(NO_ASSERTIONS, "Seconds after which an assertion expires."),
    string("sasl.oauthbearer.assertion.claim.iss", None, Any, Fixed)
        .refused(NO_ASSERTIONS, "Issuer (iss) claim of an assertion."),
    boolean("sasl.oauthbearer.assertion.claim.jti.include", Some("false"), Any, Fixed)
        .refused(NO_ASSERTIONS, "Whether an assertion has a JWT ID (jti) claim."),
    int("sasl.oauthbearer.assertion.claim.nbf.seconds", Some("60"), Range(0, 3600), Fixed)
        .refused(NO_ASSERTIONS, "Seconds before its creation from which an assertion is valid (nbf)."),
    string("sasl.oauthbearer.assertion.claim.sub", None, Any, Fixed)
        .refused(NO_ASSERTIONS, "Subject (sub) claim of an assertion."),
    string("sasl.oauthbearer.assertion.file", None, Any, Fixed)
        .refused(NO_ASSERTIONS, "File with a pre-generated JWT assertion."),
    string("sasl.oauthbearer.assertion.private.key.file", None, Any, Fixed)
        .refused(NO_ASSERTIONS, "Private key file for signing assertions."),
    password("sasl.oauthbearer.assertion.private.key.passphrase", None, Any, Fixed)
        .refused(NO_ASSERTIONS, "Passphrase of the assertion signing key."),
    string("sasl.oauthbearer.assertion.template.file", None, Any, Fixed)
        .refused(NO_ASSERTIONS, "Template file with the headers and claims of assertions."),
    string("sasl.oauthbearer.client.credentials.client.id", None, Any, Fixed).used("The broker's OAuth client id."),
    password("sasl.oauthbearer.client.credentials.client.secret", None, Any, Fixed)
        .used("The broker's OAuth client secret."),
    int("sasl.oauthbearer.clock.skew.seconds", Some("30"), Any, Fixed)
        .used("Allowed clock skew for OAuth token validation, in seconds."),
    list("sasl.oauthbearer.expected.audience", Some(""), Any, Fixed).used("Audiences that an OAuth token must name."),
    string("sasl.oauthbearer.expected.issuer", None, Any, Fixed).used("Issuer that an OAuth token must name."),
    long("sasl.oauthbearer.jwks.endpoint.refresh.ms", Some("3600000"), Any, Fixed)
        .used("Refresh interval of the OAuth provider's JWKS."),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Some("10000"), Any, Fixed)
        .used("Maximum backoff between attempts to fetch the JWKS."),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", Some("100"), Any, Fixed)
        .used("Initial backoff between attempts to fetch the JWKS."),
    string("sasl.oauthbearer.jwks.endpoint.url", None, Any, Fixed).used("URL of the JWKS that verifies OAuth tokens."),
    class(
        "sasl.oauthbearer.jwt.retriever.class",
        Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever"),
        Any,
        Fixed,
    )
    .built_in(
        &[
            "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
            "org.apache.kafka.common.security.oauthbearer.ClientCredentialsJwtRetriever",
            "org.apache.kafka.common.security.oauthbearer.FileJwtRetriever",
        ],
        "Class that fetches OAuth tokens.",
    ),
    class(
        "sasl.oauthbearer.jwt.validator.class",
        Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"),
        Any,
        Fixed,
    )
    .built_in(
        &[
            "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
            "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
        ],
        "Class that validates OAuth tokens.",
    ),
    string("sasl.oauthbearer.scope", None, Any, Fixed).used("Scope requested for an OAuth token."),
    string("sasl.oauthbearer.scope.claim.name", Some("scope"), Any, Fixed)
        .unused(SCOPES, "The claim that holds the scope of an OAuth token."),
    string("sasl.oauthbearer.groups.claim.name", None, Any, Fixed)
        .used("Ringlog only: the claim that lists a user's groups; enables ACLs for Group:NAME."),
    boolean("sasl.oauthbearer.groups.claim.required", Some("true"), Any, Fixed)
        .used("Ringlog only: refuse a token without the groups claim."),
    string("sasl.oauthbearer.sub.claim.name", Some("sub"), Any, Fixed)
        .used("The claim that holds the subject of an OAuth token."),
    string("sasl.oauthbearer.token.endpoint.url", None, Any, Fixed).used("URL of the OAuth token endpoint."),
    class("sasl.server.callback.handler.class", None, Any, Fixed).built_in(
        &[
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
            "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler",
            "org.apache.kafka.common.security.scram.internals.ScramServerCallbackHandler",
        ],
        "SASL server callback handler class.",
    ),
    int("sasl.server.max.receive.size", Some("524288"), Any, Fixed)
        .used("Maximum message size during SASL authentication."),
];
