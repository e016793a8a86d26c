//! Individual values with time and tags, for outputs that need raw samples.
//!
//! A core collects them in a [`SampleBuffer`] of its own and hands whole batches to a
//! [`SampleSink`]. They are never part of windows, deltas, or checkpoints.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;

use crate::{MetricKind, Tags};

/// A batch is handed over when its samples would have about this size as text.
const BATCH_TEXT_BYTES: usize = 1 << 20;
/// Estimated text size of a sample without its tags.
const SAMPLE_TEXT_BYTES: usize = 64;
/// Memory overhead of a tag, excluding its text.
const TAG_BYTES: usize = 96;

/// The tags that k6 gives to samples unless a script names others in `systemTags`.
const SYSTEM_TAGS: [&str; 14] = [
    "check",
    "error",
    "error_code",
    "expected_response",
    "group",
    "method",
    "name",
    "proto",
    "scenario",
    "service",
    "status",
    "subproto",
    "tls_version",
    "url",
];

/// Receives the batches of all cores.
pub trait SampleSink: Debug + Send + Sync {
    /// Accepts a batch without blocking. Samples that do not fit are counted as lost.
    fn take(&self, batch: SampleBatch);
}

/// The unit of samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SampleUnit {
    /// Plain numbers.
    None,
    /// Times.
    Milliseconds,
    /// Sizes.
    Bytes,
}

/// A metric of samples. `N` is its name, borrowed or owned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SampleMetric<N = String> {
    /// Name in outputs.
    pub name: N,
    /// Kind of the values.
    pub kind: MetricKind,
    /// Unit of the values.
    pub unit: SampleUnit,
}

/// The tags of samples, without secrets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SampleTags {
    /// Tags that identify a series.
    pub tags: Tags,
    /// High-cardinality tags, such as the iteration number.
    pub metadata: Tags,
}

/// One sample.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct SampleValue {
    /// Nanoseconds since the Unix epoch.
    pub at_ns: u64,
    /// In the unit of its metric.
    pub value: f64,
    /// Index in [`SampleBatch::metrics`].
    pub metric: usize,
    /// Index in [`SampleBatch::tags`].
    pub tags: usize,
}

/// Settings of a test that outputs repeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SampledTest {
    /// Names of the system tags that are enabled.
    pub system_tags: Vec<String>,
    /// Tags of the whole test.
    pub tags: Tags,
    /// The option `thresholds` of a script, as JSON.
    pub thresholds: Option<String>,
}

impl Default for SampledTest {
    fn default() -> Self {
        let system_tags = SYSTEM_TAGS.map(str::to_owned).into();
        Self { system_tags, tags: Tags::default(), thresholds: None }
    }
}

/// Samples of one core, in the order of their times.
#[derive(Debug, Clone)]
pub struct SampleBatch {
    /// The test that produced them.
    pub test: Arc<SampledTest>,
    /// Metrics that the values refer to.
    pub metrics: Vec<SampleMetric>,
    /// Tags that the values refer to.
    pub tags: Vec<SampleTags>,
    /// The samples.
    pub values: Vec<SampleValue>,
    /// Change of the core's active VUs since its last batch.
    pub vus_change: i64,
    /// VUs of the whole test, as far as the core knows; 0 if it does not.
    pub vus_max: u64,
}

impl SampleBatch {
    /// A batch without samples.
    #[must_use]
    pub fn new(test: Arc<SampledTest>) -> Self {
        Self {
            test,
            metrics: Vec::new(),
            tags: Vec::new(),
            values: Vec::new(),
            vus_change: 0,
            vus_max: 0,
        }
    }

    /// The approximate size of the batch in memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let tags = self.tags.iter().flat_map(|set| set.tags.iter().chain(set.metadata.iter()));
        tags.map(|(name, value)| name.len() + value.len() + TAG_BYTES).sum::<usize>()
            + self.values.capacity() * size_of::<SampleValue>()
    }

    /// Returns the index of a metric, after adding the metric if it is new.
    #[inline]
    fn metric_index(&mut self, SampleMetric { name, kind, unit }: SampleMetric<&str>) -> usize {
        let index = self.metrics.iter().position(|known| known.name == name && known.kind == kind);
        index.unwrap_or_else(|| {
            self.metrics.push(SampleMetric { name: name.to_owned(), kind, unit });
            self.metrics.len() - 1
        })
    }
}

/// Collects the tags of samples. If a name repeats, the first value wins.
#[derive(Debug)]
pub struct TagWriter<'a>(TagTarget<'a>);

