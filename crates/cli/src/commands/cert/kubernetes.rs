//! `hyperscale cert kubernetes`: certificates and tokens as Secrets, for the hook of the Helm
//! chart.
//!
//! It only creates what is missing, so it can run before each upgrade, and again after an
//! interruption.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use hyperscale_certs::{make_authority, make_node};
use hyperscale_model::Role;
use hyperscale_runner::exit::{Exit, Failure};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair};
use tempfile::TempDir;
use time::OffsetDateTime;

use super::DAY;
use super::secrets::{Files, Secrets};
use crate::flags::values::ValueError;
use crate::nodes::{announce, role};
use crate::system::pod::object_name;

/// The files of `cert node` that have other names in a Secret of the type `kubernetes.io/tls`.
const TLS_SECRET_KEYS: [(&str, &str); 3] =
    [("ca.pem", "ca.crt"), ("node.pem", "tls.crt"), ("node.key", "tls.key")];

/// Flags of `cert kubernetes`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("secrets").required(true).multiple(true))]
pub(crate) struct KubernetesArgs {
    /// Secret that holds the CA. If you omit this flag, all certificates must already exist
    #[arg(long, value_name = "SECRET", value_parser = object_name)]
    authority_secret: Option<String>,
    /// Secret that holds a node certificate, such as eu-workers=eu/worker; repeatable
    #[arg(long = "node-secret", value_name = "SECRET=DATACENTER/ROLE", value_parser = node_secret,
          group = "secrets")]
    node_secrets: Vec<NodeSecret>,
    /// Secret with the certificate of the API
    #[arg(long, value_name = "SECRET", value_parser = object_name, group = "secrets",
          requires_all = ["api_hosts", "authority_secret"])]
    api_secret: Option<String>,
    /// Name or IP address in the certificate of the API; repeatable
    #[arg(long = "api-host", value_name = "HOST", requires = "api_secret")]
    api_hosts: Vec<String>,
    /// Secret with a random API token in the key `token`; repeatable
    #[arg(long = "token-secret", value_name = "SECRET", value_parser = object_name, group = "secrets")]
    token_secrets: Vec<String>,
    /// Label to add to new Secrets; repeatable
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = label)]
    labels: Vec<(String, String)>,
    /// Name of the cluster
    #[arg(long, default_value = "hyperscale", env = "HYPERSCALE_CLUSTER")]
    cluster: String,
    /// Validity in days
    #[arg(long, default_value_t = 3650, value_parser = clap::value_parser!(u32).range(1..=36500))]
    days: u32,
}

#[derive(Debug, Clone)]
struct NodeSecret {
    name: String,
    datacenter: String,
    role: Role,
}

/// The value of `--node-secret` is invalid.
#[derive(Debug, thiserror::Error)]
enum NodeSecretError {
    #[error("expected SECRET=DATACENTER/ROLE, with the role gate, manager, or worker")]
    Syntax,
    #[error(transparent)]
    Name(Box<dyn Error + Send + Sync>),
}

fn node_secret(text: &str) -> Result<NodeSecret, NodeSecretError> {
    let (name, node) = text.split_once('=').ok_or(NodeSecretError::Syntax)?;
    let (datacenter, role_name) = node.split_once('/').ok_or(NodeSecretError::Syntax)?;
    let role = role(role_name).ok_or(NodeSecretError::Syntax)?;
    let name = object_name(name).map_err(|error| NodeSecretError::Name(error.into()))?;
    Ok(NodeSecret { name, datacenter: datacenter.to_owned(), role })
}

fn label(text: &str) -> Result<(String, String), ValueError> {
    let (name, value) = text.split_once('=').ok_or(ValueError::Expected("NAME=VALUE"))?;
    Ok((name.to_owned(), value.to_owned()))
}

pub(super) async fn create_missing(args: KubernetesArgs) -> Result<Exit, Failure> {
    let secrets = Secrets::of_this_pod(args.labels.iter().cloned().collect())?;

    let node_secrets = args.node_secrets.iter().map(|node| &node.name);
    let mut missing = BTreeSet::new();
    for name in node_secrets.chain(&args.api_secret).chain(&args.token_secrets) {
        if secrets.get(name).await?.is_some() {
            announce(&format!("kept the Secret {name}"));
        } else {
            missing.insert(name);
        }
    }

    create_certificates(&secrets, &args, &missing).await?;
    for name in args.token_secrets.iter().filter(|name| missing.contains(name)) {
        create(&secrets, name, token_files()).await?;
    }
    Ok(Exit::Passed)
}

