//! Reads a user's groups from the claims of an OAuth token.
//!
//! A claim that cannot be read completely makes the token invalid, because a DENY may apply to any group.

use crate::acl::Groups;
use serde_json::Value;

/// The setting that names the claim.
pub(super) const KEY: &str = "sasl.oauthbearer.groups.claim.name";

/// The groups in the claim `name`: a list of strings, or one string. A token without that claim has none. The error is
/// the reason to log.
pub(super) fn read(claims: &Value, name: &str) -> Result<Groups, &'static str> {
    let names = match find(claims, name) {
        // OpenID Connect Core, section 5.6.2. Microsoft Entra ID does this for a user with too many groups.
        None if claims["_claim_names"].get(name).is_some() => {
            return Err("its groups are a distributed claim; have the provider put fewer groups into the token");
        }
        None | Some(Value::Null) => &[][..],
        Some(Value::Array(names)) => names.as_slice(),
        Some(one) => std::slice::from_ref(one),
    };
    if !names.iter().all(Value::is_string) {
        return Err("its claim sasl.oauthbearer.groups.claim.name is neither a string nor a list of strings");
    }
    Groups::new(names.iter().filter_map(Value::as_str))
        .ok_or("it has more than 256 groups, or more than 16 KiB of their names; have the provider filter them")
}

/// Dots separate the names of nested claims. A name may also contain dots, as a URL or a client id does.
fn find<'a>(object: &'a Value, path: &str) -> Option<&'a Value> {
    let nested = |(dot, _): (usize, &str)| find(object.get(&path[..dot])?, &path[dot + 1..]);
    object.get(path).or_else(|| path.match_indices('.').find_map(nested))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_claim_is_read_completely_or_not_at_all() {
        let many = Vec::from_iter((0..257).map(|number| number.to_string()));
        for (name, claims, expected) in [
            ("groups", json!({ "groups": ["b", "a", "b"] }), Ok("a|b")),
            ("groups", json!({ "groups": "CN=ops, O=Org" }), Ok("CN=ops, O=Org")),
            ("groups", json!({ "groups": null }), Ok("")),
            ("groups", json!({ "roles": ["a"] }), Ok("")),
            ("realm_access.roles", json!({ "realm_access": { "roles": ["a"] } }), Ok("a")),
            ("access.my.app.roles", json!({ "access": { "my": 1, "my.app": { "roles": ["a"] } } }), Ok("a")),
            ("https://example.com/groups", json!({ "https://example.com/groups": ["a"] }), Ok("a")),
            ("groups", json!({ "groups": ["a", 7] }), Err("neither a string")),
            ("groups", json!({ "groups": { "a": true } }), Err("neither a string")),
            ("groups", json!({ "groups": many }), Err("more than 256")),
            ("groups", json!({ "_claim_names": { "groups": "src1" } }), Err("distributed")),
        ] {
            match (read(&claims, name), expected) {
                (Ok(groups), Ok(names)) => assert_eq!(Vec::from_iter(groups.names()).join("|"), names),
                (Err(why), Err(part)) => assert!(why.contains(part), "{why}"),
                (got, _) => panic!("{claims}: {got:?}"),
            }
        }
    }
}
