//! Compares the fast paths that `build/` adds to QuickJS with its general code.

use super::*;

/// A lookahead that is always true keeps a pattern from skipping.
#[test]
fn regular_expressions_find_the_same_when_they_skip_ahead() {
    let code = r"
        k6.randomSeed(7);
        const pick = (all) => all[Math.floor(Math.random() * all.length)];
        const some = (all, most) => Array.from({ length: 1 + Math.random() * most }, () => pick(all)).join('');
        const parts = String.raw`a b ab a? a* a+ a{2} a{0} . .* .*? .+ (.*) (.*a)+ (a) (ab)? (a|b) (.|a) | ^ $ \n \b \1 (?<=a) (?!b) é 😀`.split(' ');
        for (let round = 0; round < 20000; round++) {
          const [pattern, flags] = [some(parts, 4) + '()', pick(['g', 'gm', 'gi', 'gs', 'gu', 'gy'])];
          const text = some(round % 2 ? 'aabbA \n\ré' : [...'aabb\n😀\u6100\u0100'], 12);
          const found = (source) => JSON.stringify([...text.matchAll(new RegExp(source, flags))].map((m) => [m.index, ...m]));
          if (found(pattern) !== found(`(?=)(?:${pattern})`)) return [pattern, flags, text];
          sleep(0);
        }
        return /.*token=(.*)/.exec('x'.repeat(1e6) + '\ntoken=fast')[1]";

    assert_eq!(value(code), "\"fast\"");
}

/// With a reviver, `JSON.parse()` is the parser of QuickJS itself.
#[test]
fn the_fast_json_parser_agrees_with_that_of_quickjs() {
    let limits = Limits { stretch: Duration::from_secs(3_600), ..Limits::default() };
    let mut vu =
        vu(&program(include_str!("../../tests/json.cjs"), limits).unwrap(), 1, &Rc::default());
    let cases = std::env::var("HYPERSCALE_FUZZ_CASES").unwrap_or_else(|_| "4000".to_owned());

    vu.call("default", Some(cases.into()), true).unwrap();

    assert_eq!(finish(&mut vu).unwrap().unwrap(), "[]");
}

/// With a replacer, `JSON.stringify()` is that of QuickJS itself. Literals take their short cut
/// only in a realm with several VUs.
#[test]
fn short_cuts_for_plain_data_agree_with_quickjs() {
    let limits = Limits { stretch: Duration::from_secs(3_600), ..Limits::default() };
    let program = program(include_str!("../../tests/plain.cjs"), limits).unwrap();
    let cases = std::env::var("HYPERSCALE_FUZZ_CASES").unwrap_or_else(|_| "500".to_owned());

    for mut vu in [1, 2].map(|number| vu(&program, number, &Rc::default())) {
        vu.call("default", Some(cases.clone().into()), true).unwrap();

        assert_eq!(finish(&mut vu).unwrap().unwrap(), "[]");
    }
}
