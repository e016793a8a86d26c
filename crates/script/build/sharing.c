/* Copy on write for the objects that the VUs of a realm share. See docs/internals/decisions/0009-quickjs.md.

   An object is shared if it is created while no VU is current. Before a VU first changes one, the object gets a copy
   of its properties, and a shadow object takes the originals. Each switch of VUs exchanges the two. So the object keeps
   its identity, and only its writer sees a change. */

typedef struct HyperscaleOwn {
    /* Each changed object, followed by its shadow. */
    JSObject **pairs;
    int count, size;
    /* The values of `Error.prepareStackTrace` and `Error.stackTraceLimit`, which live in the context. */
    JSValue prepare_stack, stack_trace_limit;
    /* The global objects of the realm, which owns them. */
    JSValue global, global_vars;
} HyperscaleOwn;

#define EXCHANGE(type, a, b) do { type kept = a; a = b; b = kept; } while (0)

static void exchange_state(JSObject *object, JSObject *shadow)
{
    EXCHANGE(JSShape *, object->shape, shadow->shape);
    EXCHANGE(JSProperty *, object->prop, shadow->prop);
    EXCHANGE(bool, object->extensible, shadow->extensible);
    object->is_shared = !object->is_shared;
}

/* Makes a VU current, or, if it is, ends that. */
void hyperscale_exchange_own(JSContext *ctx, HyperscaleOwn *own)
{
    for (int i = 0; i < own->count; i += 2)
        exchange_state(own->pairs[i], own->pairs[i + 1]);
    EXCHANGE(JSValue, ctx->error_prepare_stack, own->prepare_stack);
    EXCHANGE(JSValue, ctx->error_stack_trace_limit, own->stack_trace_limit);
    ctx->rt->own = ctx->rt->own ? NULL : own;
}

/* The record of a new VU with these global objects. No VU may be current. Returns NULL if there is no memory. */
HyperscaleOwn *hyperscale_new_own(JSContext *ctx, JSValueConst global, JSValueConst global_vars)
{
    HyperscaleOwn *own = js_mallocz(ctx, sizeof *own);
    if (!own)
        return NULL;
    if (ctx->rt->had_vu && !ctx->rt->steps)
        hyperscale_keep_steps(ctx->rt);
    ctx->rt->had_vu = true;
    own->prepare_stack = js_dup(ctx->error_prepare_stack);
    own->stack_trace_limit = js_dup(ctx->error_stack_trace_limit);
    own->global = ctx->global_obj;
    own->global_vars = ctx->global_var_obj;
    JS_VALUE_GET_OBJ(global)->is_shared = JS_VALUE_GET_OBJ(global_vars)->is_shared = false;
    return own;
}

/* The VU must not be current. */
void hyperscale_free_own(JSContext *ctx, HyperscaleOwn *own)
{
    for (int i = 0; i < own->count; i++)
        JS_FreeValue(ctx, JS_MKPTR(JS_TAG_OBJECT, own->pairs[i]));
    JS_FreeValue(ctx, own->prepare_stack);
    JS_FreeValue(ctx, own->stack_trace_limit);
    js_free(ctx, own->pairs);
    js_free(ctx, own);
}

static void dup_property(JSProperty *property, int flags)
{
    switch (flags & JS_PROP_TMASK) {
    case JS_PROP_GETSET:
        if (property->u.getset.getter)
            js_dup(JS_MKPTR(JS_TAG_OBJECT, property->u.getset.getter));
        if (property->u.getset.setter)
            js_dup(JS_MKPTR(JS_TAG_OBJECT, property->u.getset.setter));
        break;
    case JS_PROP_VARREF:
        JS_REF_COUNT(property->u.var_ref)++;
        break;
    case JS_PROP_AUTOINIT:
        JS_DupContext(js_autoinit_get_realm(property));
        break;
    default:
        js_dup(property->u.value);
    }
}

/* Called before each change of a shared object. Returns -1 if there is no memory. */
static no_inline int hyperscale_make_own(JSContext *ctx, JSObject *object)
{
    HyperscaleOwn *own = ctx->rt->own;
    if (!own)
        return 0;
    if (js_resize_array(ctx, (void **)&own->pairs, sizeof *own->pairs, &own->size, own->count + 2))
        return -1;
    JSValue value = JS_NewObjectProto(ctx, JS_NULL);
    if (JS_IsException(value))
        return -1;
    JSObject *shadow = JS_VALUE_GET_OBJ(value);
    JSProperty *copies = js_malloc(ctx, object->shape->prop_size * sizeof *copies);
    JSShape *shape = copies ? js_clone_shape(ctx, object->shape) : NULL;
    if (!shape) {
        js_free(ctx, copies);
        JS_FreeValue(ctx, value);
        return -1;
    }
    for (int i = 0; i < shape->prop_count; i++) {
        copies[i] = object->prop[i];
        dup_property(&copies[i], get_shape_prop(shape)[i].flags);
    }
    js_free_shape(ctx->rt, shadow->shape);
    js_free(ctx, shadow->prop);
    shadow->shape = shape;
    shadow->prop = copies;
    shadow->extensible = object->extensible;
    exchange_state(object, shadow);
    own->pairs[own->count++] = JS_VALUE_GET_OBJ(js_dup(JS_MKPTR(JS_TAG_OBJECT, object)));
    own->pairs[own->count++] = shadow;
    return 0;
}

/* Turns the elements of shared arrays into ordinary properties, because the fast ways to change an element do not ask
   whether it is shared. Returns -1 if there is no memory. */
int hyperscale_guard_arrays(JSContext *ctx)
{
    struct list_head *link;
    list_for_each(link, &ctx->rt->gc_obj_list) {
        JSObject *object = (JSObject *)list_entry(link, JSGCObjectHeader, link);
        if (JS_GC_TYPE(object) != JS_GC_OBJ_TYPE_JS_OBJECT || !object->is_shared ||
            object->class_id != JS_CLASS_ARRAY || !object->fast_array)
            continue;
        /* The empty `Array.prototype` stays as harmless as it was. */
        bool is_standard = ctx->std_array_prototype;
        int result = convert_fast_array_to_array(ctx, object);
        ctx->std_array_prototype = is_standard;
        if (result)
            return -1;
    }
    return 0;
}

/* Calls a function as if no VU were current: it sees no changes of the VU, and what it creates is shared. */
JSValue hyperscale_call_shared(JSContext *ctx, JSValueConst function)
{
    HyperscaleOwn *own = ctx->rt->own;
    if (!own)
        return JS_Call(ctx, function, JS_UNDEFINED, 0, NULL);
    JSValue global = ctx->global_obj, global_vars = ctx->global_var_obj;
    hyperscale_exchange_own(ctx, own);
    ctx->global_obj = own->global;
    ctx->global_var_obj = own->global_vars;
    JSValue result = JS_Call(ctx, function, JS_UNDEFINED, 0, NULL);
    if (hyperscale_guard_arrays(ctx)) {
        JS_FreeValue(ctx, result);
        result = JS_EXCEPTION;
    }
    ctx->global_obj = global;
    ctx->global_var_obj = global_vars;
    hyperscale_exchange_own(ctx, own);
    return result;
}
