/* Calls a function of workloads.cjs as one of two VUs of a realm: driver SOURCE FUNCTION COUNT */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "quickjs.h"

void *hyperscale_new_own(JSContext *, JSValueConst global, JSValueConst global_vars);
void hyperscale_exchange_own(JSContext *, void *own);

static void expect_success(JSContext *ctx, JSValue result)
{
    if (JS_IsException(result)) {
        fprintf(stderr, "%s\n", JS_ToCString(ctx, JS_GetException(ctx)));
        exit(1);
    }
    JS_FreeValue(ctx, result);
}

/* A host function in Rust takes and drops a reference to the context for each value that it handles. */
static JSValue host_function(JSContext *ctx, JSValueConst this_value, int argc, JSValueConst *argv)
{
    for (int i = 0; i < argc; i++)
        JS_FreeContext(JS_DupContext(ctx));
    return JS_UNDEFINED;
}

int main(int argc, char **argv)
{
    if (argc != 4)
        return 2;

    JSContext *ctx = JS_NewContext(JS_NewRuntime());
    JSValue global = JS_GetGlobalObject(ctx), exports = JS_NewObject(ctx);
    JS_SetPropertyStr(ctx, global, "exports", JS_DupValue(ctx, exports));
    JSValue host = JS_NewCFunction(ctx, host_function, "host", 0);

    /* Some patches apply only from the second VU on. */
    hyperscale_new_own(ctx, JS_NewObject(ctx), JS_NewObject(ctx));
    hyperscale_exchange_own(ctx, hyperscale_new_own(ctx, JS_NewObject(ctx), JS_NewObject(ctx)));
    expect_success(ctx, JS_Eval(ctx, argv[1], strlen(argv[1]), "workloads", JS_EVAL_TYPE_GLOBAL));

    JSValue workload = JS_GetPropertyStr(ctx, exports, argv[2]);
    for (int left = atoi(argv[3]); left > 0; left--)
        expect_success(ctx, JS_Call(ctx, workload, JS_UNDEFINED, 1, &host));
    return 0;
}
