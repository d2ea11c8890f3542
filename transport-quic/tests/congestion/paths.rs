//! Paths that are shared, shallow, short or changing. `--nocapture` shows the figures.

use crate::link::Shape;
use crate::net::{FETCH, FRAME_BYTES_MAX, Load, Measured, Net, PRODUCE};
use crate::table::LONG;
use std::time::Duration;
use transport_quic::congestion::Congestion::{Cubic, Rate};

/// A fifth of `LONG`'s bandwidth, which takes less time to simulate.
pub(crate) const THIN: Shape = Shape { mbit: 20.0, queue_bytes: 250_000, turn: Duration::from_millis(2), ..LONG };
/// A gigabyte per second into a socket buffer.
const LOOPBACK: Shape = Shape {
    rtt: Duration::from_micros(20),
    mbit: 8000.0,
    queue_bytes: 8 << 20,
    turn: Duration::from_micros(15),
    ..LONG
};

/// Runs for `settle_ms`, then checks the measurements of the next `ms`.
#[track_caller]
pub(crate) fn check(net: &mut Net, settle_ms: u64, ms: u64, is_good: impl Fn(&Measured) -> bool) {
    net.run_ms(settle_ms);
    let measured = net.run_ms(ms);
    println!("{measured:.3?}");
    assert!(is_good(&measured));
}

#[test]
fn a_shallow_queue_drops_little() {
    let mut net = Net::new(Shape { queue_bytes: 62_500, ..LONG }, Rate, PRODUCE, 1);
    check(&mut net, 3000, 6000, |m| m.goodput[0] > 80.0 && m.dropped < 0.03);
}

#[test]
fn a_deep_queue_stays_short() {
    let mut net = Net::new(Shape { queue_bytes: 5_000_000, ..THIN }, Rate, FETCH, 1);
    check(&mut net, 15_000, 5000, |m| m.goodput[0] > 18.0 && m.queue_ms < 80.0);
}

#[test]
fn heavy_loss_is_taken_for_congestion() {
    let mut net = Net::new(THIN, Rate, FETCH, 1);
    net.run_ms(2000);
    net.shape.loss = 0.2;
    check(&mut net, 3000, 3000, |m| (0.1..4.0).contains(&m.goodput[0]));
}

#[test]
fn a_late_flow_gets_its_share() {
    let mut net = Net::new(THIN, Rate, FETCH, 1);
    net.run_ms(3000);
    net.add(Rate, FETCH);
    check(&mut net, 10_000, 10_000, |m| m.goodput.iter().all(|mbit| *mbit > 7.5) && m.dropped < 0.02);
}

#[test]
fn beside_cubic_neither_starves() {
    for queue_bytes in [1_000_000, 250_000] {
        let mut net = Net::new(Shape { queue_bytes, ..THIN }, Cubic, FETCH, 1);
        net.add(Rate, FETCH);
        check(&mut net, 8000, 12_000, |m| m.goodput.iter().all(|mbit| *mbit > 3.0));
    }
}

#[test]
fn a_pause_does_not_cost_the_rate() {
    let mut net = Net::new(THIN, Rate, Load { depth: 4, ..PRODUCE }, 1);
    net.run_ms(3000);
    net.set_depth(0);
    net.run_ms(15_000);
    net.set_depth(4);
    check(&mut net, 60, 500, |m| m.goodput[0] > 18.0 && m.dropped == 0.0);
}

#[test]
fn the_rate_follows_the_bandwidth_down_and_up() {
    let mut net = Net::new(THIN, Rate, FETCH, 1);
    net.run_ms(3000);
    net.shape.mbit = 5.0;
    check(&mut net, 5000, 3000, |m| m.goodput[0] > 4.4 && m.dropped == 0.0 && m.queue_ms < 150.0);
    net.shape.mbit = 40.0;
    check(&mut net, 2000, 2000, |m| m.goodput[0] > 35.0);
}

#[test]
fn a_longer_route_is_learned() {
    let mut net = Net::new(Shape { rtt: Duration::from_millis(10), ..THIN }, Rate, FETCH, 1);
    net.run_ms(1000);
    net.shape = THIN;
    check(&mut net, 6000, 2000, |m| m.goodput[0] > 18.0);
}

#[test]
fn the_link_fills_again_after_an_outage() {
    let mut net = Net::new(THIN, Rate, PRODUCE, 1);
    net.run_ms(2000);
    net.shape.loss = 1.0;
    net.run_ms(2000);
    net.shape.loss = 0.0;
    check(&mut net, 4000, 2000, |m| m.goodput[0] > 15.0);
}

#[test]
fn both_directions_are_used_at_once() {
    let mut net = Net::new(Shape { loss: 0.01, ..THIN }, Rate, Load { response_bytes: FRAME_BYTES_MAX, ..PRODUCE }, 1);
    check(&mut net, 3000, 10_000, |m| m.goodput[0] > 30.0);
}

#[test]
fn a_busy_host_keeps_most_of_a_wan_link() {
    let mut net = Net::new(Shape { mbit: 50.0, loss: 0.01, turn: Duration::from_millis(6), ..LONG }, Rate, FETCH, 1);
    check(&mut net, 4000, 5000, |m| m.goodput[0] > 37.0);
}

#[test]
fn a_fast_link_survives_start_up() {
    let mut net = Net::new(Shape { mbit: 300.0, queue_bytes: 300_000, ..LONG }, Rate, FETCH, 1);
    check(&mut net, 2000, 1000, |m| m.goodput[0] > 240.0 && m.dropped < 0.03);
}

#[test]
fn a_short_path_with_ack_aggregation_keeps_up_with_cubic() {
    let cases =
        [(8000.0, 15, 15, 0.99), (8000.0, 300, 15, 0.99), (1000.0, 2000, 100, 0.99), (50.0, 10_000, 1000, 0.85)];
    for (mbit, turn_us, ms, part) in cases {
        let [rate, cubic] = [Rate, Cubic].map(|congestion| {
            let mut net = Net::new(Shape { mbit, ..LOOPBACK }, congestion, Load { depth: 1, ..FETCH }, 1);
            // Let the controller measure the minimum RTT before the hosts get busy, and wait out CUBIC's first delayed
            // ACK.
            net.run_ms(1);
            net.set_depth(0);
            net.shape.turn = Duration::from_micros(turn_us);
            net.run_ms(60);
            net.set_depth(FETCH.depth);
            net.run_ms(ms);
            net.run_ms(ms).goodput[0]
        });
        println!("{mbit} Mbit/s, turns of {turn_us} µs: {rate:.1}, CUBIC {cubic:.1}");
        assert!(rate >= part * cubic);
    }
}

#[test]
fn one_request_at_a_time_is_as_quick_as_with_cubic() {
    for (shape, response_bytes, ms) in [(LOOPBACK, 100, 30), (LOOPBACK, 50_000, 30), (LONG, FRAME_BYTES_MAX, 4000)] {
        let [rate, cubic] = [Rate, Cubic].map(|congestion| {
            let mut net = Net::new(shape, congestion, Load { response_bytes, depth: 1, ..FETCH }, 1);
            net.run_ms(ms);
            net.run_ms(ms).goodput[0]
        });
        println!("{response_bytes} bytes over {:?}: {rate:.1}, CUBIC {cubic:.1}", shape.rtt);
        assert!(rate >= 0.98 * cubic);
    }
}
