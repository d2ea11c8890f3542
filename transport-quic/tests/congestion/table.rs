//! A WAN link with random loss: the rate controller fills it in both directions, and CUBIC does not.
//!
//! By default, every other cell of the table is run, each with its own seed. With `RINGLOG_WRITE_DOCS=1`, all cells run
//! for longer and with five seeds, and the table is written to `design/congestion.md`.

use crate::link::Shape;
use crate::net::{FETCH, Load, Net, PRODUCE};
use std::time::Duration;
use transport_quic::congestion::Congestion::{Cubic, Rate};

/// A WAN link with a queue of one bandwidth-delay product, and timers as coarse as tokio's.
pub(crate) const LONG: Shape = Shape {
    rtt: Duration::from_millis(100),
    mbit: 100.0,
    queue_bytes: 1_250_000,
    loss: 0.0,
    reordered: 0.0,
    mtu: 1500,
    turn: Duration::from_millis(1),
};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/design/congestion.md");
const MARKERS: [&str; 2] = ["<!-- table: begin -->\n", "<!-- table: end -->"];
const HEAD: &str = "| loss | produce, 1 stream | produce, 8 streams | fetch, 1 stream | fetch, 8 streams | CUBIC, fetch |\n\
                    |---|---|---|---|---|---|\n";

#[test]
fn random_loss_leaves_the_link_full() {
    let writes = std::env::var("RINGLOG_WRITE_DOCS").is_ok_and(|value| value == "1");
    let several = |load| Load { channels: 8, idle_channels: 56, depth: 6, ..load };
    let columns = [(Rate, PRODUCE), (Rate, several(PRODUCE)), (Rate, FETCH), (Rate, several(FETCH)), (Cubic, FETCH)];
    let (mut table, mut seeds, mut is_met) = (HEAD.to_owned(), 1.., true);
    for (row, percent) in [0.0, 0.1, 1.0, 2.0].into_iter().enumerate() {
        let shape = Shape { loss: percent / 100.0, ..LONG };
        let goal = 0.9 * (1.0 - shape.loss) * shape.mbit;
        table += &format!("| {percent} % |");
        for (column, (congestion, load)) in columns.into_iter().enumerate() {
            if !writes && (row + column).is_multiple_of(2) {
                table += " |";
                continue;
            }
            let run = |seed| {
                let mut net = Net::new(shape, congestion, load, seed);
                net.run_ms(2500);
                net.run_ms(if writes { 10_000 } else { 5000 }).goodput[0]
            };
            let worst = seeds.by_ref().take(if writes { 5 } else { 1 }).map(run).fold(f64::MAX, f64::min);
            is_met &= (worst >= goal) == (congestion == Rate || percent == 0.0);
            table += &format!(" {worst:.1} |");
        }
        table += "\n";
    }
    println!("{table}");
    assert!(is_met, "each cell reaches the goal, except CUBIC's under loss");
    if writes {
        let mut page = std::fs::read_to_string(PAGE).unwrap();
        let [begin, end] = MARKERS.map(|marker| page.find(marker).expect("the page has both markers"));
        page.replace_range(begin + MARKERS[0].len()..end, &table);
        std::fs::write(PAGE, page).unwrap();
    }
}
