/* A parser for valid JSON, about four times as fast as that of QuickJS. Objects with the same keys, as in the
   lists of an API, share one shape and are made in one step.

   It returns JS_UNINITIALIZED for whatever it does not want to judge: invalid JSON, deep nesting, long numbers.
   The parser of QuickJS then reads the text again, so errors and limits stay its own. */
enum { FAST_DEPTH_MAX = 64, FAST_SHAPES = 32, FAST_NUMBER_BYTES = 40 };

typedef struct {
    const uint8_t *text; /* After its opening quote. */
    int32_t length;      /* -1 unless it is ASCII without escapes. */
} FastKey;

typedef struct {
    JSContext *ctx;
    const uint8_t *at, *end;
    /* The members of all open arrays and objects. */
    JSValue *values;
    FastKey *keys;
    uint32_t count, room;
    JSShape *shapes[FAST_SHAPES];
} FastJson;

_Static_assert(sizeof(JSProperty) == sizeof(JSValue), "values are passed as properties");

static inline bool fast_has_failed(JSValue value)
{
    return JS_IsException(value) || JS_IsUninitialized(value);
}

/* The next byte that is no white space; 0 at the end. */
static inline uint8_t fast_peek(FastJson *s)
{
    for (; s->at < s->end; s->at++)
        if (*s->at > ' ' || (*s->at != ' ' && *s->at != '\n' && *s->at != '\r' && *s->at != '\t'))
            return *s->at;
    return 0;
}

/* The first quote, backslash, control character, or byte beyond ASCII. */
static inline const uint8_t *fast_plain_end(const uint8_t *at, const uint8_t *end)
{
#if defined(_WIN32) || __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
    const uint64_t ones = 0x0101010101010101;
    for (; end - at >= 8; at += 8) {
        uint64_t word = get_u64(at);
        uint64_t found = word | ((word ^ ones * '"') - ones) | ((word ^ ones * '\\') - ones) | (word - ones * ' ');
        if ((found &= ones * 0x80))
            return at + ctz64(found) / 8;
    }
#endif
    while (at < end && *at >= ' ' && *at < 0x80 && *at != '"' && *at != '\\')
        at++;
    return at;
}

/* The code unit of an escape after its backslash, or -1. */
static int fast_escape(const uint8_t **from, const uint8_t *end)
{
    static const char letters[] = "\"\\/bfnrt", meanings[] = "\"\\/\b\f\n\r\t";
    const uint8_t *at = *from;
    if (at == end)
        return -1;
    if (*at != 'u') {
        const char *known = memchr(letters, *at, sizeof letters - 1);
        *from = at + 1;
        return known ? meanings[known - letters] : -1;
    }
    if (end - at < 5)
        return -1;
    int unit = 0;
    for (int i = 1; i < 5; i++) {
        int digit = from_hex(at[i]);
        if (digit < 0)
            return -1;
        unit = unit << 4 | digit;
    }
    *from = at + 5;
    return unit;
}

/* Reads a string from after its opening quote. */
static JSValue fast_string(JSContext *ctx, const uint8_t **from, const uint8_t *end)
{
    const uint8_t *at = *from, *stop = fast_plain_end(at, end);
    if (stop < end && *stop == '"') {
        *from = stop + 1;
        return stop == at ? js_empty_string(ctx->rt) : js_new_string8_len(ctx, (const char *)at, stop - at);
    }
    StringBuffer buffer;
    if (string_buffer_init(ctx, &buffer, stop - at + 32))
        return JS_EXCEPTION;
    for (;; stop = fast_plain_end(at, end)) {
        /* After an error, even an empty write would use the freed buffer. */
        if (buffer.error_status || string_buffer_write8(&buffer, at, stop - at) || stop == end || *stop < ' ')
            break;
        at = stop + 1;
        if (*stop == '"') {
            *from = at;
            return string_buffer_end(&buffer);
        }
        int code = *stop == '\\' ? fast_escape(&at, end) : utf8_decode_len(stop, end - stop, &at);
        if (code < 0 || at == stop + 1)
            break;
        string_buffer_putc(&buffer, code);
    }
    bool is_full = buffer.error_status;
    string_buffer_free(&buffer);
    return is_full ? JS_EXCEPTION : JS_UNINITIALIZED;
}

