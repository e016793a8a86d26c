//! curl commands in the quoting of each shell, and inputs too large for one file.

use hyperscale_import::{Options, import};

use super::{OPTIONS, check, imported};

#[test]
fn the_escapes_of_each_shell_are_removed() {
    let json = "json: { user: ann, \"n\": 1 }";
    check(r"curl 'http://a.example/a?filter\[state\]=open'", &["/a?filter[state]=open"], &["%5C"]);
    check(
        r#"curl "http://a.example/a?x=a"%"20b" --json "{""user"":""ann"",""n"":1}""#,
        &["x=a%20b", json],
        &[],
    );
    check(
        "curl ^\"http://a.example/^\" ^\n  --json ^\"^{^\\^\"user^\\^\":^\\^\"ann^\\^\",^\\^\"n^\\^\":1^}^\"",
        &[json],
        &[],
    );
    check("set NAME=ann\ncurl \"http://a.example/%NAME%/%C3%B6\"", &["/ann/%C3%B6"], &[]);

    let powershell = "curl.exe \"http://a.example/\" `  \n -H \"X-A: $env:OWN\" `\n --json \"{`\"user`\":`\"ann`\",`\"n`\":1}\"";
    assert_eq!(check(powershell, &["${env.TEST_OWN}", json], &[]).report.requests.found, 1);
}

#[test]
fn a_windows_path_without_quotes_keeps_its_backslashes() {
    for (option, written, path) in [
        ("-T ", r"out\x.csv", r"out\x.csv"),
        ("-T ", r"..\..\x.csv", r"..\..\x.csv"),
        ("-T ", r".\body", r".\body"),
        ("-F f=@", r"Z:\tmp\body", r"Z:\tmp\body"),
        ("-T ", r"my\ file.csv", "my file.csv"),
        ("-T ", r"x\.tar.gz", "x.tar.gz"),
    ] {
        let command = format!("curl http://a.example/a {option}{written}");
        let read_file = |name: &str| (name == path).then(|| vec![0xff]);

        let found =
            import(command.as_bytes(), &Options { read_file: &read_file, ..OPTIONS }).unwrap();

        assert!(found.files.values().any(|content| *content == [0xff]), "{command}");
    }
}

#[test]
fn the_value_of_an_option_is_never_a_url() {
    let found = check(
        "curl --retry 3 --retry-max-time 30 --tls-max 1.2 http://a.example/a",
        &["max: \"1.2\"", "times: 3"],
        &[],
    );

    assert_eq!(found.report.requests.found, 1);
    let error = imported(b"curl --unheard 30 http://a.example/").unwrap_err().to_string();
    assert!(error.contains("curl has no option --unheard"), "{error}");
}

