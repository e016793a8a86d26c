//! Service meshes. Their proxies retry failed requests, which hides failures of the target, and add
//! their own latency. So pods stay out of a mesh unless a patch mentions it.

use serde_json::{Value, json};

use super::reasons::text;

/// The metadata that keeps the sidecars of Istio, Kuma, Linkerd, and Consul out of a pod, as
/// section, key, and value. The Helm chart has the same list.
const OPT_OUTS: [(&str, &str, &str); 4] = [
    ("labels", "sidecar.istio.io/inject", "false"),
    ("labels", "kuma.io/sidecar-injection", "disabled"),
    ("annotations", "linkerd.io/inject", "disabled"),
    ("annotations", "consul.hashicorp.com/connect-inject", "false"),
];
/// The names of their containers.
const PROXIES: [&str; 5] =
    ["istio-proxy", "kuma-sidecar", "linkerd-proxy", "consul-dataplane", "envoy-sidecar"];

/// Adds each key that a pod template has neither as a label nor as an annotation.
pub(super) fn opt_out(template: &mut Value) {
    let metadata = &mut template["metadata"];
    for (section, key, value) in OPT_OUTS {
        if metadata["labels"][key].is_null() && metadata["annotations"][key].is_null() {
            metadata[section][key] = json!(value);
        }
    }
}

/// The container of a mesh in a pod. Native sidecars are among the init containers.
pub(super) fn proxy_of(pod: &Value) -> Option<&str> {
    let lists = ["containers", "initContainers"].map(|key| pod["spec"][key].as_array());
    let mut names = lists.into_iter().flatten().flatten().map(|container| text(&container["name"]));
    names.find(|name| PROXIES.contains(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_users_choice_is_kept_wherever_it_stands() {
        let mut pod =
            json!({ "metadata": { "annotations": { "sidecar.istio.io/inject": "true" } } });

        opt_out(&mut pod);

        assert_eq!(pod["metadata"]["labels"], json!({ "kuma.io/sidecar-injection": "disabled" }));
        assert_eq!(pod["metadata"]["annotations"]["linkerd.io/inject"], "disabled");
    }

    #[test]
    fn classic_and_native_sidecars_are_found() {
        let pod =
            |key: &str, name: &str| json!({ "spec": { key: [{ "name": "a" }, { "name": name }] } });

        assert_eq!(proxy_of(&pod("containers", "linkerd-proxy")), Some("linkerd-proxy"));
        assert_eq!(proxy_of(&pod("initContainers", "istio-proxy")), Some("istio-proxy"));
        assert_eq!(proxy_of(&pod("containers", "worker")), None);
    }
}
