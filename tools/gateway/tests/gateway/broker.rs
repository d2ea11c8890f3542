//! A mock broker over QUIC. It has no topics, knows the other brokers of its cluster, and otherwise responds as a test
//! specifies.

use bytes::Bytes;
use protocol::client::{Api, InFlight};
use protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, HeartbeatRequest, HeartbeatResponse, MetadataRequest, MetadataResponse,
    metadata::MetadataResponseBroker,
};
use protocol::{ApiKey, EncodeError, Reader, RequestHeader, ResponseHeader, Writer};
use quinn::AckFrequencyConfig;
use quinn::crypto::rustls::QuicServerConfig;
use quinn::{Endpoint, EndpointConfig, Incoming, RecvStream, SendStream, ServerConfig, TokioRuntime, TransportConfig};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use tokio::sync::oneshot;

/// A request as it was received.
pub(crate) struct Request {
    pub(crate) key: i16,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    /// The frame without its length prefix.
    pub(crate) frame: Vec<u8>,
}

/// What a broker does next on a stream.
pub(crate) enum Reply {
    Frame(Vec<u8>),
    /// No response, as for a Produce with `acks=0`.
    Nothing,
    /// Resets the stream.
    Reset,
    /// Sends these bytes, finishes the stream, and stops reading requests.
    Last(Vec<u8>),
}

impl Request {
    /// Builds the response frame, including its length prefix.
    pub(crate) fn respond(&self, body: impl FnOnce(&mut Writer, i16) -> Result<(), EncodeError>) -> Reply {
        let mut writer = Writer::new();
        let start = writer.begin_frame();
        let key = ApiKey::try_from(self.key).unwrap();
        ResponseHeader { correlation_id: self.correlation_id }.encode(&mut writer, key, self.version).unwrap();
        body(&mut writer, self.version).unwrap();
        writer.end_frame(start).unwrap();
        Reply::Frame(writer.into_bytes().unwrap())
    }

    pub(crate) fn is<Q: Api>(&self) -> bool {
        self.key == Q::KEY as i16
    }

    fn new(frame: Vec<u8>) -> Request {
        let header = RequestHeader::decode(&mut Reader::new(&frame)).unwrap();
        let RequestHeader { api_key: key, api_version: version, correlation_id, .. } = header;
        Request { key, version, correlation_id, frame }
    }
}

type Handler = Arc<dyn Fn(&Request) -> Option<Reply> + Send + Sync>;

/// The brokers of one cluster.
#[derive(Clone, Default)]
pub(crate) struct Peers(Arc<Mutex<Vec<(i32, SocketAddr)>>>);

impl Peers {
    /// A broker of this cluster.
    pub(crate) fn spec(&self, id: i32) -> BrokerSpec {
        BrokerSpec { peers: self.clone(), ..BrokerSpec::new(id) }
    }

    fn put(&self, id: i32, address: SocketAddr) {
        let mut peers = self.0.lock().unwrap();
        peers.retain(|peer| peer.0 != id);
        peers.push((id, address));
    }

    pub(crate) fn list(&self) -> Vec<(i32, SocketAddr)> {
        self.0.lock().unwrap().clone()
    }
}

/// The configuration of a mock broker.
pub(crate) struct BrokerSpec {
    pub(crate) id: i32,
    pub(crate) cluster_id: Option<&'static str>,
    pub(crate) peers: Peers,
    /// 0 for any port.
    pub(crate) port: u16,
    /// How many streams a connection may have.
    pub(crate) streams: u32,
    pub(crate) alpn: &'static [u8],
    /// The name in its certificate.
    pub(crate) name: &'static str,
    pub(crate) handler: Handler,
}

impl BrokerSpec {
    pub(crate) fn new(id: i32) -> BrokerSpec {
        let (peers, alpn) = (Peers::default(), transport_quic::ALPN_CLIENT);
        BrokerSpec {
            id,
            cluster_id: Some("east"),
            peers,
            port: 0,
            streams: 64,
            alpn,
            name: "127.0.0.1",
            handler: Arc::new(|_| None),
        }
    }

    pub(crate) fn with_handler(
        self,
        handler: impl Fn(&Request) -> Option<Reply> + Send + Sync + 'static,
    ) -> BrokerSpec {
        BrokerSpec { handler: Arc::new(handler), ..self }
    }

    /// Stops `old`, and starts on its port.
    pub(crate) fn replace(self, old: Broker) -> Broker {
        let port = old.address.port();
        drop(old);
        BrokerSpec { port, ..self }.start()
    }

    pub(crate) fn start(self) -> Broker {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, self.port)).unwrap();
        let address = socket.local_addr().unwrap();
        self.peers.put(self.id, address);
        let own = rcgen::generate_simple_self_signed(vec![self.name.to_owned()]).unwrap();
        let certificate = own.cert.der().clone();
        let config = config(&self, certificate.clone(), own.signing_key.serialize_der());
        let (stop, stopped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let thread = std::thread::spawn(move || {
            runtime.block_on(async {
                let endpoint =
                    Endpoint::new(EndpointConfig::default(), Some(config), socket, Arc::new(TokioRuntime)).unwrap();
                tokio::select! {
                    () = serve(&endpoint, Arc::new(self)) => {}
                    _ = stopped => {}
                }
                endpoint.close(5u32.into(), b"going away");
                endpoint.wait_idle().await;
            });
        });
        Broker { address, certificate, pem: own.cert.pem(), stop: Some(stop), thread: Some(thread) }
    }
}

