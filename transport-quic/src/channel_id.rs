//! Channel ids, which encode the connection's slot and the channel's index so that no lookup is needed.

use crate::limits::{CHANNEL_BITS, CHANNELS_MAX, SLOT_BITS};
use transport::ConnId;

/// The id of a channel. Within the namespace: `number (36) | connection slot (18) | index (6)`.
pub(crate) fn channel_id(number: u64, connection: usize, index: usize) -> ConnId {
    let slot_and_index = (connection << CHANNEL_BITS | index) as u64;
    crate::NAMESPACE.conn_id(number << (SLOT_BITS + CHANNEL_BITS) | slot_and_index)
}

/// The connection slot that an id encodes.
pub(crate) fn slot_from_id(id: ConnId) -> usize {
    (id.0 >> CHANNEL_BITS) as usize & ((1 << SLOT_BITS) - 1)
}

pub(crate) fn index_from_id(id: ConnId) -> usize {
    id.0 as usize & (CHANNELS_MAX - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_encodes_its_slot_and_index() {
        let last = ((1 << SLOT_BITS) - 1, CHANNELS_MAX - 1);
        for (number, (slot, index)) in [(0, (0, 0)), (1 << 37, (5, 3)), ((1 << 39) - 1, last)] {
            let id = channel_id(number, slot, index);
            assert_eq!((slot_from_id(id), index_from_id(id), id.0 >> 62), (slot, index, 0b10));
            assert_ne!(id, channel_id(number ^ 1, slot, index));
        }
    }
}
