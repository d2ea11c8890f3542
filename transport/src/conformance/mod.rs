//! The tests that every transport must pass: its dialer against its listener, over real sockets. Timeouts and network
//! faults need a virtual clock, and are left to each transport's own tests.
#![expect(clippy::expect_used, reason = "these are tests")]

pub mod cases;
mod pair;

use crate::{Binding, Destination};
use security::tls::config::Connector;
use std::any::Any;

/// A transport under test. Each case gets a new one.
pub struct Fixture {
    /// The binding, which must have a dialer and one listener of [`Role::Broker`](crate::Role::Broker).
    pub binding: Box<dyn Binding>,
    /// The address of that listener.
    pub listening: Destination,
    /// An address on which nothing listens.
    pub closed: Destination,
    /// The value for [`Dial::tls`](crate::Dial::tls).
    pub tls: Option<Connector>,
    /// Kept until the case ends: a temporary directory, for example.
    pub guard: Box<dyn Any>,
}

impl Fixture {
    /// Creates the fixture for a listener at `127.0.0.1:port`. The closed address is `127.0.0.2:port`, because no
    /// wildcard listener can bind that port in the meantime.
    pub fn on_loopback(binding: Box<dyn Binding>, port: u16) -> Fixture {
        let at = |host: &str| Destination { host: host.to_owned(), port, is_controller: false };
        Fixture { binding, listening: at("127.0.0.1"), closed: at("127.0.0.2"), tls: None, guard: Box::new(()) }
    }
}

/// Defines a `#[test]` for each case. The argument is an expression that creates a [`Fixture`].
#[macro_export]
macro_rules! conformance_tests {
    ($fixture:expr) => {
        $crate::conformance_tests!($fixture;
            responses_keep_request_order
            tiny_and_large_frames_arrive_intact
            a_placed_frame_arrives_intact
            many_wires_are_independent
            pending_requests_pause_only_their_wire
            a_spent_budget_delays_frames_but_loses_none
            a_long_poll_does_not_starve_a_large_frame
            large_responses_are_served_one_at_a_time
            a_muted_wire_delivers_nothing
            the_listener_closes_after_earlier_responses
            the_dialer_closes_with_a_request_pending
            a_refused_dial_fails_its_link
            the_connection_limit_refuses_a_dial
            an_oversized_request_closes_only_its_wire
            a_wire_can_get_a_lower_frame_limit
            an_oversized_response_fails_its_link
            stop_completes_pending_requests
            close_all_abandons_pending_requests
        );
    };
    ($fixture:expr; $($case:ident)+) => {
        $(#[test]
        fn $case() {
            $crate::conformance::cases::$case($fixture);
        })+
    };
}
