//! Log-linear histograms of one fixed layout, so that merging is addition.
//!
//! Values are counted in billionths: times in nanoseconds. Each power of two has 256 buckets, so a
//! percentile is at most 0.4 % off, for any value from a nanosecond to a century and for negative
//! ones. Buckets live in pages of one power of two, which are allocated when the first value falls
//! into them. `benches/histogram.rs` compares it with the `hdrhistogram` crate.

use std::time::Duration;

use serde::{Deserialize, Serialize, Serializer};

use crate::buckets::{BUCKET_MAX, Buckets};
use crate::{Aggregate, Fixed};

/// Buckets in a page.
const PAGE_LEN: usize = 256;
/// Buckets in a run, which is the part of a page that a search skips at once.
const RUN_LEN: usize = 16;
/// Bits of a bucket's index within its page.
const PAGE_BITS: u32 = PAGE_LEN.ilog2();
const _: () = assert!(bucket_of(i128::MIN) == -BUCKET_MAX);

/// A dense histogram, for recording and percentiles.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(from = "SparseHistogram", into = "SparseHistogram")]
pub struct Histogram {
    /// The page number of `pages[0]`. Negative values have negative page numbers.
    first_page: i16,
    /// Consecutive pages; `None` where no value has been recorded yet.
    pages: Vec<Option<Box<[u64; PAGE_LEN]>>>,
    count: u64,
    sum: Fixed,
    min: Fixed,
    max: Fixed,
}

/// A histogram for sending and storage: its non-empty buckets in ascending order.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(try_from = "SparseParts")]
pub struct SparseHistogram {
    buckets: Buckets,
    sum: Fixed,
    min: Fixed,
    max: Fixed,
}

impl From<SparseHistogram> for Histogram {
    fn from(sparse: SparseHistogram) -> Self {
        sparse.to_dense()
    }
}

impl From<Histogram> for SparseHistogram {
    fn from(dense: Histogram) -> Self {
        dense.to_sparse()
    }
}

/// The serialized form: buckets, sum, smallest, largest.
type SparseParts = (Buckets, Fixed, Fixed, Fixed);

impl TryFrom<SparseParts> for SparseHistogram {
    type Error = InvalidHistogram;

    fn try_from((buckets, sum, min, max): SparseParts) -> Result<Self, Self::Error> {
        let is_valid = buckets.is_valid() && min <= max;
        if is_valid { Ok(Self { buckets, sum, min, max }) } else { Err(InvalidHistogram) }
    }
}

impl Serialize for SparseHistogram {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.buckets, self.sum, self.min, self.max).serialize(serializer)
    }
}

/// The buckets are out of order, empty, or beyond the layout.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the histogram's buckets are out of order, empty or beyond the layout")]
pub struct InvalidHistogram;

/// The bucket of a value. Magnitudes below 512 are exact; larger ones keep nine significant bits.
///
/// As in a floating-point number, the count of dropped bits selects the page, and the significant
/// bits select the bucket in it. For example, 1,000 drops one bit, so its bucket is 256 + 500.
#[expect(clippy::cast_possible_truncation, reason = "there are fewer than 2^15 buckets")]
const fn bucket_of(value: i128) -> i16 {
    let magnitude = value.unsigned_abs();
    let bits = u128::BITS - magnitude.leading_zeros();

    let bucket = if bits <= PAGE_BITS + 1 {
        magnitude as i16
    } else {
        let shift = bits - PAGE_BITS - 1;
        ((shift << PAGE_BITS) as u128 + (magnitude >> shift)) as i16
    };
    if value < 0 { -bucket } else { bucket }
}

/// [`bucket_of`] in 64-bit arithmetic, for the hot path that records requests.
#[expect(clippy::cast_possible_truncation, reason = "there are fewer than 2^15 buckets")]
const fn bucket_of_ns(ns: u64) -> i16 {
    // The added bit makes the shift zero for small values, without a branch.
    let shift = (ns | (1_u64 << PAGE_BITS)).ilog2() - PAGE_BITS;
    ((shift << PAGE_BITS) as u64 + (ns >> shift)) as i16
}

