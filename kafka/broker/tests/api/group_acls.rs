//! ACLs for the groups in an OAuth token. If this breaks, a member gets a permission that a group is denied, or keeps
//! one after leaving the group.
#![expect(clippy::unwrap_used, reason = "a failure in a helper should fail its test")]

use crate::calls::{Calls, code, create_acl};
use broker::settings::SecuritySettings;
use broker::testing::{self as calls, World, values};
use broker::{BrokerSettings, ConnId};
use protocol::ErrorCode::{self, TopicAuthorizationFailed};
use protocol::Uuid;
use protocol::messages::*;
use security::acl::{Operation, Permission, Resource};
use security::sasl::server::Check;
use security::{Keys, ListenerSecurity, Protocol};
use std::sync::Arc;

/// The key that has signed the tokens below. They are alice's, and expire in 2096.
const JWKS: &str = r#"{"keys": [{"kty": "OKP", "x": "WcuuDt5i2-LsLB6yj_n6fWww3QdIAw01yziUeVmQ52Q"}]}"#;
/// With the claim `"groups": ["ops"]`.
const OPS: &str = "eyJhbGciOiJFZERTQSJ9.\
    eyJzdWIiOiJhbGljZSIsImlhdCI6MCwiZXhwIjo0MDAwMDAwMDAwLCJncm91cHMiOlsib3BzIl19.\
    xgjZFW2YY6OF-3PZP_Q0lj0vkQAkSOQkV8TZIbjUuif9uZLladXcS8phDB_-r-jtr9GlzBlVfTOmxTjKWSHYBQ";
/// With `["ops", "banned"]`.
const OPS_AND_BANNED: &str = "eyJhbGciOiJFZERTQSJ9.\
    eyJzdWIiOiJhbGljZSIsImlhdCI6MCwiZXhwIjo0MDAwMDAwMDAwLCJncm91cHMiOlsib3BzIiwiYmFubmVkIl19.\
    xFyUepAzpexKgxcsexK_4_7AHL4bHbAmfotit2l8c1dNgoHZ1qliT_htPs071LlC5nmT3lQ1QF5Ru7OqmHDDDQ";
/// With `[]`.
const NO_GROUPS: &str = "eyJhbGciOiJFZERTQSJ9.\
    eyJzdWIiOiJhbGljZSIsImlhdCI6MCwiZXhwIjo0MDAwMDAwMDAwLCJncm91cHMiOltdfQ.\
    pkw0GVkOFPNmknxw_Fl8qso_nxS_Mrb8UHSZEiiHEZ2JX5QinoWdTOwCmBcMy0EqcTeARfNf9jiEIl7_sfsoDA";

fn world_without_acls(groups_claim: &str, authorizer: &str) -> World {
    let admin = r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="admin";"#;
    let statics = values(&[
        ("sasl.enabled.mechanisms", "OAUTHBEARER,PLAIN"),
        ("listener.name.plaintext.plain.sasl.jaas.config", admin),
        ("sasl.oauthbearer.jwks.endpoint.url", "file:/none"),
        ("sasl.oauthbearer.groups.claim.name", groups_claim),
        ("authorizer.class.name", authorizer),
        ("super.users", "User:admin"),
        ("delegation.token.secret.key", "secret"),
    ]);
    let keys = Keys::of_listener(&statics, "PLAINTEXT");
    let listener = ListenerSecurity::read(keys, Protocol::SaslPlaintext, false, None, &mut Vec::new()).unwrap();
    let Check::Bearer(validator) = &listener.offers[0].check else { panic!("OAUTHBEARER is first") };
    validator.take_keys(JWKS.as_bytes()).unwrap();
    let mut security = SecuritySettings::new(&statics);
    security.listeners.insert("PLAINTEXT".to_owned(), Arc::new(listener));
    World::with(2, 1, BrokerSettings { security, ..BrokerSettings::default() }).started()
}

