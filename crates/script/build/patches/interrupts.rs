//! Patches that let a VU be paused or stopped inside a built-in function, so that one script cannot
//! hold up the other VUs of its core.
//!
//! Other VUs run during a poll. Poll only where a getter could run as well, or where the function
//! holds nothing but immutable values: never with a pointer into an array or a buffer.

use crate::patch::{Group, in_function};

/// QuickJS polls for interrupts after a number of calls, however long they take. Here, a poll is
/// due when the thread of `src/ticker.rs` has advanced `TICK`, and `interrupt_counter` holds the
/// tick of the last poll.
///
/// Test: `an_endless_loop_lets_others_run_and_is_stopped`.
pub(super) const TIMED_POLLS: Group = Group {
    name: "timed-polls",
    macros: "
extern int hyperscale_quickjs_tick;
#ifdef _MSC_VER
#define TICK (*(volatile int *)&hyperscale_quickjs_tick) /* MSVC reads this atomically. */
#else
#define TICK __atomic_load_n(&hyperscale_quickjs_tick, __ATOMIC_RELAXED)
#endif
#define IS_POLL_DUE (ctx->interrupt_counter != TICK)
#define POLL(on_interrupt) do { if (js_poll_interrupts(ctx)) on_interrupt; } while (0)
",
    definitions: "int hyperscale_quickjs_tick = 0;\n",
    patches: &[
        in_function("js_poll_interrupts").replace("--ctx->interrupt_counter <= 0", "IS_POLL_DUE"),
        in_function("__js_poll_interrupts").replace("JS_INTERRUPT_COUNTER_INIT", "TICK"),
        // Some built-in functions swallow the exception, so the next poll must throw it again.
        in_function("JS_ThrowInterrupted")
            .insert_before("JS_SetUncatchableError(", "ctx->interrupt_counter = ~TICK;"),
        in_function("lre_exec").of("libregexp.c").replace("INTERRUPT_COUNTER_INIT", "TICK"),
        in_function("lre_poll_timeout")
            .of("libregexp.c")
            .replace("--s->interrupt_counter <= 0", "s->interrupt_counter != TICK"),
        in_function("lre_poll_timeout").of("libregexp.c").replace("INTERRUPT_COUNTER_INIT", "TICK"),
    ],
    ..Group::EMPTY
};

/// Loops over arrays poll. An array can have billions of elements without taking any memory.
///
/// Test: `an_endless_loop_lets_others_run_and_is_stopped`.
pub(super) const ARRAY_POLLS: Group = Group {
    name: "array-polls",
    patches: &[
        // Loops over arrays with holes, and over objects with a `length`, go through these.
        in_function("JS_TryGetPropertyInt64").insert_before(
            "prop = JS_NewAtomInt64(",
            "if (js_poll_interrupts(ctx)) { *pval = val; return -1; }",
        ),
        in_function("JS_GetPropertyInt64")
            .insert_before("prop = JS_NewAtomInt64(", "POLL(return JS_EXCEPTION);"),
        in_function("JS_DeletePropertyInt64").insert_after("int res;", "POLL(return -1);"),
        in_function("js_array_fill").insert_after("while (start < end) {", "POLL(goto exception);"),
        in_function("JS_IteratorNext2")
            .insert_before("if (JS_IsObject(method))", "POLL(goto fail);"),
        // These are slow on an array that contains the same large value many times.
        in_function("js_array_join")
            .insert_before("el = JS_GetPropertyUint32(", "POLL(goto fail);"),
        in_function("js_array_cmp_generic")
            .insert_before("if (psc->has_method)", "POLL(goto exception);"),
        in_function("js_json_to_str")
            .insert_before("if (JS_IsObject(val))", "POLL(goto exception);"),
        in_function("JS_FlattenIntoArray").insert_before("present = JS_TryGet", "POLL(return -1);"),
        in_function("js_typed_array_constructor_obj")
            .insert_before("val = JS_GetPropertyUint32(", "POLL(goto fail);"),
        in_function("js_typed_array_set_internal")
            .insert_before("val = JS_GetPropertyUint32(", "POLL(goto fail);"),
        // These hold a pointer into the array, so they switch to their general loop, which polls.
        in_function("js_array_includes").insert_after("n < count", "&& !IS_POLL_DUE"),
        in_function("js_array_indexOf").insert_after("n < count", "&& !IS_POLL_DUE"),
        in_function("js_array_lastIndexOf").insert_after("n >= 0", "&& !IS_POLL_DUE"),
    ],
    ..Group::EMPTY
};

/// Searching a string and printing a `BigInt` poll, because they take quadratic time at worst.
///
/// Test: `an_endless_loop_lets_others_run_and_is_stopped`.
pub(super) const STRING_POLLS: Group = Group {
    name: "string-polls",
    patches: &[
        in_function("js_bigint_to_string1").insert_before(
            "v = js_mp_div1(",
            "POLL({ js_free(ctx, tmp); js_free(ctx, buf); return JS_EXCEPTION; });",
        ),
        // `string_indexof` returns -1 for no match, and -2 if it was interrupted.
        in_function("string_indexof").replace("(JSString *p1", "(JSContext *ctx, JSString *p1"),
        in_function("string_indexof").insert_before("j = string_indexof_char(", "POLL(return -2);"),
        in_function("js_string_indexOf").replace(
            "ret = string_indexof(p, p1, start);",
            "if ((ret = string_indexof(ctx, p, p1, start)) == -2) goto fail;",
        ),
        in_function("js_string_indexOf").insert_before("if (i == stop)", "POLL(goto fail);"),
        in_function("js_string_includes").replace(
            "ret = string_indexof(p, p1, start) >= 0;",
            "{ if ((ret = string_indexof(ctx, p, p1, start)) == -2) goto fail; ret = ret >= 0; }",
        ),
        in_function("js_string_replace").replace(
            "pos = string_indexof(sp, searchp, endOfLastMatch);",
            "if ((pos = string_indexof(ctx, sp, searchp, endOfLastMatch)) == -2) goto exception;",
        ),
        in_function("js_string_replace").insert_after("for(;;) {", "POLL(goto exception);"),
        in_function("js_string_split").replace(
            "e = string_indexof(sp, rp, q);",
            "POLL(goto exception); if ((e = string_indexof(ctx, sp, rp, q)) == -2) goto exception;",
        ),
    ],
    ..Group::EMPTY
};

/// Normalizing the combining marks of one character takes quadratic time, and that code cannot
/// poll. It handles 30 marks at a time, the limit of Unicode's stream-safe format (UAX #15).
///
/// Test: `an_endless_loop_lets_others_run_and_is_stopped`.
pub(super) const COMBINING_MARKS: Group = Group {
    name: "combining-marks",
    patches: &[
        in_function("sort_cc")
            .of("libunicode.c")
            .insert_after("while (j < len", "&& j - start <= 30"),
        in_function("unicode_normalize")
            .of("libunicode.c")
            .insert_after("cc >= last_cc", "|| out_len - starter_pos > 30"),
    ],
    ..Group::EMPTY
};
