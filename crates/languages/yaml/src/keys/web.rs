//! Keys for web applications: forms, and tokens of OAuth 2.0.

use hyperscale_protocol::spec::Kind::Bool;
use hyperscale_protocol::spec::Kind::Choice;
use hyperscale_protocol::spec::Kind::Template;
use hyperscale_protocol::spec::Kind::Text;
use hyperscale_protocol::spec::Section;
use hyperscale_protocol::spec::key;

use super::HEADERS;

pub(crate) static SUBMIT: Section = Section {
    name: "submit",
    heading: "Forms",
    anchor: "forms",
    doc: "`submit: \"#login\"` with `form: { username: ann }` sends a form of the last page as a browser does: to its action, with its method and encoding, its hidden fields and defaults, and the headers `referer` and `origin`.\n\n- **The form.** The selector finds the form, which is then sent with its first button, or the button to press.\n- **Its fields.** `form` and `multipart` replace the values of fields; an empty list unchecks a box, and a hidden field of the same name stays. Values are sent as written, so give the value of an option, not its label. A field that the form lacks fails the step, unless it is under `add`.\n\nThe last page is the last HTML response of this iteration, outside `parallel`. After a failed request that is not a page, there is none. Scripts of the page do not run, and fields are sent as UTF-8. A form that leads to another origin gets no credentials, and no headers with secrets.",
    required: &["css"],
    keys: &[
        key("css", Text, "", "CSS selector of the form, or of one of its buttons"),
        key("add", HEADERS, "", "Further fields, such as those that a script would add"),
    ],
};

pub(crate) static OAUTH2: Section = Section {
    name: "oauth2",
    heading: "OAuth",
    anchor: "oauth",
    doc: "A token is fetched before the first request that needs it, and sent as a bearer token. The grant is `password` with `user`, `refresh_token` with that key, and otherwise `client_credentials`. Other credentials, such as those of another row of data, get their own token.\n\nA token is renewed when a fifth of its lifetime is left, but at most a minute early; the lifetime is `expires_in`, or that of a JWT. After a 401, it is renewed and the request is repeated once, which counts as a retry. Renewals use the server's refresh token, and the credentials if that is refused with status 400, 401, or 403. Requests for tokens count as the step `oauth2 token`; if one fails, the iteration ends.\n\nAfter a failure, the next token request waits for 0.5 s, doubling up to 30 s, or for as long as `Retry-After` asks. Meanwhile, a token that has not expired stays in use. Without one, a step waits for up to 1 s, and otherwise fails without being sent. Renewals after a 401 back off in the same way if the target also refuses the new token.",
    required: &["token_url"],
    keys: &[
        key("token_url", Template, "", "URL of the token endpoint"),
        key("client_id", Template, "", "ID of the client"),
        key("client_secret", Template, "", "Secret of the client"),
        key(
            "client_auth",
            Choice(&["basic", "body"]),
            "basic",
            "Where ID and secret go: into the `authorization` header, or into the form",
        ),
        key("user", Template, "", "User name, for the password grant"),
        key("password", Template, "", "Password of the user"),
        key(
            "refresh_token",
            Template,
            "",
            "Refresh token to start with. If the server accepts each only once, give each VU its own",
        ),
        key("scope", Template, "", "Scopes, separated by spaces"),
        key("params", HEADERS, "", "Further fields of the request, such as `audience`"),
        key(
            "shared",
            Bool,
            "false",
            "VUs with the same credentials share a token: one for each workflow and core. Otherwise each VU has its own",
        ),
    ],
};

pub(crate) static AWS: Section = Section {
    name: "aws",
    heading: "AWS",
    anchor: "aws",
    doc: "Signs each request and its body with Signature Version 4, for services such as API Gateway, Lambda, and S3. Give the keys as `${secrets.NAME}`; profiles and roles are not read.",
    required: &["region", "service", "access_key_id", "secret_access_key"],
    keys: &[
        key("region", Template, "", "Region, such as `eu-west-1`"),
        key(
            "service",
            Template,
            "",
            "Signing name of the service, such as `execute-api`, `lambda` or `s3`",
        ),
        key("access_key_id", Template, "", "ID of the access key"),
        key("secret_access_key", Template, "", "Secret access key"),
        key("session_token", Template, "", "Token of temporary credentials"),
    ],
};
