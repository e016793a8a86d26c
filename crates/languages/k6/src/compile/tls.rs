//! Translates k6's options for TLS into the settings of a plan.

use hyperscale_net::tls_files::{self, TlsFile};
use hyperscale_net::{HAS_OPENSSL, TlsConfigError, check_client_certificate};
use hyperscale_plan::{HostCertificate, Plan, Secrets, Tls, TlsVersion};
use serde_json::Value;

use crate::error::OptionsError;
use crate::table::{Values, is_true};

/// Applies the TLS options of a script, except for `tlsAuth`.
pub(super) fn apply_options(
    plan: &mut Plan,
    options: &Values,
    warnings: &mut Vec<String>,
) -> Result<(), OptionsError> {
    plan.net.tls.insecure |= is_true(options, "insecureSkipTLSVerify");
    if let Some(versions) = options.get("tlsVersion") {
        set_versions(plan, versions, warnings);
    }

    for suite in options.get("tlsCipherSuites").and_then(Value::as_array).into_iter().flatten() {
        let name = suite.as_str().filter(|name| name.starts_with("TLS_"));
        let name = name.ok_or_else(|| OptionsError::CipherSuite(suite.to_string()))?;
        // k6 leaves the hash out of the names of the ChaCha20 suites.
        let hash = if name.ends_with("_POLY1305") { "_SHA256" } else { "" };
        plan.net.tls.ciphers.push(format!("{name}{hash}"));
    }

    let ciphers = &mut plan.net.tls.ciphers;
    let has_usable_suite = ciphers.iter().any(|name| HAS_OPENSSL || is_in_every_build(name));
    if !ciphers.is_empty() && !has_usable_suite {
        // With nothing left to offer, every handshake with TLS 1.2 would fail.
        ciphers.clear();
        warnings.push(
            "`tlsCipherSuites`: these suites have no effect without the feature `openssl`; the \
             default suites are used"
                .to_owned(),
        );
    }
    Ok(())
}

/// Returns whether TLS 1.2 can use a cipher suite without OpenSSL.
fn is_in_every_build(suite: &str) -> bool {
    suite.starts_with("TLS_ECDHE_") && (suite.contains("_GCM_") || suite.contains("_CHACHA20_"))
}

/// Applies `tlsVersion`, which is either `{ min, max }` or one version for both.
fn set_versions(plan: &mut Plan, versions: &Value, warnings: &mut Vec<String>) {
    let min = versions.get("min").unwrap_or(versions).as_str();
    let max = versions.get("max").unwrap_or(versions).as_str();
    let tls = &mut plan.net.tls;
    tls.max = max.and_then(supported_version);
    // The default minimum would leave no version below an older maximum.
    tls.min = min.and_then(supported_version).or(tls.max.filter(|max| *max < TlsVersion::V1_2));

    match tls.min {
        Some(TlsVersion::V1_0) => plan.needs.insert("tls.min=1.0"),
        Some(TlsVersion::V1_1) => plan.needs.insert("tls.min=1.1"),
        Some(TlsVersion::V1_2 | TlsVersion::V1_3) | None => {}
    }

    // An older minimum needs no warning, because the supported versions satisfy it.
    if let (Some(max), None) = (max, tls.max) {
        let needs_feature = matches!(max, "tls1.0" | "tls1.1");
        let reason = if needs_feature { "without the feature `openssl`" } else { "here" };
        warnings
            .push(format!("`tlsVersion`: `{max}` has no effect {reason}; TLS 1.2 or 1.3 is used"));
    }
}

fn supported_version(name: &str) -> Option<TlsVersion> {
    match name {
        "tls1.0" if HAS_OPENSSL => Some(TlsVersion::V1_0),
        "tls1.1" if HAS_OPENSSL => Some(TlsVersion::V1_1),
        "tls1.2" => Some(TlsVersion::V1_2),
        "tls1.3" => Some(TlsVersion::V1_3),
        _ => None,
    }
}

/// Returns whether the value of a variable is a key or a password in `tlsAuth`.
pub(super) fn is_credential(tls_auth: &[Value], value: &str) -> bool {
    let mut credentials = tls_auth.iter().flat_map(|entry| [&entry["key"], &entry["password"]]);
    !value.is_empty() && credentials.any(|credential| credential.as_str() == Some(value))
}

/// Applies `tlsAuth`, whose keys become secrets.
///
/// k6 sends the first certificate from a CA that the server accepts, whatever its `domains` are.
/// So `domains` only decides which certificate is considered first.
pub(super) fn set_client_certificates(
    plan: &mut Plan,
    secrets: &mut Secrets,
    tls_auth: &[Value],
) -> Result<(), OptionsError> {
    let tls = &mut plan.net.tls;
    for (index, entry) in tls_auth.iter().enumerate() {
        let certificate = read_entry(index, entry, secrets)?;
        if index == 0 {
            tls.cert = Some(certificate.cert.clone());
            tls.key_secret = Some(certificate.key_secret.clone());
        }

        if tls_auth.len() > 1 {
            if !certificate.hosts.is_empty() {
                tls.certs.push(certificate.clone());
            }
            tls.certs.push(HostCertificate { hosts: Vec::new(), ..certificate });
        }
    }
    Ok(())
}