#[derive(Debug)]
enum TagTarget<'a> {
    /// Builds a lookup key, to find tags that the batch already has without allocating.
    Key(&'a mut Vec<u8>),
    /// Builds the tags themselves.
    Tags(&'a mut SampleTags),
}

impl TagWriter<'_> {
    /// Adds a tag.
    pub fn tag(&mut self, name: &str, value: &str) {
        self.write(b't', name, value, |set| &mut set.tags);
    }

    /// Adds metadata.
    pub fn metadata(&mut self, name: &str, value: &str) {
        self.write(b'm', name, value, |set| &mut set.metadata);
    }

    /// Tags and metadata differ in their `key_prefix`, and in the field that stores them.
    fn write(
        &mut self,
        key_prefix: u8,
        name: &str,
        value: &str,
        select_field: fn(&mut SampleTags) -> &mut Tags,
    ) {
        match &mut self.0 {
            TagTarget::Key(key) => {
                key.push(key_prefix);
                for text in [name, value] {
                    key.extend_from_slice(text.as_bytes());
                    // UTF-8 never contains this byte, so it is an unambiguous separator.
                    key.push(0xff);
                }
            }
            TagTarget::Tags(set) => {
                let tags = select_field(set);
                if tags.get(name).is_none() {
                    tags.set(name, value);
                }
            }
        }
    }
}

/// The samples of one core since its last batch. Its memory is bounded by the size of a batch.
#[derive(Debug)]
pub struct SampleBuffer {
    sink: Arc<dyn SampleSink>,
    batch: SampleBatch,
    /// Indices of the batch's tags, by key. It is never iterated, so its order is irrelevant.
    tag_indices: HashMap<Vec<u8>, usize>,
    /// The lookup key of the most recent tags. The buffer is reused to avoid allocations.
    key: Vec<u8>,
    /// The estimated size of the batch as text.
    text_bytes: usize,
}

impl SampleBuffer {
    /// An empty buffer.
    #[must_use]
    pub fn new(sink: Arc<dyn SampleSink>, test: Arc<SampledTest>) -> Self {
        let batch = SampleBatch::new(test);
        Self { sink, batch, tag_indices: HashMap::new(), key: Vec::new(), text_bytes: 0 }
    }

    /// Adds values that have the same time and tags. `mask` removes secrets from the tags.
    pub fn record<'a>(
        &mut self,
        at_ns: u64,
        values: impl IntoIterator<Item = (SampleMetric<&'a str>, f64)>,
        write_tags: impl Fn(&mut TagWriter<'_>),
        mask: impl Fn(&str) -> String,
    ) {
        let tags = self.tags_index(write_tags, mask);

        for (metric, value) in values {
            let metric = self.batch.metric_index(metric);
            self.batch.values.push(SampleValue { at_ns, value, metric, tags });
            self.text_bytes += self.key.len() + SAMPLE_TEXT_BYTES;
        }

        if self.text_bytes >= BATCH_TEXT_BYTES {
            self.flush(0, 0);
        }
    }

    /// Returns the index of a set of tags in the batch. `write_tags` runs once to build the lookup
    /// key, and a second time only if the set is new, so known tags are neither copied nor masked.
    #[inline]
    fn tags_index(
        &mut self,
        write_tags: impl Fn(&mut TagWriter<'_>),
        mask: impl Fn(&str) -> String,
    ) -> usize {
        self.key.clear();
        write_tags(&mut TagWriter(TagTarget::Key(&mut self.key)));
        if let Some(&index) = self.tag_indices.get(&self.key) {
            return index;
        }

        let mut unmasked = SampleTags::default();
        write_tags(&mut TagWriter(TagTarget::Tags(&mut unmasked)));
        let mask_all =
            |tags: &Tags| tags.iter().map(|(name, value)| (mask(name), mask(value))).collect();
        let masked =
            SampleTags { tags: mask_all(&unmasked.tags), metadata: mask_all(&unmasked.metadata) };

        let index = self.batch.tags.len();
        self.tag_indices.insert(self.key.clone(), index);
        self.batch.tags.push(masked);
        index
    }

    /// Passes the batch to the sink, with an update of the core's VU counts.
    pub fn flush(&mut self, vus_change: i64, vus_max: u64) {
        let empty = SampleBatch::new(Arc::clone(&self.batch.test));
        let batch = std::mem::replace(&mut self.batch, empty);
        self.tag_indices.clear();
        self.text_bytes = 0;
        self.sink.take(SampleBatch { vus_change, vus_max, ..batch });
    }
}
