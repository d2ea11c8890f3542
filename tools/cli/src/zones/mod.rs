//! `ringlog zones`: samples the traffic, and prints what [`estimate`] makes of it.

mod estimate;

use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json, progress_mode};
use crate::progress::Progress;
use crate::table::Table;
use clap::Args;
use client::admin::configs::resource::{Kind, Resource};
use client::admin::traffic;
use client::text::joined;
use client::{Client, Cluster, Topics};
use estimate::{Costs, Flow, Layout, Prices};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(10);
/// The defaults of two broker settings, for brokers that do not report them.
const WINDOW_MS: f64 = 250.0;
const BYTES_PER_S_MIN: f64 = 1_048_576.0;
/// A smaller saving would be printed as 0.00.
const SAVING_MIN: f64 = 0.005;

/// `ringlog zones`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "DIRECT is the cost of 30 days without the bucket, BUCKET with replication.path=bucket on all these topics, and \
        ZONED if their clients also name their zones. The default prices are AWS's list prices in US dollars."
)]
pub struct ZonesArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// How long to measure the traffic; a bare number is seconds.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = crate::duration::seconds)]
    sample: Duration,
    /// The price of 1 GB between zones, for sender and receiver together.
    #[arg(long, value_name = "PRICE", default_value = "0.02", value_parser = price, allow_negative_numbers = true)]
    gb_price: f64,
    /// The price of 1,000 PUT requests.
    #[arg(long, value_name = "PRICE", default_value = "0.005", value_parser = price, allow_negative_numbers = true)]
    put_price: f64,
    /// The price of 1,000 GET requests.
    #[arg(long, value_name = "PRICE", default_value = "0.0004", value_parser = price, allow_negative_numbers = true)]
    get_price: f64,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

/// The bytes per second that were produced and consumed, by topic and broker.
type Rates = BTreeMap<String, BTreeMap<i32, (f64, f64)>>;

impl ZonesArgs {
    /// Runs the command.
    pub fn run(&self, io: &mut Io<'_>) -> Outcome {
        if self.sample < Duration::from_secs(1) {
            return Err(Failure::usage("--sample must be 1s or more"));
        }
        let mut client = self.cluster.connect(io)?;
        let cluster = client.metadata(Topics::All)?;
        let layout = layout(&mut client, &cluster)?;
        let rates = {
            let _progress = Progress::begin(progress_mode(io), "measuring the traffic");
            sample(&mut client, &cluster, self.sample)?
        };

        let flows = flows(&cluster, &rates);
        let prices = Prices { gb: self.gb_price, thousand_puts: self.put_price, thousand_gets: self.get_price };
        let costs = estimate::estimate(&flows, &layout, prices);
        let total = costs.values().fold(Costs::default(), |sum, it| Costs {
            direct: sum.direct + it.direct,
            bucket: sum.bucket + it.bucket,
            zoned: sum.zoned + it.zoned,
        });
        let verdict = verdict(&layout, costs.len(), total);

        if self.output == Output::Json {
            let of = |it: &Costs| json!({ "direct": it.direct, "bucket": it.bucket, "zoned": it.zoned });
            let topics = costs.iter().map(|(name, it)| json!({ "topic": name, "monthly_cost": of(it) }));
            let (schema, topics) = ("ringlog.zones/v1", Value::from_iter(topics));
            let document =
                json!({ "schema": schema, "topics": topics, "monthly_cost": of(&total), "verdict": verdict });
            return print_json(io, &document);
        }

        let mut table = Table::new(&["TOPIC", "DIRECT", "BUCKET", "ZONED"]);
        for (name, it) in costs.iter().map(|(name, it)| (*name, it)).chain([("(total)", &total)]) {
            let cells = [it.direct, it.bucket, it.zoned].map(|cost| format!("{cost:.2}"));
            table.row(std::iter::once(name.to_owned()).chain(cells).collect());
        }
        table.print(io.out)?;
        writeln!(io.out, "\n{verdict}")?;
        Ok(writeln!(
            io.out,
            "These are estimates for a month of this traffic, with clients that are spread evenly over the zones and use the leaders today."
        )?)
    }
}

fn price(text: &str) -> Result<f64, String> {
    let price = text.parse::<f64>().ok().filter(|price| price.is_sign_positive() && *price <= 1e9);
    price.ok_or_else(|| "expected a number from 0 to 1000000000 without a currency, as in 0.02".to_owned())
}

