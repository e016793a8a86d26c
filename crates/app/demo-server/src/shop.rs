//! A small shop with a login. It stores nothing: a token is the user's name with a signature.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::request::HEADERS_MAX;

const PASSWORD: &str = "demo";
const USER_BYTES_MAX: usize = 64;
const QUANTITY_MAX: u64 = 100;
const PRODUCTS: [Product; 4] = [
    Product { id: 1, name: "Kettle", cents: 3_490 },
    Product { id: 2, name: "Teapot", cents: 2_250 },
    Product { id: 3, name: "Mug", cents: 790 },
    Product { id: 4, name: "Green tea", cents: 540 },
];

/// Tokens are valid only in the process that issued them.
static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);

pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) body: Value,
}

/// The reason why the shop rejects a request.
#[derive(Debug, thiserror::Error)]
enum ShopError {
    #[error(transparent)]
    InvalidHead(#[from] httparse::Error),
    #[error("invalid body: {0}")]
    InvalidBody(#[from] serde_json::Error),
    #[error("invalid user: expected 1 to {USER_BYTES_MAX} ASCII characters without spaces")]
    InvalidUser,
    #[error("invalid quantity {0}: expected 1 to {QUANTITY_MAX}")]
    InvalidQuantity(u64),
    #[error("wrong password: every user has `{PASSWORD}`")]
    WrongPassword,
    #[error("missing or invalid token: get one from POST /shop/login")]
    InvalidToken,
    #[error("the shop has no route {method} {path}")]
    UnknownRoute { method: String, path: String },
    #[error("there is no product {id}")]
    UnknownProduct { id: String },
}

impl ShopError {
    const fn status(&self) -> u16 {
        match self {
            Self::InvalidHead(_)
            | Self::InvalidBody(_)
            | Self::InvalidUser
            | Self::InvalidQuantity(_) => 400,
            Self::WrongPassword | Self::InvalidToken => 401,
            Self::UnknownRoute { .. } | Self::UnknownProduct { .. } => 404,
        }
    }
}

struct Product {
    id: u64,
    name: &'static str,
    cents: u64,
}

impl Product {
    fn into_json(self) -> Value {
        json!({ "id": self.id, "name": self.name, "cents": self.cents })
    }
}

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

/// Responds to a request for a path below `/shop`.
pub(crate) fn respond(method: &str, path: &str, head: &[u8], body: &[u8]) -> Response {
    route(method, path, head, body).unwrap_or_else(|error| Response {
        status: error.status(),
        body: json!({ "error": error.to_string() }),
    })
}

fn route(method: &str, path: &str, head: &[u8], body: &[u8]) -> Result<Response, ShopError> {
    let segments: Vec<&str> = path.trim_matches('/').split('/').skip(1).collect();
    match (method, segments.as_slice()) {
        ("POST", ["login"]) => login(body),
        ("GET" | "HEAD", ["products"]) => {
            authenticate(head)?;
            Ok(Response { status: 200, body: json!({ "items": PRODUCTS.map(Product::into_json) }) })
        }
        ("GET" | "HEAD", ["products", id]) => {
            authenticate(head)?;
            Ok(Response { status: 200, body: find_product(id)?.into_json() })
        }
        ("POST", ["orders"]) => place_order(authenticate(head)?, body),
        _ => Err(ShopError::UnknownRoute { method: method.to_owned(), path: path.to_owned() }),
    }
}

fn login(body: &[u8]) -> Result<Response, ShopError> {
    let Login { user, password } = serde_json::from_slice(body)?;
    // The name becomes a part of the token, which must be valid in a header.
    let is_printable = user.bytes().all(|byte| byte.is_ascii_graphic());
    if !(1..=USER_BYTES_MAX).contains(&user.len()) || !is_printable {
        return Err(ShopError::InvalidUser);
    }
    if password != PASSWORD {
        return Err(ShopError::WrongPassword);
    }
    Ok(Response { status: 200, body: json!({ "token": token_for(&user) }) })
}

fn token_for(user: &str) -> String {
    format!("{user}.{:016x}", KEY.hash_one(user))
}

/// Returns the user whose token is in the head of a request.
fn authenticate(head: &[u8]) -> Result<&str, ShopError> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut headers);
    request.parse(head)?;

    let authorization =
        request.headers.iter().find(|header| header.name.eq_ignore_ascii_case("authorization"));
    authorization.and_then(|header| verified_user(header.value)).ok_or(ShopError::InvalidToken)
}

/// Returns the user in `Bearer USER.SIGNATURE`, if the signature is valid.
fn verified_user(authorization: &[u8]) -> Option<&str> {
    let (scheme, token) = std::str::from_utf8(authorization).ok()?.split_once(' ')?;
    let (user, _signature) = token.rsplit_once('.')?;
    (scheme.eq_ignore_ascii_case("bearer") && token == token_for(user)).then_some(user)
}

fn find_product(id: &str) -> Result<Product, ShopError> {
    let product = PRODUCTS.into_iter().find(|product| id.parse() == Ok(product.id));
    product.ok_or_else(|| ShopError::UnknownProduct { id: id.to_owned() })
}

fn place_order(user: &str, body: &[u8]) -> Result<Response, ShopError> {
    let Order { product: id, quantity } = serde_json::from_slice(body)?;
    let product = find_product(&id.to_string())?;
    if !(1..=QUANTITY_MAX).contains(&quantity) {
        return Err(ShopError::InvalidQuantity(quantity));
    }

    let body = json!({ "user": user, "product": id, "cents": product.cents * quantity });
    Ok(Response { status: 201, body })
}
