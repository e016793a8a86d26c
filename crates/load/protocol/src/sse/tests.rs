use super::*;
use crate::answer::Answer;
use crate::error_text::cause_of;
use crate::kept::{Keep, KeptResponse};
use crate::trace::Trace;

fn read(limit: &EventLimit, pieces: &[&[u8]]) -> Events {
    let mut events = Events::new(limit);
    pieces.iter().for_each(|piece| events.push_chunk(piece));
    events
}

#[test]
fn events_are_the_same_however_they_are_cut_and_end_their_lines() {
    let text =
        ": hello\n\nevent: price\ndata: 1\ndata: 2\n\ndata\n\nid: 7\n\ndata: [DONE]\n\ndata: x\n\n";
    let until = EventLimit { until: Some("[DONE]".to_owned()), ..EventLimit::default() };
    for text in [text.to_owned(), text.replace('\n', "\r\n"), text.replace('\n', "\r")] {
        for cut in 0..text.len() {
            let (first, second) = text.as_bytes().split_at(cut);
            let all = read(&EventLimit::default(), &[first, second]);
            assert_eq!((all.count, all.is_finished, all.gaps.len()), (4, false, 3), "{cut}");
            let some = read(&until, &[first, second]);
            assert_eq!((some.count, some.is_finished), (3, true), "{cut}");
            assert!(some.check().is_ok());
        }
    }
}

#[test]
fn only_events_with_a_value_count_and_all_can_be_read_as_json() {
    let text = "data: {\"a\":[{\"b\":\"\"}]}\r\n\r\n: hi\n\ndata: {\"a\":\ndata: [{\"b\":1.50}]}\n\ndata: [DONE]\n\ndata: cut";
    let having = |path| {
        read(&EventLimit { having: pointer_of(path), ..EventLimit::default() }, &[text.as_bytes()])
    };

    assert_eq!(having("$.a[0].b").count, 1);
    assert!(having("$.c").check().unwrap_err().message.starts_with("none of 3 events"));
    assert_eq!(as_json(text), "[{\"a\":[{\"b\":\"\"}]},{\"a\":\n[{\"b\":1.50}]},\"[DONE]\"]");
    assert_eq!(["a", "$..a", "$.a[*]", "$[-1]"].map(pointer_of), [const { None }; 4]);
}

#[test]
fn a_graphql_subscription_must_end_with_complete() {
    let next = b"event: next\ndata: {\"data\":{\"price\":1}}\n\n";
    for having in [EventLimit::ANY_RESULT, "/data/price"] {
        let limit = EventLimit { having: Some(having.to_owned()), ..EventLimit::default() };

        let failure = read(&limit, &[next]).check().unwrap_err();

        assert!(failure.message.ends_with("before the event `complete`"));
        assert!(read(&limit, &[next, b"event: complete\n\n"]).check().is_ok());
        assert!(read(&EventLimit { count: Some(1), ..limit }, &[next]).check().is_ok());
    }
    assert!(read(&EventLimit::default(), &[next]).check().is_ok());
}

#[test]
fn a_response_that_ends_early_names_the_missing_event() {
    let limit = EventLimit { count: Some(3), ..EventLimit::default() };
    let events = read(&limit, &[b"data: 1\n\ndata: 2\n\ndata: 3\n"]);
    let failure = events.check().unwrap_err();
    assert_eq!(failure.message, "the response ended after 2 events, before event 3");
    assert!(read(&EventLimit::default(), &[]).check().is_ok());
}

#[test]
fn a_response_that_ends_without_the_until_text_has_no_matching_message() {
    let limit = EventLimit { until: Some("done".to_owned()), ..EventLimit::default() };

    let failure = read(&limit, &[b"data: 1\n\ndata: 2\n\n"]).check().unwrap_err();

    assert_eq!(
        cause_of(Outcome::Reset, &failure.message, &Trace::default()),
        "no matching message before the response ended"
    );
    assert!(failure.message.ends_with("no event contained `done` (2 received)"));
}

#[test]
fn a_timeout_can_tell_other_events_from_silence() {
    let limit = EventLimit { until: Some("done".to_owned()), ..EventLimit::default() };
    for (status, body, reason) in [
        (200, "data: 1\n\n", "no event contained `done` (1 received)"),
        (200, "data: done\n\n", ""),
        (200, "", ""),
        (500, "data: 1\n\n", ""),
    ] {
        let trace = Trace::default();
        trace.status.set(Some(status));
        let mut kept = KeptResponse::default();
        let mut answer = Answer::new(&trace, Keep::Nothing, &mut kept, None);
        answer.kept.events = Some(Rc::new(RefCell::new(read(&limit, &[body.as_bytes()]))));

        answer.take_values();

        assert_eq!(answer.reason, reason, "{status} {body}");
    }
}

#[test]
fn an_empty_until_text_matches_the_first_event() {
    let limit = EventLimit { until: Some(String::new()), ..EventLimit::default() };

    let events = read(&limit, &[b"data: 1\n\ndata: 2\n\n"]);

    assert_eq!((events.count, events.is_finished), (1, true));
}

#[test]
fn until_ignores_the_separator_before_the_data() {
    for until in [":", " "] {
        let limit = EventLimit { until: Some(until.to_owned()), ..EventLimit::default() };

        let events = read(&limit, &[b"data: first\n\ndata: state: done\n\ndata: last\n\n"]);

        assert_eq!((events.count, events.is_finished), (2, true), "{until:?}");
    }
}

#[test]
fn until_matches_decoded_text_even_at_the_end_of_a_long_event() {
    let limit = EventLimit { until: Some("expédié".to_owned()), ..EventLimit::default() };
    for padding in [0, LINE_BYTES_MAX] {
        let event = format!("data: \"{}exp\\u00e9di\\u00e9\"\n\n", "x".repeat(padding));

        assert!(read(&limit, &[event.as_bytes()]).is_finished, "{padding}");
    }
}
