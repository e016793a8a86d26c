use proptest::prelude::*;

use super::*;

/// `VALUE` stands for the credential.
const LABELED: [&str; 22] = [
    "<password><![CDATA[VALUE]]></password>",
    r#"{"type":"password","value":"VALUE"}"#,
    "GET /login?user=ann&password=VALUE&next=1 HTTP/1.1",
    "GET / HTTP/1.1\r\nX-Api-Key: VALUE\r\naccept: */*",
    "GET / HTTP/1.1\r\nauthorization: Bearer VALUE\r\n",
    "GET / HTTP/1.1\r\ncookie: a=VALUE; b=VALUE\r\n",
    "HTTP/1.1 302\r\nset-cookie: id=VALUE; Path=/\r\nlocation: /#access_token=VALUE\r\n",
    "client_secret=VALUE&grant_type=password",
    "user%5Bpassword%5D=VALUE",
    "user[password]=VALUE",
    r#"{"user":"ann","newPassword" : "VALUE"}"#,
    r#"{"headers":{"Authorization":["Basic VALUE"]}}"#,
    r#"{"echo":"{\"refresh_token\":\"VALUE\",\"a\":1}"}"#,
    r#"{"truncated":1,"password":"VALUE"#,
    "KeyError in {'passwd': 'VALUE'}",
    "<pre>{&quot;token&quot;: &quot;VALUE&quot;}</pre>",
    r#"mutation { login(password: "VALUE") }"#,
    r#"<wsse:Password Type="text">VALUE</wsse:Password>"#,
    r#"<input type="hidden" name="api_key" value="VALUE">"#,
    "Content-Disposition: form-data; name=\"password\"\r\n\r\nVALUE\r\n--boundary",
    "cannot reach postgres://ann:VALUE@db/shop",
    "-----BEGIN EC PRIVATE KEY-----\nVALUE\n-----END EC PRIVATE KEY----- end",
];

#[test]
fn only_the_value_beside_a_label_is_masked() {
    for text in LABELED {
        let masked = Redactor::default().mask(&text.replace("VALUE", "zq7"));

        assert_eq!(masked, text.replace("VALUE", "***"));
    }
}

#[test]
fn text_that_only_mentions_credentials_stays_readable() {
    for text in [
        "invalid token: it has expired",
        "expected Bearer <token> in the header",
        r#"{"password":["This field is required."]}"#,
        "check failed: token == null",
        r#"{"token":null,"token_type":"Bearer","max_tokens":50,"csrf_token":"abc"}"#,
        r#"<a href="/reset?token=">again</a>"#,
        "\r\nwww-authenticate: Bearer error_description=\"expired\"",
        "http://localhost:8080/users/@ann?cookie=theme=dark",
    ] {
        assert_eq!(Redactor::default().mask(text), text);
    }
}

#[test]
fn a_credential_of_the_request_is_masked_however_the_server_repeats_it() {
    let basic = format!("\r\nauthorization: Basic {}\r\n", STANDARD.encode("ann:zq <7>&é"));
    for request in ["password=zq+%3C7%3E%26%C3%A9", r#"{"pwd":"zq <7>&\u00e9"}"#, &basic] {
        let mut redactor = Redactor::default();

        redactor.learn_from(request.as_bytes());

        for echo in [
            "zq <7>&é",
            "zq &lt;7&gt;&amp;&#233;",
            "zq%20%3c7%3e%26%c3%a9",
            &STANDARD.encode("zq <7>&é"),
        ] {
            assert_eq!(redactor.mask(&format!("({echo}) is wrong")), "(***) is wrong", "{request}");
        }
    }
}

#[test]
fn a_test_file_keeps_its_expressions() {
    let file = "
        secrets: { TOKEN: { env: TOKEN } }
        password: VALUE
        json: { user: ann, password: VALUE, token: \"${secrets.TOKEN}\" }
        capture: { token: { json: $.token } }
        auth: none";

    let masked = mask_labeled(&file.replace("VALUE", "two words"), Syntax::TestFile);

    assert_eq!(masked, file.replace("VALUE", "***"));
}

proptest! {
    #[test]
    fn fragments_of_any_format_give_ordered_ranges(
        fragments in prop::collection::vec((prop::sample::select(&LABELED[..]), 0..60usize, 0..60usize), 0..12),
        separator in r#"[é🦀\\"<:=\n]?"#,
    ) {
        let cut = |(text, start, length): (&str, usize, usize)| text.chars().skip(start).take(length).collect();
        let text = fragments.into_iter().map(cut).collect::<Vec<String>>().join(&separator);

        for syntax in [Syntax::Message, Syntax::TestFile] {
            let ranges = labels::find(&text, syntax);

            prop_assert!(ranges.is_sorted_by(|first, second| first.end <= second.start));
            prop_assert!(ranges.into_iter().all(|range| text.get(range).is_some()));
        }
    }
}

#[test]
fn the_fingerprint_of_a_server_stays_visible() {
    let mut redactor = Redactor::default();

    redactor.learn_field("host_key", "SHA256:made-up-fingerprint");
    redactor.learn_field("master_key", "made-up-credential");

    let masked = redactor.mask("SHA256:made-up-fingerprint made-up-credential");
    assert_eq!(masked, "SHA256:made-up-fingerprint ***");
}
