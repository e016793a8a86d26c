use hyperscale_plan::ScrapeKind;

use super::*;

/// The values and problems of scrapes that are two seconds apart.
fn readings(metrics: &[&str], scrapes: &[&str]) -> Vec<String> {
    let metrics = metrics.iter().map(|name| (*name).to_owned()).collect();
    let scrape = Scrape { metrics, ..Scrape::new("URL".to_owned(), ScrapeKind::Exporter) };
    let mut tracker = Tracker::new(&scrape, "app");

    let mut lines = Vec::new();
    for (text, number) in scrapes.iter().zip(0_u64..) {
        let during = [number.saturating_sub(1), number].map(|at| Duration::from_secs(2 * at));
        let readings = tracker.read(during.into(), text);
        let readings = readings.unwrap_or_else(|error| vec![Reading::Problem(error.to_string())]);
        lines.extend(readings.into_iter().filter_map(|reading| match reading {
            Reading::Value { series, during, value, .. } => {
                Some(format!("{series} {during:?} {value}"))
            }
            Reading::Problem(text) => Some(text),
            Reading::Server { .. } | Reading::Pace { .. } | Reading::Statement { .. } => None,
        }));
    }
    lines
}

/// The measures of the last of some scrapes.
fn measures(scrapes: &[&str]) -> Vec<String> {
    let last =
        format!(" ({}s, {}s)", 2 * scrapes.len() - 4, 2 * scrapes.len() - 2).replace("(0s", "(0ns");
    let lines = readings(&[], scrapes).into_iter();
    let of_last = lines.filter(|line| line.starts_with("server_") && line.contains(&last));
    of_last.map(|line| line.replace(&last, "")).collect()
}

#[test]
fn a_series_is_reported_with_its_past_once_it_changes() {
    let scrapes = ["up 1\nqueue 0", "up 1\nqueue 0", "up 1\nqueue 9"];

    assert_eq!(readings(&[], &scrapes), ["queue (0ns, 2s) 0", "queue (2s, 4s) 9"]);
}

#[test]
fn lines_that_are_left_out_are_reported() {
    let long = format!("up 1\nmean NaN\nqueue{{a=\"{}\"}} 1", "x".repeat(SERIES_BYTES_MAX));

    assert_eq!(
        readings(&[], &["up 1\nqueue many"]),
        ["URL has malformed lines, which are left out"]
    );
    assert_eq!(
        readings(&[], &[&long]),
        ["URL has names of more than 400 bytes, which are left out"]
    );
}

#[test]
fn counters_become_rates_and_a_restart_gives_none() {
    let scrapes = ["sent_total 100", "sent_total 110", "sent_total 4", "sent_total 8"];

    let expected = ["rate(sent_total) (0ns, 2s) 5", "rate(sent_total) (4s, 6s) 2"];
    assert_eq!(readings(&["sent*"], &scrapes), expected);
}

#[test]
fn a_histogram_gives_its_mean_and_a_wrong_name_a_problem() {
    let scrape = |sum, count| {
        format!(
            "# TYPE wait histogram\nwait_sum{{a=\"b\"}} {sum}\nwait_count{{a=\"b\"}} {count}\nup 1"
        )
    };

    let read = readings(&["wait", "wiat"], &[&scrape(50, 10), &scrape(51, 14)]);

    let expected = [
        "URL had no metric `wiat` at first",
        "mean(wait{a=\"b\"}) (0ns, 2s) 0.25",
        "rate(wait_count{a=\"b\"}) (0ns, 2s) 2",
    ];
    assert_eq!(read, expected);
}

#[test]
fn the_cpu_of_a_host_survives_any_number_of_other_series() {
    let scrape = |at: u32| {
        let noise: String =
            (0..500).map(|number| format!("node_noise{{n=\"{number}\"}} {at}\n")).collect();
        format!(
            "{noise}node_scrape_collector_duration_seconds {at}\nprocess_resident_memory_bytes {at}\n\
             node_cpu_seconds_total{{cpu=\"0\",mode=\"user\"}} {}\n\
             node_cpu_seconds_total{{cpu=\"0\",mode=\"idle\"}} {at}\n",
            3 * at
        )
    };

    let read = readings(&[], &[&scrape(1), &scrape(2)]);

    assert_eq!(read[..2], ["server_cpu (0ns, 2s) 0.75", "server_cpu_cores (0ns, 2s) 1.5"]);
    assert!(read[2..].iter().all(|line| line.starts_with("node_noise")), "{read:?}");
}