#[test]
fn what_changes_the_target_is_listed_first() {
    let found =
        check("curl --post302 --connect-to a.example:80:b.example:80 http://a.example/", &[], &[]);

    let differences = found.report.differences();
    assert!(
        differences[0].contains("another host") && differences[1].contains("post302"),
        "{differences:?}"
    );
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_large_import_is_split_and_a_repeated_step_is_written_once() {
    let login = "curl http://a.example/login -H 'X-A: 1' -d user=ann -d once=only -m 5";
    let body = "x".repeat(2_000);
    let commands = (0..500).map(|at| {
        format!("{login}\ncurl http://a.example/n{at} -d b={body} -H 'X-Token: Zq{at}Lm2Xv9Rt4'\n")
    });

    let found = check(&commands.collect::<Vec<_>>().concat(), &["include:"], &["Zq"]);

    let files =
        found.files.values().map(|it| String::from_utf8_lossy(it).matches("once: only").count());
    assert_eq!((files.sum::<usize>(), found.report.requests.translated), (1, 1_000));
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_thousand_operations_give_a_test_that_compiles() {
    let example = "y".repeat(1_200);
    let operation = |at| {
        format!(
            "  /things{at}:\n    post: {{ requestBody: {{ content: {{ application/json: {{ example: {{ a: {example} }} }} }} }} }}\n"
        )
    };
    let api = format!(
        "openapi: 3.0.0\nservers: [ url: 'http://a.example' ]\npaths:\n{}",
        (0..1_000).map(operation).collect::<Vec<_>>().concat()
    );

    assert_eq!(check(&api, &["include:"], &[]).report.requests.translated, 1_000);
}

#[test]
fn arrays_and_written_files_are_followed_or_listed() {
    let script = "O=(-s -H 'X-A: b c')\necho '{\"n\":2}' > a.json\ncurl \"${O[@]}\" http://a.example --json @a.json";
    let found = check(script, &["x-a: b c", "{\\\"n\\\":2}"], &[]);
    assert_eq!((found.report.requests.found, found.report.differences()), (1, Vec::new()));

    check(
        "curl http://a.example -so a.json\ncurl http://a.example -d @a.json",
        &["the script writes a file"],
        &[],
    );
    check("if false; then\n  curl -X DELETE http://a.example\nfi", &["runs once"], &[]);
    check("curl $UNSET/a http://a.example/b", &["get: /a", "go to the target"], &["127.0.0.1"]);
}

#[test]
fn counts_and_times_within_the_limits_are_kept() {
    let command = "curl http://a.example/ --retry 50 --retry-delay 0 -m 0 -L --max-redirs -1";

    check(command, &["times: 50", "backoff: 1s", "redirects: 100"], &["Differs"]);
}

#[test]
fn counts_and_times_that_a_test_cannot_have_are_listed() {
    check("curl http://a.example/ --retry 256", &["times: 100", "--retry is reduced"], &[]);
    check("curl http://a.example/ --retry 1$N", &["left out: --retry"], &["times:"]);
    check("curl http://a.example/ -L --max-redirs 5000", &["--max-redirs is reduced"], &[]);
    check("curl http://a.example/ -m 90000", &["left out: --max-time"], &[]);
    check("curl http://a.example/ --retry 1 --retry-delay $N", &["left out: --retry-delay"], &[]);
}

#[test]
fn a_bad_line_in_a_header_file_does_not_affect_the_other_lines() {
    let headers = b"Bad Name: 1\nX-Later: kept\nTransfer-Encoding: chunked\n";
    let options = Options { read_file: &|_| Some(headers.to_vec()), ..OPTIONS };

    let found = import(b"curl http://a.example/ -H @headers.txt", &options).unwrap();

    assert!(found.text.contains("x-later: kept"), "{}", found.text);
    assert_eq!(found.report.differences().len(), 2, "{}", found.text);
}

#[test]
fn a_command_that_runs_only_after_a_failure_is_listed_and_has_no_effect() {
    let fallbacks = [
        "X=wrong",
        "export X=wrong",
        "# A comment.\n  X=wrong",
        "A=(wrong)",
        "echo $(curl http://a.example/wrong)",
    ];

    for fallback in fallbacks {
        let request = r#"curl http://a.example/$X -d "${A[@]}""#;
        let script = format!("X=kept; A=(kept)\ntrue || {fallback}\n{request}");

        check(&script, &["post: /kept", "text: kept", "a command after `||`"], &["wrong"]);
    }
}

#[test]
fn a_fallback_is_skipped_with_all_of_its_commands() {
    let cmd = "@echo off";
    let powershell = "$env:A = 'b'";

    for (first_line, fallback) in [
        ("", "{ echo a; WRONG; }"),
        ("", "{\n echo '}' } # }\n { echo a; }\n WRONG\n} >&2"),
        ("", "(echo a; (echo b) && WRONG)"),
        ("", "{ echo a | { cat; }; WRONG; }"),
        ("", "if true; then if true; then echo fi; fi\n WRONG\nfi"),
        ("", "for a in 1 2; do\n WRONG\ndone"),
        ("", "(case a in\n a) echo a\n WRONG;;\nesac)"),
        (cmd, "WRONG 2>&1 && WRONG"),
        (cmd, "(\n echo \")\" ^) & WRONG\n WRONG\n)"),
        (powershell, "\n WRONG"),
        (powershell, "& { echo '}'; WRONG\n WRONG }"),
    ] {
        let fallback = fallback.replace("WRONG", "curl http://a.example/wrong");
        let script = format!(
            "{first_line}\ncurl http://a.example/first > out || {fallback}\ncurl http://a.example/last"
        );

        check(&script, &["get: /first", "get: /last", "a command after `||`"], &["wrong"]);
    }
}

#[test]
fn an_assignment_next_to_a_pipe_has_no_effect() {
    check("X=kept\nX=wrong | true\ncurl http://a.example/$X", &["get: /kept"], &["wrong"]);
}

#[test]
fn a_default_replaces_an_empty_variable() {
    check("X=; Y=own\ncurl http://a.example/${X:-first}/${Y:-second}", &["get: /first/own"], &[]);
}

#[test]
fn the_default_of_an_empty_credential_is_a_secret() {
    let script = "TOKEN=\ncurl http://a.example/ -H \"X-A: ${TOKEN:-hunter22}\"";

    let found = check(script, &[], &["hunter22"]);

    assert_eq!(found.secrets.values().collect::<Vec<_>>(), ["hunter22"]);
}

#[test]
fn only_a_here_document_with_a_dash_loses_its_leading_tabs() {
    let cases = [
        ("<<-EOF\n\t\ta\tb\\\n\tc\n\t$T\n\t d\n\tEOF", "a\tb\tc\n\tv\n d\n"),
        ("<<-'EOF'\n\t\ta\tb\\\n\tc\n\tEOF", "a\tb\\\nc\n"),
        ("<<EOF\n\ta\n\tb\nEOF", "\ta\n\tb\n"),
    ];

    for (document, body) in cases {
        let script = format!("T='\tv'\ncurl http://a.example/ --data-binary @- {document}");
        let equivalent = format!("curl http://a.example/ --data-binary '{body}'");

        assert_eq!(check(&script, &[], &[]).text, check(&equivalent, &[], &[]).text);
    }
}

#[test]
fn the_last_form_of_a_switch_applies() {
    check("curl https://a.example/ -k --no-insecure", &[], &["insecure"]);
    check("curl https://a.example/ -k --no-insecure -k", &["insecure: true"], &[]);
    check("curl https://a.example/ -L --no-location", &[], &["redirects: 50"]);
    check("curl https://a.example/ --post302 --no-post302", &[], &["Differs"]);
}

#[test]
fn only_json_is_appended_without_an_ampersand() {
    check("curl http://a.example/ -d a -d b --json c -d d", &["a&bc&d"], &[]);
    check("curl http://a.example/ -G --json a --json b -d c", &["/?ab&c"], &[]);
}

#[test]
fn a_client_certificate_in_der_format_is_converted_and_its_key_is_a_secret() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../core/net/tests/data/formats");
    let read_file = |name: &str| std::fs::read(format!("{folder}/{name}")).ok();
    let command = "curl --key client-key.der --key-type DER -E client.der:hunter22 \
                   --cert-type DER https://a.example/";

    let found = import(command.as_bytes(), &Options { read_file: &read_file, ..OPTIONS }).unwrap();

    let secrets: Vec<&[u8]> = found.secrets.values().map(String::as_bytes).collect();
    assert_eq!(secrets, [read_file("client.key").unwrap().as_slice()]);
    assert_eq!(Vec::from_iter(found.files.values()), [&read_file("client.pem").unwrap()]);
    assert!(!found.text.contains("hunter22"), "{}", found.text);
}

#[test]
fn ntlm_applies_to_the_credentials_of_an_option_or_a_url() {
    check("curl --ntlm -u ann:example http://a.example/", &["ntlm:"], &["basic:"]);
    check("curl --ntlm http://ann:example@a.example/", &["ntlm:"], &["basic:"]);
    check("curl --digest --ntlm -u ann:example http://a.example/", &["digest:"], &["ntlm:"]);
}
