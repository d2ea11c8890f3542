//! The I/O-free part of a client: framing requests, and matching responses to them.
//!
//! ```text
//! request ─► InFlight::frame ─► a client's own socket ─► Incoming ─► InFlight::body ─► the response decoder
//!                                                                 └► Answer::new ───► Answer::read
//! ```
//!
//! The table in [`messages::answers`](crate::messages::answers) maps requests to response types. The client chooses
//! versions, ordering and timeouts.

mod answer;
mod api;
mod in_flight;
mod incoming;

pub use answer::Answer;
pub use api::Api;
pub(crate) use api::answers;
pub use in_flight::{AnswerError, InFlight};
pub use incoming::{FrameLengthError, Incoming};
