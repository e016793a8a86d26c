//! The frames between the engine and Python, which has the same table in `frames.py`.
//!
//! A frame has the length of its payload (u32), its kind (u8), the number of a user or a request
//! (u32), and the payload. Numbers are little-endian, and times are seconds (f64).

use std::borrow::Cow;
use std::time::Duration;

const HEADER_BYTES: usize = 9;
/// Longer times count as this, so that adding them cannot overflow.
const TIME_MAX_S: f64 = 365.0 * 86_400.0;

/// The kinds of frames to Python. The position of a variant is its number in a frame.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ToPython {
    /// A user class has joined the process.
    Join,
    /// Creates a user, and runs its `on_start`.
    Start,
    /// Lets a user run its next task.
    Grant,
    /// Stops a user.
    Stop,
    /// The result of a request that the engine has sent.
    Response,
    Ping,
    /// A message from Locust's master.
    CoordinatorMessage,
    /// The load of all classes has ended.
    End,
}

/// A frame from Python.
#[derive(Debug)]
pub(crate) enum FromPython<'a> {
    /// The listeners of `test_start` have run.
    Ready,
    Request(Request<'a>),
    /// The event of a request has fired, or never will.
    Verdict(Verdict<'a>),
    Sample(Sample<'a>),
    /// A user has finished `on_start` or a task, and wants to wait for this time.
    Done(Duration),
    /// A user has ended.
    Gone(UserExit),
    /// A user's code has raised an exception.
    Exception(Cow<'a, str>),
    /// A user has closed the connections of this pool.
    Close(u32),
    /// The clock of the process, and the time that its event loop has slept.
    Pong {
        now: Duration,
        idle: Duration,
    },
    /// Declares the CAs (PEM) that requests with this number trust; any if it is empty.
    Trust(Cow<'a, str>),
    /// A message to Locust's master.
    CoordinatorMessage(&'a [u8]),
    Warning(Cow<'a, str>),
    /// The file has asked to end the test.
    Quit(Cow<'a, str>),
    /// The test cannot continue on any worker.
    Failed(Cow<'a, str>),
    /// The test cannot run on this worker.
    Unfit(Cow<'a, str>),
    /// The listeners of `test_stop` have run.
    Ended,
    /// A task was interrupted during an overdue wait that no request covers.
    Stuck(Duration, Cow<'a, str>),
    /// A task has gone on after such a wait.
    Delayed(Duration, Cow<'a, str>),
}

/// How a user has ended.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UserExit {
    pub(crate) has_failed: bool,
    /// Whether its last task has sent a request. `on_start` and `on_stop` do not count.
    pub(crate) has_sent: bool,
}

/// An HTTP request that Python has serialized, for the engine to send.
#[derive(Debug)]
pub(crate) struct Request<'a> {
    pub(crate) user: u32,
    /// The connection pool of the user's session.
    pub(crate) pool: u32,
    /// The number of a [`FromPython::Trust`] frame.
    pub(crate) trust: u32,
    /// Whether it has skipped the preparation by the library `requests`.
    pub(crate) is_direct: bool,
    /// The timeout for connecting.
    pub(crate) connect: Duration,
    /// The longest time in which no byte is transferred.
    pub(crate) silence: Duration,
    /// Type and name in Locust, with a zero byte between them.
    pub(crate) label: &'a [u8],
    pub(crate) url: &'a [u8],
    pub(crate) head: &'a [u8],
    pub(crate) body: &'a [u8],
}

/// The result of a request according to the locustfile.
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
    pub(crate) duration: Option<Duration>,
    pub(crate) status: u16,
    pub(crate) bytes: u64,
    pub(crate) retries: u32,
    /// The final outcome, and then that of each failed attempt: `ok,http_5xx 503`.
    pub(crate) outcomes: &'a [u8],
    pub(crate) label: &'a [u8],
    pub(crate) message: Cow<'a, str>,
}

/// A length in a frame.
pub(crate) fn length(bytes: usize) -> [u8; 4] {
    u32::try_from(bytes).unwrap_or(u32::MAX).to_le_bytes()
}

pub(crate) fn write(out: &mut Vec<u8>, kind: ToPython, number: u32, parts: &[&[u8]]) {
    out.extend(length(parts.iter().map(|part| part.len()).sum()));
    out.push(kind as u8);
    out.extend(number.to_le_bytes());
    parts.iter().for_each(|part| out.extend_from_slice(part));
}

/// The size, the number, and the content of the first frame, once it is complete. The content is
/// `None` if it is invalid.
pub(crate) fn read(bytes: &[u8]) -> Option<(usize, u32, Option<FromPython<'_>>)> {
    let mut reader = Reader(bytes);
    let length = reader.u32()?;
    let kind = reader.u8()?;
    let number = reader.u32()?;
    let payload = reader.take(length)?;
    Some((HEADER_BYTES + payload.len(), number, Reader(payload).frame(kind)))
}

/// The unread bytes. Each method returns `None` if they are too few or invalid.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn frame(mut self, kind: u8) -> Option<FromPython<'a>> {
        Some(match kind {
            0 => FromPython::Ready,
            1 => FromPython::Request(self.request()?),
            2 => FromPython::Verdict(self.verdict()?),
            3 => FromPython::Sample(self.sample()?),
            4 => FromPython::Done(self.time()?.unwrap_or_default()),
            5 => FromPython::Gone(UserExit {
                has_failed: self.u8()? != 0,
                has_sent: self.u8()? != 0,
            }),
            6 => FromPython::Exception(self.text()),
            7 => FromPython::Close(self.u32()?),
            8 => FromPython::Pong { now: self.time()??, idle: self.time()?? },
            9 => FromPython::Trust(self.text()),
            10 => FromPython::CoordinatorMessage(self.0),
            11 => FromPython::Warning(self.text()),
            12 => FromPython::Quit(self.text()),
            13 => FromPython::Failed(self.text()),
            14 => FromPython::Unfit(self.text()),
            15 => FromPython::Ended,
            16 => FromPython::Stuck(self.time()??, self.text()),
            17 => FromPython::Delayed(self.time()??, self.text()),
            _ => return None,
        })
    }

    fn request(mut self) -> Option<Request<'a>> {
        let user = self.u32()?;
        let pool = self.u32()?;
        let trust = self.u32()?;
        let is_direct = self.u8()? != 0;
        // The second `?` rejects NaN. For a request without a timeout, Python sends infinity, which
        // becomes `TIME_MAX_S`.
        let connect = self.time()??;
        let silence = self.time()??;

        // The lengths precede all fields of variable size. The body is the rest of the payload.
        let label_length = self.u32()?;
        let url_length = self.u32()?;
        let head_length = self.u32()?;
        let label = self.take(label_length)?;
        let url = self.take(url_length)?;
        let head = self.take(head_length)?;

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
        let kind = self.u8()?;
        let label_length = self.u32()?;
        let label = self.take(label_length)?;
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
        let duration = self.time()?;
        let status = u16::from_le_bytes(self.array()?);
        let bytes = self.u32()?.into();
        let retries = self.u32()?;

        let outcomes_length = self.u32()?;
        let label_length = self.u32()?;
        let outcomes = self.take(outcomes_length)?;
        let label = self.take(label_length)?;
        Some(Sample { duration, status, bytes, retries, outcomes, label, message: self.text() })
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

    /// Reads an optional time. Python sends NaN for none, which gives `Some(None)`.
    fn time(&mut self) -> Option<Option<Duration>> {
        let seconds = f64::from_le_bytes(self.array()?);
        Some(Duration::try_from_secs_f64(seconds.clamp(0.0, TIME_MAX_S)).ok())
    }

    /// The rest of the payload.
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
        let (mut random, mut valid) = (SplitMix::new(1), [0; 19]);
        for case in 0..100_000_usize {
            // Mostly zeros, so that the lengths inside are often small.
            let mut byte =
                || if random.chance(0.9) { 0 } else { random.next_u64().to_le_bytes()[0] };
            let payload: Vec<u8> = (0..case % 91).map(|_| byte()).collect();
            let kind = [u8::try_from(case % 19).unwrap()];
            let bytes = [&length(payload.len())[..], &kind, &[7, 0, 0, 0], &payload].concat();
            assert!(read(&bytes[..bytes.len() - 1]).is_none());
            let (size, number, frame) = read(&bytes).unwrap();
            assert_eq!((size, number), (bytes.len(), 7));
            valid[case % 19] += u32::from(frame.is_some());
        }
        assert!(valid[..18].iter().all(|count| *count > 100) && valid[18] == 0, "{valid:?}");
    }
}
