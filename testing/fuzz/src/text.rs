//! JSON, HTML, CSV, and the credentials in any text.

use hyperscale_data_files::Options;
use hyperscale_expr::{JsonErrorKind, JsonIndex, JsonPath, parse_json};
use hyperscale_plan::credentials::{Redactor, Syntax, mask_labeled};
use serde_json::value::RawValue;

use crate::{Target, texts};

pub(crate) const DOCUMENT: &str =
    r#"{"a":[{"b":-1.5e+3,"c":"é\n\u00e9\ud83d\ude00"},{"b":0,"c":null}], "d":{"0":[true,false]}}"#;

/// The first line is a path, and the rest a document.
fn path_and_document(input: &[u8]) -> Option<(&str, &str)> {
    str::from_utf8(input).ok()?.split_once('\n')
}

fn with_document(paths: &[&str]) -> Vec<Vec<u8>> {
    paths.iter().map(|path| format!("{path}\n{DOCUMENT}").into()).collect()
}

/// A bandwidth keeps its value when it is written in bytes per second.
pub(crate) const BANDWIDTH: Target = Target {
    name: "bandwidth",
    run: |input| {
        let parsed = hyperscale_plan::parse_bandwidth(&String::from_utf8_lossy(input));
        let Ok(Some(rate)) = parsed else { return false };
        assert_eq!(hyperscale_plan::parse_bandwidth(&format!("{rate}B/s")), Ok(Some(rate)));
        true
    },
    seeds: || texts(&["1.5Mbps", "512 kbit/s", "1_000KiB/s"]),
};

/// Any value comes back from single quotes as it was.
pub(crate) const ENV_FILE: Target = Target {
    name: "env-file",
    run: |input| {
        let mut variables = hyperscale_charset::dotenv::Variables::default();
        let is_valid = variables.read(&String::from_utf8_lossy(input), &|_| None).is_ok();

        if let Some(value) = variables.values.remove("A").filter(|it| !it.contains(['\\', '\r'])) {
            variables.read(&format!("A='{}'", value.replace('\'', "\\'")), &|_| None).unwrap();
            assert_eq!(variables.values["A"], value);
        }
        is_valid
    },
    seeds: || texts(&["export B=1 # note\nA=\"${B:-${C+x}}\\n$$B\"\nC\nD: 'it\\'s'"]),
};

/// The table of a list of URLs is read back with three columns.
pub(crate) const URL_LIST: Target = Target {
    name: "url-list",
    run: |input| {
        let Ok(list) = hyperscale_import::UrlList::parse(&String::from_utf8_lossy(input)) else {
            return false;
        };

        let table = list.to_table("GET");
        let options = Options { delimiter: Some(b','), ..Options::default() };
        let read = hyperscale_data_files::read(table.as_bytes(), &options, &mut |_| Ok(()));
        assert_eq!(read.unwrap().columns, ["name", "method", "url"], "{table}");
        true
    },
    seeds: || {
        texts(&["url\n# note\nhttp://a.example/items/7?q=a,b\nPOST /cart\n\"https://[::1]:8/é\""])
    },
};

/// The JSON of checks and captures must be valid exactly if serde_json says so.
pub(crate) const JSON: Target = Target {
    name: "json",
    run: |input| {
        let Some((path, text)) = path_and_document(input) else { return false };
        let is_valid = serde_json::from_str::<&RawValue>(text).is_ok();
        let index = match JsonIndex::of(text) {
            Ok(index) => index,
            Err(error) => {
                assert!(!is_valid || error.kind == JsonErrorKind::Limit, "{error}");
                return false;
            }
        };
        assert!(is_valid, "invalid JSON was accepted");
        let written = parse_json(text).unwrap().json_text();
        assert!(parse_json(&written).is_ok(), "written as {written}");
        let found = JsonPath::new(path).map(|path| path.all(index.root(text)));
        let Ok(Ok(found)) = found else { return false };
        for part in &found {
            assert!(JsonIndex::of(part.text()).is_ok(), "found {}", part.text());
        }
        !found.is_empty()
    },
    seeds: || with_document(&["$.a[0].c", "$..b", "$['d'].*[-1,0:2:1]", "$.a[?@.b == 0]"]),
};

/// The scanner behind `res.json(path)` of scripts.
pub(crate) const JSON_PATH: Target = Target {
    name: "json-path",
    run: |input| {
        path_and_document(input)
            .is_some_and(|(path, text)| hyperscale_script::compare_with_libraries(text, path))
    },
    seeds: || with_document(&["a.0.c", "d.0.1", "a.#(b>=0)#.c|0", "{a.#.b,\\d*.@keys}"]),
};

pub(crate) const HTML: Target = Target {
    name: "html",
    run: |input| {
        str::from_utf8(input).map(hyperscale_document::html::compare_with_html5ever).is_ok()
    },
    seeds: || {
        texts(&[
            "<!DOCTYPE html><title>a &amp; b</title><script>if (a < b) c()</script><!-- d -->",
            "<a href=\"/?a=1&copy=2\" id='b' c=d e>é &euro; &#43; &#x2B; &notit;</a><br/>\r\n",
            "<table><tr><td><b>a<p></b></table><svg><style/><![CDATA[a]]></svg>",
            "<pre>\na</pre><textarea>\n&lt;</textarea><template><select><option></template>",
        ])
    },
};

/// Data files of tests.
pub(crate) const CSV: Target = Target {
    name: "csv",
    run: |input| {
        let mut widths = Vec::new();
        let table = hyperscale_data_files::read(input, &Options::default(), &mut |row| {
            widths.push(row.len());
            Ok(())
        });
        let Ok(table) = table else { return false };
        let names = &table.columns;
        assert!(widths.iter().all(|width| *width == names.len()), "{widths:?} for {names:?}");
        for (at, name) in names.iter().enumerate() {
            assert!(!name.is_empty() && !names[..at].contains(name), "columns {names:?}");
        }
        true
    },
    seeds: || {
        let mut seeds = texts(&[
            "user,note\nann,\"a, \"\"b\"\"\nc\"\nbob, 7\n",
            "\u{feff}Test users;\r\n;\r\nuser;price\r\nann;1,5\r\n",
            "sep=|\na|b\n1|2\n",
        ]);
        seeds.push("\u{feff}a\tb\r\né\t2".encode_utf16().flat_map(u16::to_le_bytes).collect());
        seeds
    },
};

/// A credential of the request must be masked in whatever text the server repeats it.
pub(crate) const CREDENTIALS: Target = Target {
    name: "credentials",
    run: |input| {
        const PASSWORD: &str = "Zq7-planted";
        let text = String::from_utf8_lossy(input);
        let mut redactor = Redactor::default();
        redactor.learn_field("password", PASSWORD);
        redactor.learn_from(input);

        let masked = redactor.mask(&format!("{text}{PASSWORD}"));

        assert!(!masked.contains(PASSWORD), "{masked}");
        mask_labeled(&text, Syntax::TestFile) != text
    },
    seeds: || {
        texts(&[
            "GET http://a:b@c/?token=d%41 HTTP/1.1\r\nauthorization: Basic YTpi\r\ncookie: a=b; c=d\r\n",
            r#"{"pin":1,"pwd":["a\u0041"],"b":"{\"token\":\"eyJa.b.c\"}"}"#,
            "<a:Password b>c&#65;</a:Password><input name=\"u[pw]\" value=\"d\">",
            "form-data; name=\"secret\"\r\n\r\na\r\n-- -----BEGIN PRIVATE KEY-----b-----END",
        ])
    },
};
