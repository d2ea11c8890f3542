//! What a message between shards costs: a hop to another thread and back. `regress` has the ring alone and an endpoint's turn.
//! Waking is not in it; the drivers' conformance suite and the load generator see that.

use criterion::{Criterion, criterion_group, criterion_main};
use engine::mailbox::ring;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// As large as a real message: a cache line.
type Message = [u64; 8];

/// Both threads spin, so this is the cache-line hand-off, not a wake-up.
fn two_threads(c: &mut Criterion) {
    let (mut to_echo, mut echo_in) = ring::<Message>(256);
    let (mut echo_out, mut from_echo) = ring::<Message>(256);
    let stop = Arc::new(AtomicBool::new(false));
    let stopped = Arc::clone(&stop);
    let echo = std::thread::spawn(move || {
        while !stopped.load(Ordering::Relaxed) {
            match echo_in.try_pop() {
                Some(message) => assert!(echo_out.try_push(message).is_ok()),
                None => std::hint::spin_loop(),
            }
        }
    });
    c.bench_function("two_threads/there_and_back", |b| {
        b.iter(|| {
            assert!(to_echo.try_push([1; 8]).is_ok());
            loop {
                if let Some(message) = from_echo.try_pop() {
                    return message;
                }
                std::hint::spin_loop();
            }
        });
    });
    stop.store(true, Ordering::Relaxed);
    assert!(echo.join().is_ok());
}

criterion_group!(benches, two_threads);
criterion_main!(benches);