/// The bucket of a value, in 64-bit arithmetic if the value allows it.
#[inline]
fn bucket_of_value(value: Fixed) -> i16 {
    match u64::try_from(value.billionths()) {
        Ok(billionths) => bucket_of_ns(billionths),
        Err(_) => bucket_of(value.billionths()),
    }
}

/// The largest value that falls into the bucket.
const fn upper_bound(bucket: i16) -> i128 {
    let magnitude = bucket.unsigned_abs() as u128;
    let shift = (magnitude >> PAGE_BITS).saturating_sub(1);
    let significand = magnitude - (shift << PAGE_BITS);

    // Among negative values, the one with the smallest magnitude is the largest.
    if bucket < 0 {
        ((significand << shift) as i128).wrapping_neg()
    } else {
        (((significand + 1) << shift) - 1) as i128
    }
}

/// Divides a page into runs. Yields the counts and the first bucket of each run.
#[inline]
fn runs(page: &[u64; PAGE_LEN], page_start: i16) -> impl Iterator<Item = (&[u64; RUN_LEN], i16)> {
    let (runs, _) = page.as_chunks::<RUN_LEN>();
    runs.iter().zip((page_start..).step_by(RUN_LEN))
}

/// Writes the non-empty buckets of a page to the front of `found`, and returns their number.
fn list_buckets(
    page: &[u64; PAGE_LEN],
    page_start: i16,
    found: &mut [(i16, u64); PAGE_LEN],
) -> usize {
    let mut len = 0;
    for (counts, run_start) in runs(page, page_start) {
        // Most buckets are empty, and vector instructions test a run of them at once.
        if counts.iter().fold(0, |bits, count| bits | count) == 0 {
            continue;
        }

        // A branch on the count would often be mispredicted. So each bucket is written, and the
        // next one overwrites it if it is empty.
        for (&count, bucket) in counts.iter().zip(run_start..) {
            found[len % PAGE_LEN] = (bucket, count);
            len += usize::from(count > 0);
        }
    }
    len
}

#[cold]
fn empty_page() -> Box<[u64; PAGE_LEN]> {
    Box::new([0; PAGE_LEN])
}

