//! Records of WordPress and Wagtail with one planted bottleneck each. A second database on the same
//! server has its own lock waits throughout.

use std::path::Path;

use hyperscale_analysis::judge;
use hyperscale_record::RunRecord;
use hyperscale_results::CauseKind;

/// The only cause that a record must give: its kind, its server, and a part of its subject.
type Expected = Option<(CauseKind, &'static str, &'static str)>;

const RECORDS: [(&str, Expected); 21] = [
    ("wordpress-workers", Some((CauseKind::Resource, "php", "server_workers"))),
    ("wordpress-maxconn", Some((CauseKind::Resource, "mysqld", "server_connections_usage"))),
    ("wordpress-hotrow", Some((CauseKind::Lock, "db", "UPDATE wp_views"))),
    // This MariaDB did not say who holds its table locks.
    ("wordpress-lockjob", Some((CauseKind::Lock, "db", "wp_posts"))),
    ("wordpress-index", Some((CauseKind::Scan, "db", "wp_redirects"))),
    ("wordpress-nplus1", Some((CauseKind::RepeatedStatement, "db", "wp_postmeta"))),
    ("wagtail-threads", Some((CauseKind::Queue, "app", "server_request_time"))),
    ("wagtail-bouncer", Some((CauseKind::Resource, "pgbouncer", "server_pool"))),
    ("wagtail-lockjob", Some((CauseKind::Lock, "db", "update wagtailcore_page"))),
    ("wagtail-advisory", Some((CauseKind::Lock, "db", "pg_advisory_lock"))),
    ("wagtail-dep", Some((CauseKind::Dependency, "app", "rates"))),
    ("wagtail-index", Some((CauseKind::Scan, "db", "geo"))),
    ("wagtail-leak", Some((CauseKind::Leak, "app", "server_memory"))),
    ("wordpress-healthy", None),
    ("wagtail-healthy", None),
    // The measures do not show these bottlenecks, so any cause would blame something innocent.
    ("wordpress-connlimit", None),
    ("wordpress-nginx", None),
    ("wordpress-dep", None),
    ("wordpress-flock", None),
    ("wagtail-pool", None),
    // Its loop of 30 queries costs time in a starved application, and hardly any in the database.
    ("wagtail-nplus1", None),
];

#[test]
fn real_applications_get_their_planted_cause_and_no_other() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("bottlenecks");
    assert_eq!(folder.read_dir().unwrap().count(), RECORDS.len());

    for (name, expected) in RECORDS {
        let file = std::fs::read(folder.join(name).with_extension("record")).unwrap();

        let causes = judge(&RunRecord::from_file(&file).unwrap()).summary.causes;

        assert_eq!(causes.len(), usize::from(expected.is_some()), "{name}: {causes:?}");
        for (cause, (kind, server, subject)) in causes.iter().zip(expected) {
            assert_eq!((cause.kind, &*cause.server), (kind, server), "{name}");
            assert!(cause.subject.contains(subject), "{name}: {cause:?}");
        }
    }
}
