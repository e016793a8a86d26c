//! Service meshes. Their proxies retry failed requests, which hides failures of the target, and add
//! their own latency. So pods stay out of a mesh unless a patch mentions it.

use serde_json::{Value, json};

use super::reasons::text;

/// The metadata that keeps a pod out of Istio, Kuma, Linkerd, and Consul, as section, key, and
/// value. The Helm chart has the same list.
const OPT_OUTS: [(&str, &str, &str); 5] = [
    ("labels", "sidecar.istio.io/inject", "false"),
    // Istio's ambient mode captures all pods of a namespace, without a sidecar.
    ("labels", "istio.io/dataplane-mode", "none"),
    ("labels", "kuma.io/sidecar-injection", "disabled"),
    ("annotations", "linkerd.io/inject", "disabled"),
    ("annotations", "consul.hashicorp.com/connect-inject", "false"),
];
/// The names of their sidecars.
const PROXIES: [&str; 5] =
    ["istio-proxy", "kuma-sidecar", "linkerd-proxy", "consul-dataplane", "envoy-sidecar"];
/// Istio sets this annotation on the pods whose traffic goes through `ztunnel`, its proxy on the node.
const AMBIENT_REDIRECTION: &str = "ambient.istio.io/redirection";

/// Adds each key that a pod template has neither as a label nor as an annotation.
pub(super) fn opt_out(template: &mut Value) {
    let metadata = &mut template["metadata"];
    for (section, key, value) in OPT_OUTS {
        if metadata["labels"][key].is_null() && metadata["annotations"][key].is_null() {
            metadata[section][key] = json!(value);
        }
    }
}

/// The name of the mesh's proxy that receives a pod's traffic.
pub(super) fn proxy_of(pod: &Value) -> Option<&str> {
    if pod["metadata"]["annotations"][AMBIENT_REDIRECTION] == "enabled" {
        return Some("ztunnel");
    }

    // Native sidecars are among the init containers.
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

        let labels =
            json!({ "istio.io/dataplane-mode": "none", "kuma.io/sidecar-injection": "disabled" });
        assert_eq!(pod["metadata"]["labels"], labels);
        assert_eq!(pod["metadata"]["annotations"]["linkerd.io/inject"], "disabled");
    }

    #[test]
    fn a_pod_in_ambient_mode_has_a_proxy_without_a_container() {
        let pod = json!({ "metadata": { "annotations": { AMBIENT_REDIRECTION: "enabled" } } });

        assert_eq!(proxy_of(&pod), Some("ztunnel"));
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
