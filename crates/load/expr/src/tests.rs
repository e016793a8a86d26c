mod bodies;
mod generate;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{SplitMix, WorkflowIndex};
use proptest::prelude::*;

use super::*;
use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::expr::{EXPR_DEPTH_MAX, Expr};
use hyperscale_plan::{CaptureFrom, CaptureIndex, DataIndex, LocalIndex};

/// A property test with the same cases in each run; `PROPTEST_CASES` asks for more.
pub(crate) fn seeded(cases: u32) -> ProptestConfig {
    let cases = std::env::var("PROPTEST_CASES").map_or(cases, |cases| cases.parse().unwrap());
    let rng_seed = proptest::test_runner::RngSeed::Fixed(31);
    ProptestConfig { cases, rng_seed, failure_persistence: None, ..ProptestConfig::default() }
}

pub(crate) struct Page {
    content_type: String,
    text: String,
    index: Result<JsonIndex, JsonError>,
    trees: Trees,
    pub(crate) unread: Cell<Option<Unreadable>>,
}

impl Page {
    pub(crate) fn of(content_type: &str, text: &str) -> Self {
        let (index, trees, unread) = (JsonIndex::of(text), Trees::default(), Cell::new(None));
        Self { content_type: content_type.to_owned(), text: text.to_owned(), index, trees, unread }
    }

    fn new() -> Self {
        let text = r#"{ "id": 7, "name": "Ann", "items": [ { "p": 1 }, { "p": 2 } ] }"#;
        Self::of("application/json", text)
    }
}

impl ResponseFields for Page {
    fn url(&self) -> &str {
        "http://shop.example/orders/7?new=1"
    }

    fn status(&self) -> u16 {
        200
    }
    fn latency(&self) -> Duration {
        Duration::from_millis(120)
    }
    fn first_byte(&self) -> Duration {
        Duration::from_millis(80)
    }
    fn size(&self) -> u64 {
        2_048
    }
    fn body(&self) -> Result<&[u8], BodyError> {
        Ok(self.text.as_bytes())
    }
    fn text(&self) -> Result<&str, BodyError> {
        Ok(&self.text)
    }
    fn record_unreadable(&self, cause: Unreadable, _: &str) {
        self.unread.set(Some(cause));
    }
    fn json(&self) -> Result<Json<'_>, BodyError> {
        Ok(self
            .index
            .as_ref()
            .map_err(|error| BodyError::InvalidJson(Box::new(*error)))?
            .root(&self.text))
    }
    fn trees(&self) -> &Trees {
        &self.trees
    }
    fn headers<'a>(&'a self, name: &str, each: &mut dyn FnMut(Cow<'a, str>)) {
        if name.eq_ignore_ascii_case("content-type") {
            each(self.content_type.as_str().into());
        }
    }
    fn cookie(&self, name: &str) -> Option<Cow<'_, str>> {
        (name == "sid").then(|| "abc".into())
    }
}

struct World {
    random: SplitMix,
    page: Option<Page>,
}

