//! The secrets of `--secret-source`.

/// Why a `--secret-source` cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum SecretSourceError {
    #[error("--secret-source `{0}`: write mock=NAME=VALUE or file=PATH")]
    Syntax(String),
    #[error("{path}: {cause}")]
    Read { path: String, cause: std::io::Error },
}

/// Returns the names and values of the secrets of all `--secret-source` flags.
///
/// The secrets of a source with `name=SOURCE` are called `SOURCE/NAME`. Those of a default source
/// are also available as `NAME`.
pub(crate) fn read_sources(arguments: &[&str]) -> Result<Vec<(String, String)>, SecretSourceError> {
    let mut secrets = Vec::new();
    for &argument in arguments {
        let source = SecretSource::read(argument)?;
        let is_default = source.is_marked_default || source.name.is_none() || arguments.len() == 1;

        for line in source.text.lines().filter(|line| !line.trim().is_empty()) {
            let Some((name, value)) = line.split_once('=') else {
                return Err(SecretSourceError::Syntax(mask_source(argument)));
            };
            let name = name.trim();
            let value = value.trim().trim_matches('"');

            if is_default {
                secrets.push((name.to_owned(), value.to_owned()));
            }
            if let Some(source_name) = source.name {
                secrets.push((format!("{source_name}/{name}"), value.to_owned()));
            }
        }
    }
    Ok(secrets)
}

/// Describes a malformed source for an error message. Anything but a path could be a secret.
fn mask_source(argument: &str) -> String {
    match argument.split_once('=') {
        Some(("file", _)) => argument.to_owned(),
        Some((kind @ ("mock" | "url"), _)) => format!("{kind}=***"),
        _ => "***".to_owned(),
    }
}

struct SecretSource<'a> {
    name: Option<&'a str>,
    is_marked_default: bool,
    /// Lines of `NAME=VALUE`.
    text: String,
}

impl<'a> SecretSource<'a> {
    /// Reads `mock=NAME=VALUE,…` or `file=PATH`. Both can have the items `name=SOURCE` and
    /// `default`.
    fn read(argument: &'a str) -> Result<Self, SecretSourceError> {
        let invalid = || SecretSourceError::Syntax(mask_source(argument));
        let (kind, items) = argument.split_once('=').ok_or_else(invalid)?;
        let is_setting = |item: &&str| *item == "default" || item.starts_with("name=");
        let (settings, content): (Vec<&str>, Vec<&str>) = items.split(',').partition(is_setting);

        let text = match kind {
            "mock" => content.join("\n"),
            "file" => {
                // The remaining commas belong to the path.
                let path = content.join(",");
                let path = path.strip_prefix("filename=").unwrap_or(&path);
                hyperscale_system::files::open_input(path)
                    .and_then(hyperscale_charset::read_from)
                    .map_err(|cause| SecretSourceError::Read { path: path.to_owned(), cause })?
            }
            _ => return Err(invalid()),
        };

        let name = settings.iter().find_map(|setting| setting.strip_prefix("name="));
        Ok(Self { name, is_marked_default: settings.contains(&"default"), text })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_a_malformed_source_contains_no_secret() {
        for argument in ["mock=a=s3cret,b", "mock=s3cret", "mok=a=s3cret", "s3cret", "s3cret=="] {
            let message = read_sources(&[argument]).unwrap_err().to_string();

            assert!(!message.contains("s3cret"), "{message}");
        }
    }
}
