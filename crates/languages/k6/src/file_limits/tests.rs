//! Scripts that open large files.

use std::fs::File;

use hyperscale_script::Bundle;

use crate::attachments::Attachments;
use crate::inspect::Inspection;
use crate::standalone_http::no_fetch;
use crate::{Loaded, Settings};

#[test]
fn a_large_file_is_refused_by_name_before_it_is_read() {
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("upload.js");

    // The files are sparse, and the second would not fit into memory. Windows would allocate it.
    let mut cases = vec![(200_u64 << 20, "try { open('video.mp4', 'b'); } catch {}")];
    if cfg!(unix) {
        cases.push((1 << 40, "open('video.mp4', 'b');"));
    }

    for (bytes, code) in cases {
        std::fs::write(&script, format!("{code} export default () => {{}}")).unwrap();
        File::create(folder.path().join("video.mp4")).unwrap().set_len(bytes).unwrap();

        let loaded = Loaded::new(&script, None, Settings::default(), &no_fetch);

        let message = loaded.map(drop).unwrap_err().to_string();
        assert!(message.contains(&format!("`video.mp4`: it has {bytes} bytes")), "{message}");
        assert!(message.contains("64 MiB"), "{message}");
    }
}

#[test]
fn a_large_file_stays_on_the_client_if_only_a_shared_array_reads_it() {
    let key = "test.js\nrows.csv";
    let mut inspected = Inspection::default();
    inspected.files.insert(key.to_owned(), vec![0; 65 << 20]);
    let attachments = Attachments::for_this_machine(&inspected);

    assert!(attachments.pack(&mut Bundle::default(), &inspected, None).unwrap().is_empty());

    inspected.opened_by_vus.insert(key.to_owned());
    let message = Attachments::for_gate(&inspected)
        .pack(&mut Bundle::default(), &inspected, None)
        .map(drop)
        .unwrap_err()
        .to_string();
    assert!(message.contains("`rows.csv`: it has 68157440 bytes"), "{message}");
}

#[test]
fn a_local_run_gets_a_large_file_in_chunks() {
    let key = "test.js\nvideo.mp4";
    let mut inspected = Inspection::default();
    inspected.files.insert(key.to_owned(), vec![0; 65 << 20]);
    inspected.opened_by_vus.insert(key.to_owned());

    let attachments = Attachments::for_this_machine(&inspected);
    let blobs = attachments.pack(&mut Bundle::default(), &inspected, None).unwrap();

    let mut sizes: Vec<usize> = blobs.values().map(Vec::len).collect();
    sizes.sort_unstable();
    assert_eq!(sizes, [1 << 20, 64 << 20]);
}
