/* Gives a new object, in one step, the own properties of the model that its prototype has as `Symbol.species`.
   Its `status` becomes this number. Returns -1 if there is no memory. */
int hyperscale_copy_model(JSContext *ctx, JSValueConst value, int32_t status)
{
    JSObject *object = JS_VALUE_GET_OBJ(value), *prototype = object->shape->proto;
    JSProperty *place;
    JSShapeProperty *found = prototype ? find_own_property(&place, prototype, JS_ATOM_Symbol_species) : NULL;
    if (!found || (found->flags & JS_PROP_TMASK) != JS_PROP_NORMAL || !JS_IsObject(place->u.value))
        return 0;
    JSObject *model = JS_VALUE_GET_OBJ(place->u.value);
    JSShape *shape = model->shape;
    /* Plain objects have only values and accessors, and only shapes in the hash table can be shared. */
    if (model->class_id != JS_CLASS_OBJECT || !shape->is_hashed || shape->proto != prototype ||
        object->shape->prop_count > 0)
        return 0;
    JSProperty *copies = js_realloc(ctx, object->prop, shape->prop_size * sizeof *copies);
    if (!copies)
        return -1;
    if (!hyperscale_take_accessors(ctx->rt, model, copies, status)) {
        JSShapeProperty *known = get_shape_prop(shape);
        for (int i = 0; i < shape->prop_count; i++) {
            copies[i] = model->prop[i];
            if (known[i].atom == JS_ATOM_status && (known[i].flags & JS_PROP_TMASK) == JS_PROP_NORMAL)
                copies[i].u.value = js_int32(status);
            else
                dup_property(&copies[i], known[i].flags);
        }
    }
#ifdef HAS_SPARE_ACCESSORS
    /* A model that is not shared has the changes of one VU. */
    if (!ctx->rt->model && model->is_shared && object->shape->is_hashed)
        hyperscale_remember_model(ctx->rt, model, object->shape);
#endif
    js_free_shape(ctx->rt, object->shape);
    object->shape = js_dup_shape(shape);
    object->prop = copies;
    return 0;
}

/* Whether a script of this thread has run out of memory since the last call. */
int hyperscale_take_out_of_memory(void)
{
    int was = hyperscale_out_of_memory;
    hyperscale_out_of_memory = 0;
    return was;
}
