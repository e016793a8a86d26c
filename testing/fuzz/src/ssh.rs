//! The inputs of `--on ssh`: lists of hosts, and the frames of a tunnel.

use hyperscale_provision::ssh::{FrameHeader, Host, parse_hosts};

use crate::{Target, texts};

pub(crate) const HOSTS: Target = Target {
    name: "ssh-hosts",
    run: |input| {
        let Ok(groups) = parse_hosts(&String::from_utf8_lossy(input), "ssh") else { return false };
        for host in groups.iter().flat_map(|group| &group.hosts) {
            let text = host.to_string();
            assert!(!text.starts_with('-'));
            assert!(text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.+@:[]".contains(c)));
            assert_eq!(&text.parse::<Host>().unwrap(), host);
        }
        true
    },
    seeds: || texts(&["a,ann@b:22", "eu=ssh://ann@[::1]:2222,us=c"]),
};

pub(crate) const TUNNEL: Target = Target {
    name: "ssh-tunnel",
    run: |input| {
        let Some(&bytes) = input.first_chunk::<7>() else { return false };
        let Some(header) = FrameHeader::decode(bytes) else { return false };
        assert_eq!(header.encode(), bytes);
        true
    },
    seeds: || vec![vec![0; 7], vec![1, 0, 0, 0, 2, 1, 0]],
};