/// Creates those of the `missing` Secrets that hold the certificate of a node or of the API.
async fn create_certificates(
    secrets: &Secrets,
    args: &KubernetesArgs,
    missing: &BTreeSet<&String>,
) -> Result<(), Failure> {
    let (missing_nodes, existing_nodes): (Vec<_>, Vec<_>) =
        args.node_secrets.iter().partition(|node| missing.contains(&node.name));
    let missing_api = args.api_secret.as_ref().filter(|name| missing.contains(name));

    let mut unsigned: Vec<&str> = missing_nodes.iter().map(|node| node.name.as_str()).collect();
    unsigned.extend(missing_api.map(String::as_str));
    if unsigned.is_empty() {
        return Ok(());
    }

    let ca = load_or_create_ca(secrets, args, &unsigned, existing_nodes.first().copied()).await?;
    let validity = DAY * args.days;
    for node in missing_nodes {
        create(secrets, &node.name, node_files(ca.path(), &args.cluster, node, validity)).await?;
    }
    if let Some(name) = missing_api {
        create(secrets, name, api_files(ca.path(), &args.api_hosts, validity)).await?;
    }
    Ok(())
}

/// The content of a new Secret, or the error that prevented its generation.
type FilesResult = Result<Files, Box<dyn Error>>;

async fn create(secrets: &Secrets, name: &str, files: FilesResult) -> Result<Files, Failure> {
    let files = files.map_err(|error| {
        Failure::caused(Exit::Invalid, &format!("cannot create the Secret `{name}`"), &*error)
    })?;
    secrets.create(name, &files).await?;
    announce(&format!("created the Secret {name}"));
    Ok(files)
}

/// Returns a directory with the CA that will sign the `unsigned` Secrets. `signed` is any node that
/// already has a certificate. Then no new CA is created, because nodes of two CAs reject each other.
async fn load_or_create_ca(
    secrets: &Secrets,
    args: &KubernetesArgs,
    unsigned: &[&str],
    signed: Option<&NodeSecret>,
) -> Result<TempDir, Failure> {
    let cannot_sign = |remedy: String| {
        Failure::new(Exit::Invalid, format!("missing Secrets: {}; {remedy}", unsigned.join(", ")))
    };
    let Some(name) = &args.authority_secret else {
        return Err(cannot_sign(
            "copy them from the namespace with the certificate authority".to_owned(),
        ));
    };

    let files = match (secrets.get(name).await?, signed) {
        (Some(files), _) => files,
        (None, None) => create(secrets, name, ca_files(&args.cluster)).await?,
        (None, Some(NodeSecret { name: signed, .. })) => {
            return Err(cannot_sign(format!(
                "a new certificate authority would not match `{signed}`: restore the Secret \
                 `{name}`, or delete the Secrets of all nodes"
            )));
        }
    };
    // The functions that sign certificates read the CA from a directory.
    write_temporary_files(&files)
        .map_err(|error| Failure::caused(Exit::Io, "cannot write temporary files", &error))
}

fn ca_files(cluster: &str) -> FilesResult {
    let directory = tempfile::tempdir()?;
    make_authority(directory.path(), cluster)?;
    Ok(read_files(directory.path())?)
}

fn node_files(
    ca_directory: &Path,
    cluster: &str,
    node: &NodeSecret,
    validity: Duration,
) -> FilesResult {
    let directory = tempfile::tempdir()?;
    make_node(ca_directory, directory.path(), cluster, &node.datacenter, &[node.role], validity)?;

    let mut files = read_files(directory.path())?;
    for (file_name, secret_key) in TLS_SECRET_KEYS {
        if let Some(content) = files.remove(file_name) {
            files.insert(secret_key.to_owned(), content);
        }
    }
    Ok(files)
}

/// A certificate for these hosts. It lacks the URI of a node, so no node accepts it as a peer.
fn api_files(ca_directory: &Path, hosts: &[String], validity: Duration) -> FilesResult {
    let ca = fs::read_to_string(ca_directory.join("ca.pem"))?;
    let ca_key = KeyPair::from_pem(&fs::read_to_string(ca_directory.join("ca.key"))?)?;

    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.push(DnType::CommonName, "api");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;

    // A client's clock can be behind.
    let now = OffsetDateTime::now_utc();
    params.not_before = now - DAY;
    params.not_after = now + validity;

    let key = KeyPair::generate()?;
    let certificate = params.signed_by(&key, &Issuer::from_ca_cert_pem(&ca, &ca_key)?)?;
    let files = [("tls.crt", certificate.pem()), ("tls.key", key.serialize_pem()), ("ca.crt", ca)];
    Ok(files.map(|(key, text)| (key.to_owned(), text.into_bytes())).into())
}

fn token_files() -> FilesResult {
    let mut random = [0; 24];
    getrandom::fill(&mut random)?;
    let token = const_hex::encode(random);
    Ok([("token".to_owned(), token.into_bytes())].into())
}

fn read_files(directory: &Path) -> io::Result<Files> {
    let mut files = Files::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        files.insert(entry.file_name().to_string_lossy().into_owned(), fs::read(entry.path())?);
    }
    Ok(files)
}

/// The keys of a Secret are safe to use as file names, because Kubernetes allows no `/` in them.
fn write_temporary_files(files: &Files) -> io::Result<TempDir> {
    let directory = tempfile::tempdir()?;
    files.iter().try_for_each(|(name, content)| fs::write(directory.path().join(name), content))?;
    Ok(directory)
}
