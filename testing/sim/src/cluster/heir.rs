//! Makes a topic under the name of a deleted one and writes to it: the name must be free, and nothing of the old topic left in it.

use super::remote::{Ctx, Heard, Remote};
use super::violation::{Place, Violation, name_of};
use super::wire::Answer;
use engine::time::Mono;
use protocol::batch::BatchBuilder;
use protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::{ErrorCode, Records};

/// What it does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Create,
    Write,
    Done,
}

/// See the module.
pub(crate) struct Heir {
    pub(crate) remote: Remote,
    name: String,
    step: Step,
    retry_at: Mono,
}

impl Heir {
    pub(crate) fn new(remote: Remote, name: String) -> Heir {
        Heir { remote, name, step: Step::Create, retry_at: Mono(0) }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.step == Step::Done
    }

    pub(crate) fn due(&self) -> Mono {
        if self.remote.is_waiting() || self.remote.conn().is_none() { self.remote.due() } else { self.retry_at }
    }

    pub(crate) fn act(&mut self, ctx: &mut Ctx<'_>) -> Result<(), Violation> {
        loop {
            match self.remote.hear(ctx)? {
                Heard::Answer(answer) => self.answered(ctx, &answer)?,
                Heard::Lost => {}
                Heard::Nothing => break,
            }
        }
        if !self.is_done() && ctx.now >= self.retry_at && !self.remote.is_waiting() && self.remote.open(ctx) {
            self.ask(ctx.now);
        }
        Ok(())
    }

    fn ask(&mut self, now: Mono) {
        let Some(link) = self.remote.link() else { return };
        let name = self.name.clone();
        if self.step == Step::Create {
            let topic =
                CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
            let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 20_000, validate_only: false };
            return link.ask(now, 5, &request);
        }
        let mut batch = BatchBuilder::new();
        batch.append(1, None, Some(b"an heir's"), &[]);
        let batch = batch.build();
        let partition_data = vec![PartitionProduceData { index: 0, records: Records::Bytes(&batch), mirror_at: -1 }];
        let topic_data = vec![TopicProduceData { name: name.into(), partition_data, ..Default::default() }];
        let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 20_000, topic_data };
        link.ask(now, 9, &request);
    }

    fn answered(&mut self, ctx: &Ctx<'_>, answer: &Answer) -> Result<(), Violation> {
        let (code, base) = match self.step {
            Step::Create => {
                let response = answer.read::<CreateTopicsRequest<'_>>(&self.remote.who)?;
                (response.topics.first().map_or(-1, |topic| topic.error_code), 0)
            }
            _ => {
                let response = answer.read::<ProduceRequest<'_>>(&self.remote.who)?;
                let part = response.responses.first().and_then(|topic| topic.partition_responses.first());
                part.map_or((-1, 0), |part| (part.error_code, part.base_offset))
            }
        };
        match ErrorCode::try_from(code) {
            Ok(ErrorCode::None) if base != 0 => {
                let what = format!("the first record of a new topic got offset {base}");
                return Err(Violation::Folder { at: Place(self.name.clone(), 0), what });
            }
            Ok(ErrorCode::None) => self.step = if self.step == Step::Create { Step::Write } else { Step::Done },
            Ok(code) if code.is_retriable() && code != ErrorCode::KafkaStorageError => {
                self.retry_at = ctx.now.plus_millis(100);
            }
            _ => {
                let what = format!("the name of a deleted topic is not free: {:?}, {}", self.step, name_of(code));
                return Err(Violation::Folder { at: Place(self.name.clone(), 0), what });
            }
        }
        Ok(())
    }
}
