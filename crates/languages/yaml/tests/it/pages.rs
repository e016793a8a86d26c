//! The keys that concern a VU's current page.

use crate::sharing::compiled;

const TEST: &str = "
defaults:
  http:
    referer: true
workflows:
  main:
    load: once
    steps:
      - get: http://localhost/
        resources: true
";

#[test]
fn resources_are_refused_for_a_response_that_is_not_a_page() {
    let text = format!("{TEST}        page: false");

    let errors = compiled(&[("t.yaml", &text)], &[]).err().unwrap();

    assert!(errors.contains("`resources` cannot be combined with `page: false`"), "{errors}");
}
