//! Resource usage of this process, with the metric names of the official Prometheus clients.

use hyperscale_system::limits::descriptor_limit;
use hyperscale_system::usage::ProcessUsage;

use crate::telemetry::exposition::{write_family_header, write_sample};

/// Appends the metrics of this process, except those that the system does not provide.
pub(crate) fn write(text: &mut String) {
    let ProcessUsage { cpu, resident, threads, descriptors } = ProcessUsage::read();
    if let Some(cpu) = cpu {
        let name = "process_cpu_seconds_total";
        write_family_header(text, name, "User and system CPU time, in seconds.", false);
        text.push_str(&format!("{name} {:.2}\n", cpu.as_secs_f64()));
    }

    let gauges = [
        ("process_resident_memory_bytes", "Resident memory, in bytes.", resident),
        ("process_threads", "Threads.", threads),
        ("process_open_fds", "Open file descriptors.", descriptors),
        ("process_max_fds", "Maximum number of open file descriptors.", descriptor_limit()),
    ];
    for (name, help, value) in gauges {
        if let Some(value) = value {
            write_family_header(text, name, help, true);
            write_sample(text, name, &[], value);
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn wrk_06_operators_see_what_the_process_uses() {
        let mut text = String::new();
        write(&mut text);

        let value = |name: &str| -> f64 {
            let line = text.lines().find_map(|line| line.strip_prefix(&format!("{name} ")));
            line.unwrap_or_else(|| panic!("no {name}: {text}")).parse().unwrap()
        };
        assert!(value("process_resident_memory_bytes") > 1e6);
        assert!(value("process_open_fds") >= 3.0);
        assert!(value("process_open_fds") < value("process_max_fds"));
        assert!(value("process_threads") >= 1.0);
        assert!(value("process_cpu_seconds_total") >= 0.0);
    }
}
