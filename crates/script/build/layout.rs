//! Finds the offsets of the private fields of QuickJS that `src/swap.rs` exchanges.
//!
//! The C compiler writes the offsets into the library, and we read them from the file. No compiled
//! code has to run, so this also works when cross-compiling.

struct Field {
    /// The name of the Rust constant that gets the offset.
    constant: &'static str,
    structure: &'static str,
    name: &'static str,
    /// The type that `src/swap.rs` assumes.
    c_type: &'static str,
}

const FIELDS: &[Field] = &[
    Field {
        constant: "RT_FRAME",
        structure: "JSRuntime",
        name: "current_stack_frame",
        c_type: "struct JSStackFrame *",
    },
    Field {
        constant: "RT_JOBS",
        structure: "JSRuntime",
        name: "job_list",
        c_type: "struct list_head",
    },
    Field {
        constant: "RT_STACK_LIMIT",
        structure: "JSRuntime",
        name: "stack_limit",
        c_type: "uintptr_t",
    },
    Field {
        constant: "RT_MEMORY",
        structure: "JSRuntime",
        name: "malloc_state.malloc_size",
        c_type: "size_t",
    },
    Field {
        constant: "RT_MEMORY_LIMIT",
        structure: "JSRuntime",
        name: "malloc_state.malloc_limit",
        c_type: "size_t",
    },
    Field { constant: "CTX_GLOBAL", structure: "JSContext", name: "global_obj", c_type: "JSValue" },
    Field {
        constant: "CTX_GLOBAL_VARS",
        structure: "JSContext",
        name: "global_var_obj",
        c_type: "JSValue",
    },
    Field {
        constant: "CTX_RANDOM",
        structure: "JSContext",
        name: "random_state",
        c_type: "uint64_t",
    },
    Field {
        constant: "JOB_LINK",
        structure: "JSJobEntry",
        name: "link",
        c_type: "struct list_head",
    },
    Field { constant: "JOB_ARGC", structure: "JSJobEntry", name: "argc", c_type: "int" },
    Field { constant: "JOB_ARGV", structure: "JSJobEntry", name: "argv[0]", c_type: "JSValue" },
];

/// In the library, this is followed by two bytes for each offset, the low one first.
const MARKER: &[u8] = b"<quickjs layout>";

/// Returns C code that checks the types of the fields, and stores their offsets.
pub(crate) fn probe() -> String {
    let mut assertions = String::new();
    let mut bytes: String = MARKER.iter().map(|byte| format!("{byte},")).collect();

    for Field { structure, name, c_type, .. } in FIELDS {
        let has_type = format!("_Generic(&(({structure} *)0)->{name}, {c_type} *: 1, default: 0)");
        let offset = format!("offsetof({structure}, {name})");

        assertions += &format!(
            "_Static_assert({has_type}, \"{structure}.{name} must have the type {c_type}\");\n\
             _Static_assert({offset} < 65536, \"the offset of {structure}.{name} is too large\");\n"
        );
        bytes += &format!("{offset} & 255, {offset} >> 8,");
    }

    format!("{assertions}const unsigned char hyperscale_quickjs_layout[] = {{ {bytes} }};\n")
}

/// Returns the offsets that the probe stored in the compiled library, as Rust constants.
pub(crate) fn rust_constants(library: &[u8]) -> String {
    let marker = library.windows(MARKER.len()).position(|bytes| bytes == MARKER);
    let offsets = &library[marker.expect("the library has no layout in it") + MARKER.len()..];

    let mut constants = String::new();
    for (field, bytes) in FIELDS.iter().zip(offsets.chunks(2)) {
        let offset = u16::from_le_bytes([bytes[0], bytes[1]]);
        constants += &format!("const {}: usize = {offset};\n", field.constant);
    }
    constants
}
