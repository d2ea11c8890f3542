//! A topic with a share group, on Ringlog or Kafka.

use super::load::wait_until;
use super::{Message, POLL_TIMEOUT, Publisher, Queue, TIMEOUT, Worker, sequence_of};
use crate::measure::Context;
use crate::peers::{Broker, BrokerError, Contender, Setup};
use crate::transactors::Failure;
use client::admin::groups::{lag, share};
use client::admin::topics::change::{self, NewTopic};
use client::share::{Acknowledge, AcquireMode, ShareConsumer, ShareSettings};
use client::{Address, Client, ProduceTo, Produced, Settings, produce_request};
use protocol::batch::BatchBuilder;
use std::net::SocketAddr;

const PROPERTIES: [(&str, &str); 9] = [
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    // Twice the default, so that the window of in-flight records does not hold back 16 workers with 100 each.
    ("group.share.partition.max.record.locks", "4000"),
    // The other systems also free what is consumed.
    ("log.retention.bytes", "67108864"),
    ("log.segment.bytes", "268435456"),
    ("log.retention.check.interval.ms", "1000"),
    ("log.segment.delete.delay.ms", "1000"),
    // One group uses one partition of each, and Kafka is slow to create 100.
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("offsets.topic.num.partitions", "1"),
];

pub(super) fn start(contender: Contender, context: &Context) -> Result<Broker, BrokerError> {
    let properties = &PROPERTIES.map(|(key, value)| (key.to_owned(), value.to_owned()));
    Broker::start(&Setup { properties, ..context.setup(contender) })
}

pub(super) struct ShareGroup {
    address: SocketAddr,
    /// Of both the topic and the group.
    name: String,
    partitions: i32,
}

struct Producer {
    client: Client,
    topic: String,
    partition: i32,
}

struct Member {
    consumer: ShareConsumer,
    batch: u16,
    received: u64,
}

impl ShareGroup {
    pub(super) fn create(address: SocketAddr, name: String, partitions: i32) -> Result<ShareGroup, Failure> {
        let group = ShareGroup { address, name, partitions };
        let (client, name) = (&mut group.connect()?, &group.name);
        let topic = NewTopic { name: name.clone(), partitions: Some(partitions), ..Default::default() };
        change::create(client, &topic, false)?;

        // Kafka names a leader before that has created the log. ListOffsets retries until then.
        let places = Vec::from_iter((0..partitions).map(|index| (name.clone(), index)));
        wait_until("a partition is offline", || Ok(lag::ends(client, &places)?.len() == places.len()))?;

        // Otherwise the group would start wherever the log ends at its first fetch.
        share::alter_offsets(client, name, &Vec::from_iter(places.into_iter().map(|place| (place, 0))))?;
        Ok(group)
    }

    fn connect(&self) -> Result<Client, client::Error> {
        let bootstrap = vec![Address::new(self.address.ip().to_string(), self.address.port())];
        Client::connect(Settings {
            bootstrap,
            connect_timeout: TIMEOUT,
            request_timeout: TIMEOUT,
            ..Settings::default()
        })
    }
}

impl Queue for ShareGroup {
    fn publisher(&self, index: usize) -> Result<Box<dyn Publisher>, Failure> {
        Ok(Box::new(Producer {
            client: self.connect()?,
            topic: self.name.clone(),
            partition: index as i32 % self.partitions,
        }))
    }

    fn worker(&self, _: usize, batch: u16) -> Result<Box<dyn Worker>, Failure> {
        // The Java client's defaults. A record batch has as many messages as a worker requests, so nothing is rounded
        // up.
        let settings = ShareSettings {
            group: self.name.clone(),
            topics: vec![self.name.clone()],
            auto_create: false,
            acquire_mode: AcquireMode::BatchOptimized,
            max_wait: POLL_TIMEOUT,
            min_bytes: 1,
            max_bytes: 50 << 20,
        };
        let mut member = Member { consumer: ShareConsumer::new(self.connect()?, settings), batch, received: 0 };
        wait_until("a member has no assignment", || {
            member.next_batch(&mut Vec::new()).map(|()| member.consumer.is_assigned())
        })?;
        Ok(Box::new(member))
    }

    fn is_drained(&self) -> Result<bool, Failure> {
        let offsets = share::offsets(&mut self.connect()?, &self.name)?;
        Ok(offsets.into_values().flatten().flatten().filter(|start| start.lag == Some(0)).count()
            == self.partitions as usize)
    }
}

impl Publisher for Producer {
    fn publish(&mut self, messages: &[Message]) -> Result<(), Failure> {
        let (mut builder, now_ms) = (BatchBuilder::new(), client::time::now_ms());
        for message in messages {
            builder.append(now_ms, None, Some(message), &[]);
        }
        let batch = builder.build();
        let request =
            produce_request(-1, TIMEOUT, &[ProduceTo { topic: &self.topic, partition: self.partition, batch: &batch }]);

        let response = self.client.any_within(&request, TIMEOUT)?;
        Produced::all(&response.read()).pop().ok_or("the Produce response is empty")?.result?;
        Ok(())
    }
}

impl Worker for Member {
    fn next_batch(&mut self, received: &mut Vec<u64>) -> Result<(), Failure> {
        let warnings = self.consumer.poll(self.batch.into(), POLL_TIMEOUT, &mut |record, _| {
            received.push(sequence_of(record.value.as_deref().unwrap_or_default()));
            self.received += 1;
            Acknowledge::Accept
        });
        warnings.map_err(|failure| failure.message)?.iter().for_each(|warning| eprintln!("warning: {warning}"));
        Ok(())
    }

    fn close(self: Box<Self>) -> Result<(), Failure> {
        let confirmed = self.consumer.close().map_err(|failure| failure.message)?.confirmed;
        if confirmed != self.received {
            return Err(
                format!("the broker confirmed {confirmed} of a worker's {} acknowledgements", self.received).into()
            );
        }
        Ok(())
    }
}
