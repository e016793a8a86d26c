//! Translates the options that name certificates and keys.
//!
//! The files are converted to PEM, because one file can hold both a certificate and its key. The
//! key must become a secret, and supporting files are not kept secret.

use std::path::Path;

use hyperscale_net::tls_files::{TlsFile, TlsFileError};

use super::context::CommandContext;
use super::error::OptionError;
use super::options::CurlOption;
use crate::text::Text;
use crate::yaml::Yaml;

/// The values of `--cert`, `--key`, and `--pass`.
#[derive(Default)]
pub(super) struct ClientCertificate {
    file: String,
    key_file: Option<String>,
    password: Option<String>,
}

impl ClientCertificate {
    /// Returns `None` if there is no `--cert`, or if one of the values has a variable.
    pub(super) fn of(options: &[CurlOption]) -> Option<Self> {
        let mut certificate = Self::default();
        for CurlOption { name, value, .. } in options {
            match *name {
                "cert" => certificate.read_cert_option(value.as_literal()?),
                "key" => certificate.key_file = Some(value.as_literal()?.to_owned()),
                "pass" => certificate.password = Some(value.as_literal()?.to_owned()),
                _ => {}
            }
        }
        (!certificate.file.is_empty()).then_some(certificate)
    }

    /// Parses `FILE[:PASSWORD]`. In the file's name, a backslash escapes a colon or a backslash.
    fn read_cert_option(&mut self, value: &str) {
        self.file.clear();
        let mut characters = value.chars();
        while let Some(character) = characters.next() {
            let rest = characters.as_str();
            let is_after_drive_letter = self.file.len() == 1 && rest.starts_with(['\\', '/']);
            match character {
                '\\' if rest.starts_with([':', '\\']) => self.file.extend(characters.next()),
                ':' if !is_after_drive_letter => {
                    self.password = Some(rest.to_owned());
                    return;
                }
                _ => self.file.push(character),
            }
        }
    }

    /// Sets `cert` and `key`, or neither, because a test with only a certificate is invalid.
    pub(super) fn add_to_test(
        &self,
        context: &mut CommandContext<'_, '_>,
    ) -> Result<(), OptionError> {
        let password = self.password.as_deref();
        let content = read_file(context, "cert", &self.file, password)?;
        let chain = content.chain().map_err(|cause| unusable(&self.file, cause))?;
        let key = match &self.key_file {
            Some(file) => read_file(context, "key", file, password)?
                .private_key(password)
                .map_err(|cause| unusable(file, cause))?,
            None => content.private_key(password).map_err(|cause| unusable(&self.file, cause))?,
        };

        share_certificates(context, "cert", &self.file, chain);
        let secret = context.test.declare_secret("client_key", Some(&key));
        let placeholder = Yaml::Text(Text::placeholder(secret).to_template());
        context.test.share_setting(context.place, "key", placeholder, |test| &mut test.tls);
        Ok(())
    }
}

/// Translates `--cacert`.
pub(super) fn add_trusted_certificates(
    context: &mut CommandContext<'_, '_>,
    value: &Text,
) -> Result<(), OptionError> {
    let file = value.as_literal().ok_or(OptionError::Unsupported { option: "cacert" })?;
    let content = read_file(context, "cacert", file, None)?;
    let pem = content.certificates().map_err(|cause| unusable(file, cause))?;

    share_certificates(context, "ca", file, pem);
    Ok(())
}

fn read_file(
    context: &mut CommandContext<'_, '_>,
    option: &'static str,
    file: &str,
    password: Option<&str>,
) -> Result<TlsFile, OptionError> {
    let bytes = context.read_bytes(file).ok_or(OptionError::Unsupported { option })?;
    TlsFile::read(&bytes, password).map_err(|cause| unusable(file, cause))
}

fn unusable(file: &str, cause: TlsFileError) -> OptionError {
    OptionError::UnusableTlsFile { file: file.to_owned(), cause }
}

/// Adds certificates to the test's supporting files, and names them in a key of `defaults.tls`.
fn share_certificates(
    context: &mut CommandContext<'_, '_>,
    key: &'static str,
    file: &str,
    pem: String,
) {
    // Commands with the same certificate must get the same path, or their settings would disagree.
    let existing = context.test.files.iter().find(|(_, content)| *content == pem.as_bytes());
    let path = match existing {
        Some((path, _)) => path.clone(),
        None => {
            let name = Path::new(file).with_extension("pem");
            context.test.add_file(&name.to_string_lossy(), pem.into_bytes())
        }
    };
    context.test.share_setting(context.place, key, Yaml::path(&path), |test| &mut test.tls);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_follows_the_first_colon_outside_the_file_name() {
        let cases = [
            ("a.p12", "a.p12", None),
            ("a.p12:x:y", "a.p12", Some("x:y")),
            (r"a\:b.p12:x", "a:b.p12", Some("x")),
            (r"C:\keys\a.pfx:x", r"C:\keys\a.pfx", Some("x")),
        ];

        for (value, file, password) in cases {
            let mut certificate = ClientCertificate::default();

            certificate.read_cert_option(value);

            assert_eq!(certificate.file, file);
            assert_eq!(certificate.password.as_deref(), password);
        }
    }
}
