
/* `check()` of the module `k6`. Interpreting this loop would take several times as long as a typical condition.

   Test: `check_agrees_with_a_loop_over_the_keys`. */

/* One call. The functions that evaluate it return 1 for a pass, 0 for a failure, and -1 for an exception. */
typedef struct CheckCall {
    JSValueConst value, conditions, tags;
    /* The host function that counts a result, and the constructor of async functions. */
    JSValueConst record, async_function;
} CheckCall;

static int record_condition(JSContext *ctx, const CheckCall *call, JSAtom name, bool passed)
{
    JSValue text = JS_AtomToString(ctx, name);
    if (JS_IsException(text))
        return -1;

    JSValueConst arguments[] = {text, js_bool(passed), call->tags};
    JSValue result = JS_Call(ctx, call->record, JS_UNDEFINED, JS_IsUndefined(call->tags) ? 2 : 3, arguments);
    JS_FreeValue(ctx, text);
    if (JS_IsException(result))
        return -1;
    JS_FreeValue(ctx, result);
    return passed;
}

/* Counts a condition that has thrown as failed, unless its VU is being stopped. An exception stays pending. */
static no_inline void record_thrown_condition(JSContext *ctx, const CheckCall *call, JSAtom name)
{
    if (JS_IsUncatchableError(ctx->rt->current_exception))
        return;

    /* The interpreter does the same for a `catch`. */
    JSValue error = JS_GetException(ctx);
    set_value(ctx, &ctx->error_back_trace, JS_UNDEFINED);

    if (record_condition(ctx, call, name, false) < 0)
        JS_FreeValue(ctx, error);
    else
        JS_Throw(ctx, error);
}

static JSValue call_condition(JSContext *ctx, const CheckCall *call, JSAtom name, JSValueConst function)
{
    JSValue constructor = JS_GetProperty(ctx, function, JS_ATOM_constructor);
    if (JS_IsException(constructor))
        return JS_EXCEPTION;
    bool is_async = JS_IsObject(constructor) && JS_VALUE_GET_PTR(constructor) == JS_VALUE_GET_PTR(call->async_function);
    JS_FreeValue(ctx, constructor);
    if (is_async)
        return JS_ThrowTypeError(ctx, "check() does not support async functions: await the value first");

    JSValueConst argument = call->value;
    JSValue result = JS_Call(ctx, function, JS_UNDEFINED, 1, &argument);
    if (JS_IsException(result))
        record_thrown_condition(ctx, call, name);
    return result;
}

static bool has_group_separator(JSContext *ctx, JSAtom name)
{
    if (__JS_AtomIsTaggedInt(name))
        return false;

    JSString *text = ctx->rt->atom_array[name];
    for (int i = 1; i < text->len; i++)
        if (string_get(text, i) == ':' && string_get(text, i - 1) == ':')
            return true;
    return false;
}

static no_inline int reject_name(JSContext *ctx, JSAtom name)
{
    const char *text = JS_AtomToCString(ctx, name);
    if (!text)
        return -1;

    JS_ThrowPlainError(ctx, "invalid check name \"%.200s\": \"::\" separates nested groups", text);
    JS_FreeCString(ctx, text);
    return -1;
}

static int evaluate_condition(JSContext *ctx, const CheckCall *call, JSAtom name)
{
    if (has_group_separator(ctx, name))
        return reject_name(ctx, name);

    JSValue condition = JS_GetProperty(ctx, call->conditions, name);
    if (JS_IsFunction(ctx, condition))
        set_value(ctx, &condition, call_condition(ctx, call, name, condition));
    if (JS_IsException(condition))
        return -1;
    return record_condition(ctx, call, name, JS_ToBoolFree(ctx, condition));
}

/* Returns the shape of a value if it can be shared, and lists the keys in the order of `Object.keys()`. */
static JSShape *shape_with_keys(JSContext *ctx, JSValueConst value)
{
    if (!JS_IsObject(value) || JS_VALUE_GET_OBJ(value)->class_id != JS_CLASS_OBJECT)
        return NULL;

    JSShape *shape = JS_VALUE_GET_OBJ(value)->shape;
    for (int i = 0; i < shape->prop_count; i++)
        if (key_kind(ctx, get_shape_prop(shape) + i) != KEY_NAME)
            return NULL;
    return shape->is_hashed ? shape : NULL;
}

static int evaluate_by_shape(JSContext *ctx, const CheckCall *call, JSShape *shape)
{
    /* With this reference, QuickJS copies the shape if a condition adds or deletes a key. */
    js_dup_shape(shape);
    int worst = 1;
    for (int i = 0; i < shape->prop_count && worst >= 0; i++)
        worst = min_int(worst, evaluate_condition(ctx, call, get_shape_prop(shape)[i].atom));
    js_free_shape(ctx->rt, shape);
    return worst;
}

static no_inline int evaluate_by_keys(JSContext *ctx, const CheckCall *call)
{
    JSValueConst conditions = call->conditions;
    JSValue keys = js_object_keys(ctx, JS_UNDEFINED, 1, &conditions, JS_ITERATOR_KIND_KEY);
    if (JS_IsException(keys))
        return -1;

    uint32_t count = 0;
    int worst = js_get_length32(ctx, &count, keys) ? -1 : 1;
    for (uint32_t i = 0; i < count && worst >= 0; i++) {
        JSValue key = JS_GetPropertyUint32(ctx, keys, i);
        JSAtom name = JS_ValueToAtom(ctx, key);
        JS_FreeValue(ctx, key);
        worst = name == JS_ATOM_NULL ? -1 : min_int(worst, evaluate_condition(ctx, call, name));
        JS_FreeAtom(ctx, name);
    }
    JS_FreeValue(ctx, keys);
    return worst;
}

/* Returns false if `validate` has thrown. As in k6, no condition runs if the tags are invalid. */
static no_inline bool are_tags_valid(JSContext *ctx, JSValueConst validate, JSValueConst tags)
{
    JSValue result = JS_Call(ctx, validate, JS_UNDEFINED, 1, &tags);
    bool is_valid = !JS_IsException(result);
    JS_FreeValue(ctx, result);
    return is_valid;
}

/* QuickJS pads the arguments to the length of the function. */
static JSValue run_check(JSContext *ctx, JSValueConst receiver, int argc, JSValueConst *argv, int magic,
                         JSValueConst *data)
{
    CheckCall call = {
        .value = argv[0], .conditions = argv[1], .tags = argv[2], .record = data[0], .async_function = data[1],
    };
    /* A condition can be `check` itself, bound to its own arguments. */
    if (js_check_stack_overflow(ctx->rt, 0))
        return JS_ThrowStackOverflow(ctx);
    if (JS_IsNull(call.conditions) || JS_IsUndefined(call.conditions))
        return JS_ThrowTypeError(ctx, "check() needs an object with conditions");
    JSValueConst validate_tags = data[2];
    if (!JS_IsUndefined(call.tags) && !are_tags_valid(ctx, validate_tags, call.tags))
        return JS_EXCEPTION;

    JSShape *shape = shape_with_keys(ctx, call.conditions);
    int worst = shape ? evaluate_by_shape(ctx, &call, shape) : evaluate_by_keys(ctx, &call);
    return worst < 0 ? JS_EXCEPTION : js_bool(worst);
}

JSValue hyperscale_new_check(JSContext *ctx, JSValueConst record, JSValueConst async_function,
                             JSValueConst validate_tags)
{
    JSValueConst data[] = {record, async_function, validate_tags};
    return JS_NewCFunctionData2(ctx, run_check, "check", 3, 0, countof(data), data);
}
