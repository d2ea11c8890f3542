//! DescribeUserScramCredentials, key 50, version 0.
//!
//! Behaviour: returns the SCRAM mechanisms and iteration counts of the given users, or of all. A user without
//! credentials is RESOURCE_NOT_FOUND, and one that is named twice DUPLICATE_RESOURCE.
//!
//! KIPs: 554. Deviations: none known.

use crate::request::{Disconnect, Request};
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
};
use std::collections::BTreeMap;

/// Describes users.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let (body, credentials) =
        (request.body(DescribeUserScramCredentialsRequest::decode)?, broker.image.clients().credentials.clone());
    let mut requested: BTreeMap<&str, usize> = BTreeMap::new();
    for user in body.users.iter().flatten() {
        *requested.entry(&user.name).or_default() += 1;
    }

    if requested.is_empty() {
        requested.extend(credentials.keys().map(|(name, _)| (name.as_str(), 1)));
    }
    let results = requested.into_iter().map(|(user, occurrences)| {
        let stored =
            credentials.range((user.to_owned(), i8::MIN)..=(user.to_owned(), i8::MAX)).filter(|_| occurrences == 1);
        let credential_infos: Vec<_> = stored
            .map(|((_, mechanism), it)| CredentialInfo { mechanism: *mechanism, iterations: it.iterations })
            .collect();
        let code = if occurrences > 1 {
            Some(ErrorCode::DuplicateResource)
        } else {
            credential_infos.is_empty().then_some(ErrorCode::ResourceNotFound)
        };
        let error_message = code.map(|code| format!("{user}: {}", code.message()).into());
        DescribeUserScramCredentialsResult {
            user: user.into(),
            error_code: code.map_or(0, ErrorCode::code),
            error_message,
            credential_infos,
        }
    });

    let response =
        DescribeUserScramCredentialsResponse { error_message: None, results: results.collect(), ..Default::default() };
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}
