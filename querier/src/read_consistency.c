/* How recent the data must be that a call reads: parameters, or headers for clients that can only
 * set those for a whole data source. */
#include "querier_private.h"

#include "tide/base/number.h"

#define BEHIND_MS_DEFAULT 10000

static struct tide_slice param_or_header(const struct call *call, const char *param,
                                         const char *header)
{
    struct tide_slice text;

    return tide_http_param(call->x, param, &text) && text.len > 0
               ? text
               : tide_http_header(call->x, header);
}

/* Reads "strong", "any", "bounded" or "bounded:30s". */
static bool consistency_parse(struct tide_slice text, struct tide_read_consistency *out)
{
    static const struct tide_slice bounded = {(const uint8_t *)"bounded", 7};

    if (text.len == 0 || tide_slice_eq(text, TIDE_SLICE("strong")))
        return true;
    if (tide_slice_eq(text, TIDE_SLICE("any"))) {
        out->consistency = TIDE_CONSISTENCY_ANY;
        return true;
    }
    out->consistency = TIDE_CONSISTENCY_BOUNDED;
    if (tide_slice_eq(text, bounded))
        return true;
    return text.len > bounded.len + 1 && memcmp(text.ptr, bounded.ptr, bounded.len) == 0 &&
           text.ptr[bounded.len] == ':' &&
           tide_duration_parse(
               (struct tide_slice){text.ptr + bounded.len + 1, text.len - bounded.len - 1},
               &out->staleness_ms_max) &&
           out->staleness_ms_max > 0;
}

enum tide_err tide__call_consistency(struct call *call)
{
    const struct tide_slice level = param_or_header(call, "consistency", "X-Tidemark-Consistency");
    const struct tide_slice token = param_or_header(call, "token", "X-Tidemark-Token");
    enum tide_err err;

    call->read_consistency = (struct tide_read_consistency){.staleness_ms_max = BEHIND_MS_DEFAULT};
    if (!consistency_parse(level, &call->read_consistency))
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                             "invalid parameter \"consistency\": \"%.*s\" is none of strong, "
                             "bounded, bounded:DURATION and any",
                             (int)(level.len > 100 ? 100 : level.len), (const char *)level.ptr);
    err = tide_token_read(&call->querier->options.tokens, token, call->memory.arena,
                          &call->read_consistency.after, &call->read_consistency.after_count);
    if (err == TIDE_ERR_INVALID)
        return tide_diag_err(
            &call->diag, err,
            "invalid parameter \"token\": this X-Tidemark-Token was not issued by this cluster");
    call->limits.read_consistency = &call->read_consistency;
    return err;
}
