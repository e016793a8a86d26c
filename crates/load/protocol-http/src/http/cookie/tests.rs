use proptest::prelude::*;

use super::*;

const SITE: Site<'static> =
    Site { host: "www.shop.test", path: "/app/login", is_tls: false, imitates_go: false };

#[test]
fn a_cookie_cannot_be_set_for_a_public_suffix() {
    for (host, domain, is_accepted) in [
        ("www.shop.co.uk", "shop.co.uk", true),
        ("www.shop.co.uk", "CO.UK", false),
        ("shop.azurewebsites.net", "azurewebsites.net", false),
        ("www.shop.test", "test", false),
        ("localhost", "localhost", true),
    ] {
        let cookie =
            Cookie::parse(format!("a=b; Domain={domain}").as_bytes(), Site { host, ..SITE }, 0);

        assert_eq!(cookie.is_some(), is_accepted, "{domain} from {host}");
    }
}

#[test]
fn dates_are_read_in_every_spelling() {
    for text in [
        "Sun, 06 Nov 1994 08:49:37 GMT",
        "Sun, 06 Nov 1994 08:49:37 UTC",
        "Sun, 06 Nov 1994 08:49:37 -0000",
        "Sun, 6 Nov 1994 8:49:37 +0000",
        "Sun, 06-Nov-1994 08:49:37 GMT",
        "Sunday, 06-Nov-94 08:49:37 GMT",
        "Sun Nov  6 08:49:37 1994",
        "Sun Nov 06 1994 08:49:37 GMT+0000 (Coordinated Universal Time)",
        "\"06 NOVEMBER 1994 08:49:37\"",
    ] {
        assert_eq!(parse_http_date(text.as_bytes()), Some(784_111_777), "{text}");
    }
    assert_eq!(parse_http_date(b"29 Feb 2000 00:00:00"), Some(951_782_400));
    assert_eq!(parse_http_date(b"1 Mar 2100 00:00:00"), Some(4_107_542_400));
    assert_eq!(parse_http_date(b"1 Jan 69 00:00:00"), Some(3_124_224_000));
    for text in ["", "0", "29 Feb 2100 00:00:00", "6 Nov 1994", "6 Nov 1994 24:00:00"] {
        assert_eq!(parse_http_date(text.as_bytes()), None, "{text}");
    }
}

#[test]
fn max_age_counts_before_expires_and_invalid_attributes_are_skipped() {
    let rows = [
        ("a=1", None),
        ("a=1; Max-Age=5; Expires=1 Jan 1970 00:00:01", Some(105)),
        ("a=1; max-age=5x; EXPIRES=1 Jan 1970 00:00:01; expires=soon", Some(1)),
        ("a=1; Max-Age=9; Max-Age=-1", Some(99)),
        ("a=1; Max-Age=99999999999999999999999", Some(i64::MAX)),
    ];
    for (header, expires) in rows {
        let cookie = Cookie::parse(header.as_bytes(), SITE, 100).unwrap();

        assert_eq!(cookie.expires, expires, "{header}");
    }
}

#[test]
fn cookies_go_to_their_hosts_and_paths() {
    let rows = [
        ("a=1", "WWW.shop.test", "/app", true),
        ("a=1", "www.shop.test", "/app/x", true),
        ("a=1", "www.shop.test", "/apple", false),
        ("a=1; Path=x", "www.shop.test", "/", false),
        ("a=1; Path=/", "x.www.shop.test", "/", false),
        ("a=1; Path=/; Domain=.Shop.test", "api.shop.test", "/x", true),
        ("a=1; Path=/; Domain=shop.test", "myshop.test", "/", false),
        ("a=1; Path=/; Secure", "www.shop.test", "/", false),
    ];
    for (header, host, path, is_sent) in rows {
        let cookie = Cookie::parse(header.as_bytes(), SITE, 0).unwrap();

        assert_eq!(cookie.is_for(Site { host, path, ..SITE }), is_sent, "{header}: {host}{path}");
    }
    for header in ["a", "=1", "a=1\r\nx: y", "a=1; Domain=other.test", "a=1; Domain=test"] {
        assert_eq!(Cookie::parse(header.as_bytes(), SITE, 0), None, "{header}");
    }
    assert_eq!(Cookie::parse(b"a=1; Domain=0.1", Site { host: "10.0.0.1", ..SITE }, 0), None);
}

proptest! {
    #[test]
    fn any_header_gives_no_cookie_or_one_that_fits_into_a_line(
        header in "(?s)(a=|; ?|expires=|max-age=-?|domain=\\.?|path=/|[0-9]{1,5}|:|feb| |.){0,24}",
    ) {
        if let Some(cookie) = Cookie::parse(header.as_bytes(), SITE, 0) {
            let pair = [cookie.name, cookie.value].concat();
            prop_assert!(!pair.iter().any(|byte| b";\r\n\0".contains(byte)));
        }
    }
}
