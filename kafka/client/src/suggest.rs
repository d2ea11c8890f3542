//! Finds the known name that is closest to a mistyped one, for "did you mean" hints.

/// The most similar of the `known` names, if it is similar enough to be a likely typo.
pub fn nearest<'a>(got: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let got = got.to_lowercase();
    let score = |name: &str| strsim::jaro_winkler(&got, &name.to_lowercase());
    let best = known.into_iter().map(|name| (score(name), name)).max_by(|a, b| a.0.total_cmp(&b.0))?;
    // Below this score, names share only a prefix, like retention.ms and request.timeout.ms.
    (best.0 >= 0.87).then_some(best.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typo_finds_the_intended_name() {
        let known = ["retention.ms", "retention.bytes", "cleanup.policy", "orders", "payments"];
        for (got, expect) in [
            ("retention.mss", Some("retention.ms")),
            ("retension.ms", Some("retention.ms")),
            ("cleanup-policy", Some("cleanup.policy")),
            ("order", Some("orders")),
            ("Orders", Some("orders")),
            ("shipments", None),
            ("", None),
        ] {
            assert_eq!(nearest(got, known), expect, "{got}");
        }
    }
}
