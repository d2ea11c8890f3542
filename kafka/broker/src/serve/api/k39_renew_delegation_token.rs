//! RenewDelegationToken, key 39, versions 1 and 2.
//!
//! Behaviour: extends an unexpired token to the requested period from now, within its maximum lifetime.
//!
//! KIPs: 48. Deviations: none known.

use super::controller_request::{Change, Planning};
use super::tokens;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::messages::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};

/// Renews a token.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let (body, mut plan) = (request.body(RenewDelegationTokenRequest::decode)?, planning.controller.plan());
    let (image, now_ms) = (planning.controller.uncommitted_image(), planning.now.wall_ms);
    let renewed = tokens::settings(image, &request.client).and_then(|settings| {
        let mut token = tokens::find(image, settings, &body.hmac)?;
        if token.expiration_timestamp < now_ms {
            return Err(ErrorCode::DelegationTokenExpired);
        } else if !tokens::belongs(&token, request.client.principal()) {
            return Err(ErrorCode::DelegationTokenOwnerMismatch);
        }
        let period_ms = Some(body.renew_period_ms).filter(|ms| *ms > 0).unwrap_or(i64::MAX).min(settings.expiry_ms);
        let expiry_ms = token.max_timestamp.min(now_ms.saturating_add(period_ms));
        token.expiration_timestamp = expiry_ms;
        plan.put_token(token).map(|()| expiry_ms).map_err(|why| why.code)
    });

    let error_code = renewed.err().unwrap_or(ErrorCode::None).code();
    Ok(Change::of(
        plan,
        RenewDelegationTokenResponse { error_code, expiry_timestamp_ms: renewed.unwrap_or(0), throttle_time_ms: 0 },
    ))
}
