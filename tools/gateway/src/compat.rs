//! Released names that have been replaced. The workspace uses none of them.

use crate::{Gateway, Settings, StartError};
use std::net::SocketAddr;
use transport_quic::tls::Policy;

impl Gateway {
    /// An alias of [`Self::start_in_process`].
    #[doc(hidden)]
    #[deprecated(note = "use `start_in_process`")]
    pub fn start_own(settings: Settings, is_own: fn(SocketAddr) -> bool) -> Result<Gateway, StartError> {
        Self::start_in_process(settings, is_own)
    }

    /// An alias of [`Self::start_in_process_with`].
    #[doc(hidden)]
    #[deprecated(note = "use `start_in_process_with`")]
    pub fn start_own_with(
        settings: Settings,
        policy: Policy,
        is_own: fn(SocketAddr) -> bool,
    ) -> Result<Gateway, StartError> {
        Self::start_in_process_with(settings, policy, is_own)
    }
}
