//! The outputs of k6, by the names that they have in `hyperscale run`.

use hyperscale_k6::Settings;

const DASHBOARD: &str = "k6-web-dashboard";

/// Each output's name in `hyperscale k6 run`, and its name in `hyperscale run`.
const KINDS: &[(&str, &str)] = &[
    ("json", "k6-json"),
    ("csv", "k6-csv"),
    ("influxdb", "k6-influxdb"),
    ("experimental-prometheus-rw", "k6-prometheus"),
    ("opentelemetry", "k6-opentelemetry"),
    ("experimental-opentelemetry", "k6-opentelemetry"),
    ("web-dashboard", DASHBOARD),
    // These are the outputs of xk6-dashboard and xk6-output-statsd, and that of k6 before 0.55.
    ("dashboard", DASHBOARD),
    ("output-statsd", "k6-statsd"),
    ("statsd", "k6-statsd"),
    // k6 itself has no such outputs.
    ("failures", "failures"),
    ("requests", "requests"),
];

#[derive(Debug, thiserror::Error)]
#[error("unknown output `{kind}`; expected one of: {}", known_kinds())]
pub(crate) struct UnknownOutput {
    kind: String,
}

fn known_kinds() -> String {
    let kinds: Vec<&str> = KINDS.iter().map(|(k6_kind, _)| *k6_kind).collect();
    kinds.join(", ")
}

/// Returns the outputs that k6's settings ask for, as values of `hyperscale run --out`.
pub(crate) fn translate(settings: &Settings) -> Result<Vec<String>, UnknownOutput> {
    let mut translated = Vec::new();
    for out in settings.list("out") {
        let (kind, argument) = out.split_once('=').unwrap_or((out, ""));
        let Some((_, own_kind)) = KINDS.iter().find(|(k6_kind, _)| *k6_kind == kind) else {
            return Err(UnknownOutput { kind: kind.to_owned() });
        };
        translated.push(format!("{own_kind}={argument}"));
    }

    if settings.is_on("webDashboard") && !translated.iter().any(|out| out.starts_with(DASHBOARD)) {
        translated.push(format!("{DASHBOARD}="));
    }
    Ok(translated)
}

#[cfg(test)]
mod tests {
    use hyperscale_k6::Dialect;
    use serde_json::json;

    use super::*;

    #[test]
    fn flags_replace_the_outputs_of_the_variable_and_the_dashboard_is_added() {
        let outs = |flags: serde_json::Value| {
            let variables = [("K6_OUT", "csv=a.csv,json"), ("K6_WEB_DASHBOARD", "true")];
            let variables = variables.map(|(name, value)| (name.into(), value.into())).into();
            let flags = flags.as_object().unwrap().clone();
            translate(
                &Settings::new(Dialect::K6, hyperscale_protocols::ALL, flags, variables, true)
                    .unwrap(),
            )
        };

        assert_eq!(outs(json!({})).unwrap(), ["k6-csv=a.csv", "k6-json=", "k6-web-dashboard="]);
        let given = outs(json!({ "out": ["experimental-prometheus-rw", "web-dashboard=a=1,b=2"] }));
        assert_eq!(given.unwrap(), ["k6-prometheus=", "k6-web-dashboard=a=1,b=2"]);
        let of_extensions = outs(json!({ "out": ["dashboard=open", "output-statsd"] }));
        assert_eq!(of_extensions.unwrap(), ["k6-web-dashboard=open", "k6-statsd="]);
        assert!(outs(json!({ "out": ["cloud"] })).unwrap_err().to_string().contains("`cloud`"));
    }

    #[test]
    fn the_outputs_that_a_cluster_advises_are_accepted() {
        let advice = hyperscale_runner::outputs::samples::backend_kinds(Dialect::K6);

        for advised in advice.replace(" or ", " ").split(", ") {
            assert!(KINDS.iter().any(|(kind, _)| *kind == advised), "{advised}");
        }
    }
}
