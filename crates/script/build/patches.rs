//! Our changes to QuickJS. Most let a VU be interrupted inside built-in functions; the others call
//! the C files of this folder.
//!
//! Other VUs run during `js_poll_interrupts`. Call it only where a getter could run as well, or
//! where the function holds nothing but immutable values: never with a pointer into an array or a
//! buffer.

/// A function name, code whose first occurrence in it is replaced, and the replacement, in which
/// `@` is the original code. Without a name, it is the first occurrence in the file.
type Patch = (&'static str, &'static str, &'static str);

/// The source files of QuickJS.
pub(crate) const FILES: [(&str, &[Patch]); 4] =
    [("quickjs.c", QUICKJS), ("libregexp.c", REGEXP), ("libunicode.c", UNICODE), ("dtoa.c", &[])];

const QUICKJS: &[Patch] = &[
    (
        "JS_ParseJSON_internal",
        "js_parse_init(",
        "JSValue hyperscale_parse_json(JSContext *, const char *, size_t); \
         if (!pr && !JS_IsUninitialized(val = hyperscale_parse_json(ctx, buf, buf_len))) return val; \
         val = JS_UNDEFINED; @",
    ),
    // See stringify.c.
    (
        "js_json_stringify",
        "return JS_JSONStringify(",
        "if (JS_IsUndefined(argv[1]) && JS_IsUndefined(argv[2])) TRY(hyperscale_stringify(ctx, argv[0])); @",
    ),
    (
        "js_object_keys",
        "return ",
        "if (kind == JS_ITERATOR_KIND_KEY) TRY(hyperscale_keys(ctx, argv[0])); @",
    ),
    (
        "",
        "static int init_shape_hash(JSRuntime *rt);",
        "@ static JSValue hyperscale_stringify(JSContext *, JSValueConst); \
         static JSValue hyperscale_keys(JSContext *, JSValueConst); \
         static int hyperscale_add_member(JSContext *, JSValueConst, JSAtom, JSValue, int); \
         static void hyperscale_forget_steps(JSRuntime *);",
    ),
    // See literals.c.
    ("", "    bool in_free;", "@ bool had_vu; struct HyperscaleStep *steps;"),
    ("JS_FreeRuntime", "rt->in_free = true;", "@ hyperscale_forget_steps(rt);"),
    (
        "JS_CallInternal",
        "JS_DefinePropertyValue(ctx, sp[-2], atom, sp[-1],",
        "hyperscale_add_member(ctx, sp[-2], atom, sp[-1],",
    ),
    ("js_function_set_properties", "JS_DefinePropertyValue(", "hyperscale_add_member("),
    ("js_function_set_properties", "JS_DefinePropertyValue(", "hyperscale_add_member("),
    // Such a realm also keeps the last free arena of each size, or each iteration would format it anew.
    (
        "js_arena_free",
        "ar->n_used_blocks == 0",
        "@ && !(rt->steps && ar->free_link.next == ar->free_link.prev)",
    ),
    // See inlined.c.
    ("JS_CallInternal", "JSRuntime *rt = caller_ctx->rt;", concat!("@", include_str!("inlined.c"))),
    ("JS_CallInternal", "\n}", "@\n#undef JS_FreeValue\n#undef set_value"),
    ("", "static inline JSShapeProperty *find_own_property(", "INLINED @"),
    ("", "static inline __exception int js_poll_interrupts(", "INLINED @"),
    // Each value in Rust holds a reference to its context. Dropping it needs no stack frame.
    (
        "",
        "void JS_FreeContext(JSContext *ctx)\n{",
        "static no_inline void free_context(JSContext *); \
         @ if (JS_REF_COUNT(ctx) > 1) JS_REF_COUNT(ctx)--; else free_context(ctx); } \
         static void free_context(JSContext *ctx) {",
    ),
    // Every way to change an object first gives the VU its own copy of a shared one. See sharing.c.
    ("", "    bool in_free;", "@ struct HyperscaleOwn *own;"),
    ("", "uint8_t is_HTMLDDA : 1;", "@ uint8_t is_shared : 1;"),
    ("JS_NewObjectFromShape", "p->is_HTMLDDA = 0;", "@ p->is_shared = !ctx->rt->own;"),
    (
        "JS_AutoInitProperty",
        "val = func(realm, p, prop, pr->u.init.opaque);",
        "void *own = ctx->rt->own; if (p->is_shared) ctx->rt->own = NULL; @ ctx->rt->own = own;",
    ),
    (
        "JS_CallInternal",
        "if (!prs)\n                        goto put_field_slow_path;",
        "if (unlikely(p->is_shared)) goto put_field_slow_path; @",
    ),
    ("JS_SetPropertyInternal2", "p = JS_VALUE_GET_OBJ(this_obj);", "@ OWN(p, goto fail);"),
    ("JS_DefineProperty", "p = JS_VALUE_GET_OBJ(this_obj);", "@ OWN(p, return -1);"),
    ("delete_property", " redo:", "OWN(p, return -1); @"),
    ("JS_SetPrototypeInternal", "sh = p->shape;", "OWN(p, return -1); @"),
    ("JS_PreventExtensions", "p->extensible = false;", "OWN(p, return -1); @"),
    ("JS_DefinePrivateField", "prs = find_own_property(", "OWN(p, goto fail); @"),
    ("JS_SetPrivateField", "prs = find_own_property(", "OWN(p, goto fail); @"),
    (
        "JS_AddBrand",
        "p1 = JS_VALUE_GET_OBJ(obj);",
        "@ OWN(p1, { JS_FreeAtom(ctx, brand_atom); return -1; });",
    ),
    // The error for a method that is missing names it. See members.c.
    ("", "    bool in_free;", "@ JSValue *missing_at; JSAtom missing;"),
    (
        "JS_CallInternal",
        "*sp++ = val;\n            }\n            BREAK;\n\n        CASE(OP_put_field):",
        "if (unlikely(JS_IsUndefined(val))) hyperscale_note_missing(ctx, sp, atom); @",
    ),
    (
        "JS_CallInternal",
        "goto exception;\n                if (opcode == OP_tail_call_method)",
        "{ hyperscale_name_missing(ctx, call_argv - 1); goto exception; } if (opcode == OP_tail_call_method)",
    ),
    // `list.push(...other)`. The arguments are on the heap, where the VU's memory limit applies.
    ("build_arg_list", "len > JS_MAX_LOCAL_VARS", "len > ARGUMENTS_MAX"),
    ("build_arg_list", "JS_MAX_LOCAL_VARS);", "ARGUMENTS_MAX);"),
    ("JS_ThrowOutOfMemory", "if (", "hyperscale_out_of_memory = 1; @"),
    // See garbage.c.
    ("", "    bool in_free;", "@ size_t least_since_collection;"),
    ("", "static void js_trigger_gc(", concat!(include_str!("garbage.c"), "@")),
    ("js_trigger_gc", "if (force_gc", "@ || hyperscale_is_near_limit(rt)"),
    (
        "JS_RunGC",
        "gc_free_cycles(rt);",
        "@ rt->least_since_collection = rt->malloc_state.malloc_size;",
    ),
    // Poll by time, not by the number of calls: a single call can take long. See src/ticker.rs.
    ("js_poll_interrupts", "--ctx->interrupt_counter <= 0", "IS_POLL_DUE"),
    ("__js_poll_interrupts", "JS_INTERRUPT_COUNTER_INIT", "TICK"),
    // Some built-in functions swallow the exception, so the next poll must throw it again.
    ("JS_ThrowInterrupted", "JS_SetUncatchableError(", "ctx->interrupt_counter = ~TICK; @"),
    // All loops over arrays with holes, and over objects with a `length`.
    (
        "JS_TryGetPropertyInt64",
        "prop = JS_NewAtomInt64(",
        "if (js_poll_interrupts(ctx)) { *pval = val; return -1; } @",
    ),
    ("JS_GetPropertyInt64", "prop = JS_NewAtomInt64(", "POLL(return JS_EXCEPTION); @"),
    ("JS_DeletePropertyInt64", "int res;", "@ POLL(return -1);"),
    ("js_array_fill", "while (start < end) {", "@ POLL(goto exception);"),
    ("JS_IteratorNext2", "if (JS_IsObject(method))", "POLL(goto fail); @"),
    // Arrays that contain the same large value many times.
    ("js_array_join", "el = JS_GetPropertyUint32(", "POLL(goto fail); @"),
    ("js_array_cmp_generic", "if (psc->has_method)", "POLL(goto exception); @"),
    ("js_json_to_str", "if (JS_IsObject(val))", "POLL(goto exception); @"),
    ("JS_FlattenIntoArray", "present = JS_TryGet", "POLL(return -1); @"),
    ("js_typed_array_constructor_obj", "val = JS_GetPropertyUint32(", "POLL(goto fail); @"),
    ("js_typed_array_set_internal", "val = JS_GetPropertyUint32(", "POLL(goto fail); @"),
    // These leave their fast loop for the general one, which polls.
    ("js_array_includes", "n < count", "@ && !IS_POLL_DUE"),
    ("js_array_indexOf", "n < count", "@ && !IS_POLL_DUE"),
    ("js_array_lastIndexOf", "n >= 0", "@ && !IS_POLL_DUE"),
    (
        "js_bigint_to_string1",
        "v = js_mp_div1(",
        "POLL({ js_free(ctx, tmp); js_free(ctx, buf); return JS_EXCEPTION; }); @",
    ),
    // Searching a string takes quadratic time at worst. -2 stands for an exception.
    ("string_indexof", "(JSString *p1", "(JSContext *ctx, JSString *p1"),
    ("string_indexof", "j = string_indexof_char(", "POLL(return -2); @"),
    (
        "js_string_indexOf",
        "ret = string_indexof(p, p1, start);",
        "if ((ret = string_indexof(ctx, p, p1, start)) == -2) goto fail;",
    ),
    ("js_string_indexOf", "if (i == stop)", "POLL(goto fail); @"),
    (
        "js_string_includes",
        "ret = string_indexof(p, p1, start) >= 0;",
        "{ if ((ret = string_indexof(ctx, p, p1, start)) == -2) goto fail; ret = ret >= 0; }",
    ),
    (
        "js_string_replace",
        "pos = string_indexof(sp, searchp, endOfLastMatch);",
        "if ((pos = string_indexof(ctx, sp, searchp, endOfLastMatch)) == -2) goto exception;",
    ),
    ("js_string_replace", "for(;;) {", "@ POLL(goto exception);"),
    (
        "js_string_split",
        "e = string_indexof(sp, rp, q);",
        "POLL(goto exception); if ((e = string_indexof(ctx, sp, rp, q)) == -2) goto exception;",
    ),
];

const REGEXP: &[Patch] = &[
    (
        "lre_exec",
        "ret = lre_exec_backtrack(",
        "if (!(re_flags & LRE_FLAG_STICKY) && !(cptr = first_start(s, bc_buf + RE_HEADER_LEN, cptr))) return 0; @",
    ),
    ("lre_poll_timeout", "\n}", concat!("@\n", include_str!("regexp_start.c"))),
    ("lre_exec", "INTERRUPT_COUNTER_INIT", "TICK"),
    ("lre_poll_timeout", "--s->interrupt_counter <= 0", "s->interrupt_counter != TICK"),
    ("lre_poll_timeout", "INTERRUPT_COUNTER_INIT", "TICK"),
];

/// Normalizing the combining marks of a character takes quadratic time, and cannot poll. Unicode's
/// stream-safe format (UAX #15) allows 30 of them.
const UNICODE: &[Patch] = &[
    ("sort_cc", "while (j < len", "@ && j - start <= 30"),
    ("unicode_normalize", "cc >= last_cc", "@ || out_len - starter_pos > 30"),
];

const PRELUDE: &str = "
__attribute__((weak)) int hyperscale_quickjs_tick;
static _Thread_local int hyperscale_out_of_memory;
#define TICK __atomic_load_n(&hyperscale_quickjs_tick, __ATOMIC_RELAXED)
#define IS_POLL_DUE (ctx->interrupt_counter != TICK)
#define POLL(on_interrupt) do { if (js_poll_interrupts(ctx)) on_interrupt; } while (0)
#define ARGUMENTS_MAX (1 << 22)
#define TRY(call) do { JSValue result = call; if (!JS_IsUninitialized(result)) return result; } while (0)
#ifdef __OPTIMIZE__
#define INLINED __attribute__((always_inline))
#else
#define INLINED
#endif
struct JSContext;
struct JSObject;
static int hyperscale_make_own(struct JSContext *, struct JSObject *);
static void hyperscale_note_missing(struct JSContext *, void *, unsigned);
static void hyperscale_name_missing(struct JSContext *, void *);
#define OWN(p, on_failure) do { if (unlikely(p->is_shared) && hyperscale_make_own(ctx, p)) on_failure; } while (0)
#line 1
";

/// Applies the patches, and stops the build if one no longer fits.
pub(crate) fn apply(mut source: String, patches: &[Patch]) -> String {
    for (function, old, new) in patches {
        let at = find(&source, function, old)
            .unwrap_or_else(|| panic!("QuickJS no longer has `{old}` in {function}()"));
        source.replace_range(at..at + old.len(), &new.replace('@', old));
    }
    format!("{PRELUDE}{source}")
}

/// The position of `code` in the definition of `function`.
fn find(source: &str, function: &str, code: &str) -> Option<usize> {
    if function.is_empty() {
        return source.find(code);
    }
    let is_definition = |at: &usize| {
        let line = source[..*at].rsplit('\n').next().unwrap_or_default();
        let has_body = source[*at..].matches([';', '{']).next() == Some("{");
        line.starts_with(char::is_alphabetic) && has_body
    };
    let is_whole = |at: &usize| source[..*at].ends_with([' ', '*']);
    let calls = format!("{function}(");
    let start = source.match_indices(&calls).map(|it| it.0).filter(is_whole).find(is_definition)?;
    let definition = source[start..].split_inclusive("\n}").next()?;
    Some(start + definition.find(code)?)
}
