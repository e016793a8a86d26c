use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use hyperscale_model::WallTime;
use hyperscale_system::files::is_private;
use proptest::prelude::{ProptestConfig, any, prop_assert, prop_assert_eq, proptest};
use proptest::sample::Index;
use proptest::test_runner::RngSeed;
use tempfile::TempDir;

use super::*;
use crate::{CLUSTER_KEY_FILE, GossipKeys, KeyStep, change_keys, revoke};

const NOW: WallTime = WallTime(1_000);
const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

struct Cluster {
    root: TempDir,
    registry: Registry,
    key: NodeKey,
}

impl Cluster {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let node = FirstNode::new(root.path());
        node.create_missing("blue", "eu").unwrap();
        Self {
            root,
            registry: Registry::open(&node.ca).unwrap(),
            key: NodeKey::generate().unwrap(),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// A request with a new token that is valid for a day.
    fn request(&self) -> JoinRequest {
        JoinRequest {
            token: self.registry.create_token(NOW, DAY).unwrap(),
            name: "vm-2".to_owned(),
            public_key: self.key.public_key(),
            expected: ExpectedNames::default(),
            machine: None,
        }
    }

    fn admit(&self, request: &JoinRequest, now: WallTime) -> JoinResponse {
        let keys = GossipKeys::read(&self.path("certs")).unwrap();
        self.registry.admit(request, ADDRESS, names(), keys, now).unwrap()
    }
}

fn names() -> ClusterNames {
    ClusterNames {
        cluster: "blue".to_owned(),
        environment: "staging".to_owned(),
        datacenter: "eu".to_owned(),
    }
}

fn golden(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("golden/join-1").join(name)
}

fn golden_request() -> JoinRequest {
    serde_json::from_slice(&fs::read(golden("request.json")).unwrap()).unwrap()
}

#[test]
fn a_token_admits_workers_until_it_expires() {
    let cluster = Cluster::new();
    let request = cluster.request();

    let in_time = cluster.admit(&request, NOW + (DAY - Duration::from_millis(1)));
    let late = cluster.admit(&request, NOW + DAY);

    assert_eq!(in_time.unwrap().names, names());
    assert_eq!(late, Err(Refusal::Expired));
}

#[test]
fn only_the_holder_of_a_token_learns_that_it_was_revoked() {
    let cluster = Cluster::new();
    let request = cluster.request();
    let guess = format!("{}_{:032}", request.token.reveal().rsplit_once('_').unwrap().0, 0);
    let guessed = JoinRequest { token: guess.parse().unwrap(), ..request.clone() };

    cluster.registry.revoke_token(request.token.id()).unwrap();

    assert_eq!(cluster.admit(&request, NOW), Err(Refusal::Revoked));
    assert_eq!(cluster.admit(&guessed, NOW), Err(Refusal::WrongToken));
    assert_eq!(cluster.admit(&golden_request(), NOW), Err(Refusal::WrongToken));
}

#[test]
fn a_secret_is_neither_stored_nor_logged() {
    let cluster = Cluster::new();

    let request = cluster.request();

    let text = request.token.reveal();
    let secret = text.rsplit('_').next().unwrap();
    let stored = cluster.path(&format!("ca/tokens/{}.json", request.token.id()));
    assert!(!fs::read_to_string(stored).unwrap().contains(secret));
    assert!(!format!("{request:?}").contains(secret));
}

#[test]
fn a_bad_request_gets_no_certificate() {
    let cluster = Cluster::new();
    let mut elsewhere = cluster.request();
    let without_key = JoinRequest { public_key: "none".to_owned(), ..elsewhere.clone() };
    elsewhere.expected.datacenter = Some("us".to_owned());

    let mismatch = cluster.admit(&elsewhere, NOW).unwrap_err().to_string();
    let unreadable = cluster.admit(&without_key, NOW);

    assert!(mismatch.contains("is `eu`, but this node has --datacenter us"), "{mismatch}");
    assert_eq!(unreadable, Err(Refusal::BadRequest));
    assert!(cluster.registry.workers(elsewhere.token.id()).unwrap().is_empty());
}

#[test]
fn a_token_admits_a_limited_number_of_workers() {
    let cluster = Cluster::new();
    let request = cluster.request();
    let directory = cluster.path(&format!("ca/joined/{}", request.token.id()));
    fs::create_dir_all(&directory).unwrap();
    // Links are faster than copies, but NTFS allows only 1,023 for each file.
    let mut original = cluster.path("ca/ca.pem");
    for number in 1..registry::WORKERS_PER_TOKEN_MAX {
        let path = directory.join(format!("{number}.pem"));
        if number.is_multiple_of(1_000) {
            fs::copy(&original, &path).unwrap();
            original = path;
        } else {
            fs::hard_link(&original, path).unwrap();
        }
    }

    cluster.admit(&request, NOW).unwrap();

    assert_eq!(cluster.admit(&request, NOW), Err(Refusal::Exhausted));
}

#[test]
fn one_of_two_workers_with_the_same_odd_name_can_be_revoked() {
    let cluster = Cluster::new();
    let request = JoinRequest { name: "../../vm\n".to_owned(), ..cluster.request() };
    cluster.admit(&request, NOW).unwrap();
    let public_key = NodeKey::generate().unwrap().public_key();
    cluster.admit(&JoinRequest { public_key, ..request.clone() }, NOW + DAY / 2).unwrap();
    let workers = || cluster.registry.workers(request.token.id()).unwrap();

    revoke(&cluster.path("ca"), &workers()[0].certificate).unwrap();

    assert_eq!(Vec::from_iter(workers().iter().map(|worker| worker.is_revoked)), [true, false]);
}

#[test]
fn a_worker_stores_all_gossip_keys_but_not_the_cluster_key() {
    let cluster = Cluster::new();
    let keys = change_keys(&[cluster.path("certs")], KeyStep::Next).unwrap();
    let request = cluster.request();
    let path = cluster.path("worker");
    let directory = NodeDirectory::try_lock(&path).unwrap().unwrap();

    directory.store(&request.token, &cluster.key, cluster.admit(&request, NOW).unwrap()).unwrap();

    assert_eq!(GossipKeys::read(&path).unwrap().as_ref(), keys.first());
    assert!(!path.join(CLUSTER_KEY_FILE).exists());
    assert!(is_private(&path.join("node.key")).unwrap());
    assert!(Enrollment::read(&path).unwrap().unwrap().has_used(&request.token));
    assert!(NodeDirectory::try_lock(&path).unwrap().is_none(), "it is still locked");
}

#[test]
fn a_worker_never_replaces_the_certificates_of_an_operator() {
    let cluster = Cluster::new();

    for name in ["ca", "certs"] {
        let error = NodeDirectory::try_lock(&cluster.path(name)).unwrap_err();

        assert!(error.to_string().contains("already contains certificates"), "{error}");
    }
}

#[test]
fn a_token_file_is_renewed_at_half_of_its_lifetime_and_after_a_revocation() {
    let cluster = Cluster::new();
    let path = cluster.path("token");
    let token_at = |now| {
        cluster.registry.refresh_token_file(&path, now).unwrap();
        JoinToken::read(&path).unwrap().unwrap()
    };

    let first = token_at(NOW);
    let unchanged = token_at(NOW + TOKEN_TTL / 4);
    let second = token_at(NOW + TOKEN_TTL / 2);
    cluster.registry.revoke_token(second.id()).unwrap();

    assert_eq!(unchanged, first);
    assert_ne!(second, first);
    assert_ne!(token_at(NOW + TOKEN_TTL / 2), second);
    assert!(is_private(&path).unwrap());
}

#[test]
fn old_tokens_are_forgotten_unless_they_have_workers() {
    let cluster = Cluster::new();
    let _unused = cluster.request();
    let used = cluster.request();
    cluster.admit(&used, NOW).unwrap();

    let new = cluster.registry.create_token(NOW + DAY * 31, DAY).unwrap();

    let tokens = cluster.registry.tokens().unwrap();
    assert_eq!(Vec::from_iter(tokens.iter().map(|token| &token.id)), [used.token.id(), new.id()]);
}

#[test]
fn the_first_node_completes_an_interrupted_start_and_never_replaces_its_ca() {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join("ca.part")).unwrap();
    fs::write(root.path().join("ca.part/ca.key"), "torn").unwrap();
    let node = FirstNode::new(root.path());

