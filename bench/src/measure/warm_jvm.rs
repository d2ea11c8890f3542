//! Keeps Kafka's process from one run to the next, because its JIT compiler needs over a minute on one core.
//!
//! Between runs it has no topics and is suspended, so it takes no CPU, disk or page cache from the other systems.
//! Ringlog always starts afresh.

use super::{Job, MeasureError};
use crate::frames;
use crate::peers::Broker;
use nix::sys::signal::Signal;
use std::fs;
use std::ops::Deref;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A suspended broker must not be fenced when it resumes, and its deleted topics must not wait for the usual minute.
const PROPERTIES: [(&str, &str); 2] =
    [("broker.session.timeout.ms", "86400000"), ("log.segment.delete.delay.ms", "500")];

const DELETION_TIMEOUT: Duration = Duration::from_secs(60);

/// The suspended process, if there is one.
#[derive(Debug, Default)]
pub(crate) struct WarmJvm(Mutex<Option<Broker>>);

impl WarmJvm {
    fn slot(&self) -> MutexGuard<'_, Option<Broker>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A broker without topics, for one run.
pub(super) struct Lease<'a> {
    broker: Option<Broker>,
    returns_to: Option<&'a WarmJvm>,
}

impl Job<'_> {
    /// Like [`Job::start`], for workloads that measure neither startup nor idle memory.
    pub(super) fn lease(&self) -> Result<Lease<'_>, MeasureError> {
        // Each run with TLS has its own certificates.
        let Some(jvm) = self.warm_jvm.filter(|_| self.is_jvm() && self.tls.is_none()) else {
            return Ok(Lease { broker: Some(self.start()?), returns_to: None });
        };
        // The watchdog or the OOM killer may have ended it since the last run.
        let kept = jvm.slot().take().and_then(|mut broker| broker.is_running().then_some(broker));
        let mut broker = match kept {
            Some(broker) => broker,
            None => self.start_with(None, self.context.tools.kafka.heap_mib, &PROPERTIES)?,
        };
        broker.signal(Signal::SIGCONT);
        Ok(Lease { broker: Some(broker), returns_to: Some(jvm) })
    }
}

impl Deref for Lease<'_> {
    type Target = Broker;

    fn deref(&self) -> &Broker {
        self.broker.as_ref().unwrap_or_else(|| unreachable!("only dropping a lease takes its broker"))
    }
}

impl Drop for Lease<'_> {
    /// A broker that cannot be emptied is killed, and the next run starts another.
    fn drop(&mut self) {
        if let (Some(jvm), Some(mut broker)) = (self.returns_to, self.broker.take())
            && delete_topics(&broker).is_some()
        {
            broker.signal(Signal::SIGSTOP);
            *jvm.slot() = Some(broker);
        }
    }
}

/// Returns once their files are gone.
fn delete_topics(broker: &Broker) -> Option<()> {
    broker.request(&frames::delete_topics(&topics_on_disk(broker)?).ok()?).ok()?;
    let begin = Instant::now();
    while !topics_on_disk(broker)?.is_empty() {
        if begin.elapsed() > DELETION_TIMEOUT {
            return None;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Some(())
}

fn topics_on_disk(broker: &Broker) -> Option<Vec<String>> {
    let entries = fs::read_dir(broker.dir().join("data")).ok()?.flatten();
    let directories = entries.filter(|entry| entry.path().is_dir());
    let mut topics: Vec<String> = directories.filter_map(|entry| topic_of(entry.file_name().to_str()?)).collect();
    topics.sort();
    topics.dedup();
    Some(topics)
}

/// The topic of a partition's directory, unless it is internal.
fn topic_of(directory: &str) -> Option<String> {
    let (topic, _partition) = directory.split('.').next()?.rsplit_once('-')?;
    (!topic.starts_with("__")).then(|| topic.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_that_await_deletion_count_and_internal_ones_do_not() {
        assert_eq!(topic_of("warm-up-12").as_deref(), Some("warm-up"));
        assert_eq!(topic_of("bench-0.5f2c-delete").as_deref(), Some("bench"));
        assert_eq!(topic_of("__cluster_metadata-0"), None);
    }
}