/// The group `ops` may write to the topic `t` and create `new`, and `banned` may do neither.
fn world(groups_claim: &str) -> World {
    let mut world = world_without_acls(groups_claim, "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let admin = world.connect(0);
    authenticate(&mut world, admin, "PLAIN", "\0admin\0admin");
    assert_eq!(create(&mut world, admin, "t"), ErrorCode::None);
    for (permission, group) in [(Permission::Allow, "Group:ops"), (Permission::Deny, "Group:banned")] {
        for (operation, topic) in [(Operation::Write, "t"), (Operation::Create, "new")] {
            let request = create_acl(permission, group, operation, Resource::Topic, topic);
            assert_eq!(world.call(admin, 3, &request).results[0].error_code, 0);
        }
    }
    world
}

fn authenticate(world: &mut World, conn: ConnId, mechanism: &str, message: &str) {
    assert_eq!(world.call(conn, 1, &SaslHandshakeRequest { mechanism: mechanism.into() }).error_code, 0);
    let response = world.call(conn, 2, &SaslAuthenticateRequest { auth_bytes: message.as_bytes().into() });
    assert!(response.error_code == 0 && response.auth_bytes.is_empty(), "{response:?}");
}

fn present(world: &mut World, conn: ConnId, token: &str) {
    authenticate(world, conn, "OAUTHBEARER", &format!("n,,\x01auth=Bearer {token}\x01\x01"));
}

fn session(world: &mut World, token: &str) -> ConnId {
    let conn = world.connect(1);
    present(world, conn, token);
    conn
}

fn create(world: &mut World, conn: ConnId, name: &str) -> ErrorCode {
    code(world.call(conn, 7, &requests::create_topic(name, 1, 1, &[])).topics[0].error_code)
}

fn produce(world: &mut World, conn: ConnId) -> ErrorCode {
    let seq = world.submit(conn, calls::produce_frame(9, 1, &[("t", Uuid::ZERO, 0, &calls::records(1, &["v"]))]));
    calls::produced(world.outcome(conn, seq).unwrap(), 9)[0].code
}

#[test]
fn reauthentication_replaces_the_groups_and_their_cached_permissions() {
    let mut world = world("groups");
    let (conn, other) = (world.connect(1), session(&mut world, OPS));
    for (token, expected) in [
        (OPS, ErrorCode::None),
        (OPS_AND_BANNED, TopicAuthorizationFailed),
        (OPS, ErrorCode::None),
        (NO_GROUPS, TopicAuthorizationFailed),
    ] {
        world.advance(1_000);
        present(&mut world, conn, token);
        assert_eq!([produce(&mut world, other), produce(&mut world, conn)], [ErrorCode::None, expected]);
    }
}

#[test]
fn the_controller_sees_the_groups() {
    let mut world = world("groups");
    for (token, expected) in
        [(NO_GROUPS, TopicAuthorizationFailed), (OPS_AND_BANNED, TopicAuthorizationFailed), (OPS, ErrorCode::None)]
    {
        let conn = session(&mut world, token);
        assert_eq!(create(&mut world, conn, "new"), expected);
    }
}

#[test]
fn a_member_cannot_shed_their_groups_with_a_delegation_token() {
    for (claim, token, expected) in [
        ("groups", OPS, ErrorCode::DelegationTokenRequestNotAllowed),
        ("groups", NO_GROUPS, ErrorCode::None),
        ("", OPS, ErrorCode::None),
    ] {
        let mut world = world(claim);
        let conn = session(&mut world, token);
        assert_eq!(code(world.call(conn, 3, &CreateDelegationTokenRequest::default()).error_code), expected);
    }
}

#[test]
fn without_the_setting_acls_for_groups_match_nobody() {
    let mut world = world("");
    let conn = session(&mut world, OPS);
    assert_eq!([produce(&mut world, conn), create(&mut world, conn, "new")], [TopicAuthorizationFailed; 2]);
}

#[test]
fn without_an_authorizer_a_member_can_create_a_delegation_token() {
    let mut world = world_without_acls("groups", "");
    let conn = session(&mut world, OPS);
    assert_eq!(world.call(conn, 3, &CreateDelegationTokenRequest::default()).error_code, 0);
}