    node.create_missing("blue", "eu").unwrap();
    let key = fs::read(node.ca.join("ca.key")).unwrap();
    node.create_missing("blue", "eu").unwrap();

    assert_eq!(fs::read(node.ca.join("ca.key")).unwrap(), key);
    assert!(is_private(&node.ca).unwrap());
    fs::remove_dir_all(&node.ca).unwrap();
    assert!(node.create_missing("blue", "eu").unwrap_err().to_string().contains("restore it"));
}

#[test]
fn records_of_format_1_open() {
    let cluster = Cluster::new();
    let request = JoinRequest { public_key: cluster.key.public_key(), ..golden_request() };

    for name in ["tokens/0123abcd.json", "joined/0123abcd/vm-2.pem", "join-address.json"] {
        let copy = cluster.path("ca").join(name);
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::copy(golden(name), copy).unwrap();
    }

    assert_eq!(cluster.registry.workers(request.token.id()).unwrap()[0].joined_at, NOW);
    assert_eq!(cluster.registry.join_address().unwrap().unwrap(), "10.0.0.5:7700");
    assert_eq!(cluster.admit(&request, NOW).unwrap().names, names());
    assert!(Enrollment::read(&golden("")).unwrap().unwrap().has_used(&request.token));
    let book = read_address_book(&golden("")).unwrap();
    assert_eq!(
        (book.gates.len(), book.managers_of("us").count(), book.revoked_tokens.len()),
        (1, 1, 1)
    );
}

