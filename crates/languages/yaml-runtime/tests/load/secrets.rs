//! Masking of secrets: random secrets are used everywhere in a test file, and no output of the
//! engine may show one in any encoding.

use std::fmt::Write as _;

use base64::Engine as _;
use hyperscale_model::SplitMix;

use super::*;

/// Each line is a step of its own iteration, so that one without a value does not hide the next.
/// All requests fail a check, and so are kept as examples.
const PLACES: &str = r#"
get: "TARGET/echo/${secrets.A}"
get: "TARGET/echo/${url_encode(secrets.A)}"
get: "${'http://' + secrets.A + '/'}"
get: TARGET/echo, query: { q: "${secrets.A}" }
get: TARGET/echo, headers: { x-key: "${secrets.A}" }
get: TARGET/echo, headers: { x-key: "${base64(secrets.A)}" }
get: TARGET/echo, headers: { cookie: "session=${secrets.A}" }
get: TARGET/echo, headers: { Proxy-Authorization: "Digest ${hash(\"sha256\", secrets.A)}" }
get: TARGET/echo, auth: { basic: { user: joe, password: "${secrets.A}" } }
get: TARGET/echo, auth: { basic: { user: "${secrets.A}", password: x } }
get: TARGET/echo, auth: { bearer: "${secrets.A}" }
post: TARGET/echo, text: "FILLER${secrets.A}"
post: TARGET/echo, text: "FILLER${json_encode(secrets.A)}"
post: TARGET/echo, text: "FILLER${url_encode(secrets.A)}"
post: TARGET/echo, text: "${base64(\"joe:\" + secrets.A + \"@\")}"
post: TARGET/echo, json: { a: "${secrets.A}", b: [ "<${secrets.A}>" ] }
post: TARGET/echo, json: { a: "${base64(secrets.A)}", b: "${url_encode(secrets.A)}" }
post: TARGET/echo, form: { a: "${secrets.A}", b: "${base64(secrets.A)}", c: "${json_encode(secrets.A)}" }
post: TARGET/echo, multipart: { a: "${secrets.A}", b: { text: "${url_encode(secrets.A)}", filename: "${secrets.A}" } }
get: TARGET/echo, auth: { digest: { user: joe, password: "${secrets.A}" } }
log: "${secrets.A}"
log: "a ${json_encode(secrets.A)} b ${url_encode(secrets.A)} c ${base64(secrets.A)}"
set: { n: "int(secrets.A)" }
repeat: { times: "secrets.A.size() > 0 ? int(secrets.A) : 1", steps: [ { pause: 1ms } ] }
"#;

/// A test that sends the secret `A` from every place, some of them where texts are cut.
fn everywhere(filler: usize) -> String {
    let places: Vec<&str> = PLACES.trim().lines().collect();
    let mut text = format!(
        "secrets: {{ A: {{ env: A }} }}\ndefaults: {{ samples: 100 }}\nworkflows:\n  main:\n    \
         load: {{ vus: 1, iterations: {} }}\n    steps:\n",
        places.len()
    );
    for (iteration, place) in places.iter().enumerate() {
        let place = place.replace("FILLER", &"f".repeat(filler));
        let is_request = place.starts_with("get") || place.starts_with("post");
        let check = if is_request { ", check: [ status == 999 ]" } else { "" };
        writeln!(text, "      - {{ when: vu.iteration == {iteration}, {place}{check} }}").unwrap();
    }
    text
}

/// The reversible encodings of a secret, computed without the engine's code.
fn readable(secret: &str) -> Vec<String> {
    let base64 = base64::engine::general_purpose::STANDARD;
    let percent = |keep: &dyn Fn(u8) -> bool| -> String {
        let encode = |byte| {
            if keep(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") }
        };
        secret.bytes().map(encode).collect()
    };
    let json = serde_json::to_string(secret).unwrap();
    let mut forms = vec![
        secret.to_owned(),
        json.trim_matches('"').to_owned(),
        percent(&|_| false),
        percent(&|byte| byte.is_ascii_alphanumeric() || b"*-._".contains(&byte)),
        percent(&|byte| byte.is_ascii_graphic() && !b"\"#<>?`{}%".contains(&byte)),
        url::form_urlencoded::byte_serialize(secret.as_bytes()).collect(),
    ];
    // Base64 of a text that contains it: the characters that depend only on the secret.
    for (before, skipped) in [("", 0), ("a", 2), ("ab", 3)] {
        let encoded = base64.encode(format!("{before}{secret}"));
        let decided = (before.len() + secret.len()) * 8 / 6;
        forms.push(encoded[skipped..decided].to_owned());
    }
    // A truncated text must not show the start of the secret either.
    let begin: String = secret.chars().take(6).collect();
    forms.push(begin);
    forms
}

fn random_secret(random: &mut SplitMix) -> String {
    let characters: Vec<char> = "QXZJqxzj!/+=&\"\\ %?#<>{}'~é🦀".chars().collect();
    let pick = |random: &mut SplitMix| {
        characters[usize::try_from(random.below(characters.len() as u64)).unwrap()]
    };
    (0..8 + random.below(30)).map(|_| pick(random)).collect()
}

#[test]
fn no_secret_is_readable_in_any_output_of_the_engine() {
    let world = World::new();
    let mut random = SplitMix::new(20_261_217);
    let rounds = if cfg!(feature = "slow-tests") { 30 } else { 5 };
    for round in 0..rounds {
        let secret = random_secret(&mut random);
        // Requests of POST have a head of about 150 bytes: the cut goes through some secrets.
        let filler = 3_850 + usize::try_from(random.below(260)).unwrap();
        let text = everywhere(filler).replace("TARGET", &world.url);
        let options = CompileOptions {
            protocols: hyperscale_protocols::ALL,
            name: "test.yaml",
            sets: &[],
            environment: &|_| Some(secret.clone()),
            read_file: &|_, _| Err("there are no files".into()),
            read_script: &hyperscale_yaml::no_scripts,
        };
        let compiled = compile(text.as_bytes(), &options).unwrap_or_else(|e| panic!("{e}"));
        let work = Work { secrets: compiled.secrets, ..work(compiled.plan, 1) };
        let logged = logs::begin();

        let observed = world.run_with(work, |_| {});

        let exchanges = || observed.windows.iter().flat_map(|(_, window)| &window.exchanges);
        assert!(exchanges().count() >= 14, "round {round}: {} examples", exchanges().count());
        let mut handed_out = logs::since(logged);
        assert!(handed_out.lines().count() >= 4, "round {round}: {handed_out}");
        for exchange in exchanges() {
            let hyperscale_metrics::Exchange { request, answer, error, .. } = exchange;
            write!(handed_out, "{request}\n{answer}\n{error}\n").unwrap();
        }
        for row in observed.windows.iter().flat_map(|(_, window)| window.errors.rows()) {
            let cause = row.cause.iter().map(|cause| &cause.text);
            for text in cause.chain(row.examples().map(|example| &example.text)) {
                writeln!(handed_out, "{text}").unwrap();
            }
        }
        write!(handed_out, "{:?} {:?}", observed.end, observed.published).unwrap();
        assert!(handed_out.contains("***"));
        for form in readable(&secret) {
            let found = handed_out.find(&form);
            let around = found.map(|at| {
                let begin = handed_out.floor_char_boundary(at.saturating_sub(60));
                &handed_out[begin..handed_out.ceil_char_boundary(at + form.len() + 20)]
            });
            assert_eq!(around, None, "round {round}: {secret:?} is readable as {form:?}");
        }
    }
}
