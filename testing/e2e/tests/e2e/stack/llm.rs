//! Language models, against llama.cpp and a server whose delays are known.

use std::collections::BTreeSet;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, free_addresses, get_json, until};
use serde_json::json;

use super::{fails_at_bad_servers, metric, on_one_and_three_workers, port, python, run_once};

fn model(world: &World) -> (Process, String) {
    let server = Process::start(&mut python(world, "language_model.py"));
    let address = format!("127.0.0.1:{}", server.announced("listening on"));
    (server, address)
}

#[needs("python:fastapi", "python:sse_starlette", "python:uvicorn")]
#[test]
fn the_first_token_has_the_delay_of_the_server_and_tokens_are_those_it_counted() {
    let world = World::new();
    let (_server, address) = model(&world);
    let test = format!(
        "target: http://{address}\nworkflows: {{ main: {{ load: {{ vus: 6, iterations: 2 }}, steps: [ {{ llm: {{ url: /v1, model: m, \
         api_key: sk-test, prompt_tokens: 50, extra: {{ delay: 1 }}, goodput: {{ first_token: 900ms }} }} }} ] }} }}\n\
         thresholds: [ llm_first_token.p95 < 900ms ]"
    );

    on_one_and_three_workers(&world, &test, |summary| {
        // The minimum is least affected by a busy machine.
        let first = metric(summary, "llm_first_token", "min").unwrap();
        assert!((1.0..1.05).contains(&first), "{first} s");
        let counts = ["llm_input_tokens", "llm_output_tokens", "llm_chunk_gap", "llm_goodput"];
        assert_eq!(
            counts.map(|name| metric(summary, name, "count")),
            [600.0, 72.0, 24.0, 0.0].map(Some)
        );
        assert_eq!(summary["verdict"], "broken");
    });

    let seen = get_json(&address, "/seen").unwrap();
    let beginnings: BTreeSet<_> =
        seen.as_array().unwrap().iter().map(|it| &it.as_str().unwrap()[..40]).collect();
    assert_eq!(beginnings.len(), 24);
}

#[needs("python:fastapi", "python:sse_starlette", "python:uvicorn")]
#[test]
fn responses_of_a_model_are_read_and_failures_include_its_message() {
    let world = World::new();
    let (_server, address) = model(&world);
    let ask = |path: &str, more: &str| {
        format!(
            "llm: {{ url: 'http://{address}/v1/{path}', prompt: hi, {more} }}, check: 'json(\"$.text\") == \"a b a b a b \"'"
        )
    };
    let steps = [
        ask("completions", "model: m, api_key: sk-test"),
        ask("", "model: m, api_key: sk-test, stream: false"),
        ask("", "model: m, api_key: sk-test, usage: false"),
        ask(
            "",
            "model: m, api_key: sk-test, extra: { ignore_eos: true, max_completion_tokens: 99 }",
        ),
        ask("", "model: m, api_key: sk-wrong"),
        ask("", "model: crashes, api_key: sk-test"),
        format!(
            "post: 'http://{address}/v1/completions', auth: {{ bearer: sk-test }}, json: {{ model: m, prompt: hi, stream: true }}, \
             events: {{ having: '$.choices[0].text', count: 3 }}, check: 'json(\"$[3].choices[0].text\") == \"a b \"'"
        ),
    ];

    let (outcomes, shown) = run_once(&world, &steps.each_ref().map(String::as_str));

    assert_eq!(outcomes, ["ok", "ok", "ok", "protocol", "http_4xx", "reset", "ok"], "{shown}");
    assert!(shown.contains("Incorrect API key") && !shown.contains("sk-wrong"), "{shown}");
    fails_at_bad_servers(&world, "llm: { url: 'http://ADDRESS', model: m, prompt: hi }");
}

