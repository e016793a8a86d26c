//! Builds QuickJS from the source in `rquickjs-sys`, with our patches, and finds the offsets of the
//! private fields that `src/swap.rs` exchanges. See `docs/internals/quickjs.md`.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "a build script talks to cargo, and stops the build"
)]

mod layout;
mod patch;
mod patches;
mod upstream;

use std::path::{Path, PathBuf};
use std::{env, fs};

use patch::MAIN_FILE;
use patches::GROUPS;

const SOURCE_FILES: [&str; 4] = [MAIN_FILE, "libregexp.c", "libunicode.c", "dtoa.c"];

/// This variable names a group of patches to leave out, to measure it or to see its test fail.
const SKIPPED_GROUP_VARIABLE: &str = "QUICKJS_WITHOUT";

fn main() {
    let out_dir = PathBuf::from(env::var_os("OUT_DIR").unwrap());
    let upstream = upstream::source_folder(&out_dir);
    println!("cargo:rerun-if-changed=build");
    println!("cargo:rerun-if-changed=Cargo.toml");
    println!("cargo:rerun-if-changed={}", upstream.join(MAIN_FILE).display());
    println!("cargo:rerun-if-env-changed={SKIPPED_GROUP_VARIABLE}");

    let mut compiler = c_compiler(&upstream);
    for file in SOURCE_FILES {
        fs::write(out_dir.join(file), patched_source(&upstream, file)).unwrap();
        compiler.file(out_dir.join(file));
    }
    compiler.compile("hyperscale_quickjs");

    // `cc` writes a file of this name for MSVC too.
    let library = fs::read(out_dir.join("libhyperscale_quickjs.a")).unwrap();
    fs::write(out_dir.join("layout.rs"), layout::rust_constants(&library)).unwrap();
}

fn patched_source(upstream: &Path, file: &str) -> String {
    let mut source = fs::read_to_string(upstream.join(file)).unwrap();

    let skipped = skipped_group();
    for group in GROUPS.iter().filter(|group| Some(group.name) != skipped.as_deref()) {
        group.apply_patches(file, &mut source);
    }

    // A skipped group keeps its supporting code, which other groups or Rust may use.
    if file == MAIN_FILE {
        for group in GROUPS {
            group.add_supporting_code(&mut source);
        }
        source += include_str!("model.c");
        source += include_str!("check.c");
        source += include_str!("strings.c");
        source += &layout::probe();
    }

    let macros: Vec<_> = GROUPS.iter().map(|group| group.macros).collect();
    format!("{}\n{source}", macros.join("\n"))
}

fn skipped_group() -> Option<String> {
    let name = env::var(SKIPPED_GROUP_VARIABLE).ok().filter(|name| !name.is_empty())?;
    assert!(GROUPS.iter().any(|group| group.name == name), "no group of patches is named `{name}`");
    Some(name)
}

fn c_compiler(upstream: &Path) -> cc::Build {
    let mut compiler = cc::Build::new();
    compiler
        .include(upstream)
        .define("_GNU_SOURCE", None)
        .define("NDEBUG", None)
        .debug(false)
        .flag("-w")
        // This defines every symbol before the linker reaches the unchanged copy in rquickjs-sys.
        .link_lib_modifier("+whole-archive");

    // `cfg!` would describe the machine that builds, and not the target.
    if env::var("CARGO_CFG_TARGET_OS").unwrap() == "windows" {
        compiler.define("WIN32_LEAN_AND_MEAN", None);
    }
    if compiler.get_compiler().is_like_msvc() {
        compiler.flag("/std:c11").flag("/experimental:c11atomics");
    } else {
        // Without it, GCC cannot inline the small public functions that QuickJS calls all the time.
        compiler.flag_if_supported("-fno-semantic-interposition");
        // The layout is read from machine code.
        compiler.flag_if_supported("-fno-lto");
    }

    // Tests would wait longer for an unoptimized interpreter than its optimization takes. Clippy
    // runs no script, so it can do without.
    if env::var("OPT_LEVEL").unwrap() == "0" && !cfg!(clippy) {
        compiler.opt_level(1);
    }
    compiler
}
