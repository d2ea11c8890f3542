//! CreateDelegationToken, key 38, versions 1 to 3.
//!
//! Behaviour: creates a token with which its owner can authenticate over SCRAM. It expires after
//! `delegation.token.expiry.time.ms` unless it is renewed, and never outlives the requested lifetime or
//! `delegation.token.max.lifetime.ms`.
//!
//! KIPs: 48, 373 (tokens for other users). Deviations: tokens that have expired are removed when a token is created,
//! not hourly. A token has no groups, so a member of a group cannot create their own: it would escape the group's DENY
//! ACLs.

use super::controller_request::{Change, Planning};
use super::tokens;
use crate::access::is_subject_to_groups;
use crate::controller::plan::Plan;
use crate::metadata::image::Token;
use crate::metadata::random_uuid;
use crate::request::{Disconnect, Request};
use crate::{Chunk, Client};
use protocol::ErrorCode;
use protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};
use security::acl::{Operation, Resource};

/// Plans the creation of a token.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let (body, mut plan) = (request.body(CreateDelegationTokenRequest::decode)?, planning.controller.plan());
    let refused = |code: ErrorCode| CreateDelegationTokenResponse { error_code: code.code(), ..Default::default() };
    let owner = match body.owner_principal_name.as_deref() {
        None | Some("") => request.client.principal().to_owned(),
        Some(name) => format!("{}:{name}", body.owner_principal_type.as_deref().unwrap_or("User")),
    };

    let mut response = create(planning, &mut plan, &request.client, owner.clone(), &body).unwrap_or_else(refused);
    (response.principal_type, response.principal_name) = tokens::parts(&owner);
    (response.token_requester_principal_type, response.token_requester_principal_name) =
        tokens::parts(request.client.principal());
    if request.header.version < tokens::REQUESTER_SINCE {
        (response.token_requester_principal_type, response.token_requester_principal_name) = Default::default();
    }
    Ok(Change::of(plan, response))
}

fn create(
    planning: &mut Planning<'_>,
    plan: &mut Plan,
    client: &Client,
    owner: String,
    body: &CreateDelegationTokenRequest<'_>,
) -> Result<CreateDelegationTokenResponse<'static>, ErrorCode> {
    let (settings, now_ms) = (tokens::settings(plan.image(), client)?.clone(), planning.now.wall_ms);
    if owner != client.principal() && !planning.access.may(Operation::CreateTokens, Resource::User, &owner) {
        return Err(ErrorCode::DelegationTokenAuthorizationFailed);
    } else if owner == client.principal() && is_subject_to_groups(plan.image(), client) {
        tracing::info!(
            "{} may not create their own delegation token, which would escape the DENY ACLs of their groups; a user \
             with CREATE_TOKENS can create it for them",
            security::printable(&owner)
        );
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    } else if !owner.starts_with("User:") || body.renewers.iter().any(|it| it.principal_type != "User") {
        return Err(ErrorCode::InvalidPrincipalType);
    }

    let lifetime_ms = Some(body.max_lifetime_ms).filter(|ms| *ms > 0).unwrap_or(i64::MAX).min(settings.lifetime_ms_max);
    let token = Token {
        owner: owner.into(),
        requester: client.principal().to_owned().into(),
        renewers: body.renewers.iter().map(|it| format!("User:{}", it.principal_name).into()).collect(),
        issue_timestamp: now_ms,
        max_timestamp: now_ms.saturating_add(lifetime_ms),
        expiration_timestamp: now_ms.saturating_add(lifetime_ms.min(settings.expiry_ms)),
        token_id: random_uuid(&mut || planning.controller.random().draw()).to_string().into(),
    };

    plan.put_token(token.clone()).map_err(|why| why.code)?;
    plan.delete_tokens(|other| other.expiration_timestamp < now_ms);
    Ok(CreateDelegationTokenResponse {
        issue_timestamp_ms: now_ms,
        expiry_timestamp_ms: token.expiration_timestamp,
        max_timestamp_ms: token.max_timestamp,
        hmac: settings.hmac(&token.token_id).into(),
        token_id: token.token_id,
        ..Default::default()
    })
}
