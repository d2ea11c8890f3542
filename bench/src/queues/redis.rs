//! A Redis stream with a consumer group, over RESP2.

use super::{Message, POLL_TIMEOUT, Publisher, Queue, Worker, sequence_of};
use crate::transactors::Failure;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};

const GROUP: &[u8] = b"workers";

/// XACK frees nothing, so publishers trim the stream. This is more than the largest backlog.
const LENGTH_MAX: &[u8] = b"20000";

pub(super) struct Stream {
    address: SocketAddr,
    key: String,
}

struct Producer {
    connection: Connection,
    key: String,
}

struct Consumer {
    connection: Connection,
    key: String,
    /// The encoded XREADGROUP.
    read: Vec<u8>,
    unacknowledged: Vec<Vec<u8>>,
}

impl Stream {
    pub(super) fn create(address: SocketAddr, key: String) -> Result<Stream, Failure> {
        Connection::open(address)?.call(&[b"XGROUP", b"CREATE", key.as_bytes(), GROUP, b"0", b"MKSTREAM"])?;
        Ok(Stream { address, key })
    }
}

impl Queue for Stream {
    fn publisher(&self, _: usize) -> Result<Box<dyn Publisher>, Failure> {
        Ok(Box::new(Producer { connection: Connection::open(self.address)?, key: self.key.clone() }))
    }

    fn worker(&self, index: usize, batch: u16) -> Result<Box<dyn Worker>, Failure> {
        let (mut connection, key) = (Connection::open(self.address)?, self.key.clone());
        let (group, block_ms) = (GROUP.escape_ascii(), POLL_TIMEOUT.as_millis());
        let command = format!("XREADGROUP GROUP {group} w{index} COUNT {batch} BLOCK {block_ms} STREAMS {key} >");
        connection.queue(&Vec::from_iter(command.split(' ').map(str::as_bytes)))?;

        let read = std::mem::take(&mut connection.out);
        Ok(Box::new(Consumer { connection, key, read, unacknowledged: Vec::new() }))
    }

    fn is_drained(&self) -> Result<bool, Failure> {
        let summary = Connection::open(self.address)?.call(&[b"XPENDING", self.key.as_bytes(), GROUP])?;
        Ok(summary.first().is_some_and(|pending| pending == b"0"))
    }
}

impl Publisher for Producer {
    fn publish(&mut self, messages: &[Message]) -> Result<(), Failure> {
        let key = self.key.as_bytes();
        self.connection.queue(&[b"XADD", key, b"MAXLEN", b"~", LENGTH_MAX, b"*", b"m", &messages[0]])?;
        messages[1..].iter().try_for_each(|message| self.connection.queue(&[b"XADD", key, b"*", b"m", message]))?;
        messages.iter().try_for_each(|_| self.connection.reply().map(drop))
    }
}

impl Consumer {
    /// Sends XACK and the command `then` in one write.
    fn acknowledge(&mut self, then: &[u8]) -> Result<(), Failure> {
        let ids = std::mem::take(&mut self.unacknowledged);
        if !ids.is_empty() {
            let words = [b"XACK", self.key.as_bytes(), GROUP].into_iter().chain(ids.iter().map(Vec::as_slice));
            self.connection.queue(&Vec::from_iter(words))?;
        }
        self.connection.out.extend(then);

        if !ids.is_empty() && self.connection.reply()? != [ids.len().to_string().as_bytes()] {
            return Err("XACK did not acknowledge every message".into());
        }
        Ok(())
    }
}

impl Worker for Consumer {
    fn next_batch(&mut self, received: &mut Vec<u64>) -> Result<(), Failure> {
        self.acknowledge(&self.read.clone())?;

        // The stream's key, then id, field and value of each entry.
        let mut values = self.connection.reply()?.into_iter().skip(1);
        while let (Some(id), Some(message)) = (values.next(), values.nth(1)) {
            self.unacknowledged.push(id);
            received.push(sequence_of(&message));
        }
        Ok(())
    }

    fn close(mut self: Box<Self>) -> Result<(), Failure> {
        self.acknowledge(&[])
    }
}

/// Pipelines commands: they are sent when a reply is needed.
struct Connection {
    stream: BufReader<TcpStream>,
    out: Vec<u8>,
}

impl Connection {
    fn open(address: SocketAddr) -> Result<Connection, Failure> {
        Ok(Connection { stream: super::connect(address)?, out: Vec::new() })
    }

    fn call(&mut self, words: &[&[u8]]) -> Result<Vec<Vec<u8>>, Failure> {
        self.queue(words)?;
        self.reply()
    }

    fn queue(&mut self, words: &[&[u8]]) -> Result<(), Failure> {
        write!(self.out, "*{}\r\n", words.len())?;
        for word in words {
            write!(self.out, "${}\r\n", word.len())?;
            self.out.extend(*word);
            self.out.extend(b"\r\n");
        }
        Ok(())
    }

    fn reply(&mut self) -> Result<Vec<Vec<u8>>, Failure> {
        self.stream.get_mut().write_all(&self.out)?;
        self.out.clear();
        read_reply(&mut self.stream)
    }
}

/// The strings and integers of one reply, with arrays flattened and nulls omitted.
fn read_reply(input: &mut impl BufRead) -> Result<Vec<Vec<u8>>, Failure> {
    let (mut values, mut line, mut remaining) = (Vec::new(), String::new(), 1_u64);
    while remaining > 0 {
        remaining -= 1;
        line.clear();
        input.read_line(&mut line)?;
        match line.trim_end().split_at_checked(1).ok_or("Redis closed the connection")? {
            ("*" | "$", "-1") => {}
            ("*", count) => remaining += u64::from(count.parse::<u32>()?),
            ("+" | ":", text) => values.push(text.into()),
            ("$", length) => {
                let mut value = vec![0; length.parse::<u16>()?.into()];
                input.read_exact(&mut value)?;
                input.read_exact(&mut [0; 2])?;
                values.push(value);
            }
            (_, error) => return Err(format!("Redis responded: {error}").into()),
        }
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_flattened_and_errors_fail() {
        let mut input = &b"*3\r\n:10\r\n$-1\r\n*1\r\n$2\r\n\r\n\r\n*-1\r\n-NOGROUP\r\n"[..];
        assert_eq!(read_reply(&mut input).unwrap(), [b"10", b"\r\n"]);
        assert!(read_reply(&mut input).unwrap().is_empty());
        assert_eq!(read_reply(&mut input).unwrap_err().to_string(), "Redis responded: NOGROUP");
        assert!(read_reply(&mut input).is_err());
    }
}
