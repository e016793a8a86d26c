//! The files of the larger built-in libraries. Only scripts that import one compile it.

use rquickjs::context::EvalOptions;
use rquickjs::{Ctx, Exception, Function};

macro_rules! files {
    ($($path:literal),* $(,)?) => { [$(($path, include_str!(concat!("js/", $path)))),*] };
}

const FILES: &[(&str, &str)] = &files![
    "chai/amounts.js",
    "chai/assert.js",
    "chai/assertion.js",
    "chai/basics.js",
    "chai/config.js",
    "chai/contents.js",
    "chai/equal.js",
    "chai/errors.js",
    "chai/functions.js",
    "chai/index.js",
    "chai/inspect.js",
    "chai/layout.js",
    "chai/should.js",
    "chai/util.js",
    "chai/values.js",
    "chai/words.js",
    "papaparse/dialect.js",
    "papaparse/index.js",
    "papaparse/parse.js",
    "papaparse/rows.js",
    "papaparse/unparse.js",
];

/// A CommonJS file, as a function of `module`, `require`, and `host`.
pub(crate) fn compile<'js>(ctx: Ctx<'js>, path: String) -> rquickjs::Result<Function<'js>> {
    let Some((_, text)) = FILES.iter().find(|(known, _)| *known == path) else {
        return Err(Exception::throw_message(&ctx, &format!("{path} is not built in")));
    };
    let mut options = EvalOptions::default();
    options.filename = Some(format!("k6:{path}"));
    ctx.eval_with_options(format!("(function (module, require, host) {{{text}\n}})"), options)
}
