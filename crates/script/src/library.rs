//! The built-in modules and their files. A realm compiles only those that its script uses.

use rquickjs::context::EvalOptions;
use rquickjs::{Ctx, Exception, Function};

/// Every module that scripts can import, and its file. Libraries of jslib have the names that the
/// bundler gives to their URLs.
pub(crate) const MODULES: &[(&str, &str)] = &[
    ("k6", "k6/index.js"),
    ("k6/browser", "k6/browser.js"),
    ("k6/crypto", "k6/crypto.js"),
    ("k6/data", "k6/data.js"),
    ("k6/encoding", "k6/encoding.js"),
    ("k6/execution", "k6/execution.js"),
    ("k6/experimental/csv", "k6/experimental/csv.js"),
    ("k6/experimental/fs", "k6/experimental/fs.js"),
    ("k6/experimental/redis", "k6/x/redis.js"),
    ("k6/experimental/streams", "k6/experimental/streams/index.js"),
    ("k6/experimental/timers", "k6/timers.js"),
    ("k6/experimental/webcrypto", "globals/crypto.js"),
    ("k6/experimental/websockets", "k6/websockets.js"),
    ("k6/html", "k6/html/index.js"),
    ("k6/http", "k6/http/index.js"),
    ("k6/metrics", "k6/metrics.js"),
    ("k6/net/grpc", "k6/grpc/index.js"),
    ("k6/options", "k6/options.js"),
    ("k6/secrets", "k6/secrets.js"),
    ("k6/timers", "k6/timers.js"),
    ("k6/websockets", "k6/websockets.js"),
    ("k6/ws", "k6/ws.js"),
    ("k6/x/dotenv", "k6/x/dotenv.js"),
    ("k6/x/faker", "k6/x/faker/index.js"),
    ("k6/x/redis", "k6/x/redis.js"),
    ("k6/x/sql", "k6/x/sql/index.js"),
    ("k6/x/sse", "k6/x/sse.js"),
    ("k6/x/tcp", "k6/x/tcp.js"),
    ("jslib/formdata", "jslib/formdata.js"),
    ("jslib/http-instrumentation", "jslib/http-instrumentation.js"),
    ("jslib/httpx", "jslib/httpx.js"),
    ("jslib/k6-reporter", "jslib/k6-reporter.js"),
    ("jslib/k6-summary", "jslib/k6-summary.js"),
    ("jslib/k6-testing", "jslib/k6-testing.js"),
    ("jslib/k6-utils", "jslib/k6-utils.js"),
    ("jslib/k6chaijs", "jslib/k6chaijs.js"),
    ("jslib/papaparse", "papaparse/index.js"),
    ("jslib/totp", "jslib/totp.js"),
    ("jslib/url", "jslib/url.js"),
    // The bundler builds `hyperscale/NAME` for each protocol from this module.
    ("hyperscale:protocol", "protocol.js"),
    // The bundler builds k6 extensions from these, adding the metrics of their protocols.
    ("hyperscale:kafka", "k6/x/kafka/index.js"),
    ("hyperscale:mqtt", "k6/x/mqtt.js"),
];

macro_rules! files {
    ($($path:literal),* $(,)?) => { [$(($path, include_str!(concat!("js/", $path)))),*] };
}

