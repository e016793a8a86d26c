
/* Each response owns references to the same three dozen getters and setters, and counting them would touch as many
   cache lines. So a response that is freed leaves its whole set of references to a later one. See also `model.c`. */
enum { MODEL_PROPERTIES_MAX = 32 };

/* A snapshot of the model of responses. It owns one set of references besides the spare ones. */
typedef struct HyperscaleModel {
    /* The shape of a new response, which QuickJS would otherwise build and free each time. */
    JSShape *empty_shape;
    size_t spare_sets;
    /* One bit for each property that is not an accessor. In the model, these values hold no reference. */
    uint32_t value_slots;
    int status_slot;
    JSProperty properties[MODEL_PROPERTIES_MAX];
} HyperscaleModel;

static bool equals_snapshot(JSRuntime *rt, const JSProperty *properties)
{
    return !memcmp(properties, rt->model->properties, rt->model_shape->prop_count * sizeof *properties);
}

/* Takes the snapshot, unless the model is unsuitable or there is no memory. Both shapes must be hashed. */
static no_inline void hyperscale_remember_model(JSRuntime *rt, JSObject *model, JSShape *empty_shape)
{
    JSShapeProperty *members = get_shape_prop(model->shape);
    int count = model->shape->prop_count;
    if (count > MODEL_PROPERTIES_MAX)
        return;

    uint32_t value_slots = 0;
    int status_slot = -1;
    for (int i = 0; i < count; i++) {
        if ((members[i].flags & JS_PROP_TMASK) == JS_PROP_GETSET)
            continue;
        if ((members[i].flags & JS_PROP_TMASK) != JS_PROP_NORMAL || JS_VALUE_HAS_REF_COUNT(model->prop[i].u.value))
            return;
        value_slots |= 1u << i;
        if (members[i].atom == JS_ATOM_status)
            status_slot = i;
    }
    if (status_slot < 0 || !(rt->model = js_mallocz_rt(rt, sizeof *rt->model)))
        return;

    rt->model_shape = js_dup_shape(model->shape);
    rt->model->empty_shape = js_dup_shape(empty_shape);
    rt->model->value_slots = value_slots;
    rt->model->status_slot = status_slot;
    memcpy(rt->model->properties, model->prop, count * sizeof *model->prop);
    for (int i = 0; i < count; i++)
        dup_property(&model->prop[i], members[i].flags);
}

/* Fills the properties of a new response with a spare set of references. Returns false if none fits. */
static bool hyperscale_take_accessors(JSRuntime *rt, JSObject *model, JSProperty *copies, int32_t status)
{
    if (model->shape != rt->model_shape || rt->model->spare_sets == 0 || !equals_snapshot(rt, model->prop))
        return false;

    rt->model->spare_sets--;
    memcpy(copies, model->prop, model->shape->prop_count * sizeof *copies);
    copies[rt->model->status_slot].u.value = js_int32(status);
    return true;
}

/* Takes over the properties of an object with the model's shape that is being freed. Returns false if a script has
   replaced an accessor, in which case the caller must still free the properties. */
static bool hyperscale_leave_accessors(JSRuntime *rt, JSObject *object)
{
    for (uint32_t slots = rt->model->value_slots; slots; slots &= slots - 1) {
        int slot = ctz32(slots);
        JS_FreeValueRT(rt, object->prop[slot].u.value);
        memcpy(&object->prop[slot], &rt->model->properties[slot], sizeof(JSProperty));
    }
    if (!equals_snapshot(rt, object->prop))
        return false;

    rt->model->spare_sets++;
    return true;
}

static void hyperscale_forget_model(JSRuntime *rt)
{
    HyperscaleModel *model = rt->model;
    JSShape *shape = rt->model_shape;
    if (!model)
        return;
    rt->model = NULL;
    rt->model_shape = NULL;

    for (size_t set = 0; set <= model->spare_sets; set++)
        for (int i = 0; i < shape->prop_count; i++)
            free_property(rt, &model->properties[i], get_shape_prop(shape)[i].flags);
    js_free_shape(rt, shape);
    js_free_shape(rt, model->empty_shape);
    js_free_rt(rt, model);
}
