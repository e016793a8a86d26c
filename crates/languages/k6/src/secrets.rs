//! The secrets of a script: those of `--secret-source`, and variables that look like one.

/// Substrings of variable names that indicate a secret.
const SECRET_WORDS: &[&str] =
    &["password", "passwd", "secret", "token", "apikey", "api_key", "credential", "private"];

/// Whether a variable is encrypted and masked. Masking `200` of `MAX_TOKENS=200` would change the
/// names of checks, so switches, small numbers and very short words only count if they are
/// passwords.
#[must_use]
pub fn is_secret(name: &str, value: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let is_setting = value.len() < 4
        || (value.len() < 8 && value.parse::<f64>().is_ok())
        || ["true", "false"].contains(&value.to_ascii_lowercase().as_str());
    let is_password = name.ends_with("password") || name.ends_with("passwd");
    is_password
        || (name.contains("proxy") && value.contains('@'))
        || (!is_setting && SECRET_WORDS.iter().any(|word| name.contains(word)))
}

/// The secrets of `mock=NAME=VALUE,…` and `file=PATH`, whose lines are `NAME=VALUE`. Those of a
/// source with `name=SOURCE` are called `SOURCE/NAME`.
pub(crate) fn of_sources(sources: &[&str]) -> Result<Vec<(String, String)>, String> {
    let mut all = Vec::new();
    for source in sources {
        let invalid = || format!("--secret-source `{source}`: write mock=NAME=VALUE or file=PATH");
        let (kind, given) = source.split_once('=').ok_or_else(invalid)?;
        let is_setting = |part: &&str| *part == "default" || part.starts_with("name=");
        let (settings, parts): (Vec<&str>, Vec<&str>) = given.split(',').partition(is_setting);
        let source_name = settings.iter().find_map(|setting| setting.strip_prefix("name="));
        let is_default =
            source_name.is_none() || sources.len() == 1 || settings.contains(&"default");
        let text = match kind {
            "mock" => parts.join("\n"),
            "file" => {
                let path = parts.join(",");
                let path = path.strip_prefix("filename=").unwrap_or(&path);
                hyperscale_charset::read(path).map_err(|error| format!("{path}: {error}"))?
            }
            _ => return Err(invalid()),
        };
        for line in text.lines().filter(|line| !line.trim().is_empty()) {
            let (name, value) = line.split_once('=').ok_or_else(invalid)?;
            let (name, value) = (name.trim(), value.trim().trim_matches('"'));
            all.extend(is_default.then(|| (name.to_owned(), value.to_owned())));
            all.extend(source_name.map(|source| (format!("{source}/{name}"), value.to_owned())));
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_not_taken_for_secrets_because_of_their_names() {
        for (name, value) in [("MAX_TOKENS", "4096"), ("SECRET_COUNT", "2"), ("USE_TOKEN", "true")]
        {
            assert!(!is_secret(name, value), "{name}");
        }
        for (name, value) in [("DB_PASSWORD", "123"), ("TOKEN", "abcd"), ("SECRET", "12345678")] {
            assert!(is_secret(name, value), "{name}");
        }
    }
}
