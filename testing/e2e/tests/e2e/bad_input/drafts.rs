//! Tests that are sent to a gate as text: their code runs there, and must not harm it.

use hyperscale_testkit::{Control, World, http};
use serde_json::{Value, json};

fn post(control: &Control, path: &str, draft: &Value) -> (u16, Value) {
    let path = format!("/api/v1/tests/{path}");
    let (status, body) = http(&control.api, "POST", &path, &[], &draft.to_string());
    (status, serde_json::from_str(&body).unwrap())
}

#[track_caller]
fn refusal(control: &Control, text: &str) -> String {
    let (status, problem) =
        post(control, "run", &json!({ "name": "a.js", "text": text, "key": "k" }));
    assert_eq!((status, &problem["type"]), (422, &json!("bad-plan")), "{problem}");
    problem["detail"].as_str().unwrap().to_owned()
}

#[test]
fn endless_init_code_is_refused_without_blocking_the_gate() {
    let world = World::new();
    let control = world.control();

    std::thread::scope(|scope| {
        // Each timer callback is short, so no limit of the script engine stops this.
        let endless = scope
            .spawn(|| refusal(&control, "setInterval(() => {}, 0); await new Promise(() => {})"));
        let (status, checked) =
            post(&control, "check", &json!({ "text": "export default () => {}" }));

        assert_eq!((status, &checked["problems"]), (200, &json!([])), "{checked}");
        assert!(!endless.is_finished(), "the check has waited for the other draft");
        let detail = endless.join().unwrap();
        assert!(detail.contains("takes too long to load"), "{detail}");
    });
}

#[test]
fn code_that_exhausts_memory_or_stack_is_refused_and_the_gate_survives() {
    // On a busy machine, the gate's time limit would end the code before its memory runs out.
    let world = World::quiet();
    let mut control = world.control();
    let values = "const all = []; for (;;) all.push(new Uint8Array(1 << 24))";
    // The script engine does not count the names. They are slow to copy, so an array takes up most of the
    // memory first. Otherwise, the limit on CPU time could end the process.
    let names = "import { SharedArray } from 'k6/data';\n\
                 globalThis.kept = new Uint8Array(232 << 20);\n\
                 const text = 'x'.repeat(1 << 22);\n\
                 for (let i = 0; i < 800; i++) new SharedArray(text + i, () => []);\n\
                 export default () => {}";
    let nested = "[".repeat(500_000);

    for text in [values, names, &nested] {
        let detail = refusal(&control, text);
        assert!(detail.contains("memory"), "{detail}");
    }

    assert!(control.process.is_running());
}

#[test]
fn a_draft_has_neither_the_files_nor_the_variables_of_the_gate() {
    let world = World::new();
    let control = world.control();
    let file = world.write("private.json", "{}");

    for line in ["open('private.json')".to_owned(), format!("require({file:?})")] {
        let detail = refusal(&control, &format!("{line}; export default () => {{}}"));
        assert!(detail.contains("private.json"), "{detail}");
    }
    let detail = refusal(&control, "throw new Error(`<${__ENV.XDG_STATE_HOME}>`)");
    assert!(detail.contains("<undefined>"), "{detail}");
}
