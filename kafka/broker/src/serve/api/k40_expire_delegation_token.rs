//! ExpireDelegationToken, key 40, versions 1 and 2.
//!
//! Behaviour: the token expires after the requested period, and a negative period deletes it. Sessions that have
//! already authenticated with it last until its previous expiry time, or until `connections.max.reauth.ms`.
//!
//! KIPs: 48. Deviations: none known.

use super::controller_request::{Change, Planning};
use super::tokens;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

/// Changes a token's expiry time, or deletes it.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let (body, mut plan) = (request.body(ExpireDelegationTokenRequest::decode)?, planning.controller.plan());
    let (image, now_ms) = (planning.controller.uncommitted_image(), planning.now.wall_ms);
    let expired = tokens::settings(image, &request.client).and_then(|settings| {
        let mut token = tokens::find(image, settings, &body.hmac)?;
        if !tokens::belongs(&token, request.client.principal()) {
            return Err(ErrorCode::DelegationTokenOwnerMismatch);
        } else if body.expiry_time_period_ms < 0 {
            plan.delete_tokens(|other| other.token_id == token.token_id);
            return Ok(now_ms);
        } else if token.expiration_timestamp < now_ms {
            return Err(ErrorCode::DelegationTokenExpired);
        }
        let expiry_ms = token.max_timestamp.min(now_ms.saturating_add(body.expiry_time_period_ms));
        token.expiration_timestamp = expiry_ms;
        plan.put_token(token).map(|()| expiry_ms).map_err(|why| why.code)
    });

    let error_code = expired.err().unwrap_or(ErrorCode::None).code();
    Ok(Change::of(
        plan,
        ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms: expired.unwrap_or(0), throttle_time_ms: 0 },
    ))
}
