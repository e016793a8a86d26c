//! Compiles the tests that are sent to a gate as text.

use std::ffi::OsString;

use hyperscale_api::Draft;
use hyperscale_api_server::{COMPILE_DRAFT, DraftCompiler, compile_draft};
use hyperscale_loader::Upload;
use hyperscale_runner::exit::{Exit, Failure};

use crate::input::system_support::check_system;

pub(crate) const COMPILER: DraftCompiler = DraftCompiler {
    is_plain: |draft| draft.files.is_empty() && upload(draft.clone()).is_plain(),
    compile: |draft| upload(draft).compile(hyperscale_protocols::ALL),
    check_system,
};

/// Compiles the draft on standard input, if a gate has started this process for that.
pub(crate) fn compile_for_gate(line: &[OsString]) -> Option<Result<(), Failure>> {
    if !matches!(line, [_program, argument] if argument == COMPILE_DRAFT) {
        return None;
    }
    let compiled = compile_draft(COMPILER);
    Some(compiled.map_err(|error| Failure::caused(Exit::Io, "cannot compile the draft", &error)))
}

fn upload(draft: Draft) -> Upload {
    let Draft { name, text, variables, files, sets, thresholds, workflows, like_k6, key: _ } =
        draft;
    let files = files.into_iter().map(|(path, blob)| (path, blob.0)).collect();
    Upload { name, text, variables, files, sets, thresholds, workflows, is_like_k6: like_k6 }
}

#[cfg(windows)]
#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use hyperscale_runner::local::LocalCluster;

    #[tokio::test]
    async fn the_web_ui_starts_no_job_for_a_browser_test() {
        crate::frontend::install();
        let local = LocalCluster::start(1, None, None, None).await.unwrap();
        let test = "
workflows:
  main:
    load: { vus: 1, iterations: 1 }
    steps:
      - browser: { open: 'http://127.0.0.1:1/' }
";
        let draft = json!({ "key": "first", "text": test });

        let response = local.api().post::<Value>("/tests/run", &draft).await;
        local.stop().unwrap();

        let error = response.unwrap_err();
        assert!(error.to_string().contains("does not support browser tests"), "{error}");
    }
}
