use hyperscale_expr::CompiledCapture;
use hyperscale_model::SplitMix;
use hyperscale_plan::{CaptureFrom, CaptureIndex};
use proptest::prelude::*;

use super::*;

fn kept(head: &[u8], body: &[u8]) -> KeptResponse {
    let mut kept = KeptResponse::default();
    (kept.head, kept.body, kept.size) = (head.to_vec(), body.to_vec(), body.len() as u64);
    kept
}

#[test]
fn no_header_line_is_lost() {
    let head = b"HTTP/1.1 200 OK\r\nx-name: Andr\xe9\r\nLink: a\r\nlink: b\r\n\
        set-cookie: sid=; Max-Age=0\r\nset-cookie: sid=new\r\n\r\n";
    let kept = kept(head, b"");
    let view = ResponseView::new(&kept, 200, Duration::ZERO, Duration::ZERO);
    let links = CompiledCapture::new(&CaptureFrom::Header("link".to_owned())).unwrap();

    let links = links.extract(&view, CaptureIndex::All, &mut SplitMix::new(1)).unwrap();

    assert_eq!(links.json_text(), r#"["a","b"]"#);
    assert_eq!(view.header("link").unwrap(), "a, b");
    assert_eq!(view.header("x-name").unwrap(), "André");
    assert_eq!(view.cookie("sid").unwrap(), "new");
}

#[test]
fn a_binary_body_is_not_captured_as_other_bytes() {
    let kept = kept(b"HTTP/1.1 200 OK\r\n\r\n", b"\x89PNG\0\xff");
    let view = ResponseView::new(&kept, 200, Duration::ZERO, Duration::ZERO);
    let body = CompiledCapture::new(&CaptureFrom::Body).unwrap();

    assert_eq!(body.extract(&view, CaptureIndex::First, &mut SplitMix::new(1)), None);
    assert!(view.unreadable().unwrap().1.contains("binary"));
}

#[test]
fn an_unreadable_body_differs_from_one_without_the_value() {
    use Unreadable::{Broken, CutOff, TooLarge};
    let cause = |headers: &str, body: &[u8], path: &str| {
        let kept = kept(format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n").as_bytes(), body);
        let view = ResponseView::new(&kept, 200, Duration::ZERO, Duration::ZERO);
        let capture = CompiledCapture::new(&CaptureFrom::Json(path.to_owned())).unwrap();
        let found = capture.extract(&view, CaptureIndex::First, &mut SplitMix::new(1));
        (found.is_some(), view.unreadable().map(|(cause, _)| cause))
    };
    let nested = |depth, inner: &str| "[".repeat(depth) + inner + &"]".repeat(depth);
    let json = format!(r#"{{"a":1,"b":"{}"}}"#, "0123456789".repeat(30));
    for encoding in ["gzip", "deflate", "br", "zstd"] {
        let header = format!("content-encoding: {encoding}");
        let whole = decode::encode(encoding, json.as_bytes()).unwrap();
        assert_eq!(cause(&header, &whole, "$.a"), (true, None), "{encoding}");
        let cut = kept(format!("\n{header}\n").as_bytes(), &whole[..whole.len() - 9]);
        assert!(matches!(whole_body(&cut).unwrap_err().kind(), Broken | CutOff), "{encoding}");
        assert_eq!(cause(&header, b"", "$.a"), (false, None), "{encoding}");
    }
    let frames = [&b"{\"a\""[..], b":1}"].map(|part| decode::encode("zstd", part).unwrap());
    let wide = nested(100, &("1,".repeat(50_000) + "1"));
    let rows: [(&str, &[u8], &str, _); 11] = [
        ("content-type: a/b; charset=x", b"\xff", "$.a", (false, Some(Broken))),
        ("", b"{\"a\":\"\xc3\xa9\xff\"}", "$.a", (false, Some(Broken))),
        ("content-encoding: zstd", &frames.concat(), "$.a", (true, None)),
        ("content-encoding: utf-8", json.as_bytes(), "$.a", (true, None)),
        ("content-encoding: compress", b"\x1f\x9d\x90", "$.a", (false, Some(Broken))),
        ("", b"\xef\xbb\xbf{\"a\":1}", "$.a", (true, None)),
        ("", b"<html>", "$.a", (false, None)),
        ("", b"{\"a\":1,", "$.a", (false, Some(Broken))),
        ("content-type: application/json", b"{\"a\":1}x", "$.a", (false, Some(Broken))),
        ("", &nested(200, "1").into_bytes(), "$[0]", (false, Some(TooLarge))),
        ("", wide.as_bytes(), "$..*..*", (false, Some(TooLarge))),
    ];
    for (number, (headers, body, path, expected)) in rows.into_iter().enumerate() {
        assert_eq!(cause(headers, body, path), expected, "row {number}");
    }
}

proptest! {
    #[cfg(feature = "slow-tests")]
    #[test]
    fn pro_03_no_response_makes_a_capture_panic(
        head in proptest::collection::vec(any::<u8>(), 0..200),
        encoding in prop::sample::select(vec!["gzip", "deflate", "br", "zstd", ""]),
        body in proptest::collection::vec(any::<u8>(), 0..300),
    ) {
        let head = [
            format!("HTTP/1.1 200 OK\r\ncontent-encoding: {encoding}\r\n").as_bytes(),
            &head,
        ]
        .concat();
        let kept = kept(&head, &body);
        let view = ResponseView::new(&kept, 200, Duration::ZERO, Duration::ZERO);
        let (mut random, all) = (SplitMix::new(1), CaptureIndex::All);
        for from in [
            CaptureFrom::Json("$..*".to_owned()),
            CaptureFrom::Regex("(\\w+)=".to_owned()),
            CaptureFrom::Header("x".to_owned()),
            CaptureFrom::Cookie("x".to_owned()),
            CaptureFrom::Body,
            CaptureFrom::Css("*".to_owned()),
            CaptureFrom::Xpath("//*".to_owned()),
        ] {
            let capture = CompiledCapture::new(&from).unwrap();
            let _found = capture.extract(&view, all, &mut random);
        }
    }
}
