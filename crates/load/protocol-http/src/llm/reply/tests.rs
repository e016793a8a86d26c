use hyperscale_net::clock;

use super::*;
use crate::llm::metrics::METRICS;

const ROLE: &str = r#"{"choices":[{"delta":{"role":"assistant","content":""}}]}"#;
const WORD: &str = r#"{"choices":[{"delta":{"content":" word"}}]}"#;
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

const THINKING: &str = r#"{"type":"content_block_delta","delta":{"type":"thinking_delta","thinking":" some more thought"}}"#;
const SIGNATURE: &str =
    r#"{"type":"content_block_delta","delta":{"type":"signature_delta","signature":"c2ln"}}"#;
const TEXT: &str = r#"{"type":"content_block_delta","delta":{"type":"text_delta","text":" word"}}"#;

/// The samples of an Anthropic reply with a limit of 50 ms for each token, and these token counts.
fn anthropic_samples(chunks: &[&[&str]], output: u32, thinking: Option<u32>) -> String {
    let details = thinking.map(|tokens| json!({ "thinking_tokens": tokens }));
    let usage = json!({ "output_tokens": output, "output_tokens_details": details });
    let end =
        json!({ "type": "message_delta", "delta": { "stop_reason": "end_turn" }, "usage": usage });

    let limits = Limits { per_token: Some(Duration::from_millis(50)), ..Limits::default() };
    samples(&[&chunks.concat()[..], &[&end.to_string()]].concat(), true, limits).unwrap()
}

#[test]
fn hidden_or_summarized_reasoning_does_not_make_a_model_faster() {
    let hidden = anthropic_samples(&[&[SIGNATURE], &[TEXT; 18]], 918, Some(900));
    let summarized =
        anthropic_samples(&[&[THINKING; 20], &[SIGNATURE], &[TEXT; 18]], 118, Some(100));

    assert!(hidden.starts_with("per_token=0.1 speed=9 output_tokens=918 goodput=0 "), "{hidden}");
    assert!(
        summarized.starts_with("per_token=0.1 speed=4.5 output_tokens=118 goodput=0 "),
        "{summarized}"
    );
}

#[test]
fn reasoning_that_is_streamed_token_by_token_is_timed() {
    for thinking in [None, Some(30)] {
        let found = anthropic_samples(&[&[THINKING; 30], &[SIGNATURE]], 30, thinking);

        assert!(found.starts_with("per_token=0.1 speed=9.375 "), "{found}");
    }
}

#[test]
fn tokens_that_cannot_have_been_streamed_leave_the_speed_unknown() {
    let cases = [
        anthropic_samples(&[&[TEXT; 20]], 80, None),
        anthropic_samples(&[&[TEXT; 20]], 920, Some(100)),
        anthropic_samples(&[&[THINKING; 9], &[SIGNATURE], &[TEXT; 20]], 60, None),
    ];

    for found in cases {
        assert!(found.starts_with("per_token=NaN speed=NaN "), "{found}");
        assert!(found.contains("goodput=NaN good=NaN"), "{found}");
    }
}

#[test]
fn hidden_reasoning_within_an_answer_leaves_its_time_per_token_unknown() {
    let found = anthropic_samples(&[&[TEXT; 10], &[SIGNATURE], &[TEXT; 8]], 918, Some(900));

    assert!(found.starts_with("per_token=NaN speed=9 "), "{found}");
}

#[test]
fn hidden_reasoning_does_not_excuse_a_slow_tool_call() {
    let limits = Limits { per_token: Some(Duration::from_millis(20)), ..Limits::default() };

    let found = samples(&[CALL, CALL, CALL, STOP, &usage(905, 900)], true, limits).unwrap();

    assert!(found.contains("good=NaN"), "{found}");
}

#[test]
fn special_tokens_without_text_are_timed_by_their_empty_chunks() {
    const EMPTY: &str = r#"{"choices":[{"delta":{"content":""}}]}"#;
    let end = usage(101, 0);

    let chunks = [&[WORD; 20][..], &[EMPTY; 80], &[STOP, &end]].concat();
    let found = samples(&chunks, true, Limits::default()).unwrap();

    assert!(found.starts_with("per_token=0.10"), "{found}");
}

#[test]
fn each_vendors_count_of_unseen_tokens_is_read() {
    let cases = [
        (json!({ "completion_tokens": 105, "reasoning_tokens": 100 }), 105),
        (
            json!({ "output_tokens": 105, "output_tokens_details": { "reasoning_tokens": 100 } }),
            105,
        ),
        (
            json!({ "completion_tokens": 105, "completion_tokens_details": { "rejected_prediction_tokens": 100 } }),
            105,
        ),
        (
            json!({ "prompt_tokens": 7, "completion_tokens": 5, "total_tokens": 112, "completion_tokens_details": { "reasoning_tokens": 100 } }),
            105,
        ),
        (json!({ "prompt_tokens": 7, "completion_tokens": 5, "total_tokens": 112 }), 5),
    ];

    for (usage, output_tokens) in cases {
        let end = json!({ "usage": usage }).to_string();
        let found =
            samples(&[WORD, WORD, WORD, WORD, WORD, &end, "[DONE]"], true, Limits::default())
                .unwrap();

        assert!(found.starts_with("per_token=0.1 "), "{usage}: {found}");
        assert!(found.contains(&format!("output_tokens={output_tokens} ")), "{usage}: {found}");
    }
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
