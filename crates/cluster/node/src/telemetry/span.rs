//! The data of a span, and its IDs, which every node derives in the same way.

use std::fmt;
use std::sync::Arc;

use hyperscale_model::{
    AttemptId, DatacenterId, JobId, NodeId, PartId, Role, SplitMix, TraceId, WallTime,
};

/// The id of a span within its trace, as 16 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SpanId(pub(super) u64);

impl fmt::Display for SpanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// What a span is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Job(JobId),
    Part(PartId),
    Attempt(AttemptId),
}

impl Subject {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Job(_) => "job",
            Self::Part(_) => "part",
            Self::Attempt(_) => "attempt",
        }
    }

    pub(crate) fn trace(self) -> TraceId {
        self.job().into()
    }

    /// A hash of the subject's IDs, to avoid collisions within a trace. Never zero, which is
    /// invalid.
    pub(crate) fn span(self) -> SpanId {
        let job = self.job().as_u128();
        #[expect(clippy::cast_possible_truncation, reason = "the halves of 128 bits")]
        let job_words = [(job >> 64) as u64, job as u64];

        // The first word tells the kinds of subjects apart.
        let subject_words = match self {
            Self::Job(_) => [1, 0, 0, 0],
            Self::Part(part) => [2, u64::from(part.part.0), 0, 0],
            Self::Attempt(AttemptId { shard, number }) => {
                let position = u64::from(shard.workflow.0) << 16 | u64::from(shard.shard.0);
                [3, u64::from(shard.part.0), position, u64::from(number.0)]
            }
        };

        let mut hash = 0;
        for word in job_words.into_iter().chain(subject_words) {
            hash = SplitMix::new(hash ^ word).next_u64();
        }
        SpanId(hash.max(1))
    }

    pub(crate) fn parent(self) -> Option<SpanId> {
        match self {
            Self::Job(_) => None,
            Self::Part(part) => Some(Self::Job(part.job).span()),
            Self::Attempt(attempt) => Some(Self::Part(attempt.shard.part_id()).span()),
        }
    }

    const fn job(self) -> JobId {
        match self {
            Self::Job(job) => job,
            Self::Part(part) => part.job,
            Self::Attempt(attempt) => attempt.shard.job,
        }
    }

    /// The attributes that identify the subject.
    pub(crate) fn attributes(self) -> Vec<Attribute> {
        let mut attributes = vec![("hyperscale.job", Value::Text(self.job().to_string()))];
        match self {
            Self::Job(_) => {}
            Self::Part(part) => attributes.push(("hyperscale.part", part.part.0.into())),
            Self::Attempt(AttemptId { shard, number }) => attributes.extend([
                ("hyperscale.part", shard.part.0.into()),
                ("hyperscale.workflow", shard.workflow.0.into()),
                ("hyperscale.shard", shard.shard.0.into()),
                ("hyperscale.attempt", number.0.into()),
            ]),
        }
        attributes
    }
}

/// The node that exports a span: its resource, in OTLP's terms.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source {
    pub(crate) role: Role,
    pub(crate) node: NodeId,
    pub(crate) datacenter: DatacenterId,
    pub(crate) cluster: String,
    pub(crate) environment: String,
}

pub(crate) type Attribute = (&'static str, Value);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Value {
    Text(String),
    Number(i64),
}

impl<T: Into<i64>> From<T> for Value {
    fn from(number: T) -> Self {
        Self::Number(number.into())
    }
}

pub(crate) fn text(text: impl fmt::Display) -> Value {
    Value::Text(text.to_string())
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SpanEvent {
    pub(crate) at: WallTime,
    pub(crate) name: &'static str,
    pub(crate) attributes: Vec<Attribute>,
}

/// The error of a span: a machine-readable kind, and a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) kind: &'static str,
    pub(crate) message: String,
}

pub(crate) fn failure(kind: &'static str, message: impl fmt::Display) -> Failure {
    Failure { kind, message: message.to_string() }
}

/// A finished span.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) source: Arc<Source>,
    pub(crate) subject: Subject,
    pub(crate) start: WallTime,
    pub(crate) end: WallTime,
    pub(crate) failure: Option<Failure>,
    pub(crate) attributes: Vec<Attribute>,
    pub(crate) events: Vec<SpanEvent>,
    pub(crate) events_dropped: u32,
}
