//! What a transport has done so far, to be shown and to be asserted: every byte that it moved by itself is in here.

/// Counts since the transport was made. All of them only grow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Receives that brought something.
    pub receives: u64,
    /// Bytes that they brought.
    pub received_bytes: u64,
    /// Whole frames among them.
    pub frames: u64,
    /// Bytes of frames that were moved from where they were received into memory of the frame, or into its place.
    pub moved_bytes: u64,
    /// Bytes of small frames that may stay and were moved out of a buffer that is much larger.
    pub kept_bytes: u64,
    /// Connections that went to other shards, those among them that were accepted here and dealt out at once.
    pub moved_away: u64,
    /// Answers that were put into sends.
    pub answers: u64,
    /// Sends, each with everything that was due on its connection.
    pub sends: u64,
    /// Bytes in them; none of these are copied here.
    pub sent_bytes: u64,
}

impl std::iter::Sum for Tally {
    fn sum<I: Iterator<Item = Tally>>(tallies: I) -> Tally {
        tallies.fold(Tally::default(), |sum, one| Tally {
            receives: sum.receives + one.receives,
            received_bytes: sum.received_bytes + one.received_bytes,
            frames: sum.frames + one.frames,
            moved_bytes: sum.moved_bytes + one.moved_bytes,
            kept_bytes: sum.kept_bytes + one.kept_bytes,
            moved_away: sum.moved_away + one.moved_away,
            answers: sum.answers + one.answers,
            sends: sum.sends + one.sends,
            sent_bytes: sum.sent_bytes + one.sent_bytes,
        })
    }
}
