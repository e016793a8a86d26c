//! Limits on the compute time, the stack, and the memory of careless or hostile scripts.

use super::*;

#[cfg(feature = "slow-tests")]
#[test]
fn an_endless_loop_lets_others_run_and_is_stopped() {
    for endless in [
        "while (true) {}",
        "/(a+)+$/.test('a'.repeat(40) + 'b')",
        "const f = () => { try { f() } finally { f() } }; f()",
        "for (;;) { try { for (;;) {} } catch {} }",
        "for (;;) new Promise(() => { for (;;) {} })",
        "for (;;) 'a'.repeat(1e7).toUpperCase()",
        "String(new Array(2 ** 32 - 1))",
        "throw new Array(2 ** 32 - 1)",
        "new Array(2 ** 32 - 1).sort()",
        "[].splice.call({ length: 2 ** 32 - 1 }, 0)",
        "let a = []; for (let i = 0; i < 60; i++) a = [a, a]; JSON.stringify(a)",
        "let a = []; for (let i = 0; i < 60; i++) a = [a, a]; a.flat(60)",
        "Array(1e5).fill('a'.padStart(1e7)).includes('b'.padStart(1e7))",
        "Array(1e5).fill('a'.padStart(1e7)).indexOf('b'.padStart(1e7))",
        "Array(1e5).fill('a'.padStart(1e7)).lastIndexOf('b'.padStart(1e7))",
        "' '.repeat(1e7).indexOf('b'.padStart(1e6))",
        "' '.repeat(1e7).lastIndexOf('b'.padStart(1e6))",
        "' '.repeat(1e7).includes('b'.padStart(1e6))",
        "' '.repeat(1e7).split('b'.padStart(1e6))",
        "' '.repeat(1e7).replace('b'.padStart(1e6), '')",
        "' '.repeat(1e7).search('b'.padStart(1e6))",
        "new Array(2 ** 32 - 1).keys().includes(-1)",
        "new Uint8Array(Array(1e5).fill('1'.padStart(1e7)))",
        r"for (;;) '\u0301\u0316'.repeat(1e5).normalize()",
        "const b = new ArrayBuffer(1e6); for (;;) require('k6/crypto').sha512(b)",
        "new (require('k6/websockets').Blob)([new Array(2 ** 32 - 1)])",
        "require('k6/html').parseHTML('<div>'.repeat(5e5))",
        "require('k6/html').parseHTML('<i>'.repeat(200)).find(':is('.repeat(8) + 'p' + ' i)'.repeat(8))",
    ] {
        let code = format!("exports.default = () => {{ {endless} }}; exports.other = () => 7");
        let limits = Limits { stretch: Duration::from_millis(500), ..Limits::default() };
        let program = program(&code, limits).unwrap();
        let lines = Rc::default();
        let (mut one, mut other) = (vu(&program, 1, &lines), vu(&program, 2, &lines));
        let start = crate::clock::now();
        one.call("default", None, false).unwrap();
        assert!(matches!(one.step(Reply::Done), Next::Asks(Ask::Yield)), "{endless}");
        other.call("other", None, true).unwrap();
        assert_eq!(finish(&mut other).unwrap().unwrap(), "7");
        let error = finish(&mut one).unwrap_err();
        assert!(error.message.contains("without a pause"), "{endless}: {error}");
        assert!(start.elapsed() < Duration::from_secs(10), "{endless}");
        // It can be called again.
        one.call("other", None, true).unwrap();
        assert_eq!(finish(&mut one).unwrap().unwrap(), "7");
    }
}

#[test]
fn reading_cookies_is_no_pause() {
    let (result, _) = run("for (;;) http.cookieJar().cookiesForURL('http://h/')");

    assert!(result.unwrap_err().message.contains("without a pause"));
}

