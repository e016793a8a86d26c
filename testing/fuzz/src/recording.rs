//! The escapes in recorded responses, which the importer decodes to find tokens.

use hyperscale_import::{Options, import};
use serde_json::json;

use crate::{Target, texts};

/// A recording must import whatever its page contains. The page's first line is sent back.
pub(crate) const RECORDED_ESCAPES: Target = Target {
    name: "recorded-escapes",
    run: |input| {
        let page = String::from_utf8_lossy(input);
        let body = json!({ "token": "Zx8f/Q2+LmT0", "note": page.lines().next() }).to_string();
        let entry = json!({
            "request": {
                "method": "POST",
                "url": "http://a.example/",
                "postData": { "mimeType": "application/json", "text": body },
            },
            "response": { "status": 200, "content": { "mimeType": "text/html", "text": page } },
        });
        let recording = json!({ "log": { "entries": [entry, entry] } }).to_string();
        let options = Options {
            name: "test",
            target: None,
            hosts: &[],
            has_resources: false,
            deletes_collections: false,
            recognizes_forms: true,
            varies_pauses: true,
            logs_in_once: false,
            replay: None,
            environment: None,
            accounts: None,
            sessions: &[],
            read_file: &|_| None,
        };

        let imported = import(recording.as_bytes(), &options);

        assert!(imported.is_ok(), "{recording}");
        true
    },
    seeds: || {
        texts(&[
            r#"token = "Zx8f\/Q2\x2bLmT0\ud83d\ude00";"#,
            r"<a data-a='{&quot;t&quot;:&quot;Zx8f\/Q2&#43;LmT0&quot;}'>",
            "/next?t=Zx8f%252FQ2%252BLmT0%C3%A9",
            "YTo3Olp4OGZRMkxtVDA=\nt='Zx8fQ2LmT0'",
        ])
    },
};
