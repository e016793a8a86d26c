//! Finds the parts of a system in which a cause could hide, because the test has no metrics of them.

use hyperscale_metrics::{Measure, ObservedServer, TargetMetrics};
use hyperscale_results::Layer;

pub(crate) fn unobserved_layers(metrics: &TargetMetrics) -> Vec<Layer> {
    let all = [
        Layer::Hosts,
        Layer::Processes,
        Layer::Workers,
        Layer::Pools,
        Layer::Database,
        Layer::Dependencies,
    ];
    all.into_iter()
        .filter(|layer| !metrics.servers.iter().any(|server| shows(server, *layer)))
        .collect()
}

fn shows(server: &ObservedServer, layer: Layer) -> bool {
    let has = |measure| server.measured(measure).next().is_some();
    match layer {
        Layer::Hosts => server.is_host(),
        Layer::Processes => !server.is_host() && has(Measure::Cpu),
        Layer::Workers => has(Measure::Workers) || has(Measure::RequestTime),
        Layer::Pools => has(Measure::Pool),
        Layer::Database => has(Measure::BusySessions),
        Layer::Dependencies => has(Measure::DependencyTime),
    }
}
