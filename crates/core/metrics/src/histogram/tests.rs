use proptest::prelude::*;

use super::*;

fn of(values: &[i128]) -> Histogram {
    let mut histogram = Histogram::new();
    values.iter().for_each(|&value| histogram.record_value(Fixed::from_billionths(value)));
    histogram
}

/// Values whose orders of magnitude are equally likely.
fn value() -> impl Strategy<Value = i128> {
    (any::<i128>(), 0u32..127).prop_map(|(value, shift)| value >> shift)
}

proptest! {
    #[test]
    fn buckets_are_narrow_and_ascend(one in value(), other in value()) {
        let highest = upper_bound(bucket_of(one));

        prop_assert!(highest >= one);
        prop_assert!((highest - one).unsigned_abs() <= one.unsigned_abs() / 256, "{one} became {highest}");
        prop_assert_eq!(bucket_of(one) < bucket_of(other), highest < upper_bound(bucket_of(other)));
    }

    #[test]
    fn times_have_the_buckets_of_all_values(ns in any::<u64>(), shift in 0u32..64) {
        let ns = ns >> shift;
        prop_assert_eq!(bucket_of_ns(ns), bucket_of(i128::from(ns)));
    }

    #[test]
    fn sta_02_merges_do_not_depend_on_order_or_grouping(
        values in proptest::collection::vec(value(), 0..200), cut in 0usize..200,
    ) {
        let (left, right) = values.split_at(cut.min(values.len()));
        let whole = of(&values).to_sparse();

        let mut forward = of(left).to_sparse();
        forward.merge(&of(right).to_sparse());
        let mut backward = of(right);
        backward.merge(&of(left).to_sparse());
        let backward = backward.to_sparse();

        prop_assert_eq!(&forward.buckets, &whole.buckets);
        prop_assert_eq!(&backward.buckets, &whole.buckets);
    }

    #[test]
    fn sta_08_percentiles_are_within_1_percent_of_sorted_values(
        mut values in proptest::collection::vec(value().prop_map(|value| value >> 10), 1..300),
        percent in 0.0..=100.0f64,
    ) {
        let found = of(&values).value_at(percent).get();

        values.sort_unstable();
        let rank = values.len() as f64 * percent / 100.0;
        let before = (1..values.len()).take_while(|&n| (n as f64) < rank).count();
        let exact = Fixed::from_billionths(values[before]).get();
        prop_assert!((found - exact).abs() <= exact.abs() * 0.01, "{found}, not {exact}");
    }

    #[test]
    fn percentiles_of_k6_lie_between_values(
        values in proptest::collection::vec(0u32..1_000_000, 1..60), percent in 0.0..100.0f64,
    ) {
        let mut histogram = Histogram::new();
        let mut sorted: Vec<f64> = values.iter().map(|value| f64::from(*value)).collect();
        sorted.iter().for_each(|value| histogram.record_value(Fixed::new(*value)));
        sorted.sort_by(f64::total_cmp);
        let at = percent / 100.0 * (sorted.len() - 1) as f64;
        let value = |rank: f64| (0..).zip(&sorted).find(|(n, _)| f64::from(*n) >= rank).unwrap().1;
        let (below, above) = (value(at.floor()), value(at.ceil()));
        let exact = below + (above - below) * at.fract();

        let found = histogram.interpolated(percent).unwrap();

        prop_assert!((found - exact).abs() <= above * 0.01 + 1e-6, "{found}, not {exact}");
    }

    #[test]
    fn dense_histograms_record_and_merge_like_sparse_ones(
        left in proptest::collection::vec(value(), 0..50),
        right in proptest::collection::vec(prop_oneof![value(), -300i128..300], 0..900),
    ) {
        let mut expected = of(&left).to_sparse();
        let mut added = SparseHistogram::default();
        right.iter().for_each(|&value| added.record_many(Fixed::from_billionths(value), 1));
        expected.merge(&added);

        let mut dense = of(&left);
        dense.merge_dense(&of(&right));

        prop_assert_eq!(dense.len(), expected.len());
        prop_assert_eq!(dense.to_sparse(), expected);
    }

    #[test]
    fn taking_leaves_nothing(values in proptest::collection::vec(value(), 0..50)) {
        let mut histogram = of(&values);

        let first = histogram.take_sparse();
        let second = histogram.take_sparse();

        prop_assert_eq!(first.len(), values.len() as u64);
        prop_assert_eq!(second, SparseHistogram::default());
    }
}

#[test]
fn sta_09_extremes_are_kept_and_nothing_is_lost() {
    let mut histogram = Histogram::new();
    [200_000, 0, u64::MAX].into_iter().for_each(|ns| histogram.record_ns(ns));

    assert_eq!(histogram.len(), 3);
    assert_eq!(histogram.max(), Duration::from_nanos(u64::MAX));
    assert_eq!(histogram.min(), Duration::ZERO);
    let median = histogram.percentile(50.0).as_nanos();
    assert!((200_000..=200_800).contains(&median), "{median}");
}

#[test]
fn equal_values_do_not_deviate() {
    let histogram = of(&[123_456_789; 9]);

    assert_eq!(histogram.aggregate(Aggregate::Deviation), Some(0.0));
    assert_eq!(Histogram::new().aggregate(Aggregate::Deviation), None);
}

#[test]
fn buckets_out_of_order_are_refused() {
    let refused = |buckets, min, max| {
        let of = Fixed::from_billionths;
        SparseHistogram::from_parts(buckets, of(0), of(min), of(max)).is_err()
    };
    assert!(refused(vec![(5, 1), (4, 1)], 0, 0));
    assert!(refused(vec![(5, 0)], 0, 0));
    assert!(refused(vec![(i16::MAX, 1)], 0, 0));
    assert!(refused(vec![(i16::MIN, 1)], 0, 0));
    assert!(refused(vec![(5, 1)], 9, 3));
}
