//! Workers run only the programs that their operator allows.

use hyperscale_model::BlobHash;
use hyperscale_plan::{Call, JsonTemplate};
use hyperscale_protocol::{Context, PluginRule};
use hyperscale_protocol_http::{PlannedCall, ScriptCall};
use hyperscale_protocols::ALL;
use serde_json::{Value, json};

#[test]
fn a_script_runs_only_plug_ins_that_the_worker_allows() {
    let [program, other] = [1, 2].map(|byte| BlobHash([byte; 32]));
    let blobs = [(program, bytes::Bytes::from("#!/bin/sh"))].into();
    let call = |keys: Value, named: &[(&str, Vec<(&str, BlobHash)>)], allowed: BlobHash| {
        let context = Context {
            credential_origins: &[],
            protocols: ALL,
            blobs: &blobs,
            compression: false,
            plugins: &[PluginRule::One(allowed)],
        };
        ScriptCall::new("plugin", keys, named, context).map(drop).map_err(|error| error.to_string())
    };
    let named = [("run", vec![("program", program)])];
    let in_keys = json!({ "run": [["program", program.to_string()]] });

    assert_eq!(call(json!({}), &named, program), Ok(()));
    assert!(call(json!({}), &named, other).unwrap_err().contains("--allow-plugin"));
    assert!(call(in_keys, &[], other).unwrap_err().contains("is missing"));
}

#[test]
fn a_call_runs_no_program_but_those_it_was_allowed_for() {
    let [allowed, other] = [1, 2].map(|byte| BlobHash([byte; 32]));
    let blobs = [allowed, other].map(|hash| (hash, bytes::Bytes::from("#!/bin/sh"))).into();
    let plugins = &[PluginRule::One(allowed)];
    let context = Context {
        protocols: ALL,
        blobs: &blobs,
        compression: false,
        plugins,
        credential_origins: &[],
    };
    let is_ready = |files: &[BlobHash], run: BlobHash| {
        let keys = serde_json::json!({ "run": [["program", run.to_string()]] });
        let (protocol, keys) = ("plugin".to_owned(), JsonTemplate::Constant(keys.to_string()));
        let call = Call { protocol, keys, files: files.to_vec() };
        PlannedCall::new(&call, context).is_ok()
    };

    assert!(is_ready(&[allowed], allowed));
    assert!(!is_ready(&[allowed], other), "its keys name another file");
    assert!(!is_ready(&[], other));
    assert!(!is_ready(&[other], other));
}
