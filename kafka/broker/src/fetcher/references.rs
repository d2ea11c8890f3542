//! Holds the responses of a fetcher that accepts [references](crate::relay::references) until their batches are downloaded.
//! They keep their order, and count as in flight meanwhile. After a failed download the fetcher starts again, without references.

use super::{Context, FetcherKey, Fetchers, partition_data};
use crate::cluster::links::Outcome;
use crate::partition::Partitions;
use crate::relay::references::{locations, restore};
use crate::relay::transfers::{TransferId, Transfers};
use crate::settings::ClusterSettings;
use crate::{Chunk, Storage};
use protocol::messages::FetchResponse;
use protocol::{ErrorCode, Reader, Records};
use tiering::relay::Body;

/// A response, or the failure of a fetch.
#[derive(Debug)]
pub(super) struct HeldResponse {
    sent_ms: u64,
    /// The encoded response and its version; `None` after a failure.
    body: Option<(Vec<u8>, i16)>,
    download: Option<TransferId>,
}

impl Fetchers {
    /// Returns false if the outcome can be handled at once. Otherwise [`Fetchers::release_responses`] does that.
    pub(super) fn hold_response(
        &mut self,
        key: FetcherKey,
        sent_ms: u64,
        outcome: &Outcome<impl Chunk>,
        transfers: &mut Transfers,
    ) -> bool {
        let Some(fetcher) = self.by_key.get_mut(&key) else { return false };
        let response = outcome.read(FetchResponse::decode).ok().filter(|it| it.error_code == ErrorCode::None.code());
        let pieces = Vec::from_iter(response.iter().flat_map(partition_data).flat_map(|(key, data)| {
            locations(data.records.bytes().unwrap_or_default()).map(move |location| (key.topic, location))
        }));
        if pieces.is_empty() && fetcher.held.is_empty() {
            return false;
        }

        let body = outcome.read(|reader, version| Ok((reader.take(reader.remaining())?.to_vec(), version)));
        let download = (!pieces.is_empty()).then(|| transfers.download(pieces));
        fetcher.held.push_back(HeldResponse { sent_ms, body: response.and(body.ok()), download });
        self.held_count += 1;
        true
    }

    /// Handles the held responses whose downloads have ended.
    pub(crate) fn release_responses(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Storage>,
        transfers: &mut Transfers,
        cluster: &ClusterSettings,
    ) {
        self.accepts_references = transfers.is_available(cx.now.mono_ms);
        if self.held_count == 0 {
            return;
        }
        for key in Vec::from_iter(self.by_key.iter().filter(|(_, it)| !it.held.is_empty()).map(|(key, _)| *key)) {
            while let Some((held, bodies)) = self.poll_held(cx, key, transfers) {
                let decoded =
                    held.body.as_ref().map(|(bytes, version)| FetchResponse::decode(&mut Reader::new(bytes), *version));
                let (Some(Ok(mut response)), Some(bodies)) = (decoded, bodies) else {
                    self.handle_fetch_failure(key, cluster, cx.now.mono_ms);
                    continue;
                };

                let bodies = &mut bodies.iter();
                let records = partition_data(&response).map(|(_, data)| data.records.bytes().unwrap_or_default());
                let restored = Vec::from_iter(records.map(|records| restore(records, bodies)));
                let all = response.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
                all.zip(&restored).for_each(|(data, records)| data.records = Records::Bytes(records));
                self.handle_fetch_response(cx, partitions, key, held.sent_ms, &response, cluster);
            }
        }
    }

    /// The fetcher's oldest response once it is complete, with its bodies unless their download has failed.
    fn poll_held(
        &mut self,
        cx: &mut Context<'_>,
        key @ (_, channel): FetcherKey,
        transfers: &mut Transfers,
    ) -> Option<(HeldResponse, Option<Vec<Body>>)> {
        let fetcher = self.by_key.get_mut(&key)?;
        let bodies = match fetcher.held.front()?.download {
            Some(id) => transfers.poll_download(id)?,
            None => Some(Vec::new()),
        };

        // Every later response continues after the missing records, so none is worth waiting for.
        if bodies.is_none() {
            marks::reached!("relay: a follower fetched directly after a failed download");
            cx.links.disconnect(&|to, of| *to == fetcher.leader_address && of == channel);
            for later in &mut fetcher.held {
                later.download.take().into_iter().for_each(|id| transfers.forget(id));
                later.body = None;
            }
        }
        self.held_count -= 1;
        Some((fetcher.held.pop_front()?, bodies))
    }
}