static JSValue fast_number(FastJson *s)
{
    static const double tens[] = {1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15};
    const uint8_t *start = s->at, *end = s->end, *first = start + (*start == '-'), *at = first;
    uint64_t whole = 0;
    while (at < end && is_digit(*at))
        whole = whole * 10 + (*at++ - '0');
    ptrdiff_t digits = at - first, decimals = 0;
    if (digits == 0 || (*first == '0' && digits > 1))
        return JS_UNINITIALIZED;
    if (at < end && *at == '.') {
        for (at++; at < end && is_digit(*at); decimals++)
            whole = whole * 10 + (*at++ - '0');
        if (decimals == 0)
            return JS_UNINITIALIZED;
    }
    bool has_exponent = at < end && (*at | 0x20) == 'e';
    if (has_exponent) {
        if (++at < end && (*at == '+' || *at == '-'))
            at++;
        if (at == end || !is_digit(*at))
            return JS_UNINITIALIZED;
        while (at < end && is_digit(*at))
            at++;
    }
    s->at = at;
    /* Both operands are exact, so their quotient is rounded correctly. */
    if (!has_exponent && digits + decimals <= 15)
        return js_number((first == start ? 1 : -1) * (double)whole / tens[decimals]);
    char copy[FAST_NUMBER_BYTES] = {0};
    if (at - start >= FAST_NUMBER_BYTES)
        return JS_UNINITIALIZED;
    return js_number(strtod(memcpy(copy, start, at - start), NULL));
}

static JSValue fast_word(FastJson *s, const char *word, size_t length, JSValue value)
{
    if (s->end - s->at < length || memcmp(s->at, word, length))
        return JS_UNINITIALIZED;
    s->at += length;
    return value;
}

static bool fast_grow(FastJson *s)
{
    size_t room = s->room ? 2 * (size_t)s->room : 64;
    JSValue *values = js_realloc(s->ctx, s->values, room * sizeof *values);
    if (!values)
        return false;
    s->values = values;
    FastKey *keys = js_realloc(s->ctx, s->keys, room * sizeof *keys);
    if (!keys)
        return false;
    s->keys = keys;
    s->room = room;
    return true;
}

static bool fast_fits(JSRuntime *rt, JSShape *shape, const FastKey *keys, uint32_t count)
{
    if (!shape || shape->prop_count != count)
        return false;
    JSShapeProperty *known = get_shape_prop(shape);
    for (uint32_t i = 0; i < count; i++) {
        if (__JS_AtomIsTaggedInt(known[i].atom))
            return false;
        JSString *name = rt->atom_array[known[i].atom];
        if (name->is_wide_char || (int32_t)name->len != keys[i].length)
            return false;
        const uint8_t *text = str8(name);
        for (int32_t at = 0; at < keys[i].length; at++)
            if (text[at] != keys[i].text[at])
                return false;
    }
    return true;
}

static JSAtom fast_atom(FastJson *s, FastKey key)
{
    if (key.length >= 0)
        return JS_NewAtomLen(s->ctx, (const char *)key.text, key.length);
    JSValue name = fast_string(s->ctx, &key.text, s->end); /* It was read before, so it is valid. */
    return fast_has_failed(name) ? JS_ATOM_NULL : JS_NewAtomStr(s->ctx, JS_VALUE_GET_STRING(name));
}

/* Takes the members from `first` on. */
static JSValue fast_object(FastJson *s, uint32_t first)
{
    JSContext *ctx = s->ctx;
    uint32_t count = s->count - first, hash = count;
    FastKey *keys = s->keys + first;
    JSValue *values = s->values + first;
    s->count = first;
    for (uint32_t i = 0; i < count; i++)
        hash = hash * 31 + keys[i].length * 7 + keys[i].text[0];
    JSShape **known = &s->shapes[hash % FAST_SHAPES];
    if (fast_fits(ctx->rt, *known, keys, count))
        return JS_NewObjectFromShape(ctx, js_dup_shape(*known), JS_CLASS_OBJECT, (JSProperty *)values);

    JSValue object = JS_NewObject(ctx);
    for (uint32_t i = 0; i < count; i++) {
        JSAtom name = JS_IsException(object) ? JS_ATOM_NULL : fast_atom(s, keys[i]);
        if (name == JS_ATOM_NULL)
            JS_FreeValue(ctx, values[i]);
        if (name == JS_ATOM_NULL || JS_DefinePropertyValue(ctx, object, name, values[i], JS_PROP_C_W_E) < 0) {
            JS_FreeValue(ctx, object);
            object = JS_EXCEPTION;
        }
        JS_FreeAtom(ctx, name);
    }
    /* Only shapes in the hash table are copied before a change. */
    if (!JS_IsException(object) && JS_VALUE_GET_OBJ(object)->shape->is_hashed) {
        js_free_shape_null(ctx->rt, *known);
        *known = js_dup_shape(JS_VALUE_GET_OBJ(object)->shape);
    }
    return object;
}

