//! The frames between the engine and Python, which has the same table in `frames.py`.
//!
//! A frame has the length of its payload (u32), its kind (u8), the number of a user or a request
//! (u32), and the payload. Numbers are little-endian, and times are seconds (f64).

use std::borrow::Cow;
use std::time::Duration;

const HEADER_BYTES: usize = 9;
/// Longer times count as this, so that adding them cannot overflow.
const TIME_MAX_S: f64 = 365.0 * 86_400.0;

/// The kinds of frames to Python.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Down {
    Join,
    Start,
    Grant,
    Stop,
    Response,
    Ping,
    Letter,
    End,
}

/// A frame from Python.
#[derive(Debug)]
pub(crate) enum Up<'a> {
    /// The listeners of `test_start` have run.
    Ready,
    Request(Request<'a>),
    /// The event of a request has fired, or never will.
    Verdict(Verdict<'a>),
    Sample(Sample<'a>),
    /// A user has finished `on_start` or a task, and wants to wait for this time.
    Done(Duration),
    /// A user has ended.
    Gone(Leaving),
    /// A user's code has raised an exception.
    Exception(Cow<'a, str>),
    /// A user has closed the connections of this pool.
    Close(u32),
    /// The clock of the process, and the time that its event loop has slept.
    Pong {
        now: Duration,
        idle: Duration,
    },
    /// Declares the authorities (PEM) that requests with this number trust; any if it is empty.
    Trust(Cow<'a, str>),
    Letter(&'a [u8]),
    Warning(Cow<'a, str>),
    /// The file has asked to end the test.
    Quit(Cow<'a, str>),
    /// The test cannot continue on any worker.
    Failed(Cow<'a, str>),
    /// The test cannot run on this worker.
    Unfit(Cow<'a, str>),
    /// The listeners of `test_stop` have run.
    Ended,
    /// A task was cut during an overdue wait that no request covers.
    Stuck(Duration, Cow<'a, str>),
}

/// How a user has ended.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Leaving {
    pub(crate) has_failed: bool,
    /// Whether its last task has sent a request. `on_start` and `on_stop` do not count.
    pub(crate) has_sent: bool,
}

#[derive(Debug)]
pub(crate) struct Request<'a> {
    pub(crate) user: u32,
    pub(crate) pool: u32,
    pub(crate) trust: u32,
    /// Whether it has skipped the preparation by the library `requests`.
    pub(crate) is_direct: bool,
    pub(crate) connect: Duration,
    pub(crate) silence: Duration,
    /// Type and name in Locust, with a zero byte between them.
    pub(crate) label: &'a [u8],
    pub(crate) url: &'a [u8],
    pub(crate) head: &'a [u8],
    pub(crate) body: &'a [u8],
}

#[derive(Debug)]
pub(crate) enum Verdict<'a> {
    /// No event has fired, so the engine's outcome counts.
    Unjudged,
    /// The file has stopped waiting for it, such as with `gevent.Timeout`.
    TimedOut,
    /// A sample replaces the request.
    Replaced,
    /// The label is empty unless it has changed.
    Judged { label: &'a [u8], failure: Option<Cow<'a, str>> },
}

/// A request that Python has sent and timed.
#[derive(Debug)]
pub(crate) struct Sample<'a> {
    pub(crate) took: Option<Duration>,
    pub(crate) status: u16,
    pub(crate) bytes: u64,
    pub(crate) retries: u32,
    pub(crate) outcome: &'a [u8],
    pub(crate) label: &'a [u8],
    pub(crate) message: Cow<'a, str>,
}

/// A length in a frame.
pub(crate) fn length(bytes: usize) -> [u8; 4] {
    u32::try_from(bytes).unwrap_or(u32::MAX).to_le_bytes()
}

pub(crate) fn write(out: &mut Vec<u8>, kind: Down, number: u32, parts: &[&[u8]]) {
    out.extend(length(parts.iter().map(|part| part.len()).sum()));
    out.push(kind as u8);
    out.extend(number.to_le_bytes());
    parts.iter().for_each(|part| out.extend_from_slice(part));
}

/// The size, the number, and the content of the first frame, once it is complete. The content is
/// `None` if it is invalid.
pub(crate) fn read(bytes: &[u8]) -> Option<(usize, u32, Option<Up<'_>>)> {
    let mut reader = Reader(bytes);
    let (length, kind, number) = (reader.u32()?, reader.u8()?, reader.u32()?);
    let payload = reader.take(length)?;
    Some((HEADER_BYTES + payload.len(), number, Reader(payload).frame(kind)))
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn frame(mut self, kind: u8) -> Option<Up<'a>> {
        Some(match kind {
            0 => Up::Ready,
            1 => Up::Request(self.request()?),
            2 => Up::Verdict(self.verdict()?),
            3 => Up::Sample(self.sample()?),
            4 => Up::Done(self.time()?.unwrap_or_default()),
            5 => Up::Gone(Leaving { has_failed: self.u8()? != 0, has_sent: self.u8()? != 0 }),
            6 => Up::Exception(self.text()),
            7 => Up::Close(self.u32()?),
            8 => Up::Pong { now: self.time()??, idle: self.time()?? },
            9 => Up::Trust(self.text()),
            10 => Up::Letter(self.0),
            11 => Up::Warning(self.text()),
            12 => Up::Quit(self.text()),
            13 => Up::Failed(self.text()),
            14 => Up::Unfit(self.text()),
            15 => Up::Ended,
            16 => Up::Stuck(self.time()??, self.text()),
            _ => return None,
        })
    }

    fn request(mut self) -> Option<Request<'a>> {
        let (user, pool, trust, is_direct) =
            (self.u32()?, self.u32()?, self.u32()?, self.u8()? != 0);
        let (connect, silence) = (self.time()??, self.time()??);
        let (label, url, head) = (self.u32()?, self.u32()?, self.u32()?);
        let (label, url, head) = (self.take(label)?, self.take(url)?, self.take(head)?);
        Some(Request {
            user,
            pool,
            trust,
            is_direct,
            connect,
            silence,
            label,
            url,
            head,
            body: self.0,
        })
    }

    fn verdict(mut self) -> Option<Verdict<'a>> {
        let (kind, label) = (self.u8()?, self.u32()?);
        let label = self.take(label)?;
        Some(match kind {
            0 => Verdict::Unjudged,
            1 => Verdict::Replaced,
            2 => Verdict::Judged { label, failure: None },
            3 => Verdict::Judged { label, failure: Some(self.text()) },
            4 => Verdict::TimedOut,
            _ => return None,
        })
    }

    fn sample(mut self) -> Option<Sample<'a>> {
        let (took, status) = (self.time()?, u16::from_le_bytes(self.array()?));
        let (bytes, retries) = (self.u32()?.into(), self.u32()?);
        let (outcome, label) = (self.u32()?, self.u32()?);
        let (outcome, label) = (self.take(outcome)?, self.take(label)?);
        Some(Sample { took, status, bytes, retries, outcome, label, message: self.text() })
    }

    fn take(&mut self, length: u32) -> Option<&'a [u8]> {
        self.0.split_off(..usize::try_from(length).ok()?)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn u8(&mut self) -> Option<u8> {
        self.array().map(u8::from_le_bytes)
    }

    fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    /// Not a number stands for no time.
    fn time(&mut self) -> Option<Option<Duration>> {
        let seconds = f64::from_le_bytes(self.array()?);
        Some(Duration::try_from_secs_f64(seconds.clamp(0.0, TIME_MAX_S)).ok())
    }

    fn text(&self) -> Cow<'a, str> {
        String::from_utf8_lossy(self.0)
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::SplitMix;

    use super::*;

    #[test]
    fn any_payload_is_read_or_refused_and_only_when_it_is_complete() {
        let (mut random, mut valid) = (SplitMix::new(1), [0; 18]);
        for case in 0..100_000_usize {
            // Mostly zeros, so that the lengths inside are often small.
            let mut byte =
                || if random.chance(0.9) { 0 } else { random.next_u64().to_le_bytes()[0] };
            let payload: Vec<u8> = (0..case % 91).map(|_| byte()).collect();
            let kind = [u8::try_from(case % 18).unwrap()];
            let bytes = [&length(payload.len())[..], &kind, &[7, 0, 0, 0], &payload].concat();
            assert!(read(&bytes[..bytes.len() - 1]).is_none());
            let (size, number, frame) = read(&bytes).unwrap();
            assert_eq!((size, number), (bytes.len(), 7));
            valid[case % 18] += u32::from(frame.is_some());
        }
        assert!(valid[..17].iter().all(|count| *count > 100) && valid[17] == 0, "{valid:?}");
    }
}
