//! Turns `Invoke-WebRequest` and `Invoke-RestMethod` into the curl command that does the same.

use super::words::Word;
use crate::text::Text;

/// Headers that Chrome writes for the pseudo-headers of HTTP/2.
const PSEUDO_HEADERS: [&str; 4] = ["authority", "method", "path", "scheme"];

/// The reason why a request is left out.
#[derive(Debug, thiserror::Error)]
pub(super) enum WebRequestError {
    #[error("{parameter} is not translated")]
    UnsupportedParameter { parameter: String },
    #[error("{parameter} lacks its value")]
    MissingValue { parameter: String },
    #[error("-Body is not a string")]
    BodyNotString,
    #[error("-Headers is not a table of strings")]
    HeadersNotTable,
}

/// Returns the words of the curl command. `session_options` are curl's arguments for the user agent
/// and the cookies of the latest session that the script has created.
pub(super) fn to_curl_command(
    arguments: &[Word],
    session_options: &[Text],
) -> Result<Vec<Text>, WebRequestError> {
    // Unlike curl, PowerShell follows redirects, and does not expand brackets in a URL.
    let mut curl: Vec<Text> = ["curl", "--globoff", "--follow"].map(Text::from).into();

    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        let parameter = argument.literal_prefix().to_lowercase();
        match parameter.as_str() {
            _ if !parameter.starts_with('-') => curl.extend(option("--url", argument.text.clone())),
            // These switches do not change the request.
            "-usebasicparsing" | "-skiphttperrorcheck" | "-skipheadervalidation" => {}
            "-skipcertificatecheck" => curl.push("--insecure".into()),
            _ => curl.extend(translate_parameter(parameter, arguments.next(), session_options)?),
        }
    }
    Ok(curl)
}

/// Returns curl's arguments for a parameter that takes a value. The parameter is in lower case.
fn translate_parameter(
    parameter: String,
    value: Option<&Word>,
    session_options: &[Text],
) -> Result<Vec<Text>, WebRequestError> {
    // A missing value is an error only if the parameter is known to need one.
    let value = value.ok_or_else(|| WebRequestError::MissingValue { parameter: parameter.clone() });

    Ok(match parameter.as_str() {
        "-uri" => option("--url", value?.text.clone()),
        "-method" => option("--request", value?.literal_prefix().to_uppercase().as_str().into()),
        "-useragent" => option("--user-agent", value?.text.clone()),
        "-timeoutsec" => option("--max-time", value?.text.clone()),
        "-outfile" => option("--output", value?.text.clone()),
        "-contenttype" => option("--header", Text::from("content-type: ").and(value?.text.clone())),
        "-body" => option("--data-raw", body_text(value?)?),
        "-headers" => header_options(value?)?,
        "-websession" => {
            value?;
            session_options.to_vec()
        }
        _ => return Err(WebRequestError::UnsupportedParameter { parameter }),
    })
}

fn option(name: &str, value: Text) -> Vec<Text> {
    vec![name.into(), value]
}

/// Accepts a string, which may be wrapped in `([System.Text.Encoding]::UTF8.GetBytes(…))`.
fn body_text(body: &Word) -> Result<Text, WebRequestError> {
    match body.bracketed_values.as_slice() {
        [] if !body.is_hash_table() => Ok(body.text.clone()),
        [string] if body.literal_prefix().contains("UTF8.GetBytes(") => Ok(string.clone()),
        _ => Err(WebRequestError::BodyNotString),
    }
}

/// Returns a `--header` for each entry of a hash table, in which names and values alternate.
fn header_options(table: &Word) -> Result<Vec<Text>, WebRequestError> {
    let (entries, unpaired) = table.bracketed_values.as_chunks::<2>();
    if !table.is_hash_table() || !unpaired.is_empty() {
        return Err(WebRequestError::HeadersNotTable);
    }

    let mut options = Vec::new();
    for [name, value] in entries {
        if !PSEUDO_HEADERS.contains(&name.literal_prefix()) {
            options.extend(option("--header", name.clone().and(": ").and(value.clone())));
        }
    }
    Ok(options)
}
