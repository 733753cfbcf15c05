/* Runs the requests of Loki's API in the engine for logs, with retries. */
#include "loki_private.h"

enum tide_err tide__loki_run_query(struct call *call, const struct loki_request *request,
                                   struct tide_logs_result **out, struct tide_diag *diag)
{
    return tide_logs_query(call->querier->options.logs, &request->params, &call->limits, out, diag);
}

enum tide_err tide__loki_run(struct call *call, const struct loki_request *request,
                             struct tide_logs_result **out)
{
    struct tide_diag diag = {{0}};
    enum tide_err err =
        tide__range_check(call, tide_logs_ms(request->params.end_ns - request->params.start_ns));

    if (err != TIDE_OK)
        return err;
    do {
        diag.text[0] = '\0';
        err = request->run(call, request, out, &diag);
    } while (tide__call_retry(call, &err, &diag));
    return err == TIDE_OK ? TIDE_OK : tide__evaluation_error(call, err, &diag);
}
