//! DescribeDelegationToken, key 41, versions 1 to 3.
//!
//! Behaviour: returns the tokens of the given owners, or of all, with their HMACs. A client sees its own tokens, and
//! those that it is authorized to describe.
//!
//! KIPs: 48, 373. Deviations: none known.

use super::tokens;
use crate::metadata::image::Token;
use crate::request::{Disconnect, Request};
use crate::settings::TokenSettings;
use crate::{Broker, Storage};
use protocol::messages::describe_delegation_token::{
    DescribeDelegationTokenRequest, DescribeDelegationTokenResponse, DescribedDelegationToken,
    DescribedDelegationTokenRenewer,
};
use security::acl::{Operation, Resource};

/// Describes tokens.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let (body, access) = (request.body(DescribeDelegationTokenRequest::decode)?, broker.access(request).unaudited());
    let owners: Option<Vec<String>> =
        body.owners.map(|all| all.iter().map(|it| format!("{}:{}", it.principal_type, it.principal_name)).collect());
    let is_shown = |token: &&Token| {
        owners.as_ref().is_none_or(|all| all.iter().any(|owner| tokens::belongs(token, owner)))
            && (tokens::belongs(token, request.client.principal())
                || access.may(Operation::Describe, Resource::DelegationToken, &token.token_id)
                || access.may(Operation::DescribeTokens, Resource::User, &token.owner))
    };

    let mut response = DescribeDelegationTokenResponse::default();
    match tokens::settings(&broker.image, &request.client) {
        Ok(settings) => {
            response.tokens =
                broker.image.clients().tokens.values().filter(is_shown).map(|it| described(it, settings)).collect()
        }
        Err(code) => response.error_code = code.code(),
    }

    for token in response.tokens.iter_mut().filter(|_| request.header.version < tokens::REQUESTER_SINCE) {
        (token.token_requester_principal_type, token.token_requester_principal_name) = Default::default();
    }
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

fn described(token: &Token, settings: &TokenSettings) -> DescribedDelegationToken<'static> {
    let (principal_type, principal_name) = tokens::parts(&token.owner);
    let (token_requester_principal_type, token_requester_principal_name) = tokens::parts(&token.requester);
    let renewers = token.renewers.iter().map(|it| tokens::parts(it));
    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp: token.issue_timestamp,
        expiry_timestamp: token.expiration_timestamp,
        max_timestamp: token.max_timestamp,
        token_id: token.token_id.clone(),
        hmac: settings.hmac(&token.token_id).into(),
        renewers: renewers
            .map(|(principal_type, principal_name)| DescribedDelegationTokenRenewer { principal_type, principal_name })
            .collect(),
    }
}