#[test]
fn what_the_host_allocates_counts_until_the_script_drops_it() {
    for make in [
        "const one = new (require('k6/http').CookieJar)(); one.set('http://h/', 'a', ' '.repeat(5e4))",
        "const one = require('k6/crypto').randomBytes(5e4)",
    ] {
        let run = |keep: &str| {
            let code = format!(
                "const all = []; exports.default = () => {{ for (let i = 0; i < 200; i++) {{ {make}; {keep} }} }}"
            );
            let limits = Limits { memory: 4 << 20, stretch: Duration::from_secs(20) };
            let mut vu = vu(&program(&code, limits).unwrap(), 1, &Rc::default());
            vu.call("default", None, false).unwrap();
            finish(&mut vu)
        };

        assert_eq!(run(""), Ok(None), "{make}");
        assert_eq!(run("const cycle = [one]; cycle.push(cycle)"), Ok(None), "{make}");
        assert!(run("all.push(one)").unwrap_err().message.contains("out of memory"), "{make}");
    }
}

#[cfg(windows)]
#[test]
fn ordinary_recursion_fits_despite_the_larger_frames_of_windows() {
    let code = "const depth = (n) => n && depth(n - 1) + 1; exports.default = () => depth(300)";
    let program = program(code, Limits::default()).unwrap();
    let mut vu = vu(&program, 1, &Rc::default());

    vu.call("default", None, true).unwrap();

    assert_eq!(finish(&mut vu).unwrap().unwrap(), "300");
}