#[needs("python:anthropic", "python:openai")]
#[test]
fn each_kind_of_reasoning_is_read_as_the_official_sdks_read_it() {
    const SECONDS_PER_TOKEN: f64 = 0.03;
    let world = World::new();
    let server = Process::start(&mut python(&world, "reasoning_model.py"));
    let address = format!("127.0.0.1:{}", server.announced("listening on"));

    for api in ["messages", "chat", "responses"] {
        for model in
            ["visible", "summarized", "hidden", "visible+tool", "summarized+tool", "hidden+tool"]
        {
            let reading = get_json(&address, &format!("/reading/{api}/{model}")).unwrap();
            let calls = reading["calls"].as_array().unwrap();
            let mut checks = vec![
                format!(r#"json("$.text") == {}"#, reading["text"]),
                format!(r#"json("$.tool_calls").size() == {}"#, calls.len()),
            ];
            for call in calls {
                checks.push(format!(r#"json("$.tool_calls[0].name") == {}"#, call[0]));
                checks.push(format!(
                    r#"json("$.tool_calls[0].arguments.city") == {}"#,
                    call[1]["city"]
                ));
            }
            let llm = json!({ "url": format!("http://{address}"), "api": api, "model": model, "prompt": "hi", "max_tokens": 1000 });
            let steps = [json!({ "llm": llm, "check": checks })];
            let test = json!({ "workflows": { "main": { "load": "once", "steps": steps } } });

            let (ended, summary) = world.run_test(&world.write("test.yaml", test.to_string()), &[]);

            let context = format!("{api}, {model}: {reading}\n{ended}");
            assert_eq!(summary["totals"]["outcomes"]["ok"], 1, "{context}");
            let [input, output, reasoning] =
                ["input", "output", "reasoning"].map(|name| reading[name].as_f64().unwrap());
            let counts = ["llm_input_tokens", "llm_output_tokens"]
                .map(|name| metric(&summary, name, "count"));
            assert_eq!(counts, [Some(input), Some(output)], "{context}");

            let shown = if model.starts_with("visible") { output } else { output - reasoning };
            let seconds = summary["latency_us"]["max"].as_f64().unwrap() / 1e6;
            let speed = metric(&summary, "llm_speed", "max").unwrap();
            assert!((0.9..2.0).contains(&(speed * seconds / shown)), "{context}");
            // A busy machine shifts the arrivals, but hidden tokens would make the time 30 times too short.
            let per_token = metric(&summary, "llm_per_token", "max").unwrap();
            assert!(per_token > SECONDS_PER_TOKEN / 3.0, "{context}");
        }
    }
}

#[test]
fn a_threshold_is_inconclusive_if_the_reported_tokens_cannot_have_been_streamed() {
    let world = World::new();
    let server = MockServer::http(|_| {
        let word = json!({ "choices": [{ "delta": { "content": " word" } }] });
        let usage =
            json!({ "choices": [], "usage": { "prompt_tokens": 1, "completion_tokens": 920 } });
        let words = format!("data: {word}\n\n").repeat(20);
        Response::ok()
            .header("content-type", "text/event-stream")
            .body(format!("{words}data: {usage}\n\ndata: [DONE]\n\n"))
    });
    let test = format!(
        "thresholds: [ llm_per_token.p95 < 50ms ]
workflows:
  main:
    load: {{ vus: 1, iterations: 3 }}
    steps:
      - llm: {{ url: '{}', model: m, prompt: hi }}",
        server.url()
    );

    let (ended, summary) = world.run_test(&world.write("test.yaml", test), &[]);

    ended.expect(115);
    let reason = summary["inconclusive"].as_str().unwrap();
    assert!(reason.contains("3 requests with an unknown value"), "{ended}");
}

#[test]
fn a_report_draws_the_metrics_of_a_model() {
    let world = World::new();
    let target = world.target();
    let example = include_str!("../../../../../examples/llm.yaml");
    let test = example
        .replace("127.0.0.1:8080", &target.address)
        .replace("vus: 50, duration: 1m", "vus: 1, iterations: 3");

    world.run_test(&world.write("test.yaml", test), &["--out", "html=report.html"]);

    let report = std::fs::read_to_string(world.path("report.html")).unwrap();
    for title in ["llm_first_token p95 in ms", "llm_output_tokens per second", "llm_good in %"] {
        assert!(report.contains(&format!("\"{title}\":[")), "{title}");
    }
}

#[test]
fn a_request_goes_out_again_if_its_server_closes_the_connection_after_each_reply() {
    let world = World::new();
    let server = MockServer::http(|request| {
        if request.reuses_connection {
            return Response::close();
        }
        Response::ok().header("content-type", "text/event-stream").body("data: [DONE]\n\n")
    });
    let step = format!("llm: {{ url: '{}', model: m, prompt: hi, usage: false }}", server.url());

    assert_eq!(run_once(&world, &[&step, &step]).0, ["ok", "ok"]);
}

#[needs("curl", "llama-server", "python:gguf")]
#[test]
fn tokens_are_those_that_llama_cpp_has_counted() {
    let world = World::new();
    Process::start(&mut python(&world, "tiny_model.py")).end(WITHIN).expect(0);
    let address = free_addresses(1).remove(0);
    let flags = "-m tiny.gguf --chat-template chatml --metrics --threads 1 --host 127.0.0.1 --port";
    let _server =
        Process::start(world.of("llama-server").args(flags.split(' ')).arg(port(&address)));
    let counted = |name: &str| {
        let mut curl = world.of("curl");
        curl.args(["-sf", "--noproxy", "*", &format!("http://{address}/metrics")]);
        let start = format!("llamacpp:{name}_total ");
        crate::others::printed(curl)?
            .lines()
            .find_map(|line| line.strip_prefix(&start)?.parse::<f64>().ok())
    };
    until("the model is loaded", WITHIN, || counted("prompt_tokens"));
    let test = format!(
        "workflows: {{ main: {{ load: {{ vus: 3, iterations: 2 }}, steps: [ llm: {{ url: 'http://{address}', model: m, \
         prompt_tokens: 10, max_tokens: 8, ignore_eos: true, extra: {{ cache_prompt: false }} }} ] }} }}"
    );
    let mut sums = [0.0; 2];

    on_one_and_three_workers(&world, &test, |summary| {
        sums[0] += metric(summary, "llm_input_tokens", "count").unwrap();
        sums[1] += metric(summary, "llm_output_tokens", "count").unwrap();
        assert_eq!(["prompt_tokens", "tokens_predicted"].map(counted), sums.map(Some));
        assert_eq!(metric(summary, "llm_first_token", "count"), Some(6.0));
    });

    world.write("two.yaml", test.replace("cache_prompt: false", "n: 2"));
    world.run(["validate", "two.yaml"]).refuses(104, &["`n` must be 1"]);
}
