//! A small shop with a login. It stores nothing: a token is the user's name with a signature.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::HEADERS_MAX;

const PASSWORD: &str = "demo";
const USER_BYTES_MAX: usize = 64;
const QUANTITY_MAX: u64 = 100;
/// ID, name, and price in cents.
const PRODUCTS: [(u64, &str, u64); 4] =
    [(1, "Kettle", 3_490), (2, "Teapot", 2_250), (3, "Mug", 790), (4, "Green tea", 540)];

/// Tokens are valid only in the process that issued them.
static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// A status and a body.
type Response = (u16, Value);
/// A status and the reason for it.
type Refusal = (u16, String);

#[derive(Deserialize)]
struct Login {
    user: String,
    password: String,
}

#[derive(Deserialize)]
struct Order {
    product: u64,
    quantity: u64,
}

pub(crate) fn respond(method: &str, path: &str, head: &[u8], body: &[u8]) -> Response {
    let segments: Vec<&str> = path.trim_matches('/').split('/').skip(1).collect();
    let response = match (method, segments.as_slice()) {
        ("POST", ["login"]) => login(body),
        ("GET" | "HEAD", ["products"]) => {
            user(head).map(|_| (200, json!({ "items": PRODUCTS.map(describe) })))
        }
        ("GET" | "HEAD", ["products", id]) => {
            user(head).and_then(|_| product(id)).map(|product| (200, describe(product)))
        }
        ("POST", ["orders"]) => user(head).and_then(|user| order(user, body)),
        _ => Err((404, format!("the shop has no route {method} {path}"))),
    };
    response.unwrap_or_else(|(status, error)| (status, json!({ "error": error })))
}

fn login(body: &[u8]) -> Result<Response, Refusal> {
    let Login { user, password } = parse(body)?;
    // The name becomes a part of a header.
    if !(1..=USER_BYTES_MAX).contains(&user.len()) || !user.bytes().all(|b| b.is_ascii_graphic()) {
        let expected = format!("1 to {USER_BYTES_MAX} ASCII characters without spaces");
        return Err((400, format!("invalid user: expected {expected}")));
    }
    if password != PASSWORD {
        return Err((401, format!("wrong password: every user has `{PASSWORD}`")));
    }
    Ok((200, json!({ "token": token(&user) })))
}

fn token(user: &str) -> String {
    format!("{user}.{:016x}", KEY.hash_one(user))
}

/// The user whose token a request has.
fn user(head: &[u8]) -> Result<&str, Refusal> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut headers);
    request.parse(head).map_err(|error| (400, error.to_string()))?;
    let header = request.headers.iter().find(|it| it.name.eq_ignore_ascii_case("authorization"));
    let user = header.and_then(|header| {
        let (scheme, sent) = std::str::from_utf8(header.value).ok()?.split_once(' ')?;
        let (user, _) = sent.rsplit_once('.')?;
        (scheme.eq_ignore_ascii_case("bearer") && sent == token(user)).then_some(user)
    });
    user.ok_or_else(|| (401, "missing or invalid token: get one from POST /shop/login".to_owned()))
}

fn product(id: &str) -> Result<(u64, &'static str, u64), Refusal> {
    let found = PRODUCTS.into_iter().find(|(known, ..)| id.parse() == Ok(*known));
    found.ok_or_else(|| (404, format!("there is no product {id}")))
}

fn describe((id, name, cents): (u64, &str, u64)) -> Value {
    json!({ "id": id, "name": name, "cents": cents })
}

fn order(user: &str, body: &[u8]) -> Result<Response, Refusal> {
    let Order { product: id, quantity } = parse(body)?;
    let (.., cents) = product(&id.to_string())?;
    if !(1..=QUANTITY_MAX).contains(&quantity) {
        return Err((400, format!("invalid quantity {quantity}: expected 1 to {QUANTITY_MAX}")));
    }
    Ok((201, json!({ "user": user, "product": id, "cents": cents * quantity })))
}

fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Refusal> {
    serde_json::from_slice(body).map_err(|error| (400, format!("invalid body: {error}")))
}
