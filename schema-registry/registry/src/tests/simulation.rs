//! Three registries write to one topic through every fault. An id never has two schemas, and an acknowledged registration is lost only
//! with the log's tail.

use super::*;

pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }
}

#[test]
fn an_id_never_has_two_schemas() {
    let totals = (0..40).map(simulate).fold((0, 0), |sum, run| (sum.0 + run.0, sum.1 + run.1));
    assert!(totals.0 > 500 && totals.1 > 0, "ids and conflicts: {totals:?}");
}

/// Returns the numbers of ids and of conflicts.
fn simulate(seed: u64) -> (usize, u64) {
    let (cluster, mut random) = (Cluster::default(), Random(seed));
    let mut nodes = [(); 3].map(|()| cluster.node());
    let mut meanings: BTreeMap<i64, Value> = BTreeMap::new();
    // Each subject is used once. This has its id, and an offset that is above its record.
    let mut acknowledged: BTreeMap<String, (i64, i64)> = BTreeMap::new();
    let mut conflicts = 0;

    for step in 0..100 {
        let index = random.below(nodes.len());
        let fault =
            [Fault::LostRequest, Fault::LostResponse, Fault::Delayed, Fault::Crash].get(random.below(10)).copied();
        cluster.world().faults = Vec::from_iter(fault);

        match random.below(16) {
            0 => conflicts += std::mem::replace(&mut nodes[index], cluster.node()).status().counters.conflicts,
            1 => cluster.world().deliver(),
            2 => {
                // A running node reads tombstones before they expire.
                for node in &nodes {
                    node.catch_up().unwrap();
                }
                cluster.world().compact();
            }
            3 if seed.is_multiple_of(2) => {
                let mut world = cluster.world();
                world.lose_batches(random.below(6));
                acknowledged.retain(|_, (_, end)| *end <= world.end);
            }
            4..=6 => {
                let Some((subject, _)) = acknowledged.pop_last() else { continue };
                for parameters in ["", "?permanent=true"] {
                    let result = send(&nodes[index], &format!("DELETE /subjects/{subject}{parameters}"), &NONE);
                    assert!(result.is_ok() || matches!(fault, Some(Fault::Crash)), "seed {seed}: {result:?}");
                }
            }
            _ => {
                let (subject, body) = (format!("s{step:03}"), record(&[format!("f{}", random.below(200)).as_str()]));
                match send(&nodes[index], &format!("POST /subjects/{subject}/versions"), &body) {
                    Ok(response) => {
                        let id = response["id"].as_i64().unwrap();
                        assert_eq!(
                            *meanings.entry(id).or_insert(body["schema"].clone()),
                            body["schema"],
                            "seed {seed}"
                        );
                        acknowledged.insert(subject, (id, cluster.world().end));
                    }
                    Err(error) => assert!(matches!(fault, Some(Fault::Crash)), "seed {seed}: {error}"),
                }
            }
        }

        // Any node shows every acknowledged registration, and agrees with all that any node has ever shown.
        let listed = send(&nodes[random.below(3)], "GET /schemas", &NONE).unwrap();
        let mut ids = BTreeMap::new();
        for version in listed.as_array().unwrap() {
            let (id, schema) = (version["id"].as_i64().unwrap(), &version["schema"]);
            assert_eq!(&*meanings.entry(id).or_insert(schema.clone()), schema, "seed {seed}, id {id}");
            ids.insert(version["subject"].as_str().unwrap(), id);
        }
        for (subject, (id, _)) in &acknowledged {
            assert_eq!(ids.get(subject.as_str()), Some(id), "seed {seed}, step {step}, subject {subject}");
        }
    }
    (meanings.len(), conflicts)
}
