use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_protocol::Registry;

use super::*;
use crate::inspect::{Disk, InitError, inspect};
use crate::standalone_http::no_fetch;

const LIBRARY: &str = "export const signIn = 1; export default 2;";

/// Bundles the first file and runs its init code. Returns the error, if any.
fn load(dialect: Dialect, sources: &[(&str, &str)], fetch: Fetch<'_>) -> Result<(), String> {
    let sent = sources.iter().map(|(path, code)| ((*path).to_owned(), code.as_bytes().to_vec()));
    let files = Files::in_memory(Registry::default(), sent).unwrap();
    let entry = Path::new(sources[0].0);

    let bundled = bundle(entry, Origin::File, dialect, &files, fetch, &ComputedImports::new())
        .map_err(|error| error.to_string())?;
    let disk = Disk { files, ..Disk::default() };
    match inspect(&Rc::new(bundled.bundle), disk, &BTreeMap::new()).0 {
        Ok(_) => Ok(()),
        Err(InitError::Failed(error)) => Err(error.to_string()),
        Err(_) => panic!("the script neither aborts nor opens files"),
    }
}

#[test]
fn a_name_that_does_not_exist_is_refused_with_its_position() {
    let cases = [
        ("import { login as x } from './lib.js';", "main.js:2:10: cannot import `login`"),
        ("import { login as x } from './lib.js';", "its exports are default, signIn"),
        ("import x from './all.js';", "cannot import `default`"),
        ("import { login as x } from './all.js';", "cannot import `login`"),
        ("import { gone as x } from './again.js';", "cannot import `gone`"),
        ("import { signIn as x } from './twice.js';", "several of its `export *` statements"),
        (
            "import { nope as x } from 'https://jslib.k6.io/k6-utils/1.4.0/index.js';",
            "main.js:2:10",
        ),
    ];
    for (import, expected) in cases {
        let main = format!("\n{import} export default () => x();");
        let sources = [
            ("main.js", main.as_str()),
            ("lib.js", LIBRARY),
            ("other.js", LIBRARY),
            ("all.js", "export * from './lib.js'; export * from './all.js';"),
            ("again.js", "export { gone } from './lib.js';"),
            ("twice.js", "export * from './lib.js'; export * from './other.js';"),
        ];

        for dialect in [Dialect::Own, Dialect::K6] {
            let error = load(dialect, &sources, &no_fetch).unwrap_err();

            assert!(error.contains(expected), "{import}: {error}");
        }
    }
}

#[test]
fn the_dialect_decides_about_unused_names_and_those_of_k6() {
    let cases = [
        ("import { unused } from './lib.js';", [true, false]),
        ("import { chek } from 'k6'; export default () => chek();", [false, true]),
        ("import { unused } from 'k6';", [true, true]),
        ("import { any } from './common.js'; export default () => any;", [true, true]),
        ("import { signIn } from './types.ts'; export default () => signIn;", [true, true]),
    ];
    for (main, expected) in cases {
        let sources = [
            ("main.js", main),
            ("lib.js", LIBRARY),
            ("common.js", "exports.a = 1;"),
            (
                "types.ts",
                "import { Type } from './lib.js'; export { Type }; export { Other, signIn } from './lib.js';",
            ),
        ];

        let loads =
            [Dialect::Own, Dialect::K6].map(|dialect| load(dialect, &sources, &no_fetch).is_ok());

        assert_eq!(loads, expected, "{main}");
    }
}

#[test]
fn a_module_that_is_only_required_fails_when_the_call_runs() {
    for broken in ["./syntax.js", "./link.js", "https://example.test/gone.js"] {
        let load_with = |main: String| {
            let sources = [
                ("main.js", main.as_str()),
                ("syntax.js", "const = ;"),
                ("link.js", "import { gone } from './lib.js'; gone();"),
                ("lib.js", LIBRARY),
            ];
            load(Dialect::K6, &sources, &no_fetch)
        };

        assert_eq!(load_with(format!("try {{ require('{broken}') }} catch {{}}")), Ok(()));
        assert!(load_with(format!("require('{broken}')")).is_err(), "{broken}");
        assert!(
            load_with(format!("import '{broken}'; () => require('{broken}')")).is_err(),
            "{broken}"
        );
    }
}

#[test]
fn the_parts_of_a_bundle_with_its_own_require_are_not_fetched() {
    const URL: &str = "https://example.test/bundle.js";
    let fetched = RefCell::new(Vec::new());
    let fetch = |url: &str| {
        fetched.borrow_mut().push(url.to_owned());
        Ok("(function (require) { module.exports = require('./lib/index') })(() => ({ a: 1 }))"
            .to_owned())
    };
    let main = format!("import library from '{URL}'; library.a.toFixed();");

    assert_eq!(load(Dialect::K6, &[("main.js", &main)], &fetch), Ok(()));
    assert_eq!(*fetched.borrow(), [URL]);
}

#[test]
fn the_name_of_a_module_leads_from_the_folder_of_the_script_to_its_url() {
    let mut cases = vec![("/shop/tests", "/shop/lib/a.js", "file:///shop/lib/a.js")];
    if cfg!(windows) {
        cases.extend([
            (r"C:\tests", r"c:\lib\a.js", "file:///C:/lib/a.js"),
            (r"C:\tests", r"D:\lib\a.js", "file:///D:/lib/a.js"),
            (r"C:\tests", r"\\host\share\a.js", "file://host/share/a.js"),
        ]);
    }

    for (root, path, expected) in cases {
        let name = relative_path(Path::new(root), Path::new(path));

        let folder: url::Url = file_url::of_folder(Path::new(root)).unwrap().parse().unwrap();
        assert_eq!(folder.join(&name).unwrap().as_str(), expected);
    }
}
