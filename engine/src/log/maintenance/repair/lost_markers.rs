//! Decides which transaction markers take the place of batches that are [given up](super::salvage).
//!
//! Without its marker, a transaction shares the outcome of its producer's next one, or blocks `read_committed`
//! consumers forever.
//!
//! | A transaction that is open at the damaged range | The marker that it gets there |
//! |---|---|
//! | known to be aborted within the damaged range | ABORT, at the original offset |
//! | known to be aborted later, or still open | none |
//! | known to be committed | COMMIT, unless one follows before its producer's next aborted or open transaction |
//! | unknown | ABORT, unless the next marker is one, or its epoch shows that it ends this transaction (KIP-890) |

use records::batch::{AbortedTransaction, BatchView, Marker, ProducerBatch};
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::path::Path;

pub use log_types::KnownTransactions;

const ABORT: Marker = Marker { is_commit: false, coordinator_epoch: 0 };

/// Tracks the open transactions while a log's batches are read in order.
#[derive(Debug, Default)]
pub(super) struct OpenTransactions {
    /// The producer epoch and the latest offset, by producer id.
    by_producer: BTreeMap<i64, (i16, i64)>,
    timestamp: i64,
}

impl OpenTransactions {
    pub(super) fn note(&mut self, batch: &BatchView<'_>) {
        self.timestamp = self.timestamp.max(batch.header().max_timestamp);
        let Some(batch @ ProducerBatch { header, marker }) = ProducerBatch::of(batch) else { return };
        if marker.is_some() && header.producer_id == Marker::GAP_PRODUCER_ID {
            self.by_producer.clear();
        } else if marker.is_some() {
            self.by_producer.remove(&header.producer_id);
        } else if batch.has_transactional_records() {
            self.by_producer.insert(header.producer_id, (header.producer_epoch, header.base_offset));
        }
    }
}

/// A transaction whose marker may have been in the damaged range.
#[derive(Clone, Copy, Debug)]
struct UncertainTransaction {
    producer_id: i64,
    epoch: i16,
    is_committed: bool,
    /// The first offset of its producer's next transaction that is known to be aborted or still open.
    ends_before: i64,
    likelihood: Likelihood,
}

/// How likely a marker is to be lost. A damaged range may have too few offsets for all uncertain ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Likelihood {
    Certain,
    Possible,
    /// The producer's next batch is a marker.
    Unlikely,
}

/// The markers for one damaged range. Pass it the batches after the damaged range until it [is
/// decided](LostMarkers::is_decided) or the log ends.
#[derive(Debug)]
pub(super) struct LostMarkers {
    offsets: Range<i64>,
    timestamp: i64,
    /// By offset.
    batches: BTreeMap<i64, Vec<u8>>,
    undecided: Vec<UncertainTransaction>,
    /// The transactions that need a marker.
    needing_marker: Vec<UncertainTransaction>,
}

impl LostMarkers {
    pub(super) fn new(offsets: Range<i64>, open: &OpenTransactions, known: &KnownTransactions) -> LostMarkers {
        let (batches, undecided, needing_marker) = Default::default();
        let mut markers =
            LostMarkers { offsets: offsets.clone(), timestamp: open.timestamp, batches, undecided, needing_marker };
        for &AbortedTransaction { producer_id, last, .. } in
            known.aborted.iter().filter(|it| offsets.contains(&it.last))
        {
            let epoch = open.by_producer.get(&producer_id).map_or(0, |(epoch, _)| *epoch);
            markers.put(last, (producer_id, epoch), ABORT);
        }

        for (&producer_id, &(epoch, latest)) in &open.by_producer {
            let is_aborted =
                known.aborted.iter().any(|it| it.producer_id == producer_id && (it.first..it.last).contains(&latest));
            let is_known = offsets.end <= known.upto;
            let is_open = is_known && known.open.iter().any(|&(id, first)| id == producer_id && first <= latest);
            if is_aborted || is_open {
                continue;
            }

            let others = known.aborted.iter().map(|it| (it.producer_id, it.first)).chain(known.open.iter().copied());
            let later = others.filter(|&(id, first)| id == producer_id && first > latest);
            let ends_before = later.map(|(_, first)| first).min().unwrap_or(i64::MAX);
            let is_committed = is_known || ends_before <= known.upto;
            markers.undecided.push(UncertainTransaction {
                producer_id,
                epoch,
                is_committed,
                ends_before,
                likelihood: Likelihood::Unlikely,
            });
        }
        markers
    }

    pub(super) fn is_decided(&self) -> bool {
        self.undecided.is_empty()
    }

