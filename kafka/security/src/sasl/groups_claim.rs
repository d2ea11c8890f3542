//! Reads a user's groups from the claims of an OAuth token.
//!
//! A claim that cannot be read completely makes the token invalid, because a DENY may apply to any group.

use crate::acl::Groups;
use crate::settings::{Keys, SettingError};
use serde_json::Value;

/// The setting that names the claim.
pub(super) const KEY: &str = "sasl.oauthbearer.groups.claim.name";
/// The setting that, if false, accepts a token without the claim.
const REQUIRED_KEY: &str = "sasl.oauthbearer.groups.claim.required";

/// Where a listener finds the groups.
#[derive(Debug)]
pub(super) struct GroupsClaim {
    name: String,
    /// A client may be able to leave the claim out, by not requesting its scope.
    is_required: bool,
    /// The names of the users in `super.users`.
    super_users: Vec<String>,
}

impl GroupsClaim {
    /// `None` if no claim is configured.
    pub(super) fn configured(keys: Keys<'_>) -> Result<Option<GroupsClaim>, SettingError> {
        let Some(name) = keys.get(KEY) else { return Ok(None) };
        // Strimzi and Redpanda take a JSONPath.
        let name = name.strip_prefix("$.").unwrap_or(name);
        if name.is_empty() || name.starts_with(['$', '.']) || name.contains(['[', '*']) {
            return Err(
                keys.error(KEY, "expected a claim's name, with dots for nested claims, as in realm_access.roles")
            );
        }
        let is_optional = keys.get(REQUIRED_KEY).is_some_and(|word| word.eq_ignore_ascii_case("false"));
        let principals = keys.get("super.users").unwrap_or_default().split(';');
        let super_users = principals.filter_map(|it| it.trim().strip_prefix("User:")).map(str::to_owned).collect();
        Ok(Some(GroupsClaim { name: name.to_owned(), is_required: !is_optional, super_users }))
    }

    /// Whether the user's groups make no difference. That covers the nodes, whose tokens rarely have the claim.
    pub(super) fn exempts(&self, user: &str) -> bool {
        self.super_users.iter().any(|name| name == user)
    }

    /// The groups in a token's claims. The error is the reason to log.
    pub(super) fn groups_in(&self, claims: &Value) -> Result<Groups, &'static str> {
        match find(claims, &self.name) {
            Some(claim) => groups_of(claim),
            None if is_distributed(claims, &self.name) => {
                Err("its groups are a distributed claim; have the provider put fewer groups into the token")
            }
            None if self.is_required => {
                Err("the token lacks the claim that sasl.oauthbearer.groups.claim.name names; if the provider \
                 omits only an empty one, set sasl.oauthbearer.groups.claim.required=false")
            }
            None => Ok(Groups::default()),
        }
    }
}

/// Whether the token says that the claim is to be fetched elsewhere (OpenID Connect Core, section 5.6.2). Microsoft
/// Entra ID does that, or sets `hasgroups`, for a user with too many groups.
fn is_distributed(claims: &Value, name: &str) -> bool {
    let has_groups = claims["hasgroups"].as_bool() == Some(true) || claims["hasgroups"].as_str() == Some("true");
    claims["_claim_names"].get(name).is_some() || (name == "groups" && has_groups)
}

/// The groups in a list of strings, or in one string.
fn groups_of(claim: &Value) -> Result<Groups, &'static str> {
    let names = match claim {
        Value::Null => &[][..],
        Value::Array(names) => names.as_slice(),
        Value::String(text) if text.contains(',') => {
            return Err("its groups are one string with a comma, which is ambiguous; have the provider send a list");
        }
        one => std::slice::from_ref(one),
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
    use std::collections::BTreeMap;

    fn configured(name: &str, required: &str) -> Result<Option<GroupsClaim>, SettingError> {
        let values =
            BTreeMap::from([(KEY.to_owned(), name.to_owned()), (REQUIRED_KEY.to_owned(), required.to_owned())]);
        GroupsClaim::configured(Keys::new(&values))
    }

    #[test]
    fn a_path_that_selects_no_single_claim_is_refused() {
        for name in ["$", "$.", "$..groups", "$['groups']", "$.groups[*]", "$.access.*.roles"] {
            assert_eq!(configured(name, "").unwrap_err().key, KEY, "{name}");
        }
    }

    #[test]
    fn an_optional_claim_may_be_absent_but_not_withheld() {
        let claim = configured("groups", "false").unwrap().unwrap();
        assert_eq!(claim.groups_in(&json!({})), Ok(Groups::default()));
        for claims in
            [json!({ "hasgroups": true }), json!({ "hasgroups": "true" }), json!({ "_claim_names": { "groups": "a" } })]
        {
            assert!(claim.groups_in(&claims).unwrap_err().contains("distributed"), "{claims}");
        }
    }

    #[test]
    fn the_claim_is_read_completely_or_not_at_all() {
        let many = Vec::from_iter((0..257).map(|number| number.to_string()));
        for (name, claims, expected) in [
            ("groups", json!({ "groups": ["b", "a", "b"] }), Ok("a|b")),
            ("groups", json!({ "groups": ["CN=ops, O=Org"] }), Ok("CN=ops, O=Org")),
            ("groups", json!({ "groups": "Domain Users" }), Ok("Domain Users")),
            ("groups", json!({ "groups": "eng,contractors" }), Err("ambiguous")),
            ("$.groups", json!({ "groups": ["a"] }), Ok("a")),
            ("groups", json!({ "groups": null }), Ok("")),
            ("groups", json!({ "roles": ["a"] }), Err("lacks the claim")),
            ("realm_access.roles", json!({ "realm_access": { "roles": ["a"] } }), Ok("a")),
            ("access.my.app.roles", json!({ "access": { "my": 1, "my.app": { "roles": ["a"] } } }), Ok("a")),
            ("https://example.com/groups", json!({ "https://example.com/groups": ["a"] }), Ok("a")),
            ("groups", json!({ "groups": ["a", 7] }), Err("neither a string")),
            ("groups", json!({ "groups": { "a": true } }), Err("neither a string")),
            ("groups", json!({ "groups": many }), Err("more than 256")),
            ("groups", json!({ "_claim_names": { "groups": "src1" } }), Err("distributed")),
        ] {
            match (configured(name, "").unwrap().unwrap().groups_in(&claims), expected) {
                (Ok(groups), Ok(names)) => assert_eq!(Vec::from_iter(groups.names()).join("|"), names),
                (Err(why), Err(part)) => assert!(why.contains(part), "{why}"),
                (got, _) => panic!("{claims}: {got:?}"),
            }
        }
    }
}