static JSValue fast_value(FastJson *s, int depth);

/* Reads an array or an object from after its opening bracket. After a failure, its members stay on the stack. */
static JSValue fast_members(FastJson *s, uint8_t closing, int depth)
{
    uint32_t first = s->count;
    if (depth > FAST_DEPTH_MAX)
        return JS_UNINITIALIZED;
    if (fast_peek(s) == closing) {
        s->at++;
        return closing == ']' ? JS_NewArray(s->ctx) : JS_NewObject(s->ctx);
    }
    for (uint8_t sign = ','; sign != closing; s->at++) {
        FastKey key = {0};
        if (closing == '}') {
            if (fast_peek(s) != '"')
                return JS_UNINITIALIZED;
            const uint8_t *stop = fast_plain_end(key.text = ++s->at, s->end);
            if (stop < s->end && *stop == '"') {
                key.length = stop - key.text;
                s->at = stop + 1;
            } else {
                JSValue name = fast_string(s->ctx, &s->at, s->end);
                if (fast_has_failed(name))
                    return name;
                JS_FreeValue(s->ctx, name);
                key.length = -1;
            }
            if (fast_peek(s) != ':')
                return JS_UNINITIALIZED;
            s->at++;
        }
        JSValue value = fast_value(s, depth + 1);
        if (fast_has_failed(value))
            return value;
        if (s->count == s->room && !fast_grow(s)) {
            JS_FreeValue(s->ctx, value);
            return JS_EXCEPTION;
        }
        s->keys[s->count] = key;
        s->values[s->count++] = value;
        if ((sign = fast_peek(s)) != ',' && sign != closing)
            return JS_UNINITIALIZED;
    }
    if (closing == '}')
        return fast_object(s, first);
    uint32_t count = s->count - first;
    s->count = first;
    return JS_NewArrayFrom(s->ctx, count, s->values + first);
}

static JSValue fast_value(FastJson *s, int depth)
{
    uint8_t sign = fast_peek(s);
    switch (sign) {
    case '"':
        s->at++;
        return fast_string(s->ctx, &s->at, s->end);
    case '{':
    case '[':
        s->at++;
        return fast_members(s, sign == '{' ? '}' : ']', depth);
    case 't':
        return fast_word(s, "true", 4, JS_TRUE);
    case 'f':
        return fast_word(s, "false", 5, JS_FALSE);
    case 'n':
        return fast_word(s, "null", 4, JS_NULL);
    default:
        return sign == '-' || is_digit(sign) ? fast_number(s) : JS_UNINITIALIZED;
    }
}

/* The text needs no zero at its end. */
JSValue hyperscale_parse_json(JSContext *ctx, const char *text, size_t length)
{
    if (length > JS_STRING_LEN_MAX)
        return JS_UNINITIALIZED;
    FastJson s = {.ctx = ctx, .at = (const uint8_t *)text, .end = (const uint8_t *)text + length};
    JSValue value = fast_value(&s, 0);
    if (!fast_has_failed(value) && (fast_peek(&s), s.at != s.end)) {
        JS_FreeValue(ctx, value);
        value = JS_UNINITIALIZED;
    }
    while (s.count > 0)
        JS_FreeValue(ctx, s.values[--s.count]);
    for (int i = 0; i < FAST_SHAPES; i++)
        js_free_shape_null(ctx->rt, s.shapes[i]);
    js_free(ctx, s.values);
    js_free(ctx, s.keys);
    return value;
}
