//! Parsers that a script calls: `JSON.parse` (json.c) and Papa Parse.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_script::{
    Ask, Bundle, Host, HostError, InstanceInfo, Kind, Level, Limits, Module, ModuleKind, Next,
    Program, Reply, ScenarioInfo, Tags, Vu, VuPosition,
};
use serde_json::{Value, json};

use crate::text::DOCUMENT;
use crate::{Target, texts};

pub(crate) const JSON: Target = Target {
    name: "script-json",
    run: |input| call("json", &String::from_utf8_lossy(input).into()),
    seeds: || {
        texts(&[DOCUMENT, r#"[{"a":1,"__proto__":2},{"a":-0,"__proto__":1e400},2147483648]"#])
    },
};

/// The first byte selects the dialect.
pub(crate) const CSV: Target = Target {
    name: "script-csv",
    run: |input| {
        let Some((first, text)) = input.split_first() else { return false };
        let settings = match first % 3 {
            0 => json!({}),
            1 => {
                json!({ "delimiter": "::", "quoteChar": "'", "escapeChar": "\\", "comments": "#" })
            }
            _ => {
                json!({ "delimiter": "é", "newline": "\r\n", "header": true, "dynamicTyping": true })
            }
        };
        call("csv", &json!([settings, String::from_utf8_lossy(text)]))
    },
    seeds: || texts(&["0a,b\n\"c\"\"\n\",d", "1#a\n'b\\''::c\n", "2aéb\r\n1é\"true\""]),
};

thread_local! {
    static VU: RefCell<(Vu, Program)> = RefCell::new(load());
}

fn load() -> (Vu, Program) {
    let code = include_str!("script.js");
    let code = format!("((open, require) => (function (exports, module) {{ {code} }}))");
    let module = Module {
        kind: ModuleKind::Cjs,
        code,
        imports: Default::default(),
        places: Vec::new(),
        required_exports: Vec::new(),
    };
    let modules = [("main.js".to_owned(), module)].into();
    let bundle = Bundle { entry: "main.js".to_owned(), modules, ..Bundle::default() };
    // libFuzzer limits the time.
    let limits = Limits { stretch: Duration::from_secs(3_600), ..Limits::default() };
    let program = Program::new(&Rc::new(bundle), limits, Arc::default()).unwrap();
    let mut vu = program.vu(Rc::new(NoHost)).unwrap();
    vu.load("{}".into()).unwrap();
    finish(&mut vu);
    (vu, program)
}

fn call(function: &str, argument: &Value) -> bool {
    VU.with_borrow_mut(|(vu, _)| {
        vu.call(function, Some(argument.to_string().into()), true).unwrap();
        finish(vu).as_deref() == Some("true")
    })
}

fn finish(vu: &mut Vu) -> Option<String> {
    loop {
        match vu.step(Reply::Done) {
            Next::Finished(result) => return result.unwrap(),
            Next::Asks(ask) => assert!(matches!(ask, Ask::Yield), "the script waits for something"),
        }
    }
}

struct NoHost;

impl Host for NoHost {
    fn position(&self) -> VuPosition {
        VuPosition {
            vu: 1,
            iteration: 0,
            iteration_in_test: 0,
            vu_in_all_segments: 1,
            iteration_in_all_segments: 0,
        }
    }

    fn scenario(&self) -> ScenarioInfo {
        ScenarioInfo::default()
    }

    fn instance(&self) -> InstanceInfo {
        InstanceInfo::default()
    }

    fn metric(&self, name: &str, _: Kind, _: bool) -> Result<usize, HostError> {
        Err(format!("no metric {name}").into())
    }

    fn record(&self, _: usize, _: f64, _: &Tags<'_>) {}

    fn check(&self, _: &str, _: bool, _: &Tags<'_>) {}

    fn group_ended(&self, _: f64, _: &Tags<'_>) {}

    fn log(&self, _: Level, _: &str) {}

    fn open(&self, _: &str, path: &str) -> Result<Vec<u8>, HostError> {
        Err(format!("no file {path}").into())
    }

    fn secret(&self, _: &str) -> Option<String> {
        None
    }

    fn options(&self) -> String {
        "{}".to_owned()
    }

    fn abort(&self, why: &str) {
        panic!("{why}");
    }

    fn fail(&self, why: &str) {
        panic!("{why}");
    }
}
