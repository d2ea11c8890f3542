//! A quorum queue with publisher confirms and manual acknowledgements.

use super::amqp::{self, Channel, EMPTY_TABLE, long, short};
use super::{Message, POLL_TIMEOUT, Publisher, Queue, Worker, sequence_of};
use crate::transactors::Failure;
use std::net::SocketAddr;

/// The unused first argument of several methods.
const RESERVED: &[u8] = &[0, 0];
const NO_FLAGS: &[u8] = &[0];
const DURABLE: &[u8] = &[2];
const MULTIPLE: &[u8] = &[1];

pub(super) struct QuorumQueue {
    address: SocketAddr,
    /// As a short string.
    name: Vec<u8>,
}

struct Producer {
    channel: Channel,
    queue: Vec<u8>,
    published: u64,
}

struct Consumer {
    channel: Channel,
    batch: u16,
    /// A channel numbers its deliveries from 1, so this is also the last delivery tag.
    delivered: u64,
}

impl QuorumQueue {
    pub(super) fn create(address: SocketAddr, name: String) -> Result<QuorumQueue, Failure> {
        let queue = QuorumQueue { address, name: short(&name) };
        queue.declare().map(|_| queue)
    }

    /// Returns whether the queue has neither ready messages nor consumers.
    fn declare(&self) -> Result<bool, Failure> {
        let arguments = long(&[short("x-queue-type"), vec![b'S'], long(b"quorum")].concat());
        let mut channel = Channel::open(self.address)?;
        Ok(channel.call(amqp::QUEUE_DECLARE, &[RESERVED, &self.name, DURABLE, &arguments])?.ends_with(&[0; 8]))
    }
}

impl Queue for QuorumQueue {
    fn publisher(&self, _: usize) -> Result<Box<dyn Publisher>, Failure> {
        let mut channel = Channel::open(self.address)?;
        channel.call(amqp::CONFIRM_SELECT, &[NO_FLAGS])?;
        Ok(Box::new(Producer { channel, queue: self.name.clone(), published: 0 }))
    }

    fn worker(&self, _: usize, batch: u16) -> Result<Box<dyn Worker>, Failure> {
        let mut channel = Channel::open(self.address)?;
        // prefetch-size, prefetch-count
        channel.call(amqp::BASIC_QOS, &[&[0; 4], &batch.to_be_bytes(), NO_FLAGS])?;
        channel.call(amqp::BASIC_CONSUME, &[RESERVED, &self.name, &short("w"), NO_FLAGS, EMPTY_TABLE])?;
        Ok(Box::new(Consumer { channel, batch, delivered: 0 }))
    }

    /// AMQP does not confirm acknowledgements, but a closed channel's unacknowledged messages become ready again.
    fn is_drained(&self) -> Result<bool, Failure> {
        self.declare()
    }
}

impl Publisher for Producer {
    fn publish(&mut self, messages: &[Message]) -> Result<(), Failure> {
        let default_exchange = short("");
        for message in messages {
            self.channel.send(amqp::BASIC_PUBLISH, &[RESERVED, &default_exchange, &self.queue, NO_FLAGS]);
            self.channel.send_persistent_content(message);
        }
        self.published += messages.len() as u64;

        // A single queue confirms in order.
        while !self.channel.receive(amqp::BASIC_ACK)?.starts_with(&self.published.to_be_bytes()) {}
        Ok(())
    }
}

impl Worker for Consumer {
    fn next_batch(&mut self, received: &mut Vec<u64>) -> Result<(), Failure> {
        let before = self.delivered;
        while self.delivered < before + u64::from(self.batch) && self.channel.poll(POLL_TIMEOUT)? {
            self.channel.receive(amqp::BASIC_DELIVER)?;
            received.push(sequence_of(self.channel.receive_content()?));
            self.delivered += 1;
        }
        if self.delivered > before {
            self.channel.send(amqp::BASIC_ACK, &[&self.delivered.to_be_bytes(), MULTIPLE]);
        }
        Ok(())
    }

    fn close(mut self: Box<Self>) -> Result<(), Failure> {
        // reply-code, reply-text, and the method that failed
        self.channel.call(amqp::CHANNEL_CLOSE, &[&200_u16.to_be_bytes(), &short(""), &[0; 4]]).map(drop)
    }
}
