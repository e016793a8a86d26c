//! Writes the requests of a VU to the transcript, which a user reads to debug a test.

use std::time::Instant;

use hyperscale_model::Outcome;
use hyperscale_plan::RequestEntry;
use hyperscale_protocol::Notes;

use crate::record::transcript;
use crate::vu::Vu;
use crate::vu::in_flight::InFlight;

impl Vu {
    /// Writes a try, which is the first attempt at a request or a retry, to the transcript, if that
    /// shows requests. `tries` counts the earlier ones.
    pub(super) fn transcribe(
        &mut self,
        call: &InFlight,
        tries: u32,
        outcome: Outcome,
        error: &str,
        end: Instant,
    ) {
        let Self { run, locals, net, .. } = self;
        let (Some(transcript), Some(notes)) = (run.transcript(), &mut net.notes) else { return };
        let trace = &call.trace;

        // `net.kept` is the VU's last response, with its raw head and body. `finish` adds it to the
        // notes that were taken during the try, and empties them for the next try.
        //
        // `exchanges` has each request of the try with its response, such as those of redirects.
        // `first` is the first request as it was sent, and `page` is the last response with its
        // visible text, if it is HTML.
        let Notes { exchanges, page, checks, first, .. } =
            notes.finish(&run.work.secrets, &net.kept);

        // A credential in one part may be repeated in another, so all are read before any is masked.
        let mut redactor = run.redactor();
        redactor.learn_from(first.as_deref().unwrap_or_default());
        redactor.learn_from(&net.kept.head);
        for (_, response) in &exchanges {
            redactor.learn_from(response.as_bytes());
        }
        for (name, value) in run.workflow().locals.iter().zip(locals.iter()) {
            if let Some(value) = value {
                redactor.learn_field(name, &value.to_string());
            }
        }
        let exchanges = exchanges
            .iter()
            .map(|(request, response)| (redactor.mask(request), redactor.mask(response)));

        // The whole exchange is not masked, because it is never printed. Only the importer asks for
        // it, and needs the real tokens to find the response that each one came from.
        let whole_request = if transcript.has_whole_exchanges { first } else { None };
        transcript.request(RequestEntry {
            workflow: run.work.workflow(),
            step: call.step,
            part: call.part_name(),
            attempt: tries + 1,
            outcome,
            error: redactor.mask(error),
            exchanges: exchanges.collect(),
            page: page.map(|page| redactor.mask(&page)),
            // `from` is when the request was due, and `start` is when this try began.
            latency: end.saturating_duration_since(call.from),
            first_byte: trace
                .final_response_at()
                .map(|at| at.saturating_duration_since(call.start)),
            connect: trace.connect.get(),
            tls: trace.tls.get(),
            checks,
            variables: transcript::variables(&run.workflow().locals, locals, &redactor),
            whole: whole_request.map(|request| transcript::whole(request, &net.kept)),
        });
    }
}