    /// Takes a batch after the damaged range. Returns `Break` once all transactions are decided.
    pub(super) fn note_later(&mut self, batch: &BatchView<'_>) -> ControlFlow<()> {
        if let Some(at) = self.undecided.iter().position(|it| it.producer_id == batch.header().producer_id) {
            let txn = self.undecided[at];
            let bumps = i32::from(batch.header().producer_epoch) - i32::from(txn.epoch);
            match Marker::of(batch) {
                // A producer gets a new epoch only after its transaction has ended.
                next if batch.base_offset() >= txn.ends_before || (next.is_none() && bumps != 0) => {
                    self.needing_marker.push(UncertainTransaction { likelihood: Likelihood::Certain, ..txn });
                }
                None => {
                    self.undecided[at].likelihood = Likelihood::Possible;
                    return ControlFlow::Continue(());
                }
                Some(next) if next.is_commit == txn.is_committed || (next.is_commit && bumps == 1) => {}
                Some(_) => self.needing_marker.push(txn),
            }
            self.undecided.remove(at);
        }
        if self.is_decided() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    /// The markers by offset. Their headers do not have that offset yet. Each guessed outcome is logged with the
    /// partition directory `dir`.
    pub(super) fn into_batches(mut self, dir: &Path) -> BTreeMap<i64, Vec<u8>> {
        let (dir, start) = (dir.display(), self.offsets.start);
        let mut needing_marker = std::mem::take(&mut self.needing_marker);
        needing_marker
            .extend(self.undecided.iter().map(|txn| UncertainTransaction { likelihood: Likelihood::Possible, ..*txn }));
        needing_marker.sort_by_key(|txn| (txn.ends_before.min(self.offsets.end), txn.likelihood));

        for txn @ UncertainTransaction { producer_id, .. } in needing_marker {
            let Some(offset) = self.offsets.clone().find(|offset| !self.batches.contains_key(offset)) else {
                tracing::error!(
                    "{dir}: the transaction of producer {producer_id} that is open at offset {start} may have lost its marker, and \
                     ends with that producer's next one. If there is none, run `ringlog transactions find-hanging`"
                );
                continue;
            };
            if !txn.is_committed {
                tracing::error!(
                    "{dir}: the transaction of producer {producer_id} that is open at offset {start} may have lost its marker, and is aborted"
                );
            }
            self.put(offset, (producer_id, txn.epoch), Marker { is_commit: txn.is_committed, ..ABORT });
        }
        self.batches
    }

    fn put(&mut self, offset: i64, (producer_id, epoch): (i64, i16), marker: Marker) {
        self.batches.insert(offset, marker.to_batch(producer_id, epoch, self.timestamp));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use records::batch::BatchBuilder;

    const COMMIT: bool = true;
    const ABORT: bool = false;

    fn data(epoch: i16) -> Vec<u8> {
        let mut builder = BatchBuilder::new().producer(7, epoch, 0).transactional();
        builder.append(1, None, Some(b"v"), &[]);
        builder.build()
    }

    fn marker(is_commit: bool, epoch: i16) -> Vec<u8> {
        Marker { is_commit, coordinator_epoch: 0 }.to_batch(7, epoch, 1)
    }

    /// The markers for a damaged range at 10..20, where producer 7 has a transaction of epoch 3 open.
    fn markers(known: &KnownTransactions, later: &[Vec<u8>]) -> Vec<(i64, bool)> {
        let mut open = OpenTransactions::default();
        open.note(&BatchView::parse(&data(3)).unwrap().0);
        let mut markers = LostMarkers::new(10..20, &open, known);
        let mut later = (26_i64..).zip(later).map(|(offset, batch)| [&offset.to_be_bytes(), &batch[8..]].concat());
        _ = later.try_for_each(|batch| markers.note_later(&BatchView::parse(&batch).unwrap().0));
        let is_commit = |batch: &[u8]| Marker::of(&BatchView::parse(batch).unwrap().0).unwrap().is_commit;
        markers.into_batches(Path::new("t-0")).into_iter().map(|(offset, batch)| (offset, is_commit(&batch))).collect()
    }

    #[test]
    fn a_known_outcome_is_restored() {
        let committed = KnownTransactions { upto: 30, ..Default::default() };
        assert_eq!(markers(&committed, &[]), [(10, COMMIT)]);
        assert_eq!(markers(&committed, &[data(3), marker(ABORT, 3)]), [(10, COMMIT)]);
        assert_eq!(markers(&committed, &[data(3), marker(COMMIT, 3)]), []);

        let aborted = |last| KnownTransactions {
            aborted: vec![AbortedTransaction { producer_id: 7, first: 0, last }],
            ..committed.clone()
        };
        assert_eq!(markers(&aborted(15), &[data(3), marker(COMMIT, 3)]), [(15, ABORT)]);
        let mut both = aborted(15);
        both.aborted[0].first = 12;
        assert_eq!(markers(&both, &[data(3), marker(COMMIT, 3)]), [(10, COMMIT), (15, ABORT)]);
        (both.aborted[0].first, both.aborted[0].last) = (22, 23);
        assert_eq!(
            markers(&both, &[data(3), marker(COMMIT, 3)]),
            [(10, COMMIT)],
            "the ABORT is in a later damaged range"
        );
        assert_eq!(markers(&aborted(25), &[marker(ABORT, 3)]), []);
        assert_eq!(markers(&KnownTransactions { open: vec![(7, 0)], ..committed }, &[]), []);
    }

    #[test]
    fn an_unknown_outcome_never_exposes_aborted_records() {
        let unknown = KnownTransactions::default();
        assert_eq!(markers(&unknown, &[]), [(10, ABORT)]);
        assert_eq!(markers(&unknown, &[data(3), marker(COMMIT, 3)]), [(10, ABORT)]);
        assert_eq!(markers(&unknown, &[data(4), marker(COMMIT, 4)]), [(10, ABORT)]);
        assert_eq!(markers(&unknown, &[data(3), marker(ABORT, 3)]), []);
        assert_eq!(markers(&unknown, &[data(3), marker(COMMIT, 4)]), []);
    }
}
