//! Metrics of the API.

use std::sync::atomic::{AtomicU64, Ordering};

use axum::http::StatusCode;
use hyperscale_api::{DatacenterView, JobView};
use hyperscale_model::{EndStatus, JobState};
use hyperscale_node::{write_family_header, write_sample};

const CLASSES: [&str; 4] = ["2xx", "3xx", "4xx", "5xx"];

/// Metrics of the API server, in addition to those of the process.
#[derive(Debug)]
pub(crate) struct Counts {
    operation_ids: Vec<&'static str>,
    /// Indexed by operation, then status class. The last row is for requests that match none.
    responses: Vec<[AtomicU64; CLASSES.len()]>,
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
        let class = usize::from(status.as_u16() / 100).saturating_sub(2).min(CLASSES.len() - 1);
        if let Some(count) = self.responses.get(index).and_then(|classes| classes.get(class)) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// All metrics in Prometheus' text format, including those of the jobs if they are available.
    pub(crate) fn text(&self, jobs: Option<&[JobView]>) -> String {
        let mut text = String::new();
        let name = "hyperscale_web_requests_total";
        write_family_header(
            &mut text,
            name,
            "Responses of the API, by operation and status class.",
            false,
        );
        let ids = self.operation_ids.iter().copied().chain(["none"]);
        for (id, classes) in ids.zip(&self.responses) {
            for (class, count) in CLASSES.iter().zip(classes) {
                let labels = [("operation", id), ("status", class)];
                write_sample(&mut text, name, &labels, count.load(Ordering::Relaxed));
            }
        }
        let plain = [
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
        for (name, help, count) in plain {
            write_family_header(&mut text, name, help, !name.ends_with("_total"));
            write_sample(&mut text, name, &[], count.load(Ordering::Relaxed));
        }
        if let Some(jobs) = jobs {
            write_jobs(&mut text, jobs);
        }
        text
    }
}

/// The cores and workers of the datacenters that the gate has current data about.
pub(crate) fn write_datacenters(text: &mut String, views: &[DatacenterView]) {
    type Gauge = (&'static str, &'static str, fn(&DatacenterView) -> u32);
    let gauges: [Gauge; 5] = [
        ("hyperscale_datacenter_cores", "Cores of the workers.", |it| it.cores),
        ("hyperscale_datacenter_cores_free", "Cores that a job could get.", |it| it.free_cores),
        (
            "hyperscale_datacenter_cores_wanted",
            "Cores that running and waiting jobs need together.",
            |it| it.demand.cores_wanted,
        ),
        ("hyperscale_datacenter_workers", "Workers that are there.", |it| it.workers),
        ("hyperscale_datacenter_workers_lost", "Workers that went away without draining.", |it| {
            it.demand.workers_lost
        }),
    ];
    for (name, help, value) in gauges {
        write_family_header(text, name, help, true);
        for view in views.iter().filter(|view| view.is_fresh) {
            let label = view.datacenter.as_str().replace('\\', "\\\\").replace('"', "\\\"");
            write_sample(
                text,
                name,
                &[("datacenter", &label.replace('\n', "\\n"))],
                value(view).into(),
            );
        }
    }
}

fn write_jobs(text: &mut String, jobs: &[JobView]) {
    let status = |job: &JobView| match &job.state {
        JobState::Accepted => "accepted",
        JobState::Queued => "queued",
        JobState::Running => "running",
        JobState::Stopping { .. } => "stopping",
        // Only workflows are skipped, never jobs.
        JobState::Ended(EndStatus::Completed | EndStatus::Skipped { .. }) => "completed",
        JobState::Ended(EndStatus::Failed { .. }) => "failed",
        JobState::Ended(EndStatus::Cancelled { .. }) => "cancelled",
        JobState::Ended(EndStatus::TimedOut) => "timed_out",
    };
    let count = |wanted: &str| jobs.iter().filter(|job| status(job) == wanted).count() as u64;
    let all = [
        "accepted",
        "queued",
        "running",
        "stopping",
        "completed",
        "failed",
        "cancelled",
        "timed_out",
    ];
    let name = "hyperscale_gate_known_jobs";
    write_family_header(text, name, "Running and recently finished jobs, by status.", true);
    for wanted in all {
        write_sample(text, name, &[("status", wanted)], count(wanted));
    }
    let name = "hyperscale_gate_live_jobs";
    write_family_header(text, name, "Unfinished jobs.", true);
    write_sample(text, name, &[], all[..4].iter().map(|wanted| count(wanted)).sum());
}