fn layout(client: &mut Client, cluster: &Cluster) -> Result<Layout, Failure> {
    // This includes the brokers that are down, since they will replicate again.
    let brokers = client.nodes()?.all;
    let racks = BTreeMap::from_iter(brokers.into_iter().map(|it| (it.id, it.rack.unwrap_or_default())));
    let unknown = joined(racks.iter().filter(|(_, rack)| rack.is_empty()).map(|(id, _)| id), ", ");
    if !unknown.is_empty() {
        return Err(Failure::failed(format!("the zones of these brokers are unknown: {unknown}"))
            .hint("set broker.rack to each broker's zone, and restart it"));
    }

    let mut setting = |key: &str| -> Option<f64> {
        let id = cluster.brokers.first()?.id;
        Resource::new(Kind::Brokers, id.to_string()).value_on(client, id, key, TIMEOUT)?.parse().ok()
    };
    let window_ms = setting("replication.bucket.window.ms").filter(|ms| *ms > 0.0).unwrap_or(WINDOW_MS);
    let bytes_per_s_min = setting("replication.bucket.min.bytes.per.second").unwrap_or(BYTES_PER_S_MIN);
    Ok(Layout { racks, window_ms, bytes_per_s_min })
}

fn sample(client: &mut Client, cluster: &Cluster, duration: Duration) -> Result<Rates, Failure> {
    let mut first = Vec::new();
    for broker in &cluster.brokers {
        first.push((broker.id, traffic::report(client, broker.id, TIMEOUT)?, Instant::now()));
    }
    std::thread::sleep(duration);

    let mut rates = Rates::new();
    for (id, before, start) in first {
        let after = traffic::report(client, id, TIMEOUT)?;
        let seconds = start.elapsed().as_secs_f64();
        for (topic, now) in after {
            let (old_in, old_out) = before.get(&topic).map_or((0, 0), |it| (it.bytes_in, it.bytes_out));
            let Some((produced, consumed)) = now.bytes_in.checked_sub(old_in).zip(now.bytes_out.checked_sub(old_out))
            else {
                let message = format!("broker {id} restarted during the sample, or topic `{topic}` was recreated");
                return Err(Failure::failed(message).hint("run the command again"));
            };
            if produced > 0 || consumed > 0 {
                rates.entry(topic).or_default().insert(id, (produced as f64 / seconds, consumed as f64 / seconds));
            }
        }
    }
    Ok(rates)
}

/// Brokers count by topic, so a broker's traffic is divided among the partitions that it leads. If it leads none, as after
/// an election, all of the topic's share it. Internal topics cannot use the bucket.
fn flows(cluster: &Cluster, rates: &Rates) -> Vec<Flow> {
    let mut flows = Vec::new();
    for topic in cluster.topics.iter().filter(|it| !it.is_internal) {
        for (&id, &(produced, consumed)) in rates.get(&topic.name).into_iter().flatten() {
            let leads_any = topic.partitions.iter().any(|it| it.leader == Some(id));
            let online = topic.partitions.iter().filter_map(|it| Some((it.leader?, &it.replicas)));
            let sharing = Vec::from_iter(online.filter(|(leader, _)| *leader == id || !leads_any));
            let count = sharing.len() as f64;
            flows.extend(sharing.into_iter().map(|(leader, replicas)| Flow {
                topic: topic.name.clone(),
                leader,
                replicas: replicas.clone(),
                produced_bytes_per_s: produced / count,
                consumed_bytes_per_s: consumed / count,
            }));
        }
    }
    flows
}

fn verdict(layout: &Layout, topic_count: usize, total: Costs) -> String {
    let (bucket, zoned) = (total.direct - total.bucket, total.direct - total.zoned);
    if layout.zones().len() < 2 {
        "Nothing would be saved: all brokers are in one zone.".to_owned()
    } else if topic_count == 0 {
        "Nothing would be saved: no topic had traffic during the sample.".to_owned()
    } else if bucket >= SAVING_MIN {
        format!("The bucket would save {bucket:.2} a month, and {zoned:.2} with clients that name their zones.")
    } else if zoned >= SAVING_MIN {
        format!("The bucket would save {zoned:.2} a month, but only with clients that name their zones.")
    } else if bucket.max(zoned) <= -SAVING_MIN {
        format!("Nothing would be saved: the bucket would cost at least {:.2} a month more.", -bucket.max(zoned))
    } else {
        "Nothing would be saved at these rates, prices and replica placements. \
         A node uploads nothing below replication.bucket.min.bytes.per.second."
            .to_owned()
    }
}
