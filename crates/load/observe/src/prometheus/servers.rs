//! Divides the series of Prometheus among servers.
//!
//! Each target of Prometheus is a server, and so are the containers of a pod. Targets can share an
//! address: a host's exporter and its application often do, or two jobs scrape one process. Their
//! series must never be added up.

use std::collections::{BTreeMap, BTreeSet};

use super::response::Series;
use crate::rules::POD_LIMITS;

/// Prometheus records in this metric whether each of its scrapes has succeeded.
pub(super) const UP: &str = "up";
/// These labels tell targets apart where `up` is missing, as it is for pushed metrics.
const TARGET_LABELS: [&str; 4] = ["cluster", "job", "metrics_path", "service"];

/// What tells a server from all others.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Identity {
    address: String,
    labels: BTreeMap<String, String>,
}

impl Identity {
    /// Its address. If others share that, the labels that differ come first, as in `node@web1`.
    pub(super) fn name_among<'a>(&self, all: impl Iterator<Item = &'a Self>) -> String {
        let others: Vec<&Self> = all.filter(|other| other.address == self.address).collect();
        let is_telling = |(name, value): &(&String, &String)| {
            others.iter().any(|other| other.labels.get(*name) != Some(value))
        };
        let values: Vec<&str> =
            self.labels.iter().filter(is_telling).map(|(_, value)| &**value).collect();
        if values.is_empty() {
            self.address.clone()
        } else {
            format!("{}@{}", values.join(","), self.address)
        }
    }
}

/// The series of each server.
pub(super) fn by_server(all: &[Series]) -> BTreeMap<Identity, Vec<&Series>> {
    let mut targets = BTreeMap::<String, Vec<&Series>>::new();
    for up in all.iter().filter(|series| series.metric == UP) {
        targets.entry(address_of(up)).or_default().push(up);
    }

    let mut limits = BTreeMap::<String, Vec<&Series>>::new();
    let mut servers = BTreeMap::<Identity, Vec<&Series>>::new();
    for series in all {
        let address = address_of(series);
        if series.metric == POD_LIMITS {
            limits.entry(address).or_default().push(series);
        } else {
            let labels = target_labels(series, targets.get(&address).map_or(&[], Vec::as_slice));
            servers.entry(Identity { address, labels }).or_default().push(series);
        }
    }

    // The limits come from another target, which may run twice.
    for (identity, series) in &mut servers {
        let cluster = identity.labels.get("cluster").map(String::as_str);
        let mut seen = BTreeSet::new();
        let of_pod = limits.get(&identity.address).into_iter().flatten().copied();
        series.extend(of_pod.filter(|limit| {
            limit.label("cluster") == cluster
                && seen.insert([limit.label("container"), limit.label("resource")])
        }));
    }
    servers
}

/// Whether a series describes a container. Its samples need not have the times of any scrape.
pub(super) fn is_of_container(series: &Series) -> bool {
    series.metric.starts_with("container_") || series.metric == POD_LIMITS
}

fn address_of(series: &Series) -> String {
    let instance = series.label("instance").unwrap_or("unnamed");
    let Some(pod) = series.label("pod") else { return instance.to_owned() };

    // Pods of a stateful set have the same names in every namespace.
    let pod = (series.label("namespace"))
        .map_or_else(|| pod.to_owned(), |namespace| format!("{namespace}/{pod}"));
    match instance.rsplit_once(':') {
        Some((_, port)) if !is_of_container(series) => format!("{pod}:{port}"),
        Some(_) | None => pod,
    }
}

/// A target gives all its labels to its series, and `up` has no others.
fn target_labels(series: &Series, targets: &[&Series]) -> BTreeMap<String, String> {
    let is_own = |up: &&&Series| {
        up.label_values.iter().all(|(name, value)| series.label(name) == Some(value))
    };
    if let Some(up) = targets.iter().filter(is_own).max_by_key(|up| up.label_values.len()) {
        return up.label_values.clone();
    }

    let known = TARGET_LABELS.iter().filter_map(|name| series.label_values.get_key_value(*name));
    known.map(|(name, value)| (name.clone(), value.clone())).collect()
}
