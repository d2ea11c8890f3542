//! Compressed batches of JSON events, as a web shop would produce them.
//!
//! Field names and enumerations repeat, while ids, times and amounts do not. Random bytes would leave a codec nothing
//! to do, and a repeated record would make decompression one long copy.

use protocol::batch::BatchBuilder;
use protocol::compress::Codec;

/// Roughly the size of an event.
const EVENT_BYTES: usize = 400;

const TYPES: &[&str] = &["page_view", "page_view", "page_view", "search", "add_to_cart", "checkout", "purchase"];
const COUNTRIES: &[&str] = &["US", "US", "DE", "GB", "FR", "IN", "BR", "JP"];
const CATEGORIES: &[&str] = &["books", "electronics", "garden", "groceries", "shoes", "toys"];
const AGENTS: &[&str] = &[
    "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 Chrome/131.0.0.0 Safari/537.36",
    "Mozilla/5.0 (iPhone; CPU iPhone OS 18_1 like Mac OS X) AppleWebKit/605.1.15 Mobile/15E148",
    "Mozilla/5.0 (X11; Linux x86_64; rv:133.0) Gecko/20100101 Firefox/133.0",
];

/// A batch of about `plain_bytes` before compression, and its record count. Each `seed` gives other events, but as
/// many.
pub fn json_batch(plain_bytes: usize, codec: Codec, seed: u64, timestamp_ms: i64) -> (Vec<u8>, usize) {
    let count = (plain_bytes / EVENT_BYTES).max(1);
    let (mut builder, mut random) = (BatchBuilder::new().compression(codec, None), Random(seed));
    for _ in 0..count {
        builder.append(timestamp_ms, None, Some(event(&mut random, timestamp_ms).as_bytes()), &[]);
    }
    (builder.build(), count)
}

fn event(random: &mut Random, timestamp_ms: i64) -> String {
    let (id, session) = ([random.next(), random.next()], random.next());
    let time = timestamp_ms - i64::from(random.next() % 1_000);
    let (user, product, cents) = (random.next() % 1_000_000, random.next() % 50_000, random.next() % 20_000);
    let ip = random.next().to_be_bytes();
    let [kind, country, category, agent] =
        [TYPES, COUNTRIES, CATEGORIES, AGENTS].map(|words| words[random.next() as usize % words.len()]);

    let event = serde_json::json!({
        "event_id": format!("{:08x}{:08x}", id[0], id[1]),
        "event_type": kind,
        "timestamp": time,
        "user": {"id": user, "session": format!("{session:08x}"), "country": country},
        "client": {"ip": std::net::Ipv4Addr::from(ip).to_string(), "user_agent": agent},
        "url": format!("https://shop.example.com/{category}/{product}"),
        "product": {"id": product, "category": category, "price_cents": cents, "currency": "USD"},
    });
    event.to_string()
}

/// A linear congruential generator, so that every run sends the same events.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u32 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 32) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::batch::{BatchView, Limits};
    use std::collections::BTreeSet;

    const NOW_MS: i64 = 1_800_000_000_000;

    #[test]
    fn batches_hold_distinct_json_events() {
        let mut ids = BTreeSet::new();
        for seed in 0..2 {
            let (bytes, count) = json_batch(64_000, Codec::Zstd, seed, NOW_MS);
            let (batch, _) = BatchView::parse(&bytes).unwrap();
            assert_eq!((batch.codec(), batch.record_count(), count), (Codec::Zstd, 160, 160));
            for record in &batch.records(&Limits::default()).unwrap() {
                let event: serde_json::Value = serde_json::from_slice(record.unwrap().value.unwrap()).unwrap();
                ids.insert(event["event_id"].to_string());
            }
        }
        assert_eq!(ids.len(), 320);
    }

    #[test]
    fn events_compress_like_real_ones() {
        let size = |codec| json_batch(64_000, codec, 0, NOW_MS).0.len() as f64;
        let plain = size(Codec::None);
        assert!((60_000.0..68_000.0).contains(&plain), "{plain} bytes");
        for (codec, expected) in [(Codec::Lz4, 3.0..5.0), (Codec::Zstd, 5.0..9.0)] {
            assert!(expected.contains(&(plain / size(codec))), "{codec:?}: {} of {plain} bytes", size(codec));
        }
    }
}
