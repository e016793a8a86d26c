/* `JSON.stringify(value)` and `Object.keys(value)` for plain data, read straight from the shapes.

   No code of the script runs here, and nothing is changed. So at the first getter, `toJSON`, or other surprise, these
   return JS_UNINITIALIZED, and QuickJS starts again. They cannot poll, so they also leave large values to it. */
enum { PLAIN_DEPTH_MAX = 32, PLAIN_WORK_MAX = 1 << 18, PLAIN_MEMBER_WORK = 16, PLAIN_KEYS_MAX = 16 };

typedef struct {
    JSContext *ctx;
    StringBuffer out;
    int64_t work_left;
} PlainJson;

typedef enum { KEY_HIDDEN, KEY_NAME, KEY_INDEX } KeyKind;

/* Indexes come before names, in the order of their numbers. */
static inline KeyKind key_kind(JSContext *ctx, const JSShapeProperty *member)
{
    uint32_t index;
    if (member->atom == JS_ATOM_NULL || !(member->flags & JS_PROP_ENUMERABLE))
        return KEY_HIDDEN;
    if (JS_AtomIsArrayIndex(ctx, &index, member->atom))
        return KEY_INDEX;
    return ctx->rt->atom_array[member->atom]->atom_type == JS_ATOM_TYPE_STRING ? KEY_NAME : KEY_HIDDEN;
}

static JSValue hyperscale_keys(JSContext *ctx, JSValueConst value)
{
    if (!JS_IsObject(value) || JS_VALUE_GET_OBJ(value)->class_id != JS_CLASS_OBJECT)
        return JS_UNINITIALIZED;
    JSShape *shape = JS_VALUE_GET_OBJ(value)->shape;
    if (shape->prop_count > PLAIN_KEYS_MAX)
        return JS_UNINITIALIZED;
    JSValue keys[PLAIN_KEYS_MAX];
    int count = 0;
    for (int i = 0; i < shape->prop_count; i++) {
        JSShapeProperty *member = get_shape_prop(shape) + i;
        KeyKind kind = key_kind(ctx, member);
        if (kind == KEY_INDEX || (member->flags & JS_PROP_TMASK) == JS_PROP_VARREF)
            return JS_UNINITIALIZED;
        if (kind == KEY_NAME)
            keys[count++] = JS_MKPTR(JS_TAG_STRING, ctx->rt->atom_array[member->atom]);
    }
    for (int i = 0; i < count; i++)
        js_dup(keys[i]);
    return JS_NewArrayFrom(ctx, count, keys);
}

static bool plain_string(PlainJson *s, JSString *text)
{
    if (s->out.error_status || (s->work_left -= text->len) < 0)
        return false;
    if (!text->is_wide_char && fast_plain_end(str8(text), str8(text) + text->len) == str8(text) + text->len)
        return !(string_buffer_putc8(&s->out, '"') || string_buffer_write8(&s->out, str8(text), text->len) ||
                 string_buffer_putc8(&s->out, '"'));
    JSValue quoted = JS_ToQuotedString(s->ctx, JS_MKPTR(JS_TAG_STRING, text));
    return !(JS_IsException(quoted) ? string_buffer_set_error(&s->out) : string_buffer_concat_value_free(&s->out, quoted));
}

static bool plain_value(PlainJson *s, JSValueConst value, int depth);

static bool plain_array(PlainJson *s, JSObject *array, int depth)
{
    JSValue length = array->prop[0].u.value;
    if (!array->fast_array || JS_VALUE_GET_TAG(length) != JS_TAG_INT || JS_VALUE_GET_INT(length) != array->u.array.count)
        return false;
    string_buffer_putc8(&s->out, '[');
    for (uint32_t i = 0; i < array->u.array.count; i++) {
        JSValue item = array->u.array.u.values[i];
        if (i > 0)
            string_buffer_putc8(&s->out, ',');
        if (!plain_value(s, JS_IsUndefined(item) ? JS_NULL : item, depth))
            return false;
    }
    return !string_buffer_putc8(&s->out, ']');
}

static bool plain_object(PlainJson *s, JSObject *object, int depth)
{
    bool is_first = true;
    s->work_left -= object->shape->prop_count;
    string_buffer_putc8(&s->out, '{');
    for (int i = 0; i < object->shape->prop_count; i++) {
        JSShapeProperty *member = get_shape_prop(object->shape) + i;
        KeyKind kind = key_kind(s->ctx, member);
        if (kind == KEY_HIDDEN)
            continue;
        if (kind == KEY_INDEX || (member->flags & JS_PROP_TMASK) != JS_PROP_NORMAL)
            return false;
        if (JS_IsUndefined(object->prop[i].u.value))
            continue;
        if (!is_first)
            string_buffer_putc8(&s->out, ',');
        is_first = false;
        if (!plain_string(s, s->ctx->rt->atom_array[member->atom]) || string_buffer_putc8(&s->out, ':') ||
            !plain_value(s, object->prop[i].u.value, depth))
            return false;
    }
    return !string_buffer_putc8(&s->out, '}');
}

static bool plain_value(PlainJson *s, JSValueConst value, int depth)
{
    char digits[16];
    if (s->out.error_status || (s->work_left -= PLAIN_MEMBER_WORK) < 0)
        return false;
    switch (JS_VALUE_GET_NORM_TAG(value)) {
    case JS_TAG_INT:
        return !string_buffer_write8(&s->out, (uint8_t *)digits, i32toa(digits, JS_VALUE_GET_INT(value)));
    case JS_TAG_FLOAT64:
        s->work_left -= 4 * PLAIN_MEMBER_WORK;
        return !string_buffer_concat_value(&s->out, isfinite(JS_VALUE_GET_FLOAT64(value)) ? value : JS_NULL);
    case JS_TAG_BOOL:
    case JS_TAG_NULL:
        return !string_buffer_concat_value(&s->out, value);
    case JS_TAG_STRING:
        return plain_string(s, JS_VALUE_GET_STRING(value));
    case JS_TAG_OBJECT:
        break;
    default:
        return false;
    }
    /* The limit on depth also catches cycles. */
    if (depth == PLAIN_DEPTH_MAX || js_check_stack_overflow(s->ctx->rt, 0))
        return false;
    JSObject *object = JS_VALUE_GET_OBJ(value);
    for (JSObject *p = object; p; p = p->shape->proto, s->work_left--)
        if ((p->class_id != JS_CLASS_OBJECT && p->class_id != JS_CLASS_ARRAY) || find_own_property1(p, JS_ATOM_toJSON))
            return false;
    return (object->class_id == JS_CLASS_ARRAY ? plain_array : plain_object)(s, object, depth + 1);
}

static JSValue hyperscale_stringify(JSContext *ctx, JSValueConst value)
{
    PlainJson s = {.ctx = ctx, .work_left = PLAIN_WORK_MAX};
    if (string_buffer_init(ctx, &s.out, 96))
        return JS_EXCEPTION;
    if (plain_value(&s, value, 0) || s.out.error_status)
        return string_buffer_end(&s.out); /* This reports if any write has failed. */
    string_buffer_free(&s.out);
    return JS_UNINITIALIZED;
}
