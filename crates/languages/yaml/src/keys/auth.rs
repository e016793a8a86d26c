//! The keys of `auth`, and of each authentication scheme.

use hyperscale_protocol::spec::Kind::{Bool, Choice, Template};
use hyperscale_protocol::spec::{Section, key, sub};

use super::kinds::HEADERS;

pub(crate) static AUTH: Section = Section {
    name: "auth",
    heading: "Credentials",
    anchor: "credentials",
    doc: "Use `auth` to authenticate requests with one of `basic`, `bearer`, `digest`, `ntlm`, `oauth2`, or `aws`.",
    required: &[],
    keys: &[
        key(
            "basic",
            sub("basic"),
            "",
            "Sends a user name and a password with Basic authentication",
        ),
        key("bearer", Template, "", "Sends this bearer token in the `authorization` header"),
        key(
            "digest",
            sub("basic"),
            "",
            "Uses Digest authentication with MD5, SHA-256, SHA-512-256, or their `-sess` variants, and with `qop=auth`, `qop=auth-int`, or no `qop`. Answering the server's challenge counts as part of the same request, and later requests reuse the nonce",
        ),
        key(
            "ntlm",
            sub("basic"),
            "",
            "Uses Windows authentication (NTLMv2) over HTTP/1.1, in a build with `--features full`. Each user gets a separate connection, and the login counts as part of the first request",
        ),
        key("oauth2", sub("oauth2"), "", "Fetches and renews OAuth 2.0 bearer tokens"),
        key("aws", sub("aws"), "", "Signs requests with AWS Signature Version 4"),
    ],
};

pub(super) static BASIC: Section = Section {
    name: "basic",
    heading: "User and password",
    anchor: "user-and-password",
    doc: "The schemes `basic`, `digest`, and `ntlm` take a user name and a password.",
    required: &["user", "password"],
    keys: &[
        key("user", Template, "", "Sets the user name"),
        key("password", Template, "", "Sets the password"),
    ],
};

pub(super) static OAUTH2: Section = Section {
    name: "oauth2",
    heading: "OAuth",
    anchor: "oauth",
    doc: "With `auth.oauth2`, Hyperscale fetches an OAuth 2.0 token, sends it as a bearer token, and renews it before it expires.",
    required: &["token_url"],
    keys: &[
        key("token_url", Template, "", "Sets the URL of the token endpoint"),
        key("client_id", Template, "", "Sets the client ID"),
        key("client_secret", Template, "", "Sets the client secret"),
        key(
            "client_auth",
            Choice(&["basic", "body"]),
            "basic",
            "Sends the client ID and secret in the `authorization` header (`basic`) or in the form (`body`)",
        ),
        key("user", Template, "", "Sets the user name for the password grant"),
        key("password", Template, "", "Sets the password for the password grant"),
        key(
            "refresh_token",
            Template,
            "",
            "Provides the first refresh token. If the server accepts each refresh token only once, give each VU its own token",
        ),
        key("scope", Template, "", "Requests these scopes, separated by spaces"),
        key(
            "params",
            HEADERS,
            "",
            "Adds fields to the token request, or replaces fields such as `grant_type`",
        ),
        key(
            "shared",
            Bool,
            "false",
            "Lets VUs with the same credentials share one token for each workflow and core. Otherwise, each VU fetches its own token",
        ),
    ],
};

pub(super) static AWS: Section = Section {
    name: "aws",
    heading: "AWS",
    anchor: "aws",
    doc: "With `auth.aws`, Hyperscale signs each request and its body with Signature Version 4, for services such as API Gateway, Lambda, and S3.",
    required: &["region", "service", "access_key_id", "secret_access_key"],
    keys: &[
        key("region", Template, "", "Sets the AWS region"),
        key(
            "service",
            Template,
            "",
            "Sets the signing name of the service, such as `execute-api`, `lambda`, or `s3`",
        ),
        key("access_key_id", Template, "", "Sets the access key ID"),
        key("secret_access_key", Template, "", "Sets the secret access key"),
        key("session_token", Template, "", "Sets the session token of temporary credentials"),
    ],
};