#[test]
fn each_container_has_its_own_cpu_at_the_pace_of_its_timestamps() {
    let scrape = |seconds: u64| {
        let series = |labels: &str, used: u64| {
            format!(
                "container_cpu_usage_seconds_total{{{labels}}} {used} {}\n\
                 container_spec_cpu_quota{{{labels}}} 200000\n\
                 container_spec_cpu_period{{{labels}}} 100000\n",
                1_700_000_000_000 + seconds * 1_000
            )
        };
        series(r#"container="app",pod="a""#, seconds)
            + &series(r#"container="app",pod="b""#, 0)
            + &series(r#"container="",pod="a""#, seconds)
    };

    let read = measures(&[&scrape(0), &scrape(10), &scrape(10)]);

    assert_eq!(read[..2], [r#"server_cpu{name="a/app"} 0.5"#, r#"server_cpu{name="b/app"} 0"#]);
    assert_eq!(read.len(), 4, "{read:?}");
}

#[test]
fn a_jvm_has_its_pool_and_its_pauses_under_the_names_of_either_library() {
    let micrometer = |pauses| {
        format!(
            "jvm_memory_used_bytes{{area=\"heap\",id=\"G1 Old Gen\"}} 30\n\
             jvm_memory_used_bytes{{area=\"heap\",id=\"G1 Eden Space\"}} 70\n\
             jvm_gc_pause_seconds_sum{{action=\"end of minor GC\"}} {pauses}\n\
             hikaricp_connections_active{{pool=\"main\"}} 5\nhikaricp_connections_max{{pool=\"main\"}} 10"
        )
    };
    let client = |pauses| {
        format!(
            "jvm_memory_bytes_used{{area=\"heap\"}} 100\njvm_memory_pool_bytes_used{{pool=\"G1 Old Gen\"}} 30\n\
             jvm_gc_collection_seconds_sum{{gc=\"G1 Young Generation\"}} {pauses}\n\
             jvm_gc_collection_seconds_sum{{gc=\"G1 Concurrent GC\"}} {pauses}\n\
             hikaricp_active_connections{{pool=\"main\"}} 5\nhikaricp_max_connections{{pool=\"main\"}} 10"
        )
    };

    let expected = [
        "server_heap 100",
        "server_old_heap 30",
        "server_gc 0.5",
        r#"server_pool{name="main"} 0.5"#,
    ];
    assert_eq!(measures(&[&micrometer(1), &micrometer(2)]), expected);
    assert_eq!(measures(&[&client(1), &client(2)]), expected);
}

#[test]
fn the_counters_of_two_processes_behind_one_address_are_not_mixed() {
    let scrape = |start, cpu| format!("{START_TIME} {start}\nprocess_cpu_seconds_total {cpu}");

    let read = readings(&[], &[&scrape(10, 1), &scrape(11, 50), &scrape(10, 2)]);

    // The second scrape looks like a restart, which changes the start time and yields no rate.
    assert_eq!(read.len(), 2, "{read:?}");
    assert_eq!(read[0], "process_start_time_seconds (0ns, 2s) 11");
    assert!(read[1].starts_with("several processes respond"), "{read:?}");
}

#[test]
fn an_exporter_that_has_lost_its_server_gives_no_values() {
    for gauge in ["mysql_up", "pg_up", "redis_up", "nginx_up", "pgbouncer_up", "phpfpm_up"] {
        let scrapes = [1, 0].map(|is_up| format!("{gauge} {is_up}\nqueue 0\ncache_up 0"));

        let read = readings(&["queue"], &[&scrapes[0], &scrapes[1]]);

        assert_eq!(read, [format!("the exporter cannot reach its server (`{gauge}` is 0)")]);
    }
}

#[test]
fn node_js_has_its_longest_lag_and_a_cluster_is_not_one_core() {
    let scrape = |seconds: u32, start: &str| {
        format!(
            "nodejs_version_info 1\nnodejs_eventloop_lag_seconds 0.001\nnodejs_eventloop_lag_max_seconds 0.4\n\
             process_cpu_seconds_total {seconds}\n{start}"
        )
    };
    let start = format!("{START_TIME} 5");

    let process = measures(&[&scrape(0, &start), &scrape(1, &start)]);
    let cluster = measures(&[&scrape(0, ""), &scrape(3, "")]);

    assert_eq!(process, ["server_cpu 0.5", "server_event_loop_lag 0.4", "server_cpu_cores 0.5"]);
    assert_eq!(cluster, ["server_event_loop_lag 0.4", "server_cpu_cores 1.5"]);
}

#[test]
fn the_names_of_opentelemetry_give_the_same_measures() {
    let scrape = |at: u32| {
        format!(
            "jvm_memory_used_bytes{{jvm_memory_pool_name=\"G1 Old Gen\",jvm_memory_type=\"heap\"}} 30\n\
             jvm_memory_used_bytes{{jvm_memory_pool_name=\"Metaspace\",jvm_memory_type=\"non_heap\"}} 9\n\
             jvm_cpu_recent_utilization_ratio 0.25\n\
             jvm_gc_duration_seconds_sum{{jvm_gc_name=\"G1 Young Generation\"}} {at}\n\
             http_server_request_duration_sum {at}\nhttp_server_request_duration_count {}",
            10 * at
        )
    };

    let expected = [
        "server_cpu 0.25",
        "server_heap 30",
        "server_old_heap 30",
        "server_gc 0.5",
        "server_request_time 0.1",
        "server_requests_active 0.5",
    ];
    assert_eq!(measures(&[&scrape(1), &scrape(2)]), expected);
}

#[test]
fn the_servers_of_small_stacks_show_their_limits() {
    for (scrape, expected) in [
        (
            "puma_max_threads{index=\"0\"} 5\npuma_max_threads{index=\"1\"} 5\npuma_pool_capacity{index=\"0\"} 0\npuma_pool_capacity{index=\"1\"} 2",
            "server_workers 0.8",
        ),
        ("phpfpm_up 1\nphpfpm_active_processes 3\nphpfpm_total_processes 4", "server_workers 0.75"),
        (
            "pgbouncer_up 1\npgbouncer_databases_pool_size{database=\"real\",name=\"shop\"} 4\n\
             pgbouncer_pools_server_active_connections{database=\"shop\",user=\"app\"} 1",
            r#"server_pool{name="shop"} 0.25"#,
        ),
    ] {
        assert_eq!(measures(&[scrape, scrape]), [expected]);
    }
}
