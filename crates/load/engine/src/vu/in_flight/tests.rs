//! Compares the batches of the recorder, which derive phases from samples, with traces.

use hyperscale_metrics::Phases;
use proptest::collection::vec;
use proptest::option::weighted;
use proptest::prelude::*;

use super::*;

/// A finished request, with its phases and the place where it counts.
#[derive(Debug)]
struct MeasuredRequest {
    step: StepIndex,
    has_part: bool,
    due_window: Option<u64>,
    sample: Sample,
    phases: Phases<Duration>,
}

/// Times that are often equal, and often more than a second apart.
fn time() -> impl Strategy<Value = Duration> {
    prop_oneof![0..3u64, 0..5_000_000_000u64].prop_map(Duration::from_nanos)
}

prop_compose! {
    /// Mostly successful requests on open connections. Their instants can be in any order.
    fn request()(
        mut times in vec(time(), 4),
        is_in_order in prop::bool::weighted(0.7),
        has_response in prop::bool::weighted(0.9),
        failure in weighted(0.1, prop_oneof![Just(Outcome::Timeout), Just(Outcome::Http5xx)]),
        status in weighted(0.9, 200..202u16),
        (connect, tls) in (weighted(0.1, time()), weighted(0.1, time())),
        (bytes_in, bytes_out) in (0..999u64, 0..9u64),
        (step, has_part, due_window) in (0..2u16, any::<bool>(), weighted(0.1, 0..2u64)),
    ) -> MeasuredRequest {
        if is_in_order {
            times.sort_unstable();
        }
        let zero = clock::now();
        let [from, start, first_byte, end] = [0_usize, 1, 2, 3].map(|index| zero + times[index]);

        let trace = Trace::default();
        trace.first_byte.set(has_response.then_some(first_byte));
        trace.status.set(status);
        trace.connect.set(connect);
        trace.tls.set(tls);
        trace.bytes_in.set(bytes_in);
        trace.bytes_out.set(bytes_out);

        let sample = sample_of(&trace, failure.unwrap_or(Outcome::Ok), from, start, end);
        let phases = trace.phases(from, start.min(end), end);
        MeasuredRequest { step: StepIndex(step), has_part, due_window, sample, phases }
    }
}

proptest! {
    #[test]
    fn batched_requests_count_like_single_ones(windows in vec(vec(request(), 0..120), 2)) {
        let mut batched = Recorder::new(2, 0);
        let mut single = Recorder::new(2, 0);

        for requests in windows {
            for MeasuredRequest { step, has_part, due_window, sample, phases } in requests {
                let part = has_part.then(|| batched.part(step, "cart"));
                batched.set_due_window(due_window);
                batched.request_with_phases(step, part, &sample, || phases);

                let part = has_part.then(|| single.part(step, "cart"));
                let has_response = sample.status.is_some();
                single.set_due_window(due_window);
                single.request_of_part(step, part, &sample);
                single.update_phases(step, part, |spent| spent.record(&phases, has_response));
            }

            prop_assert_eq!(batched.take_window(2, 2), single.take_window(2, 2));
        }
    }
}
