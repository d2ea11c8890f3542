//! The ends of a transfer that run on quinn and a single-threaded tokio runtime. They send without copying, and
//! assemble each frame in one reused buffer.

use super::{DEPTH, Error, Meter, Setup, Transfer, bind};
use bytes::Bytes;
use engine::io::SharedDatagrams;
use quinn::{ClientConfig, Endpoint, EndpointConfig, RecvStream, SendStream, ServerConfig, TokioRuntime};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;
use transport_quic::congestion::Congestion;

/// The baseline's server.
pub(super) fn serve(setup: &Setup, bound: SharedDatagrams) -> Result<Meter, Error> {
    exchange(setup, setup.request.len(), &setup.response, async {
        let endpoint = plain_endpoint(bound, Some(ServerConfig::with_crypto(setup.tls.server(true)?)))?;
        Ok(endpoint.accept().await.ok_or("the endpoint is closed")?.await?.accept_bi().await?)
    })
}

/// The baseline's client, or one with a gateway's socket and settings.
pub(super) fn dial(setup: &Setup, address: SocketAddr) -> Result<Meter, Error> {
    exchange(setup, setup.response.len(), &setup.request, async {
        let mut config = ClientConfig::new(setup.tls.client()?);
        let endpoint = if setup.transfer == Transfer::Plain {
            plain_endpoint(bind()?, None)?
        } else {
            config.transport_config(Arc::new(transport_quic::tuning::client_to(address.ip(), Congestion::default())));
            gateway::endpoint_to(address)?
        };
        let (mut send, recv) = endpoint.connect_with(config, address, "localhost")?.await?.open_bi().await?;
        send.write_all(&setup.request.repeat(DEPTH)).await?;
        Ok((send, recv))
    })
}

fn plain_endpoint(mut bound: SharedDatagrams, server: Option<ServerConfig>) -> Result<Endpoint, Error> {
    Ok(Endpoint::new(EndpointConfig::default(), server, bound.sockets.remove(0), Arc::new(TokioRuntime))?)
}

/// Sends `outgoing` for each frame that arrives on the stream, until the window ends.
fn exchange(
    setup: &Setup,
    incoming_bytes: usize,
    outgoing: &[u8],
    stream: impl Future<Output = Result<(SendStream, RecvStream), Error>>,
) -> Result<Meter, Error> {
    let (mut incoming, outgoing, mut meter) =
        (vec![0; incoming_bytes], Bytes::copy_from_slice(outgoing), Meter::default());
    let work = async {
        let (mut send, mut recv) = stream.await?;
        loop {
            recv.read_exact(&mut incoming).await?;
            meter.count_frame(&setup.window);
            send.write_chunk(outgoing.clone()).await?;
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    match runtime.block_on(async { tokio::time::timeout_at(setup.window.end.into(), work).await }) {
        Ok(Err::<(), Error>(error)) if Instant::now() < setup.window.end => Err(error),
        _ => Ok(meter),
    }
}