#[test]
fn a_record_of_a_later_format_is_refused() {
    let root = tempfile::tempdir().unwrap();
    fs::write(root.path().join("joined.json"), r#"{"format":2}"#).unwrap();

    let error = Enrollment::read(root.path()).unwrap_err();

    let cause = std::error::Error::source(&error).unwrap().to_string();
    assert!(cause.contains("has format 2"), "{cause}");
}

#[test]
fn responses_of_version_1_keep_their_encoding() {
    for line in fs::read_to_string(golden("responses.jsonl")).unwrap().lines() {
        let response: JoinResponse = serde_json::from_str(line).unwrap();

        assert_eq!(serde_json::to_string(&response).unwrap(), line);
    }
}

#[test]
fn a_truncated_token_is_reported_as_such() {
    let text = golden_request().token.reveal();

    for length in "hsj1_".len()..text.len() {
        assert_eq!(text[..length].parse::<JoinToken>(), Err(ParseTokenError::Truncated(length)));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn a_damaged_request_is_refused_or_has_a_well_formed_token(
        position in any::<Index>(),
        replacement in "[0-9a-f_./]{0,2}|\\PC",
    ) {
        let mut line = fs::read_to_string(golden("request.json")).unwrap();
        let position = position.index(line.len());
        line.replace_range(position..=position, &replacement);

        if let Ok(JoinRequest { token, .. }) = serde_json::from_str(&line) {
            prop_assert!(line.contains(&token.reveal()));
            prop_assert!(token.reveal().chars().all(|c| c.is_ascii_alphanumeric() || c == '_'));
            prop_assert_eq!(token.reveal().len(), golden_request().token.reveal().len());
        }
    }
}
