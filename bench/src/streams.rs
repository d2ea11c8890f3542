//! The QUIC transport alone, in this process: one thread sends frames of a megabyte over loopback as a gateway does, another takes them
//! as a shard does, each placed in a buffer as in a log's tail. What is left out is Kafka's protocol, the broker and the disk.

use crate::machine::pin;
use bytes::Bytes;
use engine::io::SharedDatagrams;
use engine::mem::{Buf, Slice};
use engine::shard::Io;
use nix::time::{ClockId, clock_gettime};
use quinn::crypto::rustls::QuicClientConfig;
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use transport::{Admission, Event, Limits, Transport};
use transport_quic::congestion::Congestion;
use transport_quic::tls::{self, ClientAuth, Identity, Trusted};
use transport_quic::{ALPN_CLIENT, QuicTransport, STEERING_BYTE, Server};

/// Bytes of a frame behind its length.
const FRAME: usize = 1_000_000;

/// Frames without an answer, as a Java producer has them.
const DEPTH: usize = 5;

/// The shortest frame there is.
const ANSWER: [u8; 5] = [0, 0, 0, 1, 0];

/// Why there are no figures.
pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// What to do.
#[derive(Clone, Debug)]
pub struct Plan<'a> {
    /// Not counted.
    pub warm_up: Duration,
    /// Counted.
    pub duration: Duration,
    /// The receiver's driver.
    pub io: &'a str,
    /// Its processor.
    pub receiver_cpu: usize,
    /// The other side's.
    pub sender_cpu: usize,
}

/// The figures as a broker's would be, with the receiver in the broker's place.
pub fn run(plan: &Plan<'_>) -> Result<Value, Error> {
    let pem = tls::self_signed(&["localhost".to_owned()])?;
    let bound = SharedDatagrams::bind((Ipv4Addr::LOCALHOST, 0).into(), 1, STEERING_BYTE)?;
    let address = bound.address;
    std::thread::scope(|scope| {
        let receiver = scope.spawn(|| receive(plan, bound, pem.as_bytes()));
        let sender = scope.spawn(|| {
            pin(plan.sender_cpu)?;
            tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(send(address, pem.as_bytes()))
        });
        let mut figures = receiver.join().map_err(|_| "the receiver panicked")??;
        figures["generator_busy"] = json!(sender.join().map_err(|_| "the sender panicked")??);
        Ok(figures)
    })
}

/// Of this thread.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map(Duration::from).unwrap_or_default()
}

fn receive(plan: &Plan<'_>, mut bound: SharedDatagrams, pem: &[u8]) -> Result<Value, Error> {
    pin(plan.receiver_cpu)?;
    let io = Io::new(crate::append::driver(plan.io)?);
    let handshake = tls::server_config(Identity::from_pem(pem, pem)?, ClientAuth::None)?;
    let server = Server::new(&[handshake], 1, Congestion::default(), pem);
    let mut quic = QuicTransport::new(Limits::default(), Arc::new(Admission::unlimited()), &server, 0, None);
    quic.listen(io.with_driver(|driver| driver.adopt_datagrams(bound.sockets.remove(0)))?, bound.address);
    let mut dones = Vec::new();
    let mut serve = |quic: &mut QuicTransport, time: Duration| {
        let (end, mut bytes) = (io.now() + time, 0);
        while io.now() < end {
            io.turn(&mut dones);
            let now = io.now();
            dones.drain(..).for_each(|done| quic.handle(done, now));
            quic.tick(now);
            while let Some(event) = quic.poll_event() {
                if let Event::Placed { conn, seq, .. } | Event::Frame { conn, seq, .. } = event {
                    bytes += FRAME;
                    quic.reply(conn, seq, vec![Slice::from(ANSWER.to_vec())]);
                }
            }
            while let Some(conn) = quic.poll_large() {
                if quic.large_front(conn).is_some() {
                    quic.place(conn, 0, Buf::with_capacity(FRAME));
                }
            }
            while let Some((token, op)) = quic.poll_op() {
                io.submit(token, op);
            }
            io.park(Some(quic.next_deadline().map_or(end, |at| at.min(end))));
        }
        bytes as f64
    };
    serve(&mut quic, plan.warm_up);
    let before = cpu_time();
    let bytes = serve(&mut quic, plan.duration);
    let (cpu_s, seconds) = ((cpu_time() - before).as_secs_f64(), plan.duration.as_secs_f64());
    quic.close_all();
    serve(&mut quic, Duration::from_millis(20));
    Ok(
        json!({"seconds": seconds, "mb_per_s": bytes / seconds / 1e6, "cpu_share": cpu_s / seconds, "cpu_s_per_gb": cpu_s / (bytes / 1e9)}),
    )
}

/// Until the receiver ends it; returns the share of that time in which this thread worked.
async fn send(to: SocketAddr, pem: &[u8]) -> Result<f64, Error> {
    let mut tls = rustls::ClientConfig::builder_with_provider(tls::provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(Trusted::from_pem(pem)?.roots())
        .with_no_client_auth();
    tls.alpn_protocols = vec![ALPN_CLIENT.to_vec()];
    let mut config = quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls)?));
    config.transport_config(Arc::new(transport_quic::tuning::client(Congestion::default())));
    let endpoint = gateway::endpoint_to(to)?;
    let (mut requests, mut answers) = endpoint.connect_with(config, to, "localhost")?.await?.open_bi().await?;
    let frame = Bytes::from([&(FRAME as u32).to_be_bytes()[..], &vec![7; FRAME]].concat());
    let (begin, before) = (Instant::now(), cpu_time());
    for _ in 1..DEPTH {
        requests.write_chunk(frame.clone()).await?;
    }
    while requests.write_chunk(frame.clone()).await.is_ok() && answers.read_exact(&mut [0; ANSWER.len()]).await.is_ok()
    {
    }
    Ok((cpu_time() - before).as_secs_f64() / begin.elapsed().as_secs_f64())
}
