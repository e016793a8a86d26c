/* Object literals and functions get their members faster in a realm with several VUs.

   QuickJS forgets a shape with its last object, and builds it again member by member in each iteration. This table
   keeps the latest steps from one shape to the next. A realm with one VU has none, because of its memory. */
enum { STEPS_BITS = 9, STEP_MEMBERS_MAX = 16 };

typedef struct HyperscaleStep {
    /* Both are hashed, and this table owns a reference. So QuickJS copies them before any change. */
    JSShape *from, *to;
} HyperscaleStep;

/* Without memory, the realm does without the table. */
static void hyperscale_keep_steps(JSRuntime *rt)
{
    rt->steps = js_mallocz_rt(rt, sizeof(HyperscaleStep) << STEPS_BITS);
}

static void set_step(JSRuntime *rt, HyperscaleStep *step, JSShape *from, JSShape *to)
{
    js_free_shape_null(rt, step->from);
    js_free_shape_null(rt, step->to);
    *step = (HyperscaleStep){from, to};
}

static void hyperscale_forget_steps(JSRuntime *rt)
{
    for (int i = 0; rt->steps && i < 1 << STEPS_BITS; i++)
        set_step(rt, rt->steps + i, NULL, NULL);
    js_free_rt(rt, rt->steps);
    rt->steps = NULL;
}

static no_inline int learn_step(JSContext *ctx, HyperscaleStep *step, JSValueConst target, JSAtom name, JSValue value,
                                int flags)
{
    JSObject *object = JS_VALUE_GET_OBJ(target);
    JSShape *from = object->shape;
    /* A shape keeps its prototype alive, which must not be that of a VU. */
    bool is_common = from->proto == JS_VALUE_GET_OBJ(ctx->class_proto[JS_CLASS_OBJECT]) ||
                     from->proto == JS_VALUE_GET_OBJ(ctx->function_proto);
    if (!is_common || !from->is_hashed || from->prop_count >= STEP_MEMBERS_MAX)
        return JS_DefinePropertyValue(ctx, target, name, value, flags);
    js_dup_shape(from);
    int result = JS_DefinePropertyValue(ctx, target, name, value, flags);
    if (result > 0 && object->shape->is_hashed && object->shape->prop_count == from->prop_count + 1)
        set_step(ctx->rt, step, from, js_dup_shape(object->shape));
    else
        js_free_shape(ctx->rt, from);
    return result;
}

/* As JS_DefinePropertyValue. */
static int hyperscale_add_member(JSContext *ctx, JSValueConst target, JSAtom name, JSValue value, int flags)
{
    JSObject *object = JS_IsObject(target) ? JS_VALUE_GET_OBJ(target) : NULL;
    if (!ctx->rt->steps || !object || object->is_exotic || !object->extensible || object->is_shared ||
        object->is_prototype)
        return JS_DefinePropertyValue(ctx, target, name, value, flags);
    JSShape *from = object->shape;
    HyperscaleStep *step = ctx->rt->steps + ((from->hash + name) * 0x9e3779b1u >> (32 - STEPS_BITS));
    JSShapeProperty *added = step->from == from ? get_shape_prop(step->to) + from->prop_count : NULL;
    if (!added || added->atom != name || added->flags != (flags & JS_PROP_C_W_E))
        return learn_step(ctx, step, target, name, value, flags);
    if (step->to->prop_size != from->prop_size) {
        JSProperty *more = js_realloc(ctx, object->prop, step->to->prop_size * sizeof *more);
        if (!more) {
            JS_FreeValue(ctx, value);
            return -1;
        }
        object->prop = more;
    }
    object->prop[from->prop_count].u.value = value;
    object->shape = js_dup_shape(step->to);
    js_free_shape(ctx->rt, from);
    return true;
}

/* Names a new anonymous function in place. Returns false for any other value. */
static bool hyperscale_name_function(JSContext *ctx, JSValueConst value, JSAtom name, int flags)
{
    JSObject *object = JS_IsObject(value) ? JS_VALUE_GET_OBJ(value) : NULL;
    if (!object || object->class_id != JS_CLASS_BYTECODE_FUNCTION || object->is_shared || name == JS_ATOM_NULL)
        return false;

    JSProperty *place;
    JSShapeProperty *found = find_own_property(&place, object, JS_ATOM_name);
    if (!found || found->flags != flags || JS_VALUE_GET_TAG(place->u.value) != JS_TAG_STRING ||
        JS_VALUE_GET_STRING(place->u.value)->len > 0 || __JS_AtomIsTaggedInt(name))
        return false;
    set_value(ctx, &place->u.value, JS_AtomToString(ctx, name));
    return true;
}