impl Histogram {
    /// An empty histogram.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Counts one duration.
    pub fn record(&mut self, duration: Duration) {
        self.record_ns(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Counts one duration given in nanoseconds.
    pub fn record_ns(&mut self, ns: u64) {
        self.count(bucket_of_ns(ns), Fixed::from_billionths(i128::from(ns)));
    }

    /// Counts durations given in nanoseconds, and returns their sum.
    #[inline]
    pub(crate) fn record_all_ns(&mut self, durations: impl ExactSizeIterator<Item = u64>) -> i128 {
        let count = durations.len() as u64;
        if count == 0 {
            return 0;
        }

        let mut min = u64::MAX;
        let mut max = 0_u64;
        let mut sum = 0_i128;
        for ns in durations {
            *self.counter_mut(bucket_of_ns(ns)) += 1;
            min = min.min(ns);
            max = max.max(ns);
            sum += i128::from(ns);
        }

        self.update_extremes(
            Fixed::from_billionths(min.into()),
            Fixed::from_billionths(max.into()),
        );
        self.sum += Fixed::from_billionths(sum);
        self.count += count;
        sum
    }

    /// Counts one value of any metric.
    pub fn record_value(&mut self, value: Fixed) {
        self.count(bucket_of_value(value), value);
    }

    #[inline(always)]
    fn count(&mut self, bucket: i16, value: Fixed) {
        *self.counter_mut(bucket) += 1;
        self.update_extremes(value, value);
        self.sum += value;
        self.count += 1;
    }

    /// Updates `min` and `max`. Must be called before `count` is increased.
    fn update_extremes(&mut self, min: Fixed, max: Fixed) {
        let is_first = self.count == 0;
        if is_first || min < self.min {
            self.min = min;
        }
        if is_first || max > self.max {
            self.max = max;
        }
    }

    /// Returns the counter of a bucket, after allocating its page if necessary.
    #[inline(always)]
    fn counter_mut(&mut self, bucket: i16) -> &mut u64 {
        let page = self.page_entry(bucket >> PAGE_BITS).get_or_insert_with(empty_page);
        &mut page[usize::from(bucket.cast_unsigned()) % PAGE_LEN]
    }

    /// Returns the entry of a page in the page table, after extending the table if necessary.
    #[inline(always)]
    fn page_entry(&mut self, page_number: i16) -> &mut Option<Box<[u64; PAGE_LEN]>> {
        // A negative offset wraps to a large one, so one comparison checks both ends of the table.
        let offset = usize::from((page_number - self.first_page).cast_unsigned());
        if offset < self.pages.len() {
            return &mut self.pages[offset];
        }

        let index = self.grow_page_table(page_number);
        &mut self.pages[index]
    }

    /// Extends the page table at either end to cover a page. Returns the page's index.
    #[cold]
    fn grow_page_table(&mut self, page_number: i16) -> usize {
        if self.pages.is_empty() {
            self.first_page = page_number;
        }

        let missing_in_front = usize::try_from(self.first_page - page_number).unwrap_or(0);
        self.pages.splice(..0, std::iter::repeat_with(|| None).take(missing_in_front));
        self.first_page = self.first_page.min(page_number);

        let index = usize::try_from(page_number - self.first_page).unwrap_or(0);
        if index >= self.pages.len() {
            self.pages.resize_with(index + 1, || None);
        }
        index
    }

    /// Adds the values of `other`.
    pub fn merge(&mut self, other: &SparseHistogram) {
        if other.is_empty() {
            return;
        }

        self.update_extremes(other.min, other.max);
        other.buckets.for_each(|bucket, count| {
            *self.counter_mut(bucket) += count;
            self.count += count;
        });
        self.sum += other.sum;
    }

    /// Adds the values of another dense histogram.
    pub fn merge_dense(&mut self, other: &Self) {
        if other.is_empty() {
            return;
        }

        for (page_number, added) in (other.first_page..).zip(&other.pages) {
            let Some(added) = added else { continue };
            let entry = self.page_entry(page_number);
            if let Some(page) = entry {
                page.iter_mut().zip(added.iter()).for_each(|(total, count)| *total += *count);
            } else {
                *entry = Some(added.clone());
            }
        }

        self.update_extremes(other.min, other.max);
        self.count += other.count;
        self.sum += other.sum;
    }

    /// The non-empty buckets.
    #[must_use]
    pub fn to_sparse(&self) -> SparseHistogram {
        let buckets = Buckets::Listed(self.buckets());
        SparseHistogram { buckets, sum: self.sum, min: self.min, max: self.max }
    }

    /// Returns the counts and resets them, keeping the pages allocated.
    pub fn take_sparse(&mut self) -> SparseHistogram {
        if self.count == 0 {
            return SparseHistogram::default();
        }

        let taken = self.to_sparse();
        taken.buckets.for_each(|bucket, _| *self.counter_mut(bucket) = 0);
        self.count = 0;
        self.sum = Fixed::default();
        self.min = Fixed::default();
        self.max = Fixed::default();
        taken
    }

    /// The allocated pages, each with its first bucket.
    fn pages(&self) -> impl Iterator<Item = (i16, &[u64; PAGE_LEN])> {
        let pages = (self.first_page..).zip(&self.pages);
        pages.filter_map(|(number, page)| Some((number << PAGE_BITS, page.as_deref()?)))
    }

    /// The non-empty buckets with their counts, in ascending order.
    fn buckets(&self) -> Vec<(i16, u64)> {
        if self.is_empty() {
            return Vec::new();
        }

        let mut buckets = Vec::new();
        let mut found = [(0, 0); PAGE_LEN];
        for (page_start, page) in self.pages() {
            let len = list_buckets(page, page_start, &mut found);
            buckets.extend_from_slice(&found[..len]);
        }
        buckets
    }

    /// Number of recorded values.
    #[must_use]
    pub const fn len(&self) -> u64 {
        self.count
    }

    /// Whether nothing was counted.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The smallest value; zero if empty.
    #[must_use]
    pub fn min(&self) -> Duration {
        self.min.duration()
    }

    /// The largest value; zero if empty.
    #[must_use]
    pub fn max(&self) -> Duration {
        self.max.duration()
    }

    /// The mean; zero if empty.
    #[must_use]
    pub fn mean(&self) -> Duration {
        self.exact_mean().duration()
    }

    fn exact_mean(&self) -> Fixed {
        Fixed::from_billionths(self.sum.billionths() / i128::from(self.count.max(1)))
    }

    /// The sum of all values.
    #[must_use]
    pub const fn sum(&self) -> Fixed {
        self.sum
    }

    /// The geometric mean of the positive values, exact to the bucket; `None` if there are none.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "a mean needs no 64 bits")]
    pub fn geometric_mean(&self) -> Option<f64> {
        let mut logarithms = 0.0;
        let mut positive = 0;
        for (bucket, count) in self.buckets() {
            let value = self.bucket_value(bucket).get();
            if value > 0.0 {
                logarithms += value.ln() * count as f64;
                positive += count;
            }
        }
        (positive > 0).then(|| (logarithms / positive as f64).exp())
    }

    /// The standard deviation, exact to the bucket.
    #[expect(clippy::cast_precision_loss, reason = "a deviation needs no 64 bits")]
    fn deviation(&self) -> f64 {
        let mean = self.exact_mean().get();
        let squares = self.buckets().into_iter().map(|(bucket, count)| {
            let difference = self.bucket_value(bucket).get() - mean;
            difference * difference * count as f64
        });
        (squares.sum::<f64>() / self.count.max(1) as f64).sqrt()
    }

    /// The value that represents a bucket: its upper bound, limited to the recorded range.
    fn bucket_value(&self, bucket: i16) -> Fixed {
        Fixed::from_billionths(upper_bound(bucket)).clamp(self.min, self.max)
    }

    /// The nearest-rank percentile, exact to the bucket and capped at the maximum; zero if empty.
    #[must_use]
    pub fn percentile(&self, percent: f64) -> Duration {
        self.value_at(percent).duration()
    }

    #[expect(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "ranks are positive, and 53 bits of them suffice"
    )]
    fn value_at(&self, percent: f64) -> Fixed {
        let fraction = (percent / 100.0).clamp(0.0, 1.0);
        self.value_at_rank((self.count as f64 * fraction).ceil() as u64)
    }

