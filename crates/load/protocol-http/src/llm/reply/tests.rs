use hyperscale_net::clock;

use super::*;
use crate::llm::metrics::METRICS;

const ROLE: &str = r#"{"choices":[{"delta":{"role":"assistant","content":""}}]}"#;
const WORD: &str = r#"{"choices":[{"delta":{"content":"a"}}]}"#;
const USAGE: &str = r#"{"choices":[],"usage":{"prompt_tokens":7,"completion_tokens":5}}"#;

const STOP: &str = r#"{"choices":[{"delta":{},"finish_reason":"stop"}]}"#;
const CALL: &str = r#"{"choices":[{"delta":{"tool_calls":[{"index":0,"function":{"name":"f","arguments":"1"}}]}}]}"#;

fn usage(tokens: u32, reasoning: u32) -> String {
    let details = json!({ "reasoning_tokens": reasoning });
    json!({ "usage": { "prompt_tokens": 7, "completion_tokens": tokens, "completion_tokens_details": details } }).to_string()
}

#[test]
fn the_time_per_token_has_only_tokens_that_were_timed() {
    let of = |chunks: &[&str], tokens, reasoning| {
        samples(&[chunks, &[&usage(tokens, reasoning), "[DONE]"]].concat(), true, Limits::default())
            .unwrap()
    };
    assert!(of(&[WORD, WORD, WORD], 203, 200).starts_with("per_token=0.1 "));
    assert!(of(&[WORD; 50], 100, 0).starts_with("per_token=0.05 "));
    // Nothing says how many of five tokens the first of two chunks had.
    assert!(!of(&[WORD, WORD], 5, 0).contains("per_token"));
    let call = of(&[ROLE, CALL, CALL, STOP], 29, 0);
    assert!(!call.contains("_token=") && call.contains("first_tool_call=0.2"), "{call}");
}

#[test]
fn an_unfinished_reply_is_late_beyond_any_limit() {
    let (start, ms) = (clock::now(), Duration::from_millis);
    let limits = Limits {
        first_token: Some(ms(300)),
        per_token: Some(ms(10)),
        tokens_max: Some(50),
        ..Limits::default()
    };
    let mut reply = Reply::new(start, false);
    assert_eq!([200, 400].map(|at| reply.is_late(start + ms(at), limits)), [false, true]);
    reply.on_event(WORD.as_bytes(), start + ms(100));
    assert_eq!([500, 700].map(|at| reply.is_late(start + ms(at), limits)), [false, true]);
}

/// Chunks come every 100 ms.
fn samples(chunks: &[&str], needs_usage: bool, limits: Limits) -> Result<String, Failure> {
    let start = clock::now();
    let (mut reply, mut at) = (Reply::new(start, false), start);
    for chunk in chunks {
        at += Duration::from_millis(100);
        reply.on_event(chunk.as_bytes(), at);
    }
    let values = reply.finish(at, needs_usage, limits)?;
    Ok(values
        .iter()
        .map(|(metric, value)| format!("{}={value} ", &METRICS[*metric].name[4..]))
        .collect())
}

#[test]
fn metrics_follow_their_formulas() {
    let chunks = [ROLE, WORD, WORD, STOP, &usage(3, 0), "[DONE]"];
    let strict = Limits { first_token: Some(Duration::from_millis(150)), ..Limits::default() };

    assert_eq!(
        samples(&chunks, true, Limits::default()).unwrap(),
        "per_token=0.1 speed=5 input_tokens=7 output_tokens=3 goodput=1 good=1 first_token=0.2 chunk_gap=0.1 "
    );
    assert!(samples(&chunks, true, strict).unwrap().contains("goodput=0 good=0"));
    assert!(
        samples(&[WORD, WORD, "[DONE]"], false, strict)
            .unwrap()
            .contains(" output_tokens=2 goodput=1")
    );
}

#[test]
fn an_empty_reply_is_not_good_and_one_below_its_exact_length_fails() {
    assert!(samples(&[ROLE, "[DONE]"], false, Limits::default()).unwrap().contains("good=0"));
    assert!(
        samples(&[ROLE, STOP, &usage(1, 0)], true, Limits::default()).unwrap().contains("good=0")
    );
    let exact = Limits { tokens_min: 6, ..Limits::default() };
    assert!(samples(&[WORD, USAGE, "[DONE]"], true, exact).unwrap_err().message.contains("5 of 6"));
}

#[test]
fn a_reply_that_a_filter_has_cut_is_not_good() {
    for (reason, good) in [("length", "good=1"), ("content_filter", "good=0")] {
        let chunks = [WORD, &STOP.replace("stop", reason), USAGE];
        assert!(samples(&chunks, true, Limits::default()).unwrap().contains(good), "{reason}");
    }
}

#[test]
fn input_tokens_of_the_cache_are_added_to_the_last_count() {
    let chunks = [
        r#"{"type":"message_start","message":{"usage":{"input_tokens":10,"cache_read_input_tokens":120}}}"#,
        r#"{"type":"message_delta","delta":{"stop_reason":"end_turn"},"usage":{"input_tokens":50,"output_tokens":1}}"#,
    ];
    assert!(samples(&chunks, true, Limits::default()).unwrap().contains("input_tokens=170 "));
}

#[test]
fn a_reply_that_is_not_whole_fails() {
    for (chunks, words) in [
        (&[ROLE, WORD][..], "ended after 1 chunks"),
        (&[WORD, r#"{"error":{"message":"out of memory"}}"#, "[DONE]"], "out of memory"),
        (&[WORD, "[DONE]"], "no token counts"),
        (&["hello", USAGE, "[DONE]"], "it sent `hello`"),
    ] {
        assert!(
            samples(chunks, true, Limits::default()).unwrap_err().message.contains(words),
            "{words}"
        );
    }
}
