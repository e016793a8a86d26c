use proptest::prelude::*;

use super::*;

fn group(step: u16) -> ErrorGroup {
    ErrorGroup { step: StepIndex(step), part: None, outcome: Outcome::Rejected }
}

fn failure(step: u16, cause: &str, at_ms: u64) -> ErrorRow {
    let example = ErrorExample { at_ms, text: format!("at {at_ms}").into() };
    let cause = ErrorCause::named(cause);
    ErrorRow::single(group(step), cause, Some(example), at_ms / 1_000, at_ms)
}

#[test]
fn times_and_examples_do_not_depend_on_the_order_of_arrival() {
    let mut table = ErrorTable::default();

    for at_ms in [2_500, 4_100, 300, 3_000] {
        table.add(failure(0, "busy", at_ms));
    }

    let row = &table.rows()[0];
    assert_eq!(row.occurrences_since(0), Occurrences { count: 4, first_ms: 300, last_ms: 4_100 });
    assert_eq!(row.occurrences_since(2), Occurrences { count: 3, first_ms: 2_500, last_ms: 4_100 });
    let examples: Vec<&str> = row.examples().map(|example| &*example.text).collect();
    assert_eq!(examples, ["at 300", "at 4100"]);
}

#[test]
fn early_and_late_causes_keep_their_rows_among_unique_messages() {
    let mut table = ErrorTable::default();
    for number in 0..1_000 {
        table.add(failure(0, &format!("early {}", number % 50), 0));
    }

    for number in 0..6_000 {
        table.add(failure(0, &format!("unique {number}"), number));
        if number >= 5_000 && number % 10 == 3 {
            table.add(failure(0, "late", number));
        }
    }

    assert_eq!(table.rows().len(), CAUSES_MAX + 1);
    assert_eq!(table.count_of(&group(0), "early 0"), 20);
    assert_eq!(table.count_of(&group(0), "late"), 100);
}

#[test]
fn the_table_stays_bounded_with_many_steps() {
    let mut table = ErrorTable::default();

    for step in 0..2_000 {
        for number in 0..10 {
            table.add(failure(step, &format!("unique {number}"), 0));
        }
    }

    assert!(table.rows().len() <= FULL_ROWS + CAUSES_WHEN_CROWDED);
}

proptest! {
    #[test]
    fn merging_and_splitting_lose_no_failure(causes in prop::collection::vec(0..200u32, 0..400)) {
        let mut total = ErrorTable::default();

        for chunk in causes.chunks(150) {
            let mut window = ErrorTable::default();
            for cause in chunk {
                window.add(failure(0, &cause.to_string(), 0));
            }
            total.merge(window.split_off_half());
            total.merge(window);
        }

        let counted: u64 = total.rows().iter().map(|row| row.occurrences_since(0).count).sum();
        prop_assert_eq!(counted, causes.len() as u64);
    }
}
