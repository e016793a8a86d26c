//! Keeps a VU on the page that the browser showed, which provides its forms and its `referer`.

use crate::model::Test;
use crate::recording::exchange::Exchange;
use crate::request::Request;
use crate::yaml::Yaml;

/// Whether a response becomes the VU's page, whatever later steps need.
pub(super) fn must_replace_page(exchange: &Exchange<'_>, request: &Request) -> bool {
    // Resources are taken from the VU's page, even if they belong to a frame.
    may_be_html(exchange) && (exchange.first().is_navigation() || request.has_resources)
}

/// Turns on `referer` if the browser sent that header, and adds `page: false` to the steps whose
/// responses would displace a page that is still needed.
pub(super) fn follow_browser(
    exchanges: &[Exchange<'_>],
    requests: &mut [Request],
    test: &mut Test<'_>,
) {
    if exchanges.iter().any(|exchange| referer(exchange).is_some()) {
        test.http.push(("referer", Yaml::plain(true)));
    }
    mark_background_responses(exchanges, requests);

    // A `referer` stays in a step only if the VU's page does not provide it.
    let mut page_url = None;
    for (exchange, request) in exchanges.iter().zip(requests) {
        if referer(exchange) == page_url {
            request.remove_header("referer");
        }
        if may_be_html(exchange) && !request.has_key("page") {
            page_url = Some(exchange.url());
        }
    }
}

/// Goes backward through the steps, to know at each response what the later steps need.
fn mark_background_responses(exchanges: &[Exchange<'_>], requests: &mut [Request]) {
    let mut next_form_page = None;
    let mut next_referer = None;

    for (index, (exchange, request)) in exchanges.iter().zip(requests).enumerate().rev() {
        if must_replace_page(exchange, request) || next_form_page == Some(index) {
            next_form_page = None;
            next_referer = None;
        } else if may_be_html(exchange) {
            // A script can also navigate, by fetching a page and changing the browser's address.
            let is_wrong_referer = next_referer.is_some_and(|url| url != exchange.url());
            if next_form_page.is_some() || is_wrong_referer {
                request.keys.push(("page", Yaml::plain(false)));
            }
        }

        if let Some(submission) = &request.submit {
            next_form_page = Some(submission.page);
        }
        next_referer = referer(exchange).or(next_referer);
    }
}

fn referer<'a>(exchange: &Exchange<'a>) -> Option<&'a str> {
    exchange.first().request.header("referer")
}

fn may_be_html(exchange: &Exchange<'_>) -> bool {
    // The test has no cache, so it gets a whole response where the browser got a 304.
    let media_type = exchange.media_type();
    !exchange.is_websocket()
        && (media_type.contains("html") || (exchange.status() == 304 && media_type.is_empty()))
}
