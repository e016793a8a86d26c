//! Several VUs in one realm: what they share, and what each has to itself.

use super::*;

#[test]
fn vus_of_a_realm_share_code_and_data_but_no_globals() {
    let code = "const { SharedArray } = require('k6/data'); let made = 0; \
                const data = new SharedArray('d', () => { made = 1; return [{ a: 1 }, { a: 2 }] }); \
                exports.default = () => { globalThis.mine = (globalThis.mine || 0) + 1; \
                  return [made, data.length, data[1].a, data.map((x) => x.a), Array.isArray(data), mine, __VU] }";
    let program = program(code, Limits::default()).unwrap();
    let lines = Rc::default();
    let (mut one, mut two) = (vu(&program, 1, &lines), vu(&program, 2, &lines));
    let called = |vu: &mut Vu| {
        vu.call("default", None, true).unwrap();
        finish(vu).unwrap().unwrap()
    };

    assert_eq!(called(&mut one), "[1,2,2,[1,2],true,1,1]");
    assert_eq!(called(&mut two), "[0,2,2,[1,2],true,1,2]");
    assert_eq!(called(&mut one), "[1,2,2,[1,2],true,2,1]");
}

#[test]
fn an_aborted_vu_skips_finally_and_does_not_affect_others() {
    for deep in [
        "try { sleep(1) } catch (e) { console.log('caught') } finally { console.log('finally') }",
        "[3, 1, 2].sort((a, b) => { sleep(1); return a - b })",
        "function* g() { try { yield sleep(1) } finally { console.log('finally') } } for (const x of g()) console.log(x)",
        "const o = { get a() { return sleep(1) }, toString() { return 'x' + this.a } }; `${o}`",
        "JSON.parse('[1,2]', () => sleep(1))",
        "'abc'.replace(/b/, () => sleep(1))",
        "class A { constructor() { sleep(1) } } new (class extends A {})",
        "return new Promise((ok) => setTimeout(ok, 100000))",
        "while (true) { try { sleep(1) } catch {} }",
    ] {
        let code = format!(
            "const {{ sleep }} = require('k6'); exports.default = () => {{ {deep} }}; exports.other = () => 7"
        );
        let program = program(&code, Limits::default()).unwrap();
        let lines = Rc::default();
        let (mut cut, mut other) = (vu(&program, 1, &lines), vu(&program, 2, &lines));
        cut.call("default", None, false).unwrap();
        assert!(matches!(next_ask(&mut cut), Ok(Ask::Sleep(_))), "{deep}");
        other.call("other", None, true).unwrap();
        drop(cut);
        assert_eq!(finish(&mut other).unwrap().unwrap(), "7", "{deep}");
        assert!(lines.borrow().is_empty(), "{deep}: {lines:?}");
    }
}

#[test]
fn vus_extend_and_configure_only_their_own_chai() {
    let code = "const chai = require('jslib/k6chaijs'), { expect } = chai; const mine = __VU; \
        if (__VU > 1) { chai.config.aggregateChecks = false; \
          chai.use(({ Assertion }) => Assertion.addMethod('mine', function () { this.assert(this._obj === mine, 'expected #{this} to be mine') })) } \
        exports.default = () => { if (__VU > 1) expect(__VU).to.be.mine(); expect(1).to.equal(1); return typeof global.console }";
    let program = program(code, Limits::default()).unwrap();
    let lines = Rc::default();
    drop(vu(&program, 4, &lines)); // What all share outlives the VU that made it.
    let mut vus = [1, 2, 3].map(|number| vu(&program, number, &lines));
    for vu in &mut vus {
        vu.call("default", None, true).unwrap();
        assert_eq!(finish(vu).unwrap().unwrap(), "\"object\"");
    }

    assert_eq!(
        *lines.borrow(),
        [
            "::expected ${this} to equal 1 true",
            "::expected 2 to be mine true",
            "::expected 1 to equal 1 true",
            "::expected 3 to be mine true",
            "::expected 1 to equal 1 true",
        ]
    );
}

#[test]
fn one_vu_builds_a_shared_array_while_others_wait() {
    let code = "new (require('k6/data').SharedArray)('a', () => { \
                console.log(__VU); require('k6').sleep(1); return [1] })";
    let (program, lines) = (program(code, Limits::default()).unwrap(), Rc::default());
    let [first, mut second, mut third] = [1, 2, 3].map(|vu| {
        let host = RecordingHost { lines: Rc::clone(&lines), vu, ..RecordingHost::default() };
        let mut vu = program.vu(Rc::new(host)).unwrap();
        vu.load("{}".into()).unwrap();
        while matches!(vu.step(Reply::Done), Next::Asks(Ask::Yield)) {}
        vu
    });

    drop(first); // The next one takes over.
    finish(&mut second).unwrap();
    finish(&mut third).unwrap();

    assert_eq!(*lines.borrow(), ["1", "2"]);
}
