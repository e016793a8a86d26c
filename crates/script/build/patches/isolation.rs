//! Patches that let the VUs of a core share one realm without affecting each other.

use crate::patch::{Group, in_file, in_function};

/// Every way to change a shared object first gives the VU its own copy of it, with the macro `OWN`.
/// `rt->own` holds the copies of the running VU, and is null while none runs.
///
/// Test: `no_write_to_a_shared_object_reaches_another_vu`.
pub(super) const COPY_ON_WRITE: Group = Group {
    name: "copy-on-write",
    macros: "
#define OWN(p, on_failure) do { if (unlikely(p->is_shared) && hyperscale_make_own(ctx, p)) on_failure; } while (0)
",
    runtime_fields: "struct HyperscaleOwn *own;",
    declarations: "static int hyperscale_make_own(JSContext *, JSObject *);",
    definitions: include_str!("../sharing.c"),
    patches: &[
        in_file().insert_after("uint8_t is_HTMLDDA : 1;", "uint8_t is_shared : 1;"),
        in_function("JS_NewObjectFromShape").insert_after("p->is_HTMLDDA = 0;", "p->is_shared = !ctx->rt->own;"),
        // Built-in members are created at their first use. Those of a shared object must be shared
        // too, whichever VU happens to use them first.
        in_function("JS_AutoInitProperty").surround("val = func(realm, p, prop, pr->u.init.opaque);", "void *own = ctx->rt->own; if (p->is_shared) ctx->rt->own = NULL;", "ctx->rt->own = own;"),
        // The interpreter's fast assignment would bypass the functions below.
        in_function("JS_CallInternal").insert_before("if (!prs)\n                        goto put_field_slow_path;", "if (unlikely(p->is_shared)) goto put_field_slow_path;"),
        in_function("JS_SetPropertyInternal2").insert_after("p = JS_VALUE_GET_OBJ(this_obj);", "OWN(p, goto fail);"),
        in_function("JS_DefineProperty").insert_after("p = JS_VALUE_GET_OBJ(this_obj);", "OWN(p, return -1);"),
        in_function("delete_property").insert_before(" redo:", "OWN(p, return -1);"),
        in_function("JS_SetPrototypeInternal").insert_before("sh = p->shape;", "OWN(p, return -1);"),
        in_function("JS_PreventExtensions").insert_before("p->extensible = false;", "OWN(p, return -1);"),
        in_function("JS_DefinePrivateField").insert_before("prs = find_own_property(", "OWN(p, goto fail);"),
        in_function("JS_SetPrivateField").insert_before("prs = find_own_property(", "OWN(p, goto fail);"),
        in_function("JS_AddBrand").insert_after("p1 = JS_VALUE_GET_OBJ(obj);", "OWN(p1, { JS_FreeAtom(ctx, brand_atom); return -1; });"),
    ],
};

/// Garbage is collected before a VU reaches its memory limit, and Rust can tell when it did reach it.
///
/// Test: `cycles_are_collected_before_a_vu_runs_out_of_memory`.
pub(super) const MEMORY_LIMITS: Group = Group {
    name: "memory-limits",
    macros: "
#ifdef _MSC_VER
#define PER_THREAD __declspec(thread)
#else
#define PER_THREAD _Thread_local
#endif
",
    runtime_fields: "size_t least_since_collection;",
    declarations: "static PER_THREAD int hyperscale_out_of_memory;",
    patches: &[
        in_function("JS_ThrowOutOfMemory").insert_before("if (", "hyperscale_out_of_memory = 1;"),
        in_file().insert_before("\nstatic void js_trigger_gc(", include_str!("../garbage.c")),
        in_function("js_trigger_gc")
            .insert_after("if (force_gc", "|| hyperscale_is_near_limit(rt)"),
        in_function("JS_RunGC").insert_after(
            "gc_free_cycles(rt);",
            "rt->least_since_collection = rt->malloc_state.malloc_size;",
        ),
    ],
    ..Group::EMPTY
};
