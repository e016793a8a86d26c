
/* GCC inlines nothing more into a function as large as the interpreter, not even the release of a value. */
#ifdef __OPTIMIZE__
#define JS_FreeValue(ctx, value) ({ \
    JSValue freed = (value); \
    if (JS_VALUE_HAS_REF_COUNT(freed) && --JS_REF_COUNT(JS_VALUE_GET_PTR(freed)) <= 0) \
        js_free_value_rt(rt, freed); \
    })
#define set_value(ctx, place, value) ({ \
    JSValue *changed = (place), given = (value), former = *changed; \
    *changed = given; \
    JS_FreeValue(ctx, former); \
    })
#endif
