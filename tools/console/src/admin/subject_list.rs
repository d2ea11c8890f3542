//! The list of subjects. The REST API has a subject's level and mode only one by one, so the list is searched and paged
//! here, and the cost of a page does not grow with the registry.

use super::subjects::{optional, topic_of};
use crate::http::Request;
use client::Cluster;
use protocol::btree::CollectBTree;
use registry_client::{Client, Error, escape};
use serde_json::{Value, json};

const PAGE_SIZE: usize = 50;

/// One page, selected by the parameters `search`, `deleted` and `offset`.
pub(super) fn read(registry: &Client, cluster: &Cluster, request: &Request) -> Result<Value, Error> {
    let live = registry.subjects()?.into_iter().collect_set();
    let with_deleted = optional(registry, "/subjects?deleted=true")?;
    let with_deleted = with_deleted.as_array().into_iter().flatten().filter_map(Value::as_str);
    let all = with_deleted.chain(live.iter().map(String::as_str)).collect_set();

    let search = request.parameter("search").unwrap_or_default().to_lowercase();
    let shows_deleted = request.parameter("deleted").as_deref() == Some("true");
    let is_selected = |name: &&str| {
        let lowercase = name.to_lowercase();
        (shows_deleted || live.contains(*name)) && search.split_whitespace().all(|word| lowercase.contains(word))
    };
    let selected = Vec::from_iter(all.iter().copied().filter(is_selected));

    // After a deletion, the requested page may no longer exist.
    let last_page = selected.len().saturating_sub(1) / PAGE_SIZE * PAGE_SIZE;
    let offset = request.parameter("offset").and_then(|it| it.parse::<usize>().ok()).unwrap_or(0).min(last_page);
    let mut rows = Vec::new();
    for &name in selected.iter().skip(offset).take(PAGE_SIZE) {
        let (escaped, is_deleted) = (escape(name), !live.contains(name));
        let latest = optional(registry, &format!("/subjects/{escaped}/versions/latest?deleted={is_deleted}"))?;
        let config = optional(registry, &format!("/config/{escaped}?defaultToGlobal=true"))?;
        let mode = optional(registry, &format!("/mode/{escaped}?defaultToGlobal=true"))?;
        let format = latest.is_object().then(|| latest["schemaType"].as_str().unwrap_or("AVRO"));
        rows.push(json!({
            "name": name, "deleted": is_deleted, "topic": topic_of(cluster, name), "type": format,
            "version": latest["version"].as_i64(), "compatibility": config["compatibilityLevel"].as_str(),
            "mode": mode["mode"].as_str(),
        }));
    }

    let (config, mode) = (optional(registry, "/config")?, optional(registry, "/mode")?);
    Ok(json!({
        "subjects": rows, "offset": offset, "page_size": PAGE_SIZE, "selected": selected.len(),
        "live": live.len(), "deleted": all.len() - live.len(),
        "compatibility": config["compatibilityLevel"].as_str(), "mode": mode["mode"].as_str(),
    }))
}
