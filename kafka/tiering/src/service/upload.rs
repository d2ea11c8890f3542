//! Appends: the upload of an extent, and its addition to the manifest.

use super::Inner;
use super::queue::Place;
use crate::format::extent::{self, Encoded};
use crate::keys;
use crate::manifest::{Addition, Manifest};
use crate::request::{Failure, NewExtent};
use crate::summary::Summary;
use std::rc::Rc;

impl Inner {
    pub(super) async fn append(
        self: &Rc<Self>,
        place: &Place,
        extent: NewExtent,
        log_start: i64,
        now_ms: i64,
    ) -> Result<Summary, Failure> {
        let key = keys::extent(place.partition(), extent.offsets.start, place.leader_epoch(), self.calls.random());
        let uploaded = self.upload(place, &key, extent, log_start, now_ms).await;
        let uploaded = uploaded.map(|addition| place.mark_uploaded(addition));

        let result = match (place.wait_for_turn().await, uploaded) {
            (Some(decided), _) => decided,
            (None, Ok(())) => self.commit_uploads(place).await.inspect_err(|failure| place.fail_appends(failure)),
            (None, Err(failure)) => {
                place.fail_appends(&failure);
                Err(failure)
            }
        };

        match &result {
            Ok(_) => {}
            Err(Failure::Fenced) => self.delete_fenced_upload(place, key).await,
            Err(_) => self.schedule_sweep(place.partition(), [key]),
        }
        result
    }

    async fn upload(
        self: &Rc<Self>,
        place: &Place,
        key: &str,
        extent: NewExtent,
        log_start: i64,
        now_ms: i64,
    ) -> Result<Addition, Failure> {
        let partition = place.partition();
        self.require_probe(&partition.topic.cluster_id).await?;

        let Encoded { object, extent, epochs } = extent::encode(partition, key.to_owned(), extent, now_ms)
            .map_err(|error| Failure::Corrupt(format!("extent {key} was not uploaded: {error}")))?;
        self.calls.put(key, object.into()).await?;
        Ok(Addition { extent, epochs, log_start })
    }

    /// Adds this append's extent, and the uploaded ones behind it, with one write.
    async fn commit_uploads(self: &Rc<Self>, place: &Place) -> Result<Summary, Failure> {
        let run = place.uploaded_run();
        let add = async |manifest: &mut Manifest| run.iter().try_for_each(|addition| manifest.append(addition));
        let summary = self.update(place, self.manifests.get(place.partition()), add).await?.manifest.summary();

        if run.len() > 1 {
            marks::reached!("tiering: one manifest write added several extents");
        }
        place.commit_run(&run, &summary);
        Ok(summary)
    }
}
