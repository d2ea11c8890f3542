//! Many clients fetch large responses from disk and do not read them. Unless memory is charged before each read, 121
//! connections with one 10 MB fetch each take 1.3 GB.

use crate::common::{Broker, Client, EVERY_DRIVER, temp_dir, timing, until};
use node::budget::ShardBudget;
use node::machine::Machine;

const READERS: usize = 121;

/// Idle memory that a shard keeps for its next reads, beside the budget for what is held.
const POOL_KIB: u64 = 64 << 10;

/// Writes twelve megabytes that are only on disk after the restart.
fn prepare(data: &std::path::Path, driver: &str) {
    let broker = Broker::start(data, &["--shards", "1", "--io", driver]);
    let mut client = broker.client();
    assert_eq!((client.create_topic("hot", 1), client.create_topic("cold", 1)), (0, 0));
    client.produce_each("cold", 0..14, |_| "v".repeat(900_000));
    broker.stop();
}

#[test]
fn unread_cold_fetches_stay_within_their_budget() {
    for driver in EVERY_DRIVER {
        let data = temp_dir();
        prepare(data.path(), driver);
        // After a restart nothing is in memory.
        let broker = Broker::start(data.path(), &["--shards", "1", "--io", driver]);
        let mut witness = broker.client();
        assert_eq!(witness.produce("hot", 0, &["x"]), (0, 0));
        let before_kib = broker.peak_kib();
        let mut readers: Vec<Client> = (0..READERS).map(|_| broker.client()).collect();
        readers.iter_mut().for_each(|reader| reader.send_long_poll("cold", 0, 0, 0));
        for produced in 1..50 {
            assert_eq!(witness.produce("hot", 0, &["x"]), (0, produced));
            assert_eq!(witness.fetch("hot", 0, produced).1, ["x"]);
        }
        // A fetch returns nothing while stalled readers hold the budget, until the broker disconnects them.
        let is_served = || {
            let (error, values) = witness.fetch("cold", 0, 1);
            assert_eq!(error, 0, "{driver}");
            !values.is_empty()
        };
        timing::measure("cold-fetch", driver, || until(is_served, "an honest consumer reads from disk"));
        let peak_growth_kib = broker.peak_growth_kib(before_kib);
        let budget = ShardBudget::share(Machine::probe().memory_bytes, 1);
        let allowed_kib = (budget.cold_bytes as u64 >> 10) + POOL_KIB;
        println!(
            "figure: {driver}: {READERS} cold fetches moved the peak by {peak_growth_kib} KiB of {allowed_kib} allowed"
        );
        assert!(peak_growth_kib <= allowed_kib, "{driver}: {peak_growth_kib} KiB");
    }
}
