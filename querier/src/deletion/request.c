/* What the deletions of all signals share: parameters, dry runs, and tombstones with ids. */
#include "deletion_private.h"

#include "tide/base/clock.h"
#include "tide/base/format.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/number.h"
#include "tide/base/random.h"
#include "tide/base/units.h"

#include <inttypes.h>
#include <stdio.h>

/* A deletion may read all data of its tenant, so the timeout of queries does not apply. */
#define DEADLINE_MS 3600000
/* Later times are in the wrong unit: read as seconds, an end would include everything. */
#define TIME_MS_MAX INT64_C(100000000000000)
/* A negative number from here on is probably meant as a time before now. */
#define RELATIVE_SECONDS_MIN (-1e9)
/* A large deletion tries this often whether compaction has made room for its next tombstone. */
#define ROOM_POLL_MS 1000

static const char *const item_names[TIDE_SIGNALS] = {"samples", "lines", "spans"};

/* ---- Parameters ---- */

static enum tide_err invalid_time(struct call *call, const char *name)
{
    return tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                         "invalid %s time: expected Unix seconds or RFC 3339", name);
}

/* Leaves *out_ms as it is if the parameter is missing. */
static enum tide_err read_time(struct call *call, const char *name, int64_t *out_ms)
{
    const struct tide_slice text = tide__param_text(call, name);

    if (text.len == 0 || (tide_time_parse(text, out_ms) && *out_ms >= 0 && *out_ms <= TIME_MS_MAX))
        return TIDE_OK;
    return invalid_time(call, name);
}

enum tide_err tide__deletion_check_unit(struct call *call, const char *name)
{
    double seconds;

    /* Go's zero time, which clients send for an open start, is long before the relative times. */
    if (!tide_number_parse(tide__param_text(call, name), &seconds) ||
        (seconds >= 0 ? seconds * 1000 <= (double)TIME_MS_MAX : seconds < RELATIVE_SECONDS_MIN))
        return TIDE_OK;
    return invalid_time(call, name);
}

enum tide_err tide__deletion_read_range(struct deletion *deletion, bool needs_start)
{
    const int64_t last_ms = INT64_MAX / TIDE_NS_PER_MS;
    struct tide_tombstone *scope = &deletion->scope;
    struct call *call = deletion->call;
    enum tide_err err;

    scope->min_ms = needs_start ? -1 : 0;
    scope->max_ms = INT64_MAX;
    err = read_time(call, "start", &scope->min_ms);
    if (err == TIDE_OK)
        err = read_time(call, "end", &scope->max_ms);
    if (err != TIDE_OK)
        return err;
    if (scope->min_ms < 0)
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID, "the parameter \"start\" is missing");
    if (scope->min_ms > scope->max_ms)
        return tide_diag_err(&call->diag, TIDE_ERR_INVALID, "the start time is after the end time");
    deletion->start_ns = scope->min_ms > last_ms ? INT64_MAX : scope->min_ms * TIDE_NS_PER_MS;
    deletion->end_ns = scope->max_ms >= last_ms ? INT64_MAX : (scope->max_ms + 1) * TIDE_NS_PER_MS;
    return TIDE_OK;
}

/* ---- Tombstones ---- */

enum tide_err tide__deletion_apply(const struct deletion *deletion,
                                   const struct tide_tombstone *tombstone)
{
    struct call *call = deletion->call;
    const struct tide_querier_admin *admin = call->querier->options.admin;
    const enum tide_err err = tide_query_check(&call->limits);

    return err != TIDE_OK ? err
                          : admin->delete_series(admin->context, tombstone,
                                                 call->limits.deadline_mono_ms, &call->diag);
}

/* The batches are in order of time, so that each concerns few blocks. If they do not all fit into a
 * shard at once, compaction then need not rewrite the same blocks again and again. */
static enum tide_err apply_ids(const struct deletion *deletion, uint8_t *ids, size_t count)
{
    enum tide_err err = TIDE_OK;

    tide_item_ids_sort_by_time(ids, count);
    for (size_t first = 0; err == TIDE_OK && first < count; first += tide_knobs.tombstone_ids_max) {
        const size_t batch_count = count - first < tide_knobs.tombstone_ids_max
                                       ? count - first
                                       : tide_knobs.tombstone_ids_max;
        uint8_t *batch = ids + first * TIDE_ITEM_ID_BYTES;
        struct tide_tombstone tombstone = deletion->scope;

        tide_item_ids_sort(batch, batch_count);
        tombstone.item_ids = (struct tide_slice){batch, batch_count * TIDE_ITEM_ID_BYTES};
        while ((err = tide__deletion_apply(deletion, &tombstone)) == TIDE_ERR_LIMIT && first > 0) {
            deletion->call->diag.text[0] = '\0';
            tide_clock_sleep_ms(ROOM_POLL_MS);
        }
    }
    return err;
}

enum tide_err tide__deletion_await_adoption(const struct deletion *deletion)
{
    struct call *call = deletion->call;
    const struct tide_querier_admin *admin = call->querier->options.admin;

    return admin->await_adoption(admin->context, call->limits.deadline_mono_ms, &call->diag);
}

