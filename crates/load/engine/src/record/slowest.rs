//! The slowest requests of an attempt on one core.

use std::time::Duration;

use hyperscale_metrics::{Phases, Recorder, SlowRequest, StepIndex, StepPartIndex};
use hyperscale_model::Outcome;
use hyperscale_plan::Secrets;
use hyperscale_plan::credentials::CredentialSegments;
use hyperscale_protocol::{Trace, TraceId, server_times};
use hyperscale_protocol_http::PreparedCall;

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
    /// Ordered by latency, slowest first.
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
    /// The server's own timings, not yet parsed.
    server: Vec<u8>,
    is_reported: bool,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct FinishedRequest {
    pub(crate) step: StepIndex,
    pub(crate) part: Option<StepPartIndex>,
    pub(crate) at: Duration,
    pub(crate) latency: Duration,
    pub(crate) phases: Phases<Duration>,
    pub(crate) outcome: Outcome,
}

impl Slowest {
    fn ranking(&mut self, step: StepIndex, part: Option<StepPartIndex>) -> &mut Ranking {
        let (all, at) = match part {
            Some(part) => (&mut self.parts, part.get()),
            None => (&mut self.steps, step.get()),
        };
        if all.len() <= at {
            all.resize_with(at + 1, Ranking::default);
        }
        &mut all[at]
    }

    #[inline]
    pub(crate) fn wants(
        &self,
        step: StepIndex,
        part: Option<StepPartIndex>,
        latency: Duration,
    ) -> bool {
        let ranking = match part {
            Some(part) => self.parts.get(part.get()),
            None => self.steps.get(step.get()),
        };
        latency > ranking.map_or(Duration::ZERO, |ranking| ranking.floor)
    }

    /// Adds a request for which `wants` returned true.
    /// `ready` is the prepared request, and `trace` has the measurements of its last try.
    pub(crate) fn keep(&mut self, ended: FinishedRequest, ready: &PreparedCall, trace: &Trace) {
        let Ranking { floor, entries } = self.ranking(ended.step, ended.part);

        // A full ranking drops its fastest request, whose buffers the new entry reuses.
        let replaced = if entries.len() == SlowRequest::PER_STEP { entries.pop() } else { None };
        let (mut request, mut server) =
            replaced.map(|entry| (entry.request, entry.server)).unwrap_or_default();

        request.clear();
        if let Some((method, url)) = ready.method_and_url() {
            // The query and the fragment are left out, because they may contain tokens.
            request.extend([method, " ", url.split(['?', '#']).next().unwrap_or_default()]);
        }
        server.clear();
        if let Some(header) = trace.server_timing() {
            server.extend_from_slice(&header);
        }

        let entry = Entry {
            ended,
            status: trace.status.get(),
            trace: trace.id(),
            request,
            server,
            is_reported: false,
        };
        let rank = entries.partition_point(|other| other.ended.latency >= ended.latency);
        entries.insert(rank, entry);

        // Until the ranking is full, a floor of zero lets any request enter.
        let last_place = entries.get(SlowRequest::PER_STEP - 1);
        *floor = last_place.map_or(Duration::ZERO, |entry| entry.ended.latency);
    }

    /// Returns the requests that have entered a ranking since the last window.
    pub(crate) fn take(
        &mut self,
        recorder: &Recorder,
        secrets: &Secrets,
        in_paths: &CredentialSegments,
    ) -> Vec<SlowRequest> {
        let mut requests = Vec::new();
        for ranking in self.steps.iter_mut().chain(&mut self.parts) {
            for entry in ranking.entries.iter_mut().filter(|entry| !entry.is_reported) {
                entry.is_reported = true;
                requests.push(entry.to_slow_request(recorder, secrets, in_paths));
            }
        }

        SlowRequest::trim_to_limits(&mut requests, SlowRequest::PER_DELTA_MAX);
        requests
    }
}

impl Entry {
    fn to_slow_request(
        &self,
        recorder: &Recorder,
        secrets: &Secrets,
        in_paths: &CredentialSegments,
    ) -> SlowRequest {
        let FinishedRequest { step, part, at, latency, phases, outcome } = self.ended;
        let server = server_times(&self.server).take(SERVER_TIMES_MAX);
        SlowRequest {
            step,
            part: part.map(|part| recorder.part_name(part)),
            at,
            latency,
            phases,
            outcome,
            status: self.status,
            request: secrets.mask_truncated(
                in_paths.mask(step, &self.request).as_bytes(),
                SlowRequest::REQUEST_BYTES_MAX,
            ),
            trace: self.trace.map(|trace| (trace.to_string(), trace.is_sampled)),
            server: server.map(|(name, time)| (secrets.mask(name), time)).collect(),
        }
    }
}
