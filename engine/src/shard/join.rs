//! Runs many futures concurrently within one task.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::Poll;

/// Runs `futures` within the calling task, at most `at_once` at a time, and returns their outputs in input order. All
/// running futures are polled whenever one of their ops completes, so keep `at_once` to a few dozen.
pub async fn join_bounded<F: Future>(at_once: usize, futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    assert!(at_once > 0, "without room for one, none would ever begin");
    let mut outputs: Vec<Option<F::Output>> = Vec::new();
    let mut running: Vec<(usize, Pin<Box<F>>)> = Vec::with_capacity(at_once);
    let mut waiting = futures.into_iter().fuse();
    poll_fn(|context| {
        loop {
            running.retain_mut(|(at, future)| match future.as_mut().poll(context) {
                Poll::Ready(value) => {
                    outputs[*at] = Some(value);
                    false
                }
                Poll::Pending => true,
            });
            let started = outputs.len();
            for future in waiting.by_ref().take(at_once - running.len()) {
                running.push((outputs.len(), Box::pin(future)));
                outputs.push(None);
            }
            if outputs.len() == started {
                return if running.is_empty() { Poll::Ready(()) } else { Poll::Pending };
            }
        }
    })
    .await;
    outputs.into_iter().flatten().collect()
}
