use serde_json::json;

use super::*;
use crate::binary::tests::{LINUX_ARM, LINUX_X86, MACOS_ARM, open_binaries};

fn linux(architecture: &str) -> System {
    System::new(LINUX, architecture)
}

fn node(architecture: &str, pool: &str) -> Value {
    json!({ "metadata": { "labels": { OS: LINUX, ARCHITECTURE: architecture, "pool": pool } } })
}

#[test]
fn a_mixed_cluster_gets_its_most_common_system_that_has_a_binary() {
    let nodes = [node("amd64", "a"), node("arm64", "b"), node("arm64", "b")];
    let both = open_binaries(&[LINUX_X86, LINUX_ARM]).unwrap();
    let only_x86 = open_binaries(&[LINUX_X86]).unwrap();

    let systems = NodeSystems::Listed(rank_systems(&nodes, &json!({})));

    assert_eq!(match_binary(&both, &systems, "eu").unwrap().system(), &linux("arm64"));
    assert_eq!(match_binary(&only_x86, &systems, "eu").unwrap().system(), &linux("amd64"));
}

#[test]
fn nodes_that_cannot_accept_the_pod_do_not_count() {
    let mut reserved = node("amd64", "load");
    reserved["spec"]["taints"] = json!([{ "key": "load", "effect": "NoSchedule" }]);
    let nodes = [reserved, node("arm64", "shop")];
    let patched = json!({ "nodeSelector": { "pool": "load" }, "tolerations": [{ "key": "load" }] });

    assert_eq!(rank_systems(&nodes, &json!({})), [linux("arm64")]);
    assert_eq!(rank_systems(&nodes, &patched), [linux("amd64")]);
}

#[test]
fn a_mismatch_names_both_systems_and_both_remedies() {
    let binaries = open_binaries(&[LINUX_X86]).unwrap();

    let error = match_binary(&binaries, &NodeSystems::Assumed(linux("arm64")), "eu").unwrap_err();

    for words in [
        "runs Linux aarch64",
        "for Linux x86_64",
        "`packaging/build linux aarch64`",
        "kubernetes.io/arch: amd64",
    ] {
        assert!(error.to_string().contains(words), "{error}");
    }
}

#[test]
fn a_patch_chooses_the_binary() {
    let pod = json!({ "nodeSelector": { ARCHITECTURE: "arm64" } });
    let both = open_binaries(&[LINUX_X86, LINUX_ARM]).unwrap();
    let only_x86 = open_binaries(&[LINUX_X86]).unwrap();

    assert_eq!(default_binary(&both, &pod).unwrap().system(), &linux("arm64"));
    assert!(default_binary(&only_x86, &pod).is_err());
}

#[test]
fn a_macos_client_learns_how_to_get_a_linux_binary() {
    let binaries = open_binaries(&[MACOS_ARM]).unwrap();

    let error = default_binary(&binaries, &json!({})).unwrap_err().to_string();

    // The text is the subject of this test, because the user copies the command from it.
    assert!(
        error.contains("macOS aarch64") && error.contains("`packaging/build linux x86_64`"),
        "{error}"
    );
}
