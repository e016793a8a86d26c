/* QuickJS says only "not a function" if an object lacks a method. These functions add its name. */

/* A method was looked up in vain. `slot` is the place on the stack that gets `undefined` instead. */
static no_inline void hyperscale_note_missing(JSContext *ctx, void *slot, JSAtom name)
{
    JSAtom before = ctx->rt->missing;
    ctx->rt->missing = JS_DupAtom(ctx, name);
    ctx->rt->missing_at = slot;
    JS_FreeAtom(ctx, before);
}

/* The call of the method in `slot` has thrown. */
static no_inline void hyperscale_name_missing(JSContext *ctx, void *slot)
{
    if (slot != ctx->rt->missing_at || !JS_IsUndefined(*(JSValue *)slot) ||
        JS_IsUncatchableError(ctx->rt->current_exception))
        return;
    ctx->rt->missing_at = NULL;
    JS_ThrowTypeErrorAtom(ctx, "%s is not a function", ctx->rt->missing);
}