#[test]
fn recursion_and_memory_have_limits_of_each_vu() {
    // Under a sanitizer, these take longer than a script may compute by default.
    let stretch = Duration::from_secs(20);
    for deep in [
        "const f = (n) => f(n + 1) + 1; f(0)",
        "JSON.parse('['.repeat(200000))",
        "let o = {}; for (let i = 0; i < 200000; i++) o = { o }; JSON.stringify(o)",
        "new RegExp('('.repeat(100000) + ')'.repeat(100000))",
        "let f = () => 1; for (let i = 0; i < 3000; i++) f = f.bind(null); f()",
    ] {
        let code = format!(
            "exports.default = () => {{ try {{ {deep}; return 'fine' }} catch (e) {{ return e.name }} }}"
        );
        let program = program(&code, Limits { stretch, ..Limits::default() }).unwrap();
        let mut vu = vu(&program, 1, &Rc::default());
        vu.call("default", None, true).unwrap();
        let caught = finish(&mut vu).unwrap_or_else(|error| panic!("{deep}: {error}")).unwrap();
        assert!(
            ["\"RangeError\"", "\"SyntaxError\"", "\"InternalError\"", "\"fine\""]
                .contains(&caught.as_str()),
            "{deep}: {caught}"
        );
    }
    let code = "exports.default = () => { const all = []; for (;;) all.push('x'.repeat(1000) + all.length) }; \
                exports.other = () => { const all = []; for (let i = 0; i < 1000; i++) all.push('x'.repeat(1000) + i); return all.length }";
    let limits = Limits { memory: 4 << 20, stretch: Duration::from_secs(20) };
    let program = program(code, limits).unwrap();
    let lines = Rc::default();
    let (mut hungry, mut other) = (vu(&program, 1, &lines), vu(&program, 2, &lines));
    hungry.call("default", None, false).unwrap();
    assert!(finish(&mut hungry).unwrap_err().message.contains("out of memory"));
    for vu in [&mut other, &mut hungry] {
        vu.call("other", None, true).unwrap();
        assert_eq!(finish(vu).unwrap().unwrap(), "1000");
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn csv_counts_against_the_memory_of_a_vu() {
    let limits = Limits { memory: 16 << 20, ..Limits::default() };
    for call in ["parse(','.repeat(1 << 20))", "unparse([Array(99).fill('x'.repeat(1 << 18))])"] {
        let code = format!("exports.default = () => require('jslib/papaparse').{call}");
        let program =
            program(&code, Limits { stretch: Duration::from_secs(60), ..limits }).unwrap();
        let mut vu = vu(&program, 1, &Rc::default());

        vu.call("default", None, false).unwrap();

        let message = finish(&mut vu).unwrap_err().message;
        assert!(message.contains("the arguments have more than 16 MiB"), "{call}: {message}");
    }
}

#[test]
fn hostile_arguments_of_host_functions_are_exceptions() {
    let values = "const U = 'http://h/', cycle = []; cycle.push(cycle); \
                  const large = Array(2e4).fill('x'.repeat(1e6)), { sha256, randomBytes } = require('k6/crypto');";
    for (code, expected) in [
        ("new (require('k6/websockets').Blob)(cycle)", "nested arrays"),
        ("http.post(U, { f: http.file(cycle) })", "found an array"),
        ("randomBytes(1e12)", "64 MiB"),
        ("http.get(U, { headers: { ...large } })", "limited to"),
        ("http.get(U, { cookies: { ...large } })", "limited to"),
        ("check(1, { a: true }, { ...large })", "limited to"),
        ("large.forEach((x, at) => (require('k6/execution').vu.tags[at] = x))", "too large"),
        ("http.post(U, '1').json('@this.'.repeat(1e5))", "too complex"),
        ("http.post(U, '1').json('[@this,@this]|'.repeat(30))", "too complex"),
        ("http.post(U, '1', { compression: 'gzip,'.repeat(1e5) + 'gzip' })", "too many"),
    ] {
        let error = run(&format!("{values} {code}")).0.unwrap_err();
        assert!(error.message.contains(expected), "{code}: {error}");
    }
}

#[test]
fn copies_of_one_large_value_count_against_the_memory_of_a_vu() {
    for code in [
        "new (require('k6/websockets').Blob)(large)",
        "require('k6/http').batch(large.map((body) => ['POST', 'http://h/', body]))",
    ] {
        let code = format!(
            "const large = Array(20).fill('x'.repeat(1e6)); exports.default = () => {code}"
        );
        let program = program(&code, Limits { memory: 8 << 20, ..Limits::default() }).unwrap();
        let mut vu = vu(&program, 1, &Rc::default());
        vu.call("default", None, false).unwrap();
        let error = finish(&mut vu).unwrap_err();
        assert!(error.message.contains("the arguments have more than 8 MiB"), "{code}: {error}");
    }
}

#[test]
fn cycles_are_collected_before_a_vu_runs_out_of_memory() {
    let code = "const kept = [], cycle = () => { const it = {}; return it.self = it }; \
        exports.fill = () => { try { for (;;) kept.push({ next: {} }) } catch { kept.length -= kept.length >> 2 } }; \
        exports.litter = () => { for (let left = 1e5; left > 0; left--) cycle() }; \
        exports.burst = () => { kept.length = 0; const all = cycle(); for (;;) all.list = [all.list] }";
    let limits = Limits { memory: 4 << 20, stretch: Duration::from_secs(20) };
    let program = program(code, limits).unwrap();
    let mut vus = [1, 2].map(|number| vu(&program, number, &Rc::default()));
    let mut call = |at: usize, function| {
        vus[at].call(function, None, false).unwrap();
        finish(&mut vus[at]).map(drop).map_err(|thrown| thrown.cause)
    };

    for (at, function) in [(0, "fill"), (0, "litter"), (1, "litter"), (0, "litter")] {
        assert_eq!(call(at, function), Ok(()), "{function} of VU {at}");
    }
    assert_eq!(call(0, "burst"), Err(crate::ThrownCause::Memory));
    assert_eq!(call(0, "litter"), Ok(()));
}

#[test]
fn json_counts_against_the_memory_of_a_vu() {
    let cases = [
        r#"JSON.parse(`[${'{"a":["\\n"]},'.repeat(1e5)}1]`)"#,
        r#"const text = `"${'\\n'.repeat(5e4)}"`; for (;;) all.push(JSON.parse(text))"#,
        "const list = Array(2e3).fill(''); for (;;) all.push(JSON.stringify({ list }))",
        "const list = Array(9).fill('€'.repeat(9e3)); for (;;) all.push(JSON.stringify({ list }))",
    ];
    for case in cases {
        let code = format!(
            "exports.default = () => {{ const all = []; {case} }}; exports.other = () => 7"
        );
        let limits = Limits { memory: 4 << 20, stretch: Duration::from_secs(20) };
        let mut vu = vu(&program(&code, limits).unwrap(), 1, &Rc::default());

        vu.call("default", None, false).unwrap();

        assert_eq!(finish(&mut vu).unwrap_err().cause, crate::ThrownCause::Memory, "{case}");
        vu.call("other", None, true).unwrap();
        assert_eq!(finish(&mut vu).unwrap().unwrap(), "7");
    }
}