fn read_entry(
    index: usize,
    entry: &Value,
    secrets: &mut Secrets,
) -> Result<HostCertificate, OptionsError> {
    let content = |field: &'static str| {
        entry[field]
            .as_str()
            .map(str::as_bytes)
            .ok_or(OptionsError::TlsAuthNotText { index, field })
    };
    let password = entry["password"].as_str();
    let cert = TlsFile::read(content("cert")?, password)
        .and_then(|file| file.chain())
        .map_err(|cause| OptionsError::TlsAuthContent { index, field: "cert", cause })?;
    let key = tls_files::private_key(content("key")?, password)
        .map_err(|cause| OptionsError::TlsAuthContent { index, field: "key", cause })?;

    let key_secret = format!("tlsAuth.{index}.key");
    secrets.0.insert(key_secret.clone(), key);

    // All keys are checked again before a test runs, but that check cannot name the entry.
    let alone =
        Tls { cert: Some(cert.clone()), key_secret: Some(key_secret.clone()), ..Tls::default() };
    if matches!(check_client_certificate(&alone, secrets), Err(TlsConfigError::KeyMismatch)) {
        return Err(OptionsError::TlsAuthMismatch { index });
    }

    // k6 accepts any string as a domain. One that is not a host matches nothing.
    let domains = entry["domains"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let hosts = domains.filter(|domain| HostCertificate::is_host_pattern(domain));
    Ok(HostCertificate { hosts: hosts.map(str::to_owned).collect(), cert, key_secret })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn file(name: &str) -> String {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../core/net/tests/data");
        std::fs::read_to_string(format!("{folder}/{name}")).unwrap()
    }

    fn entry(cert: &str, key: &str, domain: &str) -> Value {
        json!({ "cert": file(cert), "key": file(key), "domains": [domain], "password": "sésame" })
    }

    fn plan_with(tls_auth: &[Value]) -> Result<Plan, OptionsError> {
        let mut plan = Plan::lost("test", 0);
        set_client_certificates(&mut plan, &mut Secrets::default(), tls_auth)?;
        Ok(plan)
    }

    #[test]
    fn domains_choose_the_first_candidate_and_the_others_remain() {
        let tls_auth = [
            entry("client-ec.pem", "client-ec.key", "a.test"),
            entry("client-rsa.pem", "client-rsa.key", "*.b.test"),
        ];

        let plan = plan_with(&tls_auth).unwrap();

        let tls = &plan.net.tls;
        for (host, expected) in [("www.b.test", "client-rsa.pem"), ("c.test", "client-ec.pem")] {
            let settings = tls.with_certificate(tls.certificate_index(host));
            assert_eq!(settings.cert, Some(file(expected)), "{host}");
            assert_eq!(settings.certs.len(), 2, "{host}");
        }
    }

    #[test]
    fn the_entry_with_a_wrong_key_is_named() {
        let tls_auth = [
            entry("client-ec.pem", "client-ec.key", "a.test"),
            entry("client-rsa.pem", "client-ec.key", "b.test"),
        ];

        assert!(matches!(plan_with(&tls_auth), Err(OptionsError::TlsAuthMismatch { index: 1 })));
    }

    #[test]
    fn a_password_decrypts_the_key_and_is_a_credential() {
        let tls_auth = [entry("formats/client.pem", "formats/traditional.key", "a.test")];

        assert_eq!(plan_with(&tls_auth).is_ok(), HAS_OPENSSL);
        assert!(is_credential(&tls_auth, "sésame"));
        assert!(!is_credential(&tls_auth, "a.test"));
    }

    #[test]
    fn cipher_suites_that_the_build_lacks_are_ignored_with_a_warning() {
        let mut plan = plan_with(&[]).unwrap();
        let options = json!({
            "tlsCipherSuites": ["TLS_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA"],
        });
        let mut warnings = Vec::new();

        apply_options(&mut plan, options.as_object().unwrap(), &mut warnings).unwrap();

        assert_eq!(plan.net.tls.ciphers.is_empty(), !HAS_OPENSSL);
        assert_eq!(warnings.is_empty(), HAS_OPENSSL);
    }

    #[test]
    fn cipher_suites_get_their_full_names_and_old_versions_need_openssl() {
        let mut plan = plan_with(&[]).unwrap();
        let options = json!({
            "tlsCipherSuites": ["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305"],
            "tlsVersion": "tls1.1",
        });
        let mut warnings = Vec::new();

        apply_options(&mut plan, options.as_object().unwrap(), &mut warnings).unwrap();

        assert_eq!(plan.net.tls.ciphers, ["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"]);
        assert_eq!(plan.needs.contains("tls.min=1.1"), HAS_OPENSSL);
        assert_eq!(warnings.is_empty(), HAS_OPENSSL);
    }
}
