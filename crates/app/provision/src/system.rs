//! The operating system and the architecture of a machine or an executable.

use std::fmt;

use hyperscale_model::{RELEASE, portable_build_command};

/// An operating system and an architecture. Each tool has its own names for them, such as `x86_64`
/// and `amd64`, which compare as equal here.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct System {
    os: String,
    architecture: String,
}

impl System {
    /// The number of bytes that [`Self::of_executable`] needs.
    pub(crate) const HEADER_BYTES: u64 = 20;

    /// Accepts the names that `uname` prints, and those in the labels of Kubernetes nodes.
    pub fn new(os: &str, architecture: &str) -> Self {
        let architecture = match architecture {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        Self { os: os.to_ascii_lowercase(), architecture: architecture.to_owned() }
    }

    /// Parses the output of `uname -sm`.
    pub fn from_uname(output: &str) -> Option<Self> {
        match output.split_whitespace().collect::<Vec<_>>()[..] {
            [os, architecture] => Some(Self::new(os, architecture)),
            _ => None,
        }
    }

    /// Reads the header of a 64-bit ELF or Mach-O file.
    pub fn of_executable(header: &[u8]) -> Option<Self> {
        match header {
            // The magic number is followed by the class, the byte order, the version, and the ABI,
            // which is System V (0) or GNU (3) on Linux.
            [0x7f, b'E', b'L', b'F', 2, _, _, 0 | 3, ..] => {
                // The field `e_machine` is in the byte order of the architecture.
                let architecture = match header.get(18..20)? {
                    [62, 0] => "amd64",
                    [183, 0] => "arm64",
                    [21, 0] => "ppc64le",
                    [243, 0] => "riscv64",
                    [0, 22] => "s390x",
                    _ => return None,
                };
                Some(Self::new("linux", architecture))
            }
            // The magic number is followed by the CPU type.
            [0xcf, 0xfa, 0xed, 0xfe, 7, 0, 0, 1, ..] => Some(Self::new("darwin", "amd64")),
            [0xcf, 0xfa, 0xed, 0xfe, 12, 0, 0, 1, ..] => Some(Self::new("darwin", "arm64")),
            _ => None,
        }
    }

    /// The operating system as Kubernetes names it, such as `linux`.
    pub fn os(&self) -> &str {
        &self.os
    }

    /// The architecture as Kubernetes names it, such as `amd64`.
    pub fn architecture(&self) -> &str {
        &self.architecture
    }

    /// Says how to build a binary for this system, and how to use it.
    pub(crate) fn build_advice(&self) -> String {
        let source = format!("in a clone of Hyperscale {RELEASE}");
        match (self.os(), self.architecture_in_rust()) {
            ("linux", architecture @ ("x86_64" | "aarch64")) => format!(
                "run `{}` {source}, and pass the path that it prints to --binary",
                portable_build_command(architecture)
            ),
            _ => format!(
                "run `cargo build --release --package hyperscale --features full` {source} on \
                 {self}, and pass target/release/hyperscale to --binary"
            ),
        }
    }

    /// The architecture as Rust and the release archives name it, such as `x86_64`.
    fn architecture_in_rust(&self) -> &str {
        match self.architecture() {
            "amd64" => "x86_64",
            "arm64" => "aarch64",
            other => other,
        }
    }
}

/// Names the architecture as the release archives do, as in `Linux x86_64`.
impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let os = match self.os() {
            "linux" => "Linux",
            "darwin" => "macOS",
            other => other,
        };
        write!(f, "{os} {}", self.architecture_in_rust())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::binary::tests::{LINUX_ARM, LINUX_X86, MACOS_ARM};

    #[test]
    fn headers_uname_and_node_labels_agree() {
        for (header, uname, labels) in [
            (LINUX_X86, "Linux x86_64\n", System::new("linux", "amd64")),
            (LINUX_ARM, "Linux aarch64\r\n", System::new("linux", "arm64")),
            (MACOS_ARM, "Darwin arm64\n", System::new("darwin", "arm64")),
        ] {
            assert_eq!(System::of_executable(header).as_ref(), Some(&labels));
            assert_eq!(System::from_uname(uname), Some(labels));
        }
    }

    #[test]
    fn every_system_gets_a_command_that_builds_all_features() {
        for (uname, command) in [
            ("Linux x86_64", "`packaging/build linux x86_64`"),
            ("Linux aarch64", "`packaging/build linux aarch64`"),
            ("Linux riscv64", "--features full`"),
            ("Darwin arm64", "--features full`"),
        ] {
            let advice = System::from_uname(uname).unwrap().build_advice();

            assert!(advice.contains(command) && advice.contains("--binary"), "{advice}");
        }
    }

    proptest! {
        #[test]
        fn bytes_after_the_header_do_not_matter(kept in 0..=20_usize, rest in any::<[u8; 32]>()) {
            let file = [&LINUX_X86[..kept], &rest[..]].concat();
            let header = &file[..usize::try_from(System::HEADER_BYTES).unwrap()];

            prop_assert_eq!(System::of_executable(&file), System::of_executable(header));
        }
    }

    #[test]
    fn a_truncated_header_has_no_system() {
        for header in [LINUX_X86, MACOS_ARM] {
            for length in 0..header.len() {
                assert_eq!(System::of_executable(&header[..length]), None);
            }
        }
    }
}
