
/* Returns the characters of a string that is stored in one piece as Latin-1, and NULL for any other value. */
const uint8_t *hyperscale_latin1(JSValueConst value, size_t *length)
{
    if (JS_VALUE_GET_TAG(value) != JS_TAG_STRING || JS_VALUE_GET_STRING(value)->is_wide_char)
        return NULL;
    *length = JS_VALUE_GET_STRING(value)->len;
    return str8(JS_VALUE_GET_STRING(value));
}
