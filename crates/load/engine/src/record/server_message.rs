//! Finds the server's own explanation of a failure in a response.

use hyperscale_expr::{Json, JsonIndex};

/// A larger body is a page or data, and reading it for each failure would slow down the load.
pub(super) const BODY_BYTES_MAX: usize = 64 << 10;
const PLAIN_TEXT_BYTES_MAX: usize = 200;
/// Members that report an error whatever the status is, as in GraphQL and JSON-RPC.
const ERROR_KEYS: [&str; 5] =
    ["errors", "error_description", "error", "errorMessage", "error_message"];
/// Members that explain an error, the most specific first. RFC 9457 has `detail` and `title`.
const MESSAGE_KEYS: [&str; 6] = ["message", "detail", "msg", "reason", "description", "title"];
const DEPTH_MAX: usize = 4;

/// Returns `None` if the body explains nothing. Unless its status is an error, a response must say
/// that it reports one.
pub(super) fn server_message(body: &str, has_error_status: bool) -> Option<String> {
    let body = body.trim();
    let message = if body.starts_with(['{', '[']) {
        let index = JsonIndex::of(body).ok()?;
        in_json(index.root(body), has_error_status, DEPTH_MAX)?
    } else if let Some((_, fault)) = body.split_once("<faultstring>") {
        fault.split('<').next()?.to_owned()
    } else {
        let is_sentence = body.len() <= PLAIN_TEXT_BYTES_MAX && !body.contains(['<', '\n', '\0']);
        (has_error_status && is_sentence).then(|| body.to_owned())?
    };
    Some(message).filter(|message| !message.trim().is_empty())
}

/// `is_error` says whether the value is known to describe an error.
fn in_json(json: Json<'_>, is_error: bool, depth: usize) -> Option<String> {
    if let Some(text) = json.string() {
        return is_error.then(|| text.into_owned());
    }
    let depth = depth.checked_sub(1)?;
    if json.is_list() {
        return json.children().find_map(|(_, item)| in_json(item, is_error, depth));
    }

    let member = |name: &str| Some(json.children().find(|(key, _)| key.is(name))?.1);
    let first_of =
        |names: &[&str]| names.iter().find_map(|name| in_json(member(name)?, true, depth));
    let has_failed =
        ["ok", "success"].into_iter().filter_map(member).any(|flag| flag.text() == "false");

    // Many frameworks put only the name of the status into `error`, and the cause into `message`.
    let explanation = if is_error || has_failed { first_of(&MESSAGE_KEYS) } else { None };
    explanation.filter(|text| !text.is_empty()).or_else(|| first_of(&ERROR_KEYS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_forms_of_errors_have_a_message() {
        let with_error_status = [
            r#"{"status":500,"error":"Internal Server Error","message":"no stock"}"#,
            r#"{"type":"about:blank","title":"Conflict","detail":"no stock"}"#,
            r#"{"detail":[{"loc":["body"],"msg":"no stock"}]}"#,
            r#"{"error":"invalid_grant","error_description":"no stock"}"#,
            "no stock\n",
        ];
        let with_any_status = [
            r#"{"data":null,"errors":[{"message":"no stock"},{"message":"other"}]}"#,
            r#"[{"data":1},{"errors":[{"message":"no stock"}]}]"#,
            r#"{"jsonrpc":"2.0","error":{"code":-32000,"message":"no stock"}}"#,
            r#"{"success":false,"message":"no stock"}"#,
            "<s:Fault><faultstring>no stock</faultstring></s:Fault>",
        ];

        for body in with_error_status.into_iter().chain(with_any_status) {
            assert_eq!(server_message(body, true).as_deref(), Some("no stock"), "{body}");
        }
        for body in with_any_status {
            assert_eq!(server_message(body, false).as_deref(), Some("no stock"), "{body}");
        }
    }

    #[test]
    fn pages_and_ordinary_data_have_none() {
        for body in [r#"{"message":"hello","errors":[],"error":null}"#, r#"["a"]"#, "fine"] {
            assert_eq!(server_message(body, false), None, "{body}");
        }
        for body in ["<html>Bad Gateway</html>", r#"{"message":"cut o"#, "", "{}"] {
            assert_eq!(server_message(body, true), None, "{body}");
        }
    }
}
