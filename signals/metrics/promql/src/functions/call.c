/* The annotations and the arguments of a call. */
#include "functions_private.h"

#include "tide/base/text.h"

static struct tide_promql_range call_pos(const struct tide__call *call, size_t arg)
{
    /* Prometheus reports this position. */
    if (arg < call->expr->u.call.arg_count)
        return tide_expr_unparen(call->expr->u.call.args[arg])->pos;
    return call->expr->pos;
}

void tide__call_warn(const struct tide__call *call, size_t arg, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    tide__annotate_list(call->eval, false, call_pos(call, arg), format, arguments);
    va_end(arguments);
}

void tide__call_info(const struct tide__call *call, size_t arg, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    tide__annotate_list(call->eval, true, call_pos(call, arg), format, arguments);
    va_end(arguments);
}

void tide__call_deinit(struct tide__call *call)
{
    for (size_t i = 0; i < call->arg_count; i++)
        if (call->args[i].kind == TIDE__ARG_MATRIX)
            tide__matrix_free(call->args[i].matrix);
    call->arg_count = 0;
}

bool tide__is_counter_name(struct tide_slice name)
{
    return name.len == 0 || tide_slice_ends(name, TIDE_SLICE("_total")) ||
           tide_slice_ends(name, TIDE_SLICE("_sum")) ||
           tide_slice_ends(name, TIDE_SLICE("_count")) ||
           tide_slice_ends(name, TIDE_SLICE("_bucket"));
}