impl Scope for World {
    fn variable(&self, var: &Var) -> Result<Value, EvalError> {
        Ok(match var {
            Var::VuId => Value::Int(3),
            Var::VuIteration => Value::Int(0),
            Var::RunId => Value::text("job_1"),
            Var::Datacenter => Value::text("eu"),
            Var::Now => Value::Int(951_782_400_123),
            Var::Secret(0) => Value::text("s3cret"),
            Var::Row(DataIndex(0)) => parse_json(r#"{ "name": "Ann" }"#).unwrap(),
            Var::Local(LocalIndex(0)) => Value::Int(41),
            Var::Published(WorkflowIndex(0), _) => Value::text("T"),
            other => return Err(EvalError(format!("{other:?} is not there"))),
        })
    }
    fn response(&self) -> Option<&dyn ResponseFields> {
        self.page.as_ref().map(|page| page as &dyn ResponseFields)
    }
    fn random(&mut self) -> &mut SplitMix {
        &mut self.random
    }
}

/// Provides a scope with all names that the tests use.
fn with_names<R>(response: bool, look: impl FnOnce(&Names<'_>) -> R) -> R {
    let vars: BTreeMap<String, Value> = [
        ("base".to_owned(), Value::Int(10)),
        ("list".to_owned(), Value::List(vec![1.into()].into())),
    ]
    .into();
    let env: BTreeMap<String, String> = [("HOST".to_owned(), "h".to_owned())].into();
    let runtime = WorkflowNames {
        secrets: vec!["KEY".to_owned()],
        data: vec![SourceNames {
            is_batch: false,
            name: "users".to_owned(),
            fields: Some(vec!["name".to_owned()]),
            ty: Ty::Text,
        }],
        locals: vec!["count".to_owned()],
        params: BTreeMap::new(),
        times: Default::default(),
        published: [("login".to_owned(), (WorkflowIndex(0), vec!["token".to_owned()]))].into(),
        shared: BTreeMap::new(),
        unawaited_workflows: vec!["other".to_owned()],
        workflow_by_variable: [("cart".to_owned(), "shop".to_owned())].into(),
    };
    let budget = Budget::default();
    look(&Names {
        vars: &vars,
        env: &env,
        runtime: Some(&runtime),
        declared: &Default::default(),
        response,
        budget: &budget,
    })
}

fn world(has_response: bool) -> World {
    World { random: SplitMix::new(1), page: has_response.then(Page::new) }
}

#[track_caller]
fn value(text: &str) -> Value {
    let expr = match with_names(true, |names| compile_expr(text, names)) {
        Ok(typed) => typed.expr,
        Err(error) => panic!("`{text}` was refused: {error:?}"),
    };
    assert!(
        expr.is_shallow(EXPR_DEPTH_MAX),
        "`{text}` compiled to what would be refused: {expr:?}"
    );
    expr.eval(&mut world(true)).unwrap_or_else(|error| panic!("`{text}`: {error}"))
}

#[track_caller]
fn refusal(text: &str) -> String {
    match with_names(false, |names| compile_expr(text, names)) {
        Ok(typed) => panic!("`{text}` was taken: {typed:?}"),
        Err(error) => {
            assert!(error.at.end <= text.len().max(1), "{error:?} points beyond `{text}`");
            crate::Note::joined(&error.message, &error.notes)
        }
    }
}

#[track_caller]
fn rendered(text: &str) -> String {
    let template = with_names(false, |names| compile_template(text, names)).unwrap();
    let mut out = String::new();
    template.render(&mut world(false), &mut out).unwrap();
    out
}

#[test]
fn operators_bind_as_in_cel() {
    let rows: &[(&str, Value)] = &[
        ("1 + 2 * 3", 7.into()),
        ("(1 + 2) * 3", 9.into()),
        ("-2 + 5 % 3", 0.into()),
        ("10 - 3 - 2", 5.into()),
        ("7 / 2", 3.into()),
        ("7 / 2.0", 3.5.into()),
        ("true || false && false", true.into()),
        ("1 < 2 == true", true.into()),
        ("!true || true", true.into()),
        ("false ? 1 : true ? 2 : 3", 2.into()),
        ("\"a\" + 'b' + \"\\u00e9\"", "abé".into()),
        ("3 in [1, 2, 3]", true.into()),
        ("\"k\" in { k: 1 }", true.into()),
        ("5 in 1..4", false.into()),
        ("[10, 20][1]", 20.into()),
        ("{ \"a\": { b: 5 } }.a[\"b\"]", 5.into()),
        ("1 == 1.0", true.into()),
        ("1s + 500ms == 1500ms", true.into()),
        ("1KiB > 1000B", true.into()),
        ("vars.base * 2", 20.into()),
    ];
    for (text, wanted) in rows {
        assert_eq!(value(text), *wanted, "{text}");
    }
}

#[test]
fn every_json_function_records_an_exceeded_search_limit() {
    let body = serde_json::json!({ "rows": vec!["x".repeat(1_000); 3_000] }).to_string();
    for text in [
        "json('$[?@.id == 2]')",
        "json_has('$[?@.id == 2]', 1)",
        "json_matches('$[?@.id == 2]', 'x')",
    ] {
        let expr = with_names(true, |names| compile_expr(text, names)).unwrap().expr;
        let mut scope = World { page: Some(Page::of("application/json", &body)), ..world(false) };

        let result = expr.eval(&mut scope);

        assert!(result.is_err(), "{text}");
        assert_eq!(scope.page.unwrap().unread.get(), Some(Unreadable::TooLarge), "{text}");
    }
}

#[test]
fn names_find_their_values() {
    let rows: &[(&str, Value)] = &[
        ("vu.id", 3.into()),
        ("run.id", "job_1".into()),
        ("env.HOST + datacenter", "heu".into()),
        ("users.name.upper()", "ANN".into()),
        ("count + 1", 42.into()),
        ("login.token", "T".into()),
        ("secrets.KEY", "s3cret".into()),
    ];
    for (text, wanted) in rows {
        assert_eq!(value(text), *wanted, "{text}");
    }
}

#[test]
fn checks_read_the_response() {
    let rows = [
        "status == 200",
        "status in 200..299",
        "status in [200, 204]",
        "latency < 500ms && first_byte < latency",
        "size > 1KiB",
        "header(\"Content-Type\").startsWith(\"application/json\")",
        "header(\"x-none\") == null",
        "!header(\"x-none\").contains(\"a\")",
        "body.contains(\"Ann\")",
        "body.matches(\"\\\"id\\\": [0-9]+\")",
        "json(\"$.items\").size() == 2",
        "json(\"$.items[*].p\") == [1, 2]",
        "json(\"$.none\") == null",
        "json(\"$.id\") == 7",
        "size(body) == 63",
    ];
    for text in rows {
        let condition = with_names(true, |names| compile_condition(text, names))
            .unwrap_or_else(|error| panic!("{text}: {error:?}"));
        assert_eq!(condition.is_true(&mut world(true)), Ok(true), "{text}");
    }
}

#[test]
fn functions_give_what_the_reference_says() {
    let rows = [
        ("base64(\"user:pass\")", "dXNlcjpwYXNz"),
        (
            "hash(\"sha256\", \"abc\")",
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
        ),
        // RFC 4231, test case 2.
        (
            "hmac(\"sha256\", \"Jefe\", \"what do ya want for nothing?\")",
            "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843",
        ),
        ("url_encode(\"a b/ä\")", "a%20b%2F%C3%A4"),
        ("json_encode({ b: [1, null], a: \"q\\\"\" })", r#"{"a":"q\"","b":[1,null]}"#),
        ("time_format(now, \"%FT%T.%LZ\")", "2000-02-29T00:00:00.123Z"),
        ("string(int(\"12\") + 1)", "13"),
        ("string(double(\"1.5\"))", "1.5"),
    ];
    for (text, wanted) in rows {
        assert_eq!(value(text), Value::text(wanted), "{text}");
    }
}

#[test]
fn random_functions_follow_the_seed_and_keep_their_bounds() {
    let text = "[uuid(), random_string(8), random_int(-2, 2), pick([\"a\", \"b\"])]";
    let expr = with_names(false, |names| compile_expr(text, names)).unwrap().expr;
    let run = || {
        let mut world = world(false);
        (0..50).map(|_| expr.eval(&mut world).unwrap()).collect::<Vec<_>>()
    };

    let values = run();

    assert_eq!(values, run(), "the same seed gave other values");
    assert_ne!(values[0], values[1]);
    for value in values {
        let Value::List(parts) = value else { panic!("no list") };
        let [Value::Text(uuid), Value::Text(text), Value::Int(number), Value::Text(pick)] =
            parts.as_slice()
        else {
            panic!("{parts:?}")
        };
        assert!(
            uuid.len() == 36
                && uuid.as_bytes()[14] == b'4'
                && b"89ab".contains(&uuid.as_bytes()[19])
        );
        assert_eq!(text.len(), 8);
        assert!((-2..=2).contains(number) && ["a", "b"].contains(&&**pick));
    }
    assert_eq!(value("random_int(5, 5)"), 5.into());
}

#[test]
fn templates_mix_text_and_placeholders() {
    assert_eq!(rendered("/u/${users.name}?n=${count + 1}"), "/u/Ann?n=42");
    assert_eq!(rendered("$5 $${x} ${\"}\" + '{'} ${ {a: 1}.a }$"), "$5 ${x} }{ 1$");
    assert_eq!(rendered("plain"), "plain");
    assert_eq!(rendered(""), "");
}

#[test]
fn constants_are_folded_and_placeholders_keep_their_type() {
    let template = with_names(false, |names| compile_template("a${1 + 1}b${vars.base}", names));
    assert_eq!(template.unwrap().as_literal(), Some("a2b10"));

    let whole =
        with_names(false, |names| compile_single_placeholder("${vars.list}", names)).unwrap();
    assert!(matches!(whole, Some(Typed { ty: Ty::List, .. })));
    assert!(
        with_names(false, |names| compile_single_placeholder("${1} ", names)).unwrap().is_none()
    );
}

#[test]
fn errors_name_the_problem_and_the_fix() {
    let rows = [
        ("user.name", "unknown name `user`; did you mean `users`?"),
        ("users.nmae", "`users` has no field `nmae`; did you mean `name`?"),
        ("vars.bse", "did you mean `base`"),
        ("env.PATH", "declare environment variables under `env`"),
        ("other.token", "add `after: [ other ]`"),
        ("login.tokn", "did you mean `token`"),
        ("vu", "`vu` is not a value"),
        ("vu.idd", "did you mean `id`"),
        ("status == 200", "is available only in `check`"),
        ("header(\"a\")", "is available only in `check`"),
        ("users.name == \"${users.name}\"", "write `users.name` without quotes"),
        ("users.name == \"a ${users.name}\"", "join strings with `+`"),
        ("count = 1", "compare with `==`"),
        ("count & 1", "write `&&`"),
        ("true and false", "write `&&`"),
        ("randm_int(1, 2)", "did you mean `random_int`"),
        ("random_int(1)", "takes 2 arguments, not 1"),
        ("random_int(3, 1)", "3 is more than 1"),
        ("random_int(\"a\", 1)", "expected an integer, found a string"),
        ("upper(users.name)", "write it as `users.name.upper()`"),
        ("hash(\"md4\", \"a\")", "unknown hash algorithm `md4`"),
        ("time_format(now, \"%Q\")", "unknown format directive `%Q`"),
        ("\"a\" + 1", "convert values to strings with `string(x)`"),
        ("1 < \"a\"", "cannot be compared with"),
        ("users.name == 5", "cannot be compared with"),
        ("1 / 0", "division by zero"),
        ("9223372036854775807 + 1", "too large"),
        ("[1][5]", "there is no element"),
        ("\"abc", "is not closed"),
        ("\"\\q\"", "unknown escape"),
        ("1x", "units:"),
        ("(1", "expected `)`, found the end"),
        ("1 +", "expected a value, found the end"),
        ("", "an expression is missing"),
        ("1 2", "unexpected"),
        ("${count}", "this is already an expression"),
        ("\"a\".matches(\"(\")", "invalid regular expression"),
        ("!count.size()", "expected true or false"),
        ("base", "write `vars.base`"),
        ("KEY", "write `secrets.KEY`"),
        ("name", "write `users.name`"),
        (
            "cart",
            "add `publish: [ cart ]` there and `after: [ shop ]` here, then write `shop.cart`",
        ),
        ("data.users.name", "as in `users.…`"),
        ("users[0].name", "write fields without an index, as in `users.name`"),
        ("uuid", "write `uuid()`"),
        ("now()", "write `now`, without parentheses"),
        ("__VU", "write `vu.id`"),
        ("count == None", "write `null`"),
        ("vars.list.length", "write `.size()`"),
        ("users.name contains \"a\"", "write it as `body.contains("),
    ];
    for (text, wanted) in rows {
        let found = refusal(text);
        assert!(found.contains(wanted), "`{text}`: {found}");
    }
}

#[test]
fn syntax_of_other_tools_gets_a_hint() {
    let rows = [
        ("body contains \"x\"", "write it as `body.contains("),
        ("headers[\"x\"] == \"1\"", "write `header("),
        ("header.etag == \"1\"", "write `header("),
        ("duration < 500ms", "write `latency`"),
        ("status == 2xx", "write `status in 200..299`"),
        ("json(\"$.a\") == True", "write `true`"),
        ("json($.a) == 1", "put a JSONPath in quotes"),
        ("json($[0]) == 1", "put a JSONPath in quotes"),
        ("json(\"$.items\").length > 0", "write `.size()`"),
        ("body.length > 0", "write `.size()`"),
        ("response.status == 200", "write `status`"),
    ];
    for (text, wanted) in rows {
        let error = with_names(true, |names| compile_condition(text, names)).unwrap_err();
        let found = crate::Note::joined(&error.message, &error.notes);
        assert!(found.contains(wanted), "`{text}`: {found}");
    }
}

#[test]
fn durations_and_sizes_need_units() {
    let refused = |text: &str| {
        let error = with_names(true, |names| compile_condition(text, names)).unwrap_err();
        crate::Note::joined(&error.message, &error.notes)
    };

    assert!(refused("latency < 500").contains("write `500ms` or `2s`"));
    assert!(refused("size > 10").contains("needs a unit"));
    assert!(refused("status").contains("a condition must be true or false"));
    assert!(refused("json(\"items\")").contains("a JSONPath starts with `$`"));
    assert!(refused("latency < 1KiB").contains("cannot be compared with"));
}

#[test]
fn hostile_expressions_are_refused() {
    for text in ["(".repeat(10_000), "!".repeat(10_000), "1+".repeat(5_000), "[".repeat(10_000)] {
        refusal(&text);
    }
    assert!(refusal(&format!("{}1", "1+".repeat(40))).contains("nested up to"));
    assert!(refusal(&" ".repeat(20_000)).contains("up to"));
    let path = format!("${}", "[?(@.a".repeat(40));
    let error = with_names(true, |names| compile_expr(&format!("json('{path}')"), names));
    assert!(error.unwrap_err().message.contains("too deeply"));
}

#[test]
fn constants_have_a_budget() {
    let vars: BTreeMap<String, Value> =
        [("big".to_owned(), Value::text(&"x".repeat(1 << 20)))].into();
    let env = BTreeMap::new();
    let budget = Budget::default();
    let names = Names {
        vars: &vars,
        env: &env,
        runtime: None,
        declared: &Default::default(),
        response: false,
        budget: &budget,
    };

    let error = compile_template(&"${vars.big}".repeat(100), &names).unwrap_err();

    assert!(error.message.contains("8 MiB"), "{error:?}");
}

#[test]
fn values_that_grow_without_end_are_stopped() {
    let double = Expr::List(vec![Expr::Var(Var::Local(LocalIndex(0))); 2]);
    struct Growing(Value, SplitMix);
    impl Scope for Growing {
        fn variable(&self, _: &Var) -> Result<Value, EvalError> {
            Ok(self.0.clone())
        }
        fn random(&mut self) -> &mut SplitMix {
            &mut self.1
        }
    }
    let mut scope = Growing(Value::Int(1), SplitMix::new(0));

    let error = (0..1_000).find_map(|_| match double.eval(&mut scope) {
        Ok(value) => {
            scope.0 = value;
            None
        }
        Err(error) => Some(error),
    });

    assert!(error.unwrap().0.contains("too large"));
}

#[test]
fn a_condition_that_is_no_truth_value_is_an_error() {
    let expr = with_names(false, |names| compile_condition("count", names)).unwrap();

    let error = expr.is_true(&mut world(false)).unwrap_err();

    assert_eq!(error.0, "a condition must be true or false, not a number");
}

#[test]
fn captures_take_what_they_name() {
    let take = |from: &CaptureFrom, index| {
        CompiledCapture::new(from).unwrap().extract(&Page::new(), index, &mut SplitMix::new(4))
    };
    let prices = CaptureFrom::Json("$.items[*].p".to_owned());

    assert_eq!(take(&prices, CaptureIndex::First), Some(1.into()));
    assert_eq!(take(&prices, CaptureIndex::All), Some(value("[1, 2]")));
    assert!(matches!(take(&prices, CaptureIndex::Random), Some(Value::Int(1 | 2))));
    assert_eq!(take(&CaptureFrom::Json("$.none".to_owned()), CaptureIndex::All), None);
    let regex = CaptureFrom::Regex("\"name\": \"(\\w+)\"".to_owned());
    assert_eq!(take(&regex, CaptureIndex::First), Some("Ann".into()));
    let subtype = CaptureFrom::HeaderRegex("Content-Type".to_owned(), "/(.+)".to_owned());
    assert_eq!(take(&subtype, CaptureIndex::First), Some("json".into()));
    let regex = CaptureFrom::Regex("A\\w+".to_owned());
    assert_eq!(take(&regex, CaptureIndex::First), Some("Ann".into()));
    assert_eq!(
        take(&CaptureFrom::Header("Content-Type".to_owned()), CaptureIndex::First),
        Some("application/json".into())
    );
    assert_eq!(
        take(&CaptureFrom::Cookie("sid".to_owned()), CaptureIndex::First),
        Some("abc".into())
    );
    assert_eq!(take(&CaptureFrom::Cookie("id".to_owned()), CaptureIndex::First), None);
    assert!(take(&CaptureFrom::Body, CaptureIndex::First).is_some());
    assert!(CompiledCapture::new(&CaptureFrom::Regex("(".to_owned())).is_err());
}

proptest! {
    #[test]
    fn no_text_makes_the_compiler_panic(text in ".{0,60}") {
        with_names(true, |names| {
            let _compiled = compile_expr(&text, names).is_ok();
            let _compiled = compile_template(&text, names).is_ok();
            let _compiled = compile_template(&format!("${{{text}"), names).is_ok();
        });
    }

    #[test]
    fn no_words_make_the_compiler_or_the_evaluation_panic(
        words in proptest::collection::vec(
            prop::sample::select(vec![
                "1", "2.5", "\"a\"", "true", "null", "count", "users", ".name", "vars.list", "+", "-",
                "*", "/", "%", "==", "<", "&&", "||", "!", "in", "..", "(", ")", "[", "]", "{", "}",
                ",", ":", "?", "status", "body", "1s", "1KiB", ".size()", "json(\"$..p\")", "int(",
                "random_string(", "pick(", "hash(\"sha256\",", "9223372036854775807", "0",
            ]),
            0..14,
        ),
    ) {
        let text = words.join(" ");
        if let Ok(typed) = with_names(true, |names| compile_expr(&text, names)) {
            let mut world = world(true);
            if let Ok(value) = typed.expr.eval(&mut world) {
                let json = serde_json::to_string(&value).unwrap();
                prop_assert_eq!(serde_json::from_str::<Value>(&json).unwrap(), value);
            }
        }
    }
}

#[test]
fn a_path_that_could_find_much_more_than_the_text_holds_is_refused() {
    let good = [
        "$.a.b[0]",
        "$..price",
        "$.items[?@.price < $.limit].id",
        "$['a','b'][0,1,2]",
        "$[?@.a != 1 && !@.b]",
        "$[?match(@.a, 'x..*')]",
    ];
    let bad = [
        "$..*..*..*",
        "$..c[?@..a == 1]..b",
        "$[0,0][0,0][0,0][0,0][0,0][0,0][0,0]",
        "$[?!@.a,0,0][0,0,0][0,0,0][0,0,0]",
        "$[?count($[*]) > 1]",
        "$[?$..a]",
    ];
    for path in good {
        assert_eq!(
            PatternKind::Json.check(path).map_err(|error| error.to_string()),
            Ok(()),
            "{path}"
        );
    }
    for path in bad {
        assert!(PatternKind::Json.check(path).is_err(), "{path}");
    }
}

#[test]
fn what_is_found_many_times_over_is_refused_before_it_takes_memory() {
    // Ten thousand numbers in a hundred nested lists: each list matches with all of its content.
    let mut json = serde_json::Value::Array(vec![7.into(); 10_000]);
    for _ in 0..100 {
        json = serde_json::Value::Array(vec![json]);
    }
    let path = JsonPath::new("$..*").unwrap();
    let text = json.to_string();

    let error = path.find(JsonIndex::of(&text).unwrap().root(&text)).unwrap_err();

    assert!(error.0.contains("finds too many"), "{error}");
}

#[cfg(feature = "slow-tests")]
#[test]
fn two_descents_work_unless_the_json_makes_them_take_seconds() {
    use serde_json::json;
    let shop = json!({ "price": 1, "a": { "cart": [{ "price": 2 }, { "b": { "price": 3 } }] } });
    let deep = (0..100).fold(json!(vec![0; 50_000]), |inner, _| json!({ "cart": inner }));

    let find = |path: &str, json: &serde_json::Value| {
        let text = json.to_string();
        let found = JsonPath::new(path).unwrap().find(JsonIndex::of(&text).unwrap().root(&text));
        found.map(|list| list.json_text())
    };

    assert_eq!(find("$..cart..price", &shop).unwrap(), "[2,3]");
    let refused = find("$..cart..price", &deep).unwrap_err();
    assert!(refused.0.contains("too large or too deep"), "{refused}");
    assert_eq!(find("$..price", &deep).unwrap(), "[]");
}

#[test]
fn text_is_taken_apart_and_decoded() {
    let rows = [
        (r#""a,b,".split(",")"#, r#"["a", "b", ""]"#),
        (r#"url.split("/")[4].replace("?new=1", "")"#, r#""7""#),
        (r#""a.b.c".replace(".", "$0")"#, r#""a$0b$0c""#),
        (r#"base64_decode("w7w/Pj4+")"#, r#""ü?>>>""#),
        (r#"base64_decode("w7w_\nPg")"#, r#""ü?>""#),
        (r#"" a b\n".trim()"#, r#""a b""#),
        (r#"["añb".slice(1, 2), "abc".slice(-2, 9), "abc".slice(2, 1)]"#, r#"["ñ", "bc", ""]"#),
        (r#"[1, "a", 3].slice(0, -1).join("-")"#, r#""1-a""#),
        (r#"[1, {"id": 2}, {"id": 3, "n": 9}].find("id", 3).n"#, "9"),
        (r#"[{"id": 2}].find("id", 3)"#, "null"),
        (r#"[min(2, 1.5), max(2, 1.5), round(2.5, 0), round(0.126, 2)]"#, "[1.5, 2, 3, 0.13]"),
        // The magic number, and at the end the length.
        (r#"hex(gzip("abc").slice(0, 2) + gzip("abc").slice(-4, 99))"#, r#""1f8b03000000""#),
        (r#"url_decode("a%20b+%C3%BC%")"#, r#""a b+ü%""#),
        (r#"jwt_decode("Bearer e30.eyJleHAiOjEwMDB9.x").exp"#, "1000"),
    ];
    for (text, expected) in rows {
        assert_eq!(value(text), value(expected), "{text}");
    }
}

#[test]
fn what_cannot_be_decoded_is_an_error() {
    let rows = [
        (r#"base64_decode("a*b")"#, "not base64"),
        (r#"base64_decode("/w==")"#, "not text"),
        (r#"jwt_decode("abc")"#, "not a JWT"),
        (r#"jwt_decode("a.MQ.c")"#, "not a JSON object"),
        (r#"url_decode(null)"#, "`null`"),
        (r#""a".split("")"#, "separator is empty"),
        (r#"[{"id": "2"}].find("id", 2)"#, "cannot be compared"),
        (r#"max("a", "b")"#, "expected two numbers"),
        (r#"fake("mail")"#, "known: name"),
        ("url", "unknown name"),
    ];
    for (text, words) in rows {
        assert!(refusal(text).contains(words), "{text}: {}", refusal(text));
    }
}