    /// A percentile with linear interpolation between adjacent values, as in k6.
    #[must_use]
    #[expect(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "ranks are positive, and 53 bits of them suffice"
    )]
    pub fn interpolated(&self, percent: f64) -> Option<f64> {
        if self.is_empty() {
            return None;
        }

        // The position is a fractional index into the sorted values. The first is known exactly.
        let position = (percent / 100.0).clamp(0.0, 1.0) * self.count.saturating_sub(1) as f64;
        let value_at_index = |index: f64| match index as u64 {
            0 => self.min.get(),
            index => self.value_at_rank(index + 1).get(),
        };

        let below = value_at_index(position.floor());
        let above = value_at_index(position.ceil());
        Some(below + (above - below) * position.fract())
    }

    /// The value with this rank, where 1 is the smallest value; zero if empty.
    fn value_at_rank(&self, rank: u64) -> Fixed {
        let bucket = self.bucket_at_rank(rank.clamp(1, self.count.max(1)));
        bucket.map_or(Fixed::default(), |bucket| self.bucket_value(bucket))
    }

    /// Finds the page that contains a rank, then the run in that page, and then the bucket.
    fn bucket_at_rank(&self, rank: u64) -> Option<i16> {
        // The rank is reduced by the values in all buckets that the search has passed.
        let mut remaining = rank;
        let mut reaches_rank = |counts: &[u64]| {
            let count: u64 = counts.iter().sum();
            if count >= remaining {
                return true;
            }
            remaining -= count;
            false
        };

        let (page_start, page) = self.pages().find(|(_, page)| reaches_rank(*page))?;
        let (run, run_start) = runs(page, page_start).find(|(run, _)| reaches_rank(*run))?;
        let (bucket, _) = (run_start..).zip(run).find(|(_, count)| reaches_rank(&[**count]))?;
        Some(bucket)
    }

    /// An aggregate in the values' unit; `None` if empty, or if histograms do not have it.
    #[must_use]
    pub fn aggregate(&self, aggregate: Aggregate) -> Option<f64> {
        let value = match aggregate {
            Aggregate::Min => self.min.get(),
            Aggregate::Mean => self.exact_mean().get(),
            Aggregate::Max => self.max.get(),
            Aggregate::Percentile(percent) => self.value_at(percent).get(),
            Aggregate::Deviation => self.deviation(),
            Aggregate::Last
            | Aggregate::Count
            | Aggregate::Rate
            | Aggregate::Share
            | Aggregate::Growth => return None,
        };
        (!self.is_empty()).then_some(value)
    }
}

