//! AlterUserScramCredentials, key 51, version 0.
//!
//! Behaviour: sets and removes credentials. Only the stored key and server key are kept, not the salted password. A
//! user that is named twice, even for two mechanisms, is DUPLICATE_RESOURCE. Open sessions are not affected.
//!
//! KIPs: 554. Deviations: a salted password of the wrong length for its mechanism is UNACCEPTABLE_CREDENTIAL, because
//! it could never authenticate.

use super::controller_request::{Change, Planning, error_of};
use crate::controller::plan::{Plan, Rejection};
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, AlterUserScramCredentialsResult,
    ScramCredentialUpsertion,
};
use security::Secret;
use security::sasl::scram::{Hash, ITERATIONS, Salted};
use std::collections::BTreeMap;

/// A mechanism's id, and the new credential or `None` to delete it.
type Alteration<'a> = (i8, Option<&'a ScramCredentialUpsertion<'a>>);

/// Alters users.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let (body, mut plan) = (request.body(AlterUserScramCredentialsRequest::decode)?, planning.controller.plan());
    let mut requested: BTreeMap<&str, Vec<Alteration<'_>>> = BTreeMap::new();
    body.deletions.iter().for_each(|it| requested.entry(&it.name).or_default().push((it.mechanism, None)));
    body.upsertions.iter().for_each(|it| requested.entry(&it.name).or_default().push((it.mechanism, Some(it))));
    let results = requested.into_iter().map(|(user, alterations)| {
        let (error_code, error_message) = error_of(match alterations[..] {
            [one] => alter(&mut plan, user, one),
            _ => Err(Rejection::new(
                ErrorCode::DuplicateResource,
                "A user credential cannot be altered twice in the same request",
            )),
        });
        AlterUserScramCredentialsResult { user: user.to_owned().into(), error_code, error_message }
    });

    let response = AlterUserScramCredentialsResponse { throttle_time_ms: 0, results: results.collect() };
    Ok(Change::of(plan, response))
}

fn alter(plan: &mut Plan, user: &str, (mechanism, new): Alteration<'_>) -> Result<(), Rejection> {
    let unacceptable = |why: &str| Err(Rejection::new(ErrorCode::UnacceptableCredential, why));
    match (Hash::of(mechanism), new) {
        _ if user.is_empty() => unacceptable("Username must not be empty"),
        (None, _) => Err(Rejection::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism")),
        (_, None) => plan.delete_credential(user, mechanism),
        (_, Some(new)) if new.iterations < *ITERATIONS.start() => unacceptable("Too few iterations"),
        (_, Some(new)) if new.iterations > *ITERATIONS.end() => unacceptable("Too many iterations"),
        (Some(hash), Some(new)) if new.salted_password.len() != hash.size_bytes() => {
            unacceptable("The salted password has the wrong length for this mechanism")
        }
        (Some(hash), Some(new)) => {
            let password = Secret(new.salted_password.to_vec());
            plan.set_credential(user, &Salted { hash, salt: new.salt.to_vec(), iterations: new.iterations, password })
        }
    }
}
