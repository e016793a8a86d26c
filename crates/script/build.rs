//! Learns where QuickJS keeps the private fields that `src/swap.rs` exchanges: a C compiler reads the
//! very `quickjs.c` that the dependency `rquickjs-sys` is built from, and writes the offsets into an
//! object file.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a build script stops the build"
)]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// Name of the constant, structure, field, the type it must have.
const FIELDS: &[(&str, &str, &str, &str)] = &[
    ("RT_FRAME", "JSRuntime", "current_stack_frame", "struct JSStackFrame *"),
    ("RT_JOBS", "JSRuntime", "job_list", "struct list_head"),
    ("RT_STACK_LIMIT", "JSRuntime", "stack_limit", "uintptr_t"),
    ("RT_MEMORY", "JSRuntime", "malloc_state.malloc_size", "size_t"),
    ("RT_MEMORY_LIMIT", "JSRuntime", "malloc_state.malloc_limit", "size_t"),
    ("CTX_GLOBAL", "JSContext", "global_obj", "JSValue"),
    ("CTX_GLOBAL_VARS", "JSContext", "global_var_obj", "JSValue"),
    ("CTX_RANDOM", "JSContext", "random_state", "uint64_t"),
    ("CTX_COUNTDOWN", "JSContext", "interrupt_counter", "int"),
    ("JOB_LINK", "JSJobEntry", "link", "struct list_head"),
    ("JOB_ARGC", "JSJobEntry", "argc", "int"),
    ("JOB_ARGV", "JSJobEntry", "argv[0]", "JSValue"),
];
const MARK: &[u8] = b"<quickjs layout>";

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-changed=Cargo.toml");
    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap());
    let source = quickjs();
    println!("cargo:rerun-if-changed={}", source.join("quickjs.c").display());

    let mut probe = String::from("#include \"quickjs.c\"\n");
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
    probe += &format!("const unsigned char load_quickjs_layout[] = {{ {bytes} }};\n");
    fs::write(out.join("layout.c"), probe).unwrap();

    // The defines are those of rquickjs-sys' build.rs. Its feature `disable-assertions` adds NDEBUG, which moves
    // fields: `Realm::new` checks the result against the running engine.
    let mut cc = cc::Build::new();
    cc.file(out.join("layout.c"))
        .include(&source)
        .define("_GNU_SOURCE", None)
        .define("NDEBUG", None)
        .warnings(false)
        .opt_level(0)
        .debug(false);
    cc.flag_if_supported("-fno-lto").flag_if_supported("-w");
    if env::var("CARGO_CFG_TARGET_OS").unwrap() == "windows" {
        cc.define("WIN32_LEAN_AND_MEAN", None);
        if cc.get_compiler().is_like_msvc() {
            cc.flag("/std:c11").flag("/experimental:c11atomics");
        } else {
            cc.flag("-std=c11");
        }
    }
    let object = cc.try_compile_intermediates().unwrap_or_else(|error| {
        panic!("QuickJS in {} no longer has the private fields that src/swap.rs exchanges (or there is no C compiler).\n{error}", source.display())
    });
    let object = fs::read(&object[0]).unwrap();
    let at = object
        .windows(MARK.len())
        .position(|w| w == MARK)
        .expect("the object file has no layout in it")
        + MARK.len();
    let layout: String = FIELDS
        .iter()
        .zip(object[at..].chunks(2))
        .map(|((name, ..), b)| {
            format!("const {name}: usize = {};\n", u16::from_le_bytes([b[0], b[1]]))
        })
        .collect();
    fs::write(out.join("layout.rs"), layout).unwrap();
}

/// The folder with quickjs.c in the source of the dependency rquickjs-sys, wherever cargo has it.
/// Asked through a package of its own in OUT_DIR: for this one, cargo would want every package that some test or
/// other member of the workspace uses, downloaded or not.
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
    // No JSON parser for one string.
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
