//! Patches for behavior that k6 scripts expect, and for the systems on which they run.

use crate::patch::{Group, in_file, in_function};

/// The error for a missing method names the method.
///
/// Test: "missing method" in `crates/cli/tests/scripts/newer.js`.
pub(super) const METHOD_NAMES: Group = Group {
    name: "method-names",
    runtime_fields: "JSValue *missing_at; JSAtom missing;",
    declarations: "
        static void hyperscale_note_missing(JSContext *, void *, JSAtom);
        static void hyperscale_name_missing(JSContext *, void *);",
    definitions: include_str!("../members.c"),
    patches: &[
        in_function("JS_CallInternal").insert_before("*sp++ = val;\n            }\n            BREAK;\n\n        CASE(OP_put_field):", "if (unlikely(JS_IsUndefined(val))) hyperscale_note_missing(ctx, sp, atom);"),
        in_function("JS_CallInternal").replace("goto exception;\n                if (opcode == OP_tail_call_method)", "{ hyperscale_name_missing(ctx, call_argv - 1); goto exception; } if (opcode == OP_tail_call_method)"),
    ],
    ..Group::EMPTY
};

/// `list.push(...rows)` works with millions of rows. The arguments are on the heap, where the VU's
/// memory limit applies.
///
/// Test: "arguments" in `crates/cli/tests/scripts/newer.js`.
pub(super) const MANY_ARGUMENTS: Group = Group {
    name: "many-arguments",
    macros: "#define ARGUMENTS_MAX (1 << 22)",
    patches: &[
        in_function("build_arg_list").replace("len > JS_MAX_LOCAL_VARS", "len > ARGUMENTS_MAX"),
        in_function("build_arg_list").replace("JS_MAX_LOCAL_VARS);", "ARGUMENTS_MAX);"),
    ],
    ..Group::EMPTY
};

/// On Windows, a `Date` has the offset from UTC that applies at that date, and not today's.
///
/// Test: `testing/platforms/test_dates.py`.
pub(super) const TIME_ZONE: Group = Group {
    name: "time-zone",
    declarations: "\n#ifdef _WIN32\nstatic int hyperscale_zone_offset(int64_t);\n#endif\n",
    definitions: include_str!("../time_zone.c"),
    patches: &[in_function("getTimezoneOffset")
        .insert_after("#if defined(_WIN32)\n", "return hyperscale_zone_offset(time);")],
    ..Group::EMPTY
};

/// A local time is converted to UTC correctly in the hours around a change of the clocks.
///
/// Test: `testing/platforms/test_dates.py`.
pub(super) const LOCAL_TIME: Group = Group {
    name: "local-time",
    declarations: "static int hyperscale_local_offset(int64_t);",
    definitions: include_str!("../local_time.c"),
    patches: &[in_function("set_date_fields")
        .replace("getTimezoneOffset(ti)", "hyperscale_local_offset(ti)")],
    ..Group::EMPTY
};

/// The program starts with an older glibc than that of its build. See `src/math.rs`.
///
/// Test: `the_program_imports_no_needlessly_new_function_of_glibc` in `testing/e2e`.
pub(super) const OLDER_GLIBC: Group = Group {
    name: "older-glibc",
    declarations: "
        double hyperscale_hypot(double, double);
        double hyperscale_sinh(double);
        double hyperscale_cosh(double);",
    patches: &[
        in_function("js_math_hypot").replace("hypot(r, a)", "hyperscale_hypot(r, a)"),
        in_file().replace("return sinh(d);", "return hyperscale_sinh(d);"),
        in_file().replace("return cosh(d);", "return hyperscale_cosh(d);"),
    ],
    ..Group::EMPTY
};
