use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::keys::texts;
use super::*;

fn template() -> impl Strategy<Value = Template> {
    ".{0,6}".prop_map(|text| Template::literal(&text))
}

/// Names may repeat.
fn pairs() -> impl Strategy<Value = Vec<(String, Template)>> {
    vec(("[ab]", template()), 0..4)
}

fn body() -> impl Strategy<Value = Body> {
    let hash = || any::<[u8; 32]>().prop_map(BlobHash);
    let content =
        prop_oneof![template().prop_map(PartContent::Text), hash().prop_map(PartContent::File)];
    let part = ("[ab]", option::of(template()), option::of(template()), content).prop_map(
        |(name, file_name, content_type, content)| Part { name, file_name, content_type, content },
    );
    prop_oneof![
        Just(Body::Empty),
        pairs().prop_map(|pairs| Body::Json(texts(&pairs))),
        pairs().prop_map(Body::Form),
        vec(part, 0..3).prop_map(Body::Multipart),
        template().prop_map(Body::Text),
        vec(any::<u8>(), 0..9).prop_map(|bytes| Body::Bytes(bytes.into())),
        hash().prop_map(Body::File),
        template().prop_map(Body::Base64),
        (template(), hash()).prop_map(|(path, hash)| {
            Body::ChosenFile(FileChoice { path, files: [("a".to_owned(), hash)].into() })
        }),
    ]
}

fn auth() -> impl Strategy<Value = Auth> {
    (0..4, template(), template()).prop_map(|(kind, user, password)| match kind {
        0 => Auth::Basic { user, password },
        1 => Auth::Digest { user, password },
        2 => Auth::Aws(vec![("region".to_owned(), user)]),
        _ => Auth::Bearer(password),
    })
}

proptest! {
    #[test]
    fn a_request_is_read_as_it_was_written(
        method in "[A-Z]{1,7}", url in template(), base in option::of(".{0,6}"), headers in pairs(),
        query in pairs(), body in body(), auth in option::of(auth()), redirects in 0..=REDIRECTS_MAX,
        events in any::<Option<(Option<String>, Option<u64>)>>(),
    ) {
        let events = events.map(|(until, count)| EventLimit { having: until.clone(), until, count });
        let base = base.map(if redirects % 2 == 0 { BaseUrl::Link } else { BaseUrl::Target });
        let options = RequestOptions { ignores_cookies: redirects % 2 == 0, ..RequestOptions::default() };
        let method_from = (redirects == 7).then(|| url.clone());
        let default_headers = headers.iter().map(|(name, _)| name.clone()).collect();
        let private = auth.is_some().then(|| Rc::new(PrivateParts { default_headers, ..PrivateParts::default() }));
        let call = HttpCall { method, method_from, url, base, headers, query, body, auth, private, redirects, events, page: None, options };

        prop_assert_eq!(HttpCall::read(&call.to_call()), Ok(Some(call)));
    }
}