bool tide__deletion_retry(const struct deletion *deletion, enum tide_err *err)
{
    if (*err == TIDE_OK) /* What is replayed later would escape the deletion. */
        *err = tide__call_require_complete(deletion->call);
    return tide_clock_mono_ms() < deletion->retry_until_ms &&
           tide__call_retry(deletion->call, err, &deletion->call->diag);
}

enum tide_err tide__deletion_by_ids(struct deletion *deletion, tide__deletion_search search,
                                    uint32_t ids_max, const struct tide_tombstone *fallback)
{
    struct call *call = deletion->call;
    struct tide_matches matches;
    struct tide_diag diag;
    enum tide_err err = tide__deletion_await_adoption(deletion);

    if (err != TIDE_OK)
        return err;
    for (;;) {
        diag.text[0] = '\0';
        tide__list_empty(&deletion->warnings);
        tide_matches_init(&matches, deletion->is_dry_run ? 0 : ids_max, &call->limits);
        err = search(deletion, &matches, &diag);
        if (!tide__deletion_retry(deletion, &err))
            break;
        tide_matches_deinit(&matches);
    }
    deletion->items = matches.count;
    if (err != TIDE_OK)
        err = tide__evaluation_error(call, err, &diag);
    else if (deletion->is_dry_run)
        err = TIDE_OK;
    else if (!tide_matches_overflow(&matches))
        err = apply_ids(deletion, matches.ids, matches.id_count);
    else if (fallback != NULL)
        err = tide__deletion_apply(deletion, fallback);
    else
        err = tide_diag_err(&call->diag, TIDE_ERR_LIMIT,
                            "nothing was deleted, because the query matches more than %u %s: "
                            "divide its time range",
                            ids_max, item_names[deletion->scope.signal]);
    tide_matches_deinit(&matches);
    return err;
}

/* ---- Requests ---- */

/* The id is given out before anything is deleted, since a request that fails may have deleted a
 * part. It says nothing of the request but its time. */
static enum tide_err draw_id(struct deletion *deletion)
{
    struct call *call = deletion->call;
    uint64_t bits;
    char text[24];
    const enum tide_err err = tide_random_bytes(&bits, sizeof(bits), &call->diag);

    if (err != TIDE_OK)
        return err;
    deletion->scope.deletion = tide_deletion_id(tide_clock_wall_ms(), bits);
    snprintf(text, sizeof(text), "%" PRIu64, deletion->scope.deletion);
    tide_http_add_header(call->x, "Tidemark-Deletion", text);
    tide_log(TIDE_LOG_INFO, "querier", "received a deletion", "deletion=%s tenant=%.*s of=%s", text,
             TIDE_SLICE_ARGS(call->tenant), item_names[deletion->scope.signal]);
    return TIDE_OK;
}

static enum tide_err begin(struct deletion *deletion)
{
    struct call *call = deletion->call;
    enum tide_err err = tide_tenant_check("X-Scope-OrgID", call->tenant, &call->diag); /* One. */

    deletion->scope.tenant = call->tenant;
    deletion->retry_until_ms = call->limits.deadline_mono_ms;
    call->limits.read_consistency = NULL; /* A replica that lags would miss items. */
    call->limits.samples_max = call->limits.series_max = 0;
    call->limits.deadline_mono_ms = tide_clock_mono_ms() + DEADLINE_MS;
    tide_http_set_write_deadline(call->x, call->limits.deadline_mono_ms, &call->limits.canceled);
    if (err == TIDE_OK)
        err = tide_tenant_writable(call->tenant, &call->diag);
    if (err == TIDE_OK)
        err = tide_http_api_param_bool(call->x, "dry_run", &deletion->is_dry_run, &call->diag);
    /* Older ingesters would drop the id from their tombstones. */
    return err == TIDE_OK && !deletion->is_dry_run && tide_format() >= TIDE_FORMAT_0_5
               ? draw_id(deletion)
               : err;
}

static void respond_counts(const struct deletion *deletion)
{
    struct response response;

    tide__response_begin(&response, deletion->call);
    tide_json_object_begin(&response.json);
    if (deletion->scope.signal == TIDE_SIGNAL_METRICS)
        tide_json_field_u64(&response.json, "series", deletion->series);
    tide_json_field_u64(&response.json, item_names[deletion->scope.signal], deletion->items);
    tide_json_object_end(&response.json);
    tide__response_end(&response, deletion->warnings.items, deletion->warnings.count, NULL, 0);
}

void tide__deletion_handle(struct tide_querier *querier, struct tide_http_exchange *x,
                           enum tide_signal_id signal, enum tide_err (*serve)(struct deletion *))
{
    struct call call;
    struct deletion deletion = {
        .call = &call,
        .scope.signal = signal,
        .warnings = {.call = &call, .item_bytes = sizeof(struct tide_slice)}};
    enum tide_err err;

    if (!tide__admin_begin(&call, querier, x))
        return;
    err = begin(&deletion);
    if (err == TIDE_OK)
        err = serve(&deletion);
    if (err == TIDE_OK && (deletion.is_dry_run || deletion.warnings.count > 0))
        respond_counts(&deletion);
    else
        tide__admin_respond(&call, err);
    tide__list_deinit(&deletion.warnings);
    tide__call_finish(&call);
}
