//! The slowest requests of an attempt on one core.

use std::time::Duration;

use hyperscale_metrics::{PartIndex, Phases, Recorder, SlowRequest, StepIndex};
use hyperscale_model::Outcome;
use hyperscale_plan::Secrets;
use hyperscale_protocol::{Trace, TraceId, server_times};
use hyperscale_protocol_http::Ready;

/// Maximum number of server timings per request.
const SERVER_TIMES_MAX: usize = 10;

/// The slowest requests so far, for each step and each part of a step.
#[derive(Debug, Default)]
pub(crate) struct Slowest {
    steps: Vec<Ranking>,
    parts: Vec<Ranking>,
}

#[derive(Debug, Default)]
struct Ranking {
    /// A request must take longer than this to enter.
    floor: Duration,
    entries: Vec<Entry>,
}

/// While latency rises, each request replaces another. So an entry keeps its buffers, and becomes
/// text only at the end of a window.
#[derive(Debug)]
struct Entry {
    ended: FinishedRequest,
    status: Option<u16>,
    trace: Option<TraceId>,
    request: String,
    server: Vec<u8>,
    is_reported: bool,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct FinishedRequest {
    pub(crate) step: StepIndex,
    pub(crate) part: Option<PartIndex>,
    pub(crate) at: Duration,
    pub(crate) latency: Duration,
    pub(crate) phases: Phases<Duration>,
    pub(crate) outcome: Outcome,
}

impl Slowest {
    fn ranking(&mut self, step: StepIndex, part: Option<PartIndex>) -> &mut Ranking {
        let (all, at) = match part {
            Some(part) => (&mut self.parts, part.get()),
            None => (&mut self.steps, step.get()),
        };
        if all.len() <= at {
            all.resize_with(at + 1, Ranking::default);
        }
        &mut all[at]
    }

    pub(crate) fn wants(
        &mut self,
        step: StepIndex,
        part: Option<PartIndex>,
        latency: Duration,
    ) -> bool {
        latency > self.ranking(step, part).floor
    }

    /// Adds a request for which `wants` returned true.
    pub(crate) fn keep(&mut self, ended: FinishedRequest, ready: &Ready, trace: &Trace) {
        let Ranking { floor, entries } = self.ranking(ended.step, ended.part);
        let replaced = (entries.len() == SlowRequest::PER_STEP).then(|| entries.pop()).flatten();
        let (mut request, mut server) =
            replaced.map(|it| (it.request, it.server)).unwrap_or_default();
        request.clear();
        if let Some((method, url)) = ready.method_and_url() {
            // Queries carry tokens.
            request.extend([method, " ", url.split(['?', '#']).next().unwrap_or_default()]);
        }
        server.clear();
        trace.server_timing().iter().for_each(|header| server.extend_from_slice(header));
        let (status, trace) = (trace.status.get(), trace.id());
        let at = entries.partition_point(|it| it.ended.latency >= ended.latency);
        entries.insert(at, Entry { ended, status, trace, request, server, is_reported: false });
        *floor =
            entries.get(SlowRequest::PER_STEP - 1).map_or(Duration::ZERO, |it| it.ended.latency);
    }

    /// Returns the requests that have entered a ranking since the last window.
    pub(crate) fn take(&mut self, recorder: &Recorder, secrets: &Secrets) -> Vec<SlowRequest> {
        let entries = self.steps.iter_mut().chain(&mut self.parts).flat_map(|it| &mut it.entries);
        let report = |entry: &mut Entry| {
            entry.is_reported = true;
            let FinishedRequest { step, part, at, latency, phases, outcome } = entry.ended;
            let server = server_times(&entry.server).take(SERVER_TIMES_MAX);
            SlowRequest {
                step,
                part: part.map(|part| recorder.part_name(part)),
                at,
                latency,
                phases,
                outcome,
                status: entry.status,
                request: secrets.mask_cut(entry.request.as_bytes(), SlowRequest::REQUEST_BYTES_MAX),
                trace: entry.trace.map(|trace| (trace.to_string(), trace.is_sampled)),
                server: server.map(|(name, time)| (secrets.mask(name), time)).collect(),
            }
        };
        let mut new = entries.filter(|entry| !entry.is_reported).map(report).collect();
        SlowRequest::trim_to_limits(&mut new, SlowRequest::PER_DELTA_MAX);
        new
    }
}
