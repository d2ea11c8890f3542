//! AMQP 0-9-1 framing, for a connection with one channel and no heartbeats.
//!
//! ```text
//! frame:   type u8 · channel u16 · size u32 · payload · 0xCE
//! method:  class u16 · method u16 · arguments
//! content: a header frame and a body frame, after basic.publish or basic.deliver
//! ```

use crate::transactors::Failure;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::io::{BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::time::Duration;

/// Class id and method id. The response to a synchronous method has the next id.
pub(super) type Method = (u8, u8);

pub(super) const CHANNEL_CLOSE: Method = (20, 40);
pub(super) const QUEUE_DECLARE: Method = (50, 10);
pub(super) const BASIC_QOS: Method = (60, 10);
pub(super) const BASIC_CONSUME: Method = (60, 20);
pub(super) const BASIC_PUBLISH: Method = (60, 40);
pub(super) const BASIC_DELIVER: Method = (60, 60);
pub(super) const BASIC_ACK: Method = (60, 80);
pub(super) const CONFIRM_SELECT: Method = (85, 10);

const CONNECTION: u8 = 10;
const CONNECTION_START: Method = (CONNECTION, 10);
const CONNECTION_START_OK: Method = (CONNECTION, 11);
const CONNECTION_TUNE: Method = (CONNECTION, 30);
const CONNECTION_TUNE_OK: Method = (CONNECTION, 31);
const CONNECTION_OPEN: Method = (CONNECTION, 40);
const CHANNEL_OPEN: Method = (20, 10);

const METHOD_FRAME: u8 = 1;
const HEADER_FRAME: u8 = 2;
const BODY_FRAME: u8 = 3;
const FRAME_END: u8 = 0xce;
const FRAME_BYTES_MAX: u32 = 128 << 10;
const CHANNEL: u8 = 1;

pub(super) const EMPTY_TABLE: &[u8] = &[0; 4];

/// Frames are buffered until the next read.
pub(super) struct Channel {
    stream: BufReader<TcpStream>,
    out: Vec<u8>,
    payload: Vec<u8>,
}

impl Channel {
    /// Logs in as RabbitMQ's default user, which works only on loopback.
    pub(super) fn open(address: SocketAddr) -> Result<Channel, Failure> {
        let mut channel =
            Channel { stream: super::connect(address)?, out: b"AMQP\0\0\x09\x01".to_vec(), payload: Vec::new() };
        channel.receive(CONNECTION_START)?;
        channel.send(CONNECTION_START_OK, &[EMPTY_TABLE, &short("PLAIN"), &long(b"\0guest\0guest"), &short("en_US")]);

        channel.receive(CONNECTION_TUNE)?;
        // channel-max, frame-max, heartbeat
        channel.send(CONNECTION_TUNE_OK, &[&[0, CHANNEL], &FRAME_BYTES_MAX.to_be_bytes(), &[0, 0]]);
        channel.call(CONNECTION_OPEN, &[&short("/"), &short(""), &[0]])?;
        channel.call(CHANNEL_OPEN, &[&short("")])?;
        Ok(channel)
    }

    /// Returns the arguments of the response.
    pub(super) fn call(&mut self, (class, id): Method, arguments: &[&[u8]]) -> Result<&[u8], Failure> {
        self.send((class, id), arguments);
        self.receive((class, id + 1))
    }

    pub(super) fn send(&mut self, (class, id): Method, arguments: &[&[u8]]) {
        self.write_frame(METHOD_FRAME, if class == CONNECTION { 0 } else { CHANNEL }, &[0, class, 0, id], arguments);
    }

    pub(super) fn send_persistent_content(&mut self, body: &[u8]) {
        // The property flags select delivery-mode, whose value follows.
        const PERSISTENT: &[u8] = &[0x10, 0, 2];
        let size = (body.len() as u64).to_be_bytes();
        self.write_frame(HEADER_FRAME, CHANNEL, &[0, BASIC_PUBLISH.0, 0, 0], &[&size, PERSISTENT]);
        self.write_frame(BODY_FRAME, CHANNEL, body, &[]);
    }

    /// Returns the arguments of the next method, which must be this one.
    pub(super) fn receive(&mut self, (class, id): Method) -> Result<&[u8], Failure> {
        let payload = self.read_frame(METHOD_FRAME)?;
        let unexpected = || format!("expected AMQP method {class}.{id}, got {}", payload.escape_ascii()).into();
        payload.strip_prefix(&[0, class, 0, id]).ok_or_else(unexpected)
    }

    /// Returns a body that fits in one frame.
    pub(super) fn receive_content(&mut self) -> Result<&[u8], Failure> {
        self.read_frame(HEADER_FRAME)?;
        self.read_frame(BODY_FRAME)
    }

    /// Whether a frame begins to arrive within `timeout`.
    pub(super) fn poll(&mut self, timeout: Duration) -> Result<bool, Failure> {
        self.flush()?;
        let mut socket = [PollFd::new(self.stream.get_ref().as_fd(), PollFlags::POLLIN)];
        Ok(!self.stream.buffer().is_empty() || poll(&mut socket, PollTimeout::try_from(timeout)?)? > 0)
    }

    fn write_frame(&mut self, kind: u8, channel: u8, head: &[u8], rest: &[&[u8]]) {
        let size = head.len() + rest.iter().map(|part| part.len()).sum::<usize>();
        self.out.extend([kind, 0, channel]);
        self.out.extend((size as u32).to_be_bytes());
        self.out.extend(head);
        rest.iter().for_each(|part| self.out.extend(*part));
        self.out.push(FRAME_END);
    }

    fn read_frame(&mut self, expected: u8) -> Result<&[u8], Failure> {
        self.flush()?;
        let mut head = [0; 7];
        self.stream.read_exact(&mut head)?;
        let [kind, _, _, size @ ..] = head;
        let size = u32::from_be_bytes(size);
        if kind != expected || size > FRAME_BYTES_MAX {
            return Err(format!("expected an AMQP frame of type {expected}, got type {kind} with {size} bytes").into());
        }

        self.payload.resize(size as usize + 1, 0);
        self.stream.read_exact(&mut self.payload)?;
        Ok(self.payload.strip_suffix(&[FRAME_END]).ok_or("an AMQP frame has no end marker")?)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.stream.get_mut().write_all(&self.out).map(|()| self.out.clear())
    }
}

/// A short string.
pub(super) fn short(text: &str) -> Vec<u8> {
    assert!(text.len() <= usize::from(u8::MAX));
    [&[text.len() as u8], text.as_bytes()].concat()
}

/// A long string, or a table from its encoded fields.
pub(super) fn long(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}
