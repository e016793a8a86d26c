//! Builds QuickJS from the sources of `rquickjs-sys`, with the changes in `patches.rs`, and finds
//! the offsets of the private fields that `src/swap.rs` exchanges. See
//! `docs/internals/decisions/0009-quickjs.md`.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "a build script talks to cargo, and stops the build"
)]

mod patches;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// Name of the Rust constant, C structure, field, and expected type.
const FIELDS: &[(&str, &str, &str, &str)] = &[
    ("RT_FRAME", "JSRuntime", "current_stack_frame", "struct JSStackFrame *"),
    ("RT_JOBS", "JSRuntime", "job_list", "struct list_head"),
    ("RT_STACK_LIMIT", "JSRuntime", "stack_limit", "uintptr_t"),
    ("RT_MEMORY", "JSRuntime", "malloc_state.malloc_size", "size_t"),
    ("RT_MEMORY_LIMIT", "JSRuntime", "malloc_state.malloc_limit", "size_t"),
    ("CTX_GLOBAL", "JSContext", "global_obj", "JSValue"),
    ("CTX_GLOBAL_VARS", "JSContext", "global_var_obj", "JSValue"),
    ("CTX_RANDOM", "JSContext", "random_state", "uint64_t"),
    ("JOB_LINK", "JSJobEntry", "link", "struct list_head"),
    ("JOB_ARGC", "JSJobEntry", "argc", "int"),
    ("JOB_ARGV", "JSJobEntry", "argv[0]", "JSValue"),
];
const MARK: &[u8] = b"<quickjs layout>";

fn main() {
    println!("cargo:rerun-if-changed=build");
    println!("cargo:rerun-if-changed=Cargo.toml");
    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap());
    let source = quickjs();
    println!("cargo:rerun-if-changed={}", source.join("quickjs.c").display());

    let mut cc = cc::Build::new();
    for (name, patches) in patches::FILES {
        let mut code = patches::apply(fs::read_to_string(source.join(name)).unwrap(), patches);
        if name == "quickjs.c" {
            code += concat!(include_str!("json.c"), include_str!("model.c"));
            code += concat!(include_str!("stringify.c"), include_str!("literals.c"));
            code += concat!(include_str!("sharing.c"), include_str!("members.c"));
            code += &layout_probe();
        }
        fs::write(out.join(name), code).unwrap();
        cc.file(out.join(name));
    }
    cc.include(&source)
        .define("_GNU_SOURCE", None)
        .define("NDEBUG", None)
        .debug(false)
        .flag("-w")
        // Without it, GCC cannot inline the small public functions that QuickJS calls all the time.
        .flag_if_supported("-fno-semantic-interposition")
        // The layout is read from machine code.
        .flag_if_supported("-fno-lto")
        // This defines every symbol before the linker reaches the unchanged copy in rquickjs-sys.
        .link_lib_modifier("+whole-archive");
    if env::var("OPT_LEVEL").unwrap() == "0" {
        cc.opt_level(1); // Tests wait for it.
    }
    cc.compile("hyperscale_quickjs");

    let library = fs::read(out.join("libhyperscale_quickjs.a")).unwrap();
    fs::write(out.join("layout.rs"), layout(&library)).unwrap();
}

/// C code that checks the types of [`FIELDS`], and stores their offsets after [`MARK`].
fn layout_probe() -> String {
    let mut probe = String::new();
    let mut bytes: String = MARK.iter().map(|b| format!("{b},")).collect();
    for (_, of, field, kind) in FIELDS {
        probe += &format!(
            "_Static_assert(_Generic(&(({of} *)0)->{field}, {kind} *: 1, default: 0), \"{of}.{field} is no longer {kind}\");\n"
        );
        probe += &format!(
            "_Static_assert(offsetof({of}, {field}) < 65536, \"{of}.{field} is too far\");\n"
        );
        bytes += &format!("offsetof({of}, {field}) & 255, offsetof({of}, {field}) >> 8,");
    }
    probe + &format!("const unsigned char hyperscale_quickjs_layout[] = {{ {bytes} }};\n")
}

/// The offsets in the compiled library, as Rust constants.
fn layout(library: &[u8]) -> String {
    let mark = library.windows(MARK.len()).position(|bytes| bytes == MARK);
    let offsets = &library[mark.expect("the library has no layout in it") + MARK.len()..];
    FIELDS
        .iter()
        .zip(offsets.chunks(2))
        .map(|((name, ..), b)| {
            format!("const {name}: usize = {};\n", u16::from_le_bytes([b[0], b[1]]))
        })
        .collect()
}

/// The folder with quickjs.c in the source of rquickjs-sys. Runs `cargo metadata` on a stub package
/// in OUT_DIR: for this package, cargo would need every dependency of the workspace and its tests,
/// even those that are not downloaded.
fn quickjs() -> PathBuf {
    let own = fs::read_to_string("Cargo.toml").unwrap();
    let version = own
        .split("\nrquickjs-sys = ")
        .nth(1)
        .or(own.split("[dependencies.rquickjs-sys]").nth(1))
        .and_then(|rest| rest.split('"').nth(1))
        .filter(|version| version.starts_with('='))
        .expect("Cargo.toml must pin rquickjs-sys: version = \"=…\"");
    let ask = PathBuf::from(env::var_os("OUT_DIR").unwrap()).join("ask");
    fs::create_dir_all(&ask).unwrap();
    fs::write(ask.join("lib.rs"), "").unwrap();
    fs::write(ask.join("Cargo.toml"), format!(
        "[package]\nname = \"ask\"\nedition = \"2021\"\n[lib]\npath = \"lib.rs\"\n[workspace]\n[dependencies]\nrquickjs-sys = {{ version = \"{version}\", default-features = false }}\n"
    )).unwrap();
    let output = Command::new(env::var_os("CARGO").unwrap())
        .args([
            "metadata",
            "--format-version=1",
            "--offline",
            "--filter-platform",
            &env::var("TARGET").unwrap(),
            "--manifest-path",
        ])
        .arg(ask.join("Cargo.toml"))
        .output()
        .expect("cargo metadata");
    let text = String::from_utf8_lossy(&output.stdout);
    // One string does not justify a JSON parser.
    text.split("\"manifest_path\":\"")
        .skip(1)
        .filter_map(|rest| rest.split('"').next())
        .map(|path| Path::new(&path.replace("\\\\", "\\")).with_file_name("quickjs"))
        .find(|folder| folder.join("quickjs.c").exists())
        .unwrap_or_else(|| {
            panic!(
                "cargo does not say where the source of rquickjs-sys is:\n{}",
                String::from_utf8_lossy(&output.stderr)
            )
        })
}
