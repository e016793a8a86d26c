//! The functions of `host` that send requests and keep cookies.

use rquickjs::{Array, Ctx, Exception, Object, Result, Value};

use crate::ask::{Ask, BodyAs, CookieAsk, HttpRequest, HttpResponse, NewCookie, Reply};
use crate::data::check_size;
use crate::host_object::HostObject;
use crate::jar::{self, JarArgument};
use crate::params::{ArgumentError, ranges, request};
use crate::realm::{ask, state};
use crate::response;
use crate::state::Level;

/// Reads a `HostRequest` of `host.d.ts`.
pub(crate) fn listed<'js>(
    ctx: &Ctx<'js>,
    given: &Array<'js>,
) -> std::result::Result<HttpRequest, ArgumentError> {
    let what = (given.get(0)?, given.get(1)?);
    request(ctx, &*state(ctx)?, what, &given.get(2)?, given.get(3)?, given.get(4)?)
}

/// The response to a request that is not sent. As in k6, invalid arguments cause only a warning,
/// unless the test has the option `throw`.
pub(crate) fn unsent<'js>(ctx: &Ctx<'js>, error: ArgumentError) -> Result<Value<'js>> {
    let (error, error_code) = match error {
        ArgumentError::Thrown(error) => return Err(error),
        ArgumentError::Mistake(error) => (error, 0),
        ArgumentError::InvalidUrl(why) => (why.to_owned(), 1_020),
    };
    let host = &state(ctx)?.host;
    let options = serde_json::from_str::<serde_json::Value>(&host.options());
    if options.is_ok_and(|options| options["throw"] == true) {
        return Err(Exception::throw_message(ctx, &error));
    }
    host.log(Level::Warn, &format!("a request was not sent: {error}"));
    let answer =
        HttpResponse { error, error_code, body_as: BodyAs::Nothing, ..HttpResponse::default() };
    response::create(ctx, Box::new(answer))
}

/// The responses of a reply to requests. A refusal throws.
pub(crate) fn responses<'js>(ctx: &Ctx<'js>, reply: Reply) -> Result<Vec<Value<'js>>> {
    match reply {
        Reply::Http(answers) => answers.into_iter().map(|it| response::create(ctx, it)).collect(),
        Reply::Refused(why) => Err(Exception::throw_message(ctx, &why)),
        _ => Ok(Vec::new()),
    }
}

fn fetch<'js>(
    ctx: Ctx<'js>,
    method: String,
    url: String,
    body: Value<'js>,
    params: Value<'js>,
    extras: Option<Object<'js>>,
) -> Result<Value<'js>> {
    let request = match request(&ctx, &*state(&ctx)?, (method, url), &body, params, extras) {
        Ok(request) => request,
        Err(error) => return unsent(&ctx, error),
    };
    let response = responses(&ctx, ask(&ctx, Ask::Http(vec![request]))?)?.pop();
    response.ok_or_else(|| Exception::throw_message(&ctx, "there is no answer"))
}

/// As in k6, one invalid request keeps all from being sent, and those after it have no response.
fn batch<'js>(ctx: Ctx<'js>, list: Vec<Array<'js>>) -> Result<Vec<Value<'js>>> {
    let (mut requests, mut bytes) = (Vec::new(), 0);
    for given in &list {
        match listed(&ctx, given) {
            Ok(request) => {
                bytes += request.bytes();
                check_size(&ctx, bytes)?;
                requests.push(request);
            }
            Err(error) => {
                let failed = unsent(&ctx, error)?;
                let empty = requests.iter().map(|_| response::create(&ctx, Box::default()));
                let mut all = empty.chain([Ok(failed)]).collect::<Result<Vec<_>>>()?;
                all.resize(list.len(), Value::new_null(ctx));
                return Ok(all);
            }
        }
    }
    if requests.is_empty() {
        Ok(Vec::new())
    } else {
        responses(&ctx, ask(&ctx, Ask::Http(requests))?)
    }
}

pub(crate) fn add<'js>(host: &HostObject<'_, 'js>) -> Result<()> {
    host.add("fetch", fetch)?;
    host.add("batch", batch)?;
    host.add("expect", |ctx: Ctx<'js>, statuses: Array<'js>| {
        let ranges = ranges(statuses)?;
        *state(&ctx)?.expected.borrow_mut() = Some(ranges);
        Ok::<_, rquickjs::Error>(())
    })?;
    host.add("newJar", jar::create)?;
    let cookies = |ctx: &Ctx<'js>, jar: JarArgument<'js>, url: String, what: CookieAsk| match ask(
        ctx,
        Ask::Cookies { jar: jar::slot(&jar), url, what },
    )? {
        Reply::Cookies(found) => Ok(found.into_iter().map(|(n, v)| vec![n, v]).collect()),
        Reply::Refused(why) => Err(Exception::throw_message(ctx, &why)),
        _ => Ok::<Vec<Vec<String>>, _>(Vec::new()),
    };
    host.add("cookies", move |ctx: Ctx<'js>, jar: JarArgument<'js>, url: String| {
        cookies(&ctx, jar, url, CookieAsk::Get)
    })?;
    host.add(
        "setCookie",
        move |ctx: Ctx<'js>,
              jar: JarArgument<'js>,
              url: String,
              name: String,
              value: String,
              attributes: String| {
            jar::charge(&ctx, &jar, name.len() + value.len() + attributes.len())?;
            let cookie = Box::new(NewCookie { name, value, attributes });
            cookies(&ctx, jar, url, CookieAsk::Set(cookie)).map(|_| true)
        },
    )?;
    host.add(
        "removeCookie",
        move |ctx: Ctx<'js>, jar: JarArgument<'js>, url: String, name: String| {
            cookies(&ctx, jar, url, CookieAsk::Remove(name)).map(drop)
        },
    )
}