/// The path and the source code of each file in `js/` that can be required.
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
    "environment.js",
    "files.js",
    "globals/console.js",
    "globals/crypto.js",
    "globals/index.js",
    "globals/locale.js",
    "globals/text.js",
    "jslib/formdata.js",
    "jslib/http-instrumentation.js",
    "jslib/httpx.js",
    "jslib/k6-reporter.js",
    "jslib/k6-summary.js",
    "jslib/k6-testing.js",
    "jslib/k6-utils.js",
    "jslib/k6chaijs.js",
    "jslib/summary/end-of-test.js",
    "jslib/summary/junit.js",
    "jslib/summary/text.js",
    "jslib/summary/values.js",
    "jslib/testing/browser.js",
    "jslib/testing/chain.js",
    "jslib/testing/describe.js",
    "jslib/testing/equal.js",
    "jslib/testing/matchers.js",
    "jslib/testing/schema.js",
    "jslib/totp.js",
    "jslib/url.js",
    "jslib/url/record.js",
    "jslib/url/search-params.js",
    "jslib/utils/stages.js",
    "k6/browser.js",
    "k6/browser/events.js",
    "k6/browser/link.js",
    "k6/browser/objects.js",
    "k6/crypto.js",
    "k6/data.js",
    "k6/encoding.js",
    "k6/execution.js",
    "k6/experimental/csv-reader.js",
    "k6/experimental/csv.js",
    "k6/experimental/file.js",
    "k6/experimental/fs.js",
    "k6/experimental/streams/index.js",
    "k6/experimental/streams/state.js",
    "k6/experimental/streams/callback.js",
    "k6/experimental/streams/writable.js",
    "k6/grpc/client.js",
    "k6/grpc/index.js",
    "k6/grpc/params.js",
    "k6/grpc/schemas.js",
    "k6/grpc/status.js",
    "k6/grpc/stream.js",
    "k6/html/candidate.js",
    "k6/html/element.js",
    "k6/html/index.js",
    "k6/html/nodes.js",
    "k6/html/reference.js",
    "k6/html/response.js",
    "k6/html/selection.js",
    "k6/html/types/forms.js",
    "k6/html/types/index.js",
    "k6/html/types/links.js",
    "k6/html/types/media.js",
    "k6/html/types/readers.js",
    "k6/html/types/tables.js",
    "k6/html/values.js",
    "k6/http/body.js",
    "k6/http/index.js",
    "k6/http/jar.js",
    "k6/http/response.js",
    "k6/index.js",
    "k6/metrics.js",
    "k6/options.js",
    "k6/secrets.js",
    "k6/socket.js",
    "k6/timers.js",
    "k6/websockets.js",
    "k6/ws.js",
    "k6/x/bytes.js",
    "k6/x/dotenv.js",
    "k6/x/faker/basics.js",
    "k6/x/faker/index.js",
    "k6/x/faker/internet.js",
    "k6/x/faker/payment.js",
    "k6/x/faker/people.js",
    "k6/x/faker/random.js",
    "k6/x/faker/time.js",
    "k6/x/kafka/connection.js",
    "k6/x/kafka/index.js",
    "k6/x/kafka/records.js",
    "k6/x/kafka/serdes.js",
    "k6/x/messages.js",
    "k6/x/mqtt.js",
    "k6/x/redis.js",
    "k6/x/sql/index.js",
    "k6/x/sql/values.js",
    "k6/x/sse.js",
    "k6/x/tcp.js",
    "loop.js",
    "papaparse/dialect.js",
    "papaparse/index.js",
    "papaparse/parse.js",
    "papaparse/rows.js",
    "papaparse/unparse.js",
    "percent.js",
    "protocol.js",
    "realm.js",
    "results.js",
    "shared-json.js",
    "values.js",
    "vu.js",
    "webcrypto/algorithms.js",
    "webcrypto/formats.js",
    "webcrypto/keys.js",
    "webcrypto/subtle.js",
];

/// Whether workers have a module of this name.
#[must_use]
pub fn is_built_in(name: &str) -> bool {
    file_of(name).is_some()
}

pub(crate) fn file_of(module: &str) -> Option<&'static str> {
    MODULES.iter().find(|(name, _)| *name == module).map(|(_, file)| *file)
}

/// Compiles a built-in CommonJS file to a function of `module`, `require`, and `host`.
pub(crate) fn compile<'js>(ctx: Ctx<'js>, path: String) -> rquickjs::Result<Function<'js>> {
    let Some((_, text)) = FILES.iter().find(|(known, _)| *known == path) else {
        return Err(Exception::throw_message(&ctx, &format!("{path} is not built in")));
    };
    let mut options = EvalOptions::default();
    options.filename = Some(format!("k6:{path}"));
    ctx.eval_with_options(format!("(function (module, require, host) {{{text}\n}})"), options)
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use super::*;

    fn files_in(folder: &Path) -> Vec<PathBuf> {
        let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
    }

    #[test]
    fn all_files_are_built_in() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/js");
        let files = files_in(&folder);
        let names = files.iter().map(|file| file.strip_prefix(&folder).unwrap().to_str().unwrap());

        let wanted = names.chain(MODULES.iter().map(|(_, file)| *file));
        let mut missing: Vec<_> = wanted
            .filter(|file| FILES.iter().all(|(name, _)| Path::new(name) != Path::new(file)))
            .collect();

        missing.sort_unstable();
        assert_eq!(missing, ["errors.js", "host.d.ts", "link.js"]);
    }
}
