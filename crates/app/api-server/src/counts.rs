//! Metrics of the API.

use std::sync::atomic::{AtomicU64, Ordering};

use axum::http::StatusCode;
use hyperscale_api::{DatacenterView, JobView};
use hyperscale_model::{EndStatus, JobState};
use hyperscale_node::{write_family_header, write_sample};

const STATUS_CLASSES: [&str; 4] = ["2xx", "3xx", "4xx", "5xx"];

/// Metrics of the API server, in addition to those of the process.
#[derive(Debug)]
pub(crate) struct Counts {
    operation_ids: Vec<&'static str>,
    /// Indexed by operation, then status class. The last row is for requests that match none.
    responses: Vec<[AtomicU64; STATUS_CLASSES.len()]>,
    pub(crate) connections: AtomicU64,
    pub(crate) connections_refused: AtomicU64,
    pub(crate) connections_displaced: AtomicU64,
    pub(crate) rate_limited: AtomicU64,
    pub(crate) shed: AtomicU64,
    pub(crate) events_dropped: AtomicU64,
}

impl Counts {
    pub(crate) fn new(operation_ids: impl Iterator<Item = &'static str>) -> Self {
        let operation_ids: Vec<&str> = operation_ids.collect();
        Self {
            responses: (0..=operation_ids.len()).map(|_| Default::default()).collect(),
            operation_ids,
            connections: AtomicU64::new(0),
            connections_refused: AtomicU64::new(0),
            connections_displaced: AtomicU64::new(0),
            rate_limited: AtomicU64::new(0),
            shed: AtomicU64::new(0),
            events_dropped: AtomicU64::new(0),
        }
    }

    /// Counts a response; `operation_id` is `None` if no route matched.
    pub(crate) fn count_response(&self, operation_id: Option<&str>, status: StatusCode) {
        let index = operation_id
            .and_then(|wanted| self.operation_ids.iter().position(|known| *known == wanted))
            .unwrap_or(self.operation_ids.len());
        let class =
            usize::from(status.as_u16() / 100).saturating_sub(2).min(STATUS_CLASSES.len() - 1);
        if let Some(count) = self.responses.get(index).and_then(|classes| classes.get(class)) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// All metrics in Prometheus' text format, including those of the jobs if they are available.
    pub(crate) fn prometheus_text(&self, jobs: Option<&[JobView]>) -> String {
        let mut text = String::new();
        self.write_responses(&mut text);
        self.write_unlabeled_metrics(&mut text);
        if let Some(jobs) = jobs {
            write_jobs(&mut text, jobs);
        }
        text
    }

    fn write_responses(&self, text: &mut String) {
        let name = "hyperscale_web_requests_total";
        let help = "Responses of the API, by operation and status class.";
        write_family_header(text, name, help, false);

        let ids = self.operation_ids.iter().copied().chain(["none"]);
        for (id, classes) in ids.zip(&self.responses) {
            for (class, count) in STATUS_CLASSES.iter().zip(classes) {
                let labels = [("operation", id), ("status", class)];
                write_sample(text, name, &labels, count.load(Ordering::Relaxed));
            }
        }
    }

    fn write_unlabeled_metrics(&self, text: &mut String) {
        let metrics = [
            ("hyperscale_web_open_connections", "Open client connections.", &self.connections),
            (
                "hyperscale_web_connections_refused_total",
                "Connections and requests refused because too many were open.",
                &self.connections_refused,
            ),
            (
                "hyperscale_web_connections_displaced_total",
                "Idle connections closed to make room for new ones.",
                &self.connections_displaced,
            ),
            (
                "hyperscale_web_rate_limited_total",
                "Requests refused by rate limits.",
                &self.rate_limited,
            ),
            (
                "hyperscale_web_shed_total",
                "Requests refused because the gate was overloaded.",
                &self.shed,
            ),
            (
                "hyperscale_web_events_dropped_total",
                "Job events dropped because a client was too slow.",
                &self.events_dropped,
            ),
        ];

        for (name, help, count) in metrics {
            let is_gauge = !name.ends_with("_total");
            write_family_header(text, name, help, is_gauge);
            write_sample(text, name, &[], count.load(Ordering::Relaxed));
        }
    }
}

/// A gauge with one sample for each datacenter.
struct DatacenterGauge {
    name: &'static str,
    help: &'static str,
    value: fn(&DatacenterView) -> u32,
}

const DATACENTER_GAUGES: [DatacenterGauge; 5] = [
    DatacenterGauge {
        name: "hyperscale_datacenter_cores",
        help: "Cores of the workers.",
        value: |view| view.cores,
    },
    DatacenterGauge {
        name: "hyperscale_datacenter_cores_free",
        help: "Cores that a job could get.",
        value: |view| view.free_cores,
    },
    DatacenterGauge {
        name: "hyperscale_datacenter_cores_wanted",
        help: "Cores that running and waiting jobs need together.",
        value: |view| view.demand.cores_wanted,
    },
    DatacenterGauge {
        name: "hyperscale_datacenter_workers",
        help: "Workers that are there.",
        value: |view| view.workers,
    },
    DatacenterGauge {
        name: "hyperscale_datacenter_workers_lost",
        help: "Workers that went away without draining.",
        value: |view| view.demand.workers_lost,
    },
];

/// Writes the cores and workers of the datacenters that the gate has current data about.
pub(crate) fn write_datacenters(text: &mut String, views: &[DatacenterView]) {
    for DatacenterGauge { name, help, value } in DATACENTER_GAUGES {
        write_family_header(text, name, help, true);
        for view in views.iter().filter(|view| view.is_fresh) {
            let datacenter = escape_label_value(view.datacenter.as_str());
            write_sample(text, name, &[("datacenter", &datacenter)], value(view).into());
        }
    }
}

fn escape_label_value(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

/// Writes the number of jobs with each status, and the number of unfinished jobs.
fn write_jobs(text: &mut String, jobs: &[JobView]) {
    const UNFINISHED: [&str; 4] = ["accepted", "queued", "running", "stopping"];
    const FINISHED: [&str; 4] = ["completed", "failed", "cancelled", "timed_out"];
    let count = |status: &str| jobs.iter().filter(|job| status_label(job) == status).count() as u64;

    let name = "hyperscale_gate_known_jobs";
    write_family_header(text, name, "Running and recently finished jobs, by status.", true);
    for status in UNFINISHED.into_iter().chain(FINISHED) {
        write_sample(text, name, &[("status", status)], count(status));
    }

    let name = "hyperscale_gate_live_jobs";
    write_family_header(text, name, "Unfinished jobs.", true);
    write_sample(text, name, &[], UNFINISHED.into_iter().map(count).sum());
}

fn status_label(job: &JobView) -> &'static str {
    match &job.state {
        JobState::Accepted => "accepted",
        JobState::Queued => "queued",
        JobState::Running => "running",
        JobState::Stopping { .. } => "stopping",
        // Only workflows are skipped, never jobs.
        JobState::Ended(EndStatus::Completed | EndStatus::Skipped { .. }) => "completed",
        JobState::Ended(EndStatus::Failed { .. }) => "failed",
        JobState::Ended(EndStatus::Cancelled { .. }) => "cancelled",
        JobState::Ended(EndStatus::TimedOut) => "timed_out",
    }
}