/// A broker that runs until this is dropped.
pub(crate) struct Broker {
    pub(crate) address: SocketAddr,
    pub(crate) certificate: CertificateDer<'static>,
    pub(crate) pem: String,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Broker {
    pub(crate) fn url(&self) -> String {
        format!("quic://{}", self.address)
    }

    pub(crate) fn fingerprint(&self) -> String {
        let suite = rustls::crypto::aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256.tls13().unwrap();
        let hash = suite.common.hash_provider.hash(&self.certificate);
        let digits: String = hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        format!("sha256:{digits}")
    }

    /// Its address with its fingerprint.
    pub(crate) fn pinned(&self) -> String {
        format!("{}#{}", self.url(), self.fingerprint())
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        drop(self.stop.take());
        let ended = self.thread.take().unwrap().join();
        assert!(ended.is_ok() || std::thread::panicking(), "the broker failed");
    }
}

fn config(spec: &BrokerSpec, certificate: CertificateDer<'static>, key: Vec<u8>) -> ServerConfig {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let tls = rustls::ServerConfig::builder_with_provider(provider).with_protocol_versions(&[&rustls::version::TLS13]);
    let key = PrivateKeyDer::try_from(key).unwrap();
    let mut tls = tls.unwrap().with_no_client_auth().with_single_cert(vec![certificate], key).unwrap();
    tls.alpn_protocols = vec![spec.alpn.to_vec()];
    let mut config = ServerConfig::with_crypto(Arc::new(QuicServerConfig::try_from(tls).unwrap()));
    let mut transport = TransportConfig::default();
    transport.max_concurrent_bidi_streams(spec.streams.into()).max_concurrent_uni_streams(0u32.into());
    // These are the values that real brokers use for clients.
    transport.stream_receive_window((2u32 << 20).into()).send_window(8 << 20);
    let mut acks = AckFrequencyConfig::default();
    acks.ack_eliciting_threshold(10u32.into());
    transport.ack_frequency_config(Some(acks));
    config.transport_config(Arc::new(transport));
    config
}

async fn serve(endpoint: &Endpoint, spec: Arc<BrokerSpec>) {
    while let Some(incoming) = endpoint.accept().await {
        tokio::spawn(streams(incoming, Arc::clone(&spec)));
    }
}

async fn streams(incoming: Incoming, spec: Arc<BrokerSpec>) {
    let Ok(connection) = incoming.await else { return };
    while let Ok((send, recv)) = connection.accept_bi().await {
        // An error means that the client has disconnected.
        tokio::spawn(serve_stream(send, recv, Arc::clone(&spec)));
    }
}

async fn serve_stream(
    mut send: SendStream,
    mut recv: RecvStream,
    spec: Arc<BrokerSpec>,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    loop {
        let mut len = [0; 4];
        if recv.read_exact(&mut len).await.is_err() {
            return Ok(send.finish()?);
        }
        let mut frame = vec![0; u32::from_be_bytes(len) as usize];
        recv.read_exact(&mut frame).await?;
        let request = Request::new(frame);
        match (spec.handler)(&request).unwrap_or_else(|| default_reply(&request, &spec)) {
            Reply::Frame(bytes) => send.write_chunk(Bytes::from(bytes)).await?,
            Reply::Nothing => {}
            Reply::Reset => return Ok(send.reset(3u32.into())?),
            Reply::Last(bytes) => {
                recv.stop(0u32.into())?;
                send.write_chunk(Bytes::from(bytes)).await?;
                return Ok(send.finish()?);
            }
        }
    }
}

/// The default response to a request.
fn default_reply(request: &Request, spec: &BrokerSpec) -> Reply {
    if request.is::<MetadataRequest<'_>>() {
        let brokers = spec.peers.list().into_iter().map(|(node_id, address)| MetadataResponseBroker {
            node_id,
            host: address.ip().to_string().into(),
            port: address.port().into(),
            rack: None,
        });
        // Each broker names itself as the controller, so that a test sees which one it has reached.
        let response = MetadataResponse { brokers: brokers.collect(), controller_id: spec.id, ..Default::default() };
        request.respond(|w, version| response.encode(w, version))
    } else if request.is::<ApiVersionsRequest<'_>>() {
        let supported_features = spec.cluster_id.map(protocol::cluster_probe::encode).into_iter().collect();
        request
            .respond(|w, version| ApiVersionsResponse { supported_features, ..Default::default() }.encode(w, version))
    } else if request.is::<HeartbeatRequest<'_>>() {
        request.respond(|w, version| HeartbeatResponse::default().encode(w, version))
    } else {
        panic!("the test has no handler for API {}", request.key)
    }
}

/// A request as clients send it.
pub(crate) fn frame<Q: Api>(request: &Q, version: i16, correlation_id: i32) -> Vec<u8> {
    let in_flight = InFlight { key: Q::KEY, version, correlation_id };
    in_flight.frame("client", |w| request.encode(w, version)).unwrap()
}