impl SparseHistogram {
    /// A histogram of these buckets.
    ///
    /// # Errors
    ///
    /// If they are not ascending, one is empty or beyond the layout, or the extremes are swapped.
    pub fn from_parts(
        buckets: Vec<(i16, u64)>,
        sum: Fixed,
        min: Fixed,
        max: Fixed,
    ) -> Result<Self, InvalidHistogram> {
        Self::try_from((Buckets::Listed(buckets), sum, min, max))
    }

    /// A histogram of values with their counts, such as the buckets of another layout.
    ///
    /// # Errors
    ///
    /// If the values are not ascending, a count is zero, or the extremes are swapped.
    pub fn from_counts(
        counts: impl Iterator<Item = (Fixed, u64)>,
        sum: Fixed,
        min: Fixed,
        max: Fixed,
    ) -> Result<Self, InvalidHistogram> {
        let mut buckets: Vec<(i16, u64)> = Vec::new();
        for (value, count) in counts {
            let bucket = bucket_of(value.max(min).min(max).billionths());
            match buckets.last_mut() {
                Some((last, total)) if *last == bucket => *total = total.saturating_add(count),
                Some(_) | None => buckets.push((bucket, count)),
            }
        }
        Self::from_parts(buckets, sum, min, max)
    }

    /// The buckets with their counts, ascending.
    pub fn buckets(&self) -> impl ExactSizeIterator<Item = (i16, u64)> + '_ {
        self.buckets.iter()
    }

    /// The exact sum, smallest and largest value.
    #[must_use]
    pub const fn sum_min_max(&self) -> (Fixed, Fixed, Fixed) {
        (self.sum, self.min, self.max)
    }

    /// Number of recorded values.
    #[must_use]
    pub fn len(&self) -> u64 {
        let mut total = 0;
        self.buckets.for_each(|_, count| total += count);
        total
    }

    /// Whether nothing was counted.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.buckets.len() == 0
    }

    /// Adds the values of `other`.
    pub fn merge(&mut self, other: &Self) {
        if other.is_empty() {
            return;
        }
        if self.is_empty() {
            self.clone_from(other);
            return;
        }

        let merged = merge_buckets(&self.buckets.to_list(), &other.buckets.to_list());
        self.buckets = merged;
        self.sum += other.sum;
        self.min = self.min.min(other.min);
        self.max = self.max.max(other.max);
    }

    /// Records `times` occurrences of a value.
    pub fn record_many(&mut self, value: Fixed, times: u64) {
        if times == 0 {
            return;
        }

        let is_first = self.is_empty();
        self.min = if is_first { value } else { self.min.min(value) };
        self.max = if is_first { value } else { self.max.max(value) };
        self.sum += match times {
            1 => value,
            _ => Fixed::from_billionths(value.billionths().saturating_mul(i128::from(times))),
        };

        let bucket = bucket_of_value(value);
        let buckets = self.buckets.list();
        match buckets.binary_search_by_key(&bucket, |(known, _)| *known) {
            Ok(at) => buckets[at].1 += times,
            Err(at) => buckets.insert(at, (bucket, times)),
        }
    }

    /// Removes a subset of the values. A new minimum or maximum is only exact to the bucket.
    pub fn subtract(&mut self, subset: &Self) {
        if subset.is_empty() {
            return;
        }

        let buckets = self.buckets.list();
        for (bucket, count) in subset.buckets() {
            if let Ok(at) = buckets.binary_search_by_key(&bucket, |(known, _)| *known) {
                buckets[at].1 = buckets[at].1.saturating_sub(count);
            }
        }
        buckets.retain(|(_, count)| *count > 0);

        self.sum -= subset.sum;
        self.fit_extremes();
    }

    /// The values above a limit, exact to the bucket.
    #[must_use]
    pub fn above(&self, limit: Fixed) -> Self {
        if self.min > limit {
            return self.clone();
        }

        let limit_bucket = bucket_of(limit.billionths());
        let mut above = Self::default();
        for (bucket, count) in self.buckets().filter(|(bucket, _)| *bucket > limit_bucket) {
            above.record_many(Fixed::from_billionths(upper_bound(bucket)).min(self.max), count);
        }
        above
    }

    /// Joins the buckets whose indexes differ only in their lowest bits, and gives each range's count
    /// to the bucket in its middle. The count, sum, minimum, and maximum stay exact.
    pub(crate) fn coarsen(&mut self, dropped_bits: u8) {
        if self.is_empty() {
            return;
        }

        let width = 1_i16 << dropped_bits;
        let mut joined: Vec<(i16, u64)> = Vec::new();
        self.buckets.for_each(|bucket, count| {
            let middle = (bucket - bucket.rem_euclid(width) + width / 2).min(BUCKET_MAX);
            match joined.last_mut() {
                Some((last, total)) if *last == middle => *total += count,
                Some(_) | None => joined.push((middle, count)),
            }
        });
        self.buckets = Buckets::pack(&joined);
    }

    /// Moves `min` and `max` into the buckets that remain after a subtraction.
    fn fit_extremes(&mut self) {
        let buckets = self.buckets.list();
        let (Some(&(first, _)), Some(&(last, _))) = (buckets.first(), buckets.last()) else {
            *self = Self::default();
            return;
        };

        self.max = self.max.min(Fixed::from_billionths(upper_bound(last)));
        if bucket_of(self.min.billionths()) != first {
            self.min = Fixed::from_billionths(upper_bound(first)).min(self.max);
        }
    }

    /// The same counts, ready for percentiles.
    #[must_use]
    pub fn to_dense(&self) -> Histogram {
        let mut dense = Histogram::new();
        dense.merge(self);
        dense
    }
}

/// Merges two ascending lists of buckets, and adds the counts of buckets that are in both.
fn merge_buckets(mut left: &[(i16, u64)], right: &[(i16, u64)]) -> Buckets {
    let mut merged = Vec::with_capacity(left.len() + right.len());

    for &(bucket, mut count) in right {
        while let Some((&(left_bucket, left_count), rest)) = left.split_first()
            && left_bucket <= bucket
        {
            if left_bucket == bucket {
                count += left_count;
            } else {
                merged.push((left_bucket, left_count));
            }
            left = rest;
        }
        merged.push((bucket, count));
    }

    merged.extend_from_slice(left);
    Buckets::Listed(merged)
}

#[cfg(test)]
mod tests;
