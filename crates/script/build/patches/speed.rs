//! Patches that only save time. Scripts behave the same without them, and `bench/quickjs/run`
//! measures what each group gains.

use crate::patch::{Group, in_file, in_function};

/// A fast path returns `JS_UNINITIALIZED` for whatever it leaves to the general code of QuickJS.
/// `TRY` returns any other result.
const TRY_FAST_PATH: &str = "
#define TRY(call) do { JSValue result = call; if (!JS_IsUninitialized(result)) return result; } while (0)
";

/// `JSON.parse` tries our parser first.
///
/// Test: `the_fast_json_parser_agrees_with_that_of_quickjs`.
pub(super) const JSON_PARSE: Group = Group {
    name: "json-parse",
    macros: TRY_FAST_PATH,
    declarations: "JSValue hyperscale_parse_json(JSContext *, const char *, size_t);",
    definitions: include_str!("../json.c"),
    patches: &[
        // `pr` records the source text for a reviver, which our parser cannot do.
        in_function("JS_ParseJSON_internal").insert_before(
            "js_parse_init(",
            "if (!pr) TRY(hyperscale_parse_json(ctx, buf, buf_len));",
        ),
    ],
    ..Group::EMPTY
};

/// `JSON.stringify` and `Object.keys` read plain objects straight from their shapes.
///
/// Test: `short_cuts_for_plain_data_agree_with_quickjs`.
pub(super) const PLAIN_DATA: Group = Group {
    name: "plain-data",
    macros: TRY_FAST_PATH,
    declarations: "
        static JSValue hyperscale_stringify(JSContext *, JSValueConst);
        static JSValue hyperscale_keys(JSContext *, JSValueConst);",
    definitions: include_str!("../stringify.c"),
    patches: &[
        // The two arguments are the replacer and the indentation.
        in_function("js_json_stringify").insert_before("return JS_JSONStringify(", "if (JS_IsUndefined(argv[1]) && JS_IsUndefined(argv[2])) TRY(hyperscale_stringify(ctx, argv[0]));"),
        in_function("js_object_keys").insert_before("return ", "if (kind == JS_ITERATOR_KIND_KEY) TRY(hyperscale_keys(ctx, argv[0]));"),
    ],
    ..Group::EMPTY
};

/// Object literals and closures reuse the shapes of earlier iterations.
///
/// Test: `short_cuts_for_plain_data_agree_with_quickjs`.
pub(super) const SHAPE_CACHE: Group = Group {
    name: "shape-cache",
    runtime_fields: "bool had_vu; struct HyperscaleStep *steps;",
    declarations: "
        static int hyperscale_add_member(JSContext *, JSValueConst, JSAtom, JSValue, int);
        static bool hyperscale_name_function(JSContext *, JSValueConst, JSAtom, int);
        static void hyperscale_forget_steps(JSRuntime *);",
    definitions: include_str!("../literals.c"),
    patches: &[
        in_function("JS_FreeRuntime")
            .insert_after("rt->in_free = true;", "hyperscale_forget_steps(rt);"),
        in_function("JS_CallInternal").replace(
            "JS_DefinePropertyValue(ctx, sp[-2], atom, sp[-1],",
            "hyperscale_add_member(ctx, sp[-2], atom, sp[-1],",
        ),
        in_function("JS_DefineObjectName").insert_before(
            "if (name != JS_ATOM_NULL",
            "if (hyperscale_name_function(ctx, obj, name, flags)) return 0;",
        ),
        // A new function gets two members, `length` and `name`, with one call each.
        in_function("js_function_set_properties")
            .replace("JS_DefinePropertyValue(", "hyperscale_add_member("),
        in_function("js_function_set_properties")
            .replace("JS_DefinePropertyValue(", "hyperscale_add_member("),
    ],
    ..Group::EMPTY
};

/// The allocator keeps the last free arena of each block size, which each iteration would otherwise
/// allocate and format again. That costs memory, so it applies only to realms with several VUs,
/// which are those with a shape cache (`rt->steps`).
///
/// Test: every test with several VUs in a realm.
pub(super) const SPARE_ARENAS: Group = Group {
    name: "spare-arenas",
    patches: &[in_function("js_arena_free").insert_after(
        "ar->n_used_blocks == 0",
        "&& !(rt->steps && ar->free_link.next == ar->free_link.prev)",
    )],
    ..Group::EMPTY
};

/// The interpreter inlines its most frequent calls, which GCC declines in so large a function.
///
/// Test: the stage `release-tests`, which runs all tests of this crate with optimization.
pub(super) const INLINING: Group = Group {
    name: "inlining",
    macros: "
#ifdef __OPTIMIZE__
#define INLINED __attribute__((always_inline))
#else
#define INLINED
#endif
",
    patches: &[
        in_function("JS_CallInternal")
            .insert_after("JSRuntime *rt = caller_ctx->rt;", include_str!("../inlined.c")),
        in_function("JS_CallInternal")
            .insert_after("\n}", "\n#undef JS_FreeValue\n#undef set_value"),
        in_file().insert_before("static inline JSShapeProperty *find_own_property(", "INLINED"),
        in_file().insert_before("static inline __exception int js_poll_interrupts(", "INLINED"),
    ],
    ..Group::EMPTY
};

/// Each script value in Rust holds a reference to its context. Dropping one that is not the last
/// only decrements a counter, without setting up the large stack frame of the full cleanup.
///
/// Test: the stage `sanitizer`, which reports a context that leaks or is freed early.
pub(super) const CONTEXT_RELEASE: Group = Group {
    name: "context-release",
    patches: &[in_file().surround(
        "void JS_FreeContext(JSContext *ctx)\n{",
        "static no_inline void free_context(JSContext *);",
        "if (JS_REF_COUNT(ctx) > 1) JS_REF_COUNT(ctx)--; else free_context(ctx); } \
         static void free_context(JSContext *ctx) {",
    )],
    ..Group::EMPTY
};

/// A regular expression skips ahead to the literal text that it starts with.
///
/// Test: `regular_expressions_find_the_same_when_they_skip_ahead`.
pub(super) const REGEX_PREFIX: Group = Group {
    name: "regex-prefix",
    patches: &[
        in_function("lre_exec").of("libregexp.c").insert_before("ret = lre_exec_backtrack(", "if (!(re_flags & LRE_FLAG_STICKY) && !(cptr = first_start(s, bc_buf + RE_HEADER_LEN, cptr))) return 0;"),
        in_function("lre_poll_timeout").of("libregexp.c").insert_after("\n}", include_str!("../regexp_start.c")),
    ],
    ..Group::EMPTY
};

/// A new response takes over the references to the accessors of one that was freed.
///
/// Test: `a_response_is_unaffected_by_changes_to_earlier_ones`.
pub(super) const SPARE_ACCESSORS: Group = Group {
    name: "spare-accessors",
    runtime_fields: "JSShape *model_shape; struct HyperscaleModel *model;",
    declarations: "
        static bool hyperscale_leave_accessors(JSRuntime *, JSObject *);
        static void hyperscale_forget_model(JSRuntime *);",
    definitions: include_str!("../accessors.c"),
    patches: &[
        // The macro lets `model.c` take the snapshot that this call frees.
        in_function("JS_FreeRuntime").insert_after(
            "rt->in_free = true;",
            "hyperscale_forget_model(rt);\n#define HAS_SPARE_ACCESSORS\n",
        ),
        in_function("free_object").insert_before(
            "for(i = 0; i < sh->prop_count; i++)",
            "if (sh != rt->model_shape || !hyperscale_leave_accessors(rt, p))",
        ),
    ],
    ..Group::EMPTY
};
