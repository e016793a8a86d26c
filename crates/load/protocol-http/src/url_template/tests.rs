use hyperscale_model::SplitMix;
use hyperscale_plan::expr::Value;
use hyperscale_plan::{DataIndex, LocalIndex};
use proptest::prelude::*;

use super::*;

struct One<'a>(&'a str, SplitMix);

impl Scope for One<'_> {
    fn variable(&self, _: &Var) -> Result<Value, EvalError> {
        Ok(Value::text(self.0))
    }

    fn random(&mut self) -> &mut SplitMix {
        &mut self.1
    }
}

/// `ROW` is a value of a data file, and `LINK` a captured one. The target has the path `/api`.
fn rendered(url: &str, value: &str) -> Result<String, String> {
    let target = "http://h/api".to_owned();
    let (mark, var, base) = match url.contains("ROW") {
        true => ("ROW", Var::Row(DataIndex(0)), BaseUrl::Target(target)),
        false => ("LINK", Var::Local(LocalIndex(0)), BaseUrl::Link(target)),
    };
    let (before, after) = url.split_once(mark).unwrap();
    let placeholder = vec![Piece::Placeholder(Expr::Var(var))];
    let template =
        Template([Template::literal(before).0, placeholder, Template::literal(after).0].concat());
    let url = render(&template, Some(&base), &mut One(value, SplitMix::new(0)));
    url.map(String::from).map_err(|error| error.0)
}

#[test]
fn values_arrive_as_they_are() {
    let rows = [
        ("http://h/b/ROW/r?p=1", "C# basics", "http://h/b/C%23%20basics/r?p=1"),
        ("http://h/b/ROW/r", "CORP\\jo", "http://h/b/CORP%5Cjo/r"),
        ("http://h/b/ROW/r", "why?", "http://h/b/why%3F/r"),
        ("http://h/b/ROW", "a/b.txt?x=1 ", "http://h/b/a/b.txt?x=1%20"),
        ("http://h/?q=ROW&p=1", "#1/../", "http://h/?q=%231/../&p=1"),
        ("ROW", "/items", "http://h/api/items"),
        ("ROW", "items/7", "http://h/api/items/7"),
        ("ROW", "/api/items", "http://h/api/items"),
        ("ROW", "/apiary", "http://h/api/apiary"),
        ("ROW/x", " https://other/a\n", "https://other/a/x"),
        ("LINK", "/login?next=1#top", "http://h/login?next=1"),
        ("http://hLINK", "/a/../pay#top", "http://h/pay"),
    ];
    for (url, value, expected) in rows {
        assert_eq!(rendered(url, value).as_deref(), Ok(expected));
    }
}

#[test]
fn values_that_would_be_altered_are_rejected() {
    let rows = [
        ("http://h/b/ROW/r", "..", "`.` or `..`"),
        ("http://h/b/LINK/r", "%2E%2e", "`.` or `..`"),
        ("http://h/b/.ROW", ".", "`.` or `..`"),
        ("http://h/b/ROW", "a\tb", "control character"),
        ("ROW", "/b/C# basics", "fragments"),
        ("ROW", "http://ann:secret@h/", "credentials"),
        ("http://LINK/", "ann@h", "credentials"),
        ("LINK", "items/7", "relative to a page"),
    ];
    for (url, value, expected) in rows {
        let error = rendered(url, value).unwrap_err();
        assert!(error.contains(expected) && !error.contains("secret"), "{error}");
    }
}

proptest! {
    #[test]
    fn a_value_never_changes_the_rest_of_the_url(value in "[a./\\\\#?@: \té]{1,6}") {
        if let Ok(url) = rendered("http://h/b/ROW/r?p=1", &value) {
            let inner = url.strip_prefix("http://h/b/").and_then(|it| it.strip_suffix("/r?p=1"));
            let inner = percent_encoding::percent_decode_str(inner.unwrap()).decode_utf8().unwrap();
            prop_assert_eq!(inner, value);
        } else {
            prop_assert!(value.contains(['.', '\t']));
        }
    }
}
