//! What every client does with its requests and their answers, without a socket: framing, and telling what answers what.
//!
//! ```text
//! request ─► InFlight::frame ─► a client's own socket ─► Incoming ─► InFlight::body ─► the answer's decoder
//!                                                                 └► Answer::new ───► Answer::read
//! ```
//!
//! Which answer a request has is the table in [`messages::answers`](crate::messages::answers). Which versions a client speaks,
//! in which order it waits for answers, and how long, is its own business.

mod answer;
mod api;
mod in_flight;
mod incoming;

pub use answer::Answer;
pub use api::Api;
pub(crate) use api::answers;
pub use in_flight::{AnswerError, InFlight};
pub use incoming::{FrameLengthError, Incoming};
