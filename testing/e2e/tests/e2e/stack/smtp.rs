//! SMTP against aiosmtpd.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, World, free_addresses};
use serde_json::{Value, json};

use super::{
    example_works, fails_at_bad_servers, on_one_and_three_workers, port, requests, run_once,
    run_once_with,
};
use crate::others::certify;

/// Three servers: in clear text with pipelining, with STARTTLS and `PLAIN`, and with TLS and
/// `LOGIN`.
const SERVER: &str = r#"
import asyncio, email, email.policy, json, ssl, sys
from aiosmtpd.smtp import SMTP, AuthResult
tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
tls.load_cert_chain("cert.pem", "key.pem")
class Handler:
    async def handle_RCPT(self, server, session, envelope, address, options):
        if address.startswith("unknown"): return "550 no such mailbox"
        envelope.rcpt_tos.append(address)
        return "250 OK"
    async def handle_DATA(self, server, session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        if mail["subject"] == "slow":
            await asyncio.sleep(1)
            return "451 too late"
        body = mail.get_body(("plain",))
        with open("mails", "a") as file:
            print(json.dumps({
                "to": envelope.rcpt_tos, "headers": {name: str(value) for name, value in mail.items()},
                "text": body and body.get_content().splitlines(), "port": session.peer[1],
                "types": [part.get_content_type() for part in mail.walk()],
                "files": [[it.get_filename(), list(it.get_content()[:4])] for it in mail.iter_attachments()],
            }), file=file)
        return "250 queued"
class Pipelining(Handler):
    async def handle_EHLO(self, server, session, envelope, name, replies):
        session.host_name = name
        return replies[:1] + ["250-PIPELINING"] + replies[1:]
def login(server, session, envelope, mechanism, data):
    return AuthResult(success=tuple(data) == (b"ann", b"se cret"), handled=False)
async def main():
    listen = lambda at, make, **more: asyncio.get_running_loop().create_server(make, "127.0.0.1", sys.argv[at], **more)
    strict = dict(hostname="mail.test", authenticator=login, auth_required=True)
    servers = [
        await listen(1, lambda: SMTP(Pipelining(), hostname="mail.test")),
        await listen(2, lambda: SMTP(Handler(), tls_context=tls, require_starttls=True, enable_SMTPUTF8=True, **strict)),
        await listen(3, lambda: SMTP(Handler(), auth_require_tls=False, auth_exclude_mechanism=["PLAIN"], **strict), ssl=tls),
    ]
    print("listens now", flush=True)
    await asyncio.Future()
asyncio.run(main())
"#;

pub(super) fn start(world: &World) -> (Process, Vec<String>) {
    certify(world);
    let addresses = free_addresses(3);
    let server = Process::start(
        world.of("python3").args(["-c", SERVER]).args(addresses.iter().map(|it| port(it))),
    );
    server.announced("listens");
    (server, addresses)
}

/// The mails since the last call.
fn mails(world: &World) -> Vec<Value> {
    let text = std::fs::read_to_string(world.path("mails")).unwrap();
    world.write("mails", "");
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[needs("openssl", "python:aiosmtpd")]
#[test]
fn the_server_has_each_mail_once() {
    let world = World::new();
    let (_server, addresses) = start(&world);
    let test = format!(
        "defaults: {{ tls: {{ ca: cert.pem }} }}\nworkflows: {{ main: {{ load: {{ vus: 6, iterations: 10 }}, steps: [ \
         smtp: {{ url: 'smtp://ann:se%20cret@{}', from: a@b.test, to: 'vu${{vu.id}}@b.test', text: hi }} ] }} }}",
        addresses[1]
    );

    on_one_and_three_workers(&world, &test, |summary| {
        let mails = mails(&world);
        let different = |at: &str| {
            mails
                .iter()
                .map(|mail| mail.pointer(at).unwrap().to_string())
                .collect::<std::collections::BTreeSet<_>>()
                .len()
        };
        assert_eq!([requests(summary), mails.len() as u64], [60; 2]);
        assert_eq!([different("/headers/Message-ID"), different("/port")], [60, 6]);
    });

    world.write("products.json", "[]");
    example_works(
        &world,
        include_str!("../../../../../examples/smtp.yaml"),
        "127.0.0.1:25",
        &addresses[0],
    );
    let ping = world.run(["ping", &format!("smtp://{}", addresses[0])]);
    ping.expect(0);
    assert!(ping.stdout.contains("mail.test"), "{ping}");
}

#[needs("openssl", "python:aiosmtpd")]
#[test]
fn mails_arrive_as_written_and_refusals_fail() {
    let world = World::new();
    let (_server, addresses) = start(&world);
    let [plain, starttls, tls] = &addresses[..] else { panic!() };
    world.write("a.png", [0, 255, 13, 10]);
    let mail =
        |url: &str, more: &str| format!("smtp: {{ url: '{url}', from: 'Änn <a@b.test>', {more} }}");
    let plain_mail = |more| mail(&format!("smtp://{plain}"), more);
    let steps = [
        plain_mail(
            r#"to: [ b@b.test, 'C <c@b.test>' ], bcc: d@b.test, subject: Grüße, text: "a\n.\n..b\nQUIT", html: <p>, attachments: a.png, headers: { x-run: 7 }"#,
        ) + ", check: [ status == 250, body == 'queued' ]",
        plain_mail("to: [ b@b.test, unknown@b.test, c@b.test ]"),
        plain_mail("to: unknown@b.test") + ", check: [ status == 550 ]",
        plain_mail("to: second@b.test, keep_open: false"),
        plain_mail("to: b@b.test, subject: slow") + ", timeout: 300ms",
        plain_mail("to: third@b.test"),
        plain_mail("to: b@b.test, user: ann, password: a"),
        mail(&format!("smtp://ann:wrong@{starttls}"), "to: b@b.test"),
        mail(&format!("smtp://ann:se%20cret@{starttls}"), "to: jörg@b.test"),
        mail(&format!("smtps://ann:se%20cret@{tls}"), "to: fifth@b.test"),
    ];
    let steps: Vec<&str> = steps.iter().map(String::as_str).collect();

    let (outcomes, shown) = run_once_with(&world, "defaults: { tls: { ca: cert.pem } }", &steps);

    assert_eq!(outcomes.join(" "), "ok rejected ok ok timeout ok tls rejected ok ok", "{shown}");
    assert!(shown.contains("550 no such mailbox") && shown.contains("535 5.7.8"), "{shown}");
    let mails = mails(&world);
    let recipients: Value = mails.iter().map(|mail| mail["to"].clone()).collect();
    let first = ["b@b.test", "c@b.test", "d@b.test"];
    assert_eq!(
        recipients,
        json!([first, ["second@b.test"], ["third@b.test"], ["jörg@b.test"], ["fifth@b.test"]])
    );
    let headers = ["From", "To", "Bcc", "Subject", "x-run"].map(|name| &mails[0]["headers"][name]);
    assert_eq!(
        json!(headers),
        json!(["Änn <a@b.test>", "b@b.test, C <c@b.test>", null, "Grüße", "7"])
    );
    assert_eq!(mails[0]["text"], json!(["a", ".", "..b", "QUIT"]));
    assert_eq!(mails[0]["files"], json!([["a.png", [0, 255, 13, 10]]]));
    assert_eq!(mails[0]["types"].as_array().unwrap()[3..], ["text/html", "image/png"]);
    assert_eq!(mails[0]["port"], mails[1]["port"], "a refusal keeps the connection");
    assert_eq!(run_once(&world, &steps[8..]).0, ["tls"; 2], "the certificate is verified");
}

#[needs("openssl", "python:aiosmtpd")]
#[test]
fn a_script_sends_mail() {
    let world = World::new();
    let (_server, addresses) = start(&world);
    world.write("a.png", [7]);
    let script = format!(
        "import smtp from 'hyperscale/smtp';
        const shop = smtp.with({{ url: 'smtp://{}', from: 'a@b.test', attachments: 'a.png' }});
        export default function () {{
          console.log('statuses', ['b@b.test', 'unknown@b.test'].map((to) => shop.call({{ to }}).status).join());
        }}",
        addresses[0]
    );

    let (ended, summary) = world.run_test(&world.write("mail.js", script), &[]);

    assert!(ended.stderr.contains("statuses 250,550") && requests(&summary) == 2, "{ended}");
    assert_eq!(mails(&world)[0]["files"], json!([["a.png", [7]]]));
}

#[test]
fn bad_servers_fail_a_mail() {
    fails_at_bad_servers(
        &World::new(),
        "smtp: { url: 'smtp://ADDRESS', from: a@b.test, to: a@b.test }",
    );
}
