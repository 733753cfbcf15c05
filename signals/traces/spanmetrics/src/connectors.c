#include "connectors_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/model/source.h"

/* Names are looked for in this time, and remembered as long, because a source may have only the
 * samples since the last flush. Together that is PromQL's lookback, in which a series is seen. */
#define LOOKBACK_MS (5 * TIDE__MINUTE_MS / 2)
/* The samples wait meanwhile. */
#define TIMEOUT_MS 1000

/* How to find the series of a connector, by enum key_type. */
static const struct {
    size_t first_series; /* It has the names of this series and of all later ones. */
    const char *marker;  /* A label that its series have, and Tidemark's do not. */
    const char *label;
} probes[] = {[KEY_OPERATION] = {TIDE__FAMILY_SERIES, "job", "service_name"},
              [KEY_CALL] = {0, "failed", "server"}};

void tide__connectors_deinit(struct connectors *connectors)
{
    tide_map_clear(&connectors->names[KEY_OPERATION], tide_mem_free);
    tide_map_clear(&connectors->names[KEY_CALL], tide_mem_free);
}

struct name {
    struct tide_map_node node;
    int64_t seen_ms;
};

struct listing {
    struct tide_map *names;
    int64_t now_ms;
    bool has_failed;
};

static bool take_name(void *context, const union tide_source_response *response)
{
    struct listing *listing = context;
    uint8_t room[TIDE__NAME_BYTES_MAX];
    const struct tide_slice text = tide__name_pack(response->text, room);
    struct name *name = tide_map_get(listing->names, text);

    if (name == NULL && listing->names->count < TIDE__LABEL_SETS_MAX) {
        name = tide_map_add(listing->names, text, sizeof(*name));
        listing->has_failed |= name == NULL;
    }
    if (name != NULL)
        name->seen_ms = listing->now_ms;
    return !listing->has_failed;
}

static enum tide_err probe(const struct tide_source *source, struct tide_slice tenant,
                           int64_t now_ms, enum key_type type, struct tide_map *names)
{
    const char *metric = tide__span_series_metric(type, probes[type].first_series + PART_COUNTER);
    struct tide_matcher matchers[2];
    const struct tide_source_request request = {.kind = TIDE_REQUEST_LABELS,
                                                .select = {.tenant = tenant,
                                                           .matchers = matchers,
                                                           .matcher_count = 2,
                                                           .mint_ms = now_ms - LOOKBACK_MS,
                                                           .maxt_ms = now_ms + LOOKBACK_MS,
                                                           .present = true},
                                                .name = tide_slice_str(probes[type].label),
                                                .text_limit = TIDE__LABEL_SETS_MAX};
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + TIMEOUT_MS};
    struct listing listing = {.names = names, .now_ms = now_ms};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_diag diag = {{0}};
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_matcher_init(&matchers[0], TIDE_MATCH_EQ, TIDE_SLICE(TIDE_LABEL_METRIC),
                                tide_slice_str(metric), arena, &diag);
    if (err == TIDE_OK)
        err = tide_matcher_init(&matchers[1], TIDE_MATCH_NE, tide_slice_str(probes[type].marker),
                                TIDE_SLICE(""), arena, &diag);
    if (err == TIDE_OK)
        err = source->request(source->context, &request, &limits,
                              (struct tide_response_sink){&listing, take_name}, &diag);
    tide_arena_free(arena);
    TIDE_MAP_EACH (struct name, name, names) {
        if (err != TIDE_OK || llabs(now_ms - name->seen_ms) < LOOKBACK_MS)
            continue;
        tide_map_remove(names, &name->node);
        tide_mem_free(name);
    }
    return listing.has_failed ? TIDE_ERR_NO_MEMORY : err;
}

enum tide_err tide__connectors_update(struct connectors *connectors,
                                      const struct tide_source *source, struct tide_slice tenant,
                                      int64_t now_ms)
{
    struct tide_map *names = connectors->names;
    const enum tide_err err = probe(source, tenant, now_ms, KEY_OPERATION, &names[KEY_OPERATION]);

    return err == TIDE_OK ? probe(source, tenant, now_ms, KEY_CALL, &names[KEY_CALL]) : err;
}

size_t tide__connectors_own_series(const struct connectors *connectors, const struct key *key)
{
    const struct tide_slice name = key->type == KEY_CALL ? key->name : key->service.name;

    return name.len > 0 && tide_map_get(&connectors->names[key->type], name) != NULL
               ? probes[key->type].first_series
               : TIDE__SERIES;
}
