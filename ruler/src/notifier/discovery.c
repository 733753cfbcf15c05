#include "discovery_private.h"

#include "labels_private.h"

#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/worker.h"

#include <pthread.h>

/* Kubernetes reports changes one by one. */
#define DEBOUNCE_MS 200
#define ALERTS_PATH "/api/v2/alerts"

TIDE_COUNTER(lookup_failures, "tide_ruler_discovery_failures_total", "",
             "Failed attempts to discover Alertmanagers.");

struct tide__discovery {
    struct tide__notifier *notifier;
    struct tide_discovery *targets;
    struct tide_worker *worker;

    pthread_mutex_t lock;                 /* Guards the fields below. */
    struct tide_ruler_settings *settings; /* NULL: none yet. */
    struct tide_buf active, dropped;      /* Elements of JSON arrays. */
};

/* ---- From addresses to URLs ---- */

/* The Alertmanagers that are being collected. */
struct collection {
    struct tide_arena *arena;
    struct tide_ruler_settings *settings;
    const struct tide__alertmanager_config *config;
    struct tide__alertmanager_target *targets;
    size_t count;
    struct tide_json active, dropped;
};

/* Makes the labels that relabel_configs see. Those of a group may replace scheme and path. */
static enum tide_err make_labels(const struct collection *c, struct tide_labels more,
                                 struct tide_arena *arena, struct tide_labels *out)
{
    struct tide_slice prefix = c->config->path_prefix;
    struct tide_label_builder edit;
    const char *path;

    while (prefix.len > 0 && prefix.ptr[0] == '/')
        prefix = (struct tide_slice){prefix.ptr + 1, prefix.len - 1};
    while (prefix.len > 0 && prefix.ptr[prefix.len - 1] == '/')
        prefix.len--;
    path = tide_arena_printf(arena, "%s%.*s" ALERTS_PATH, prefix.len > 0 ? "/" : "",
                             TIDE_SLICE_ARGS(prefix));
    if (path == NULL || !tide_label_builder_init(more, 2, arena, &edit))
        return TIDE_ERR_NO_MEMORY;
    if (tide_labels_get(more, TIDE_SLICE("__scheme__")).len == 0)
        tide_label_builder_set(&edit, TIDE_SLICE("__scheme__"), c->config->scheme);
    if (tide_labels_get(more, TIDE_SLICE("__alerts_path__")).len == 0)
        tide_label_builder_set(&edit, TIDE_SLICE("__alerts_path__"), tide_slice_str(path));
    *out = (struct tide_labels){edit.pairs, edit.count};
    return TIDE_OK;
}

static void show_url(struct tide_json *json, const char *url)
{
    tide_json_object_begin(json);
    tide_json_field_str(json, "url", url);
    tide_json_object_end(json);
}

static char *url_of(struct tide_arena *arena, struct tide_labels labels)
{
    return tide_arena_printf(
        arena, "%.*s://%.*s%.*s",
        TIDE_SLICE_ARGS(tide_labels_get(labels, TIDE_SLICE("__scheme__"))),
        TIDE_SLICE_ARGS(tide_labels_get(labels, TIDE_SLICE("__address__"))),
        TIDE_SLICE_ARGS(tide_labels_get(labels, TIDE_SLICE("__alerts_path__"))));
}

/* Returns how many entries have this URL so far, or SIZE_MAX if the present one is among them. */
static size_t count_entries(const struct collection *c, const char *url)
{
    size_t count = 0;

    for (size_t i = 0; i < c->count; i++) {
        if (strcmp(c->targets[i].url, url) != 0)
            continue;
        if (c->targets[i].config == c->config)
            return SIZE_MAX;
        count++;
    }
    return count;
}

static enum tide_err add_target(void *context, struct tide_labels target, struct tide_arena *arena)
{
    struct collection *c = context;
    struct tide_labels before, after;
    char *url;
    enum tide_err err = make_labels(c, target, arena, &before);

    if (err != TIDE_OK)
        return err;
    after = before;
    if (c->config->relabel != NULL)
        err = tide_relabel_apply(c->config->relabel, before, arena, &after);
    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    if (!tide__is_address(
            tide_labels_get(err == TIDE_OK ? after : before, TIDE_SLICE(TIDE_LABEL_ADDRESS)))) {
        tide_metric_add(&lookup_failures, 1); /* It is not shown, because it may have a password. */
        return TIDE_OK;
    }
    url = url_of(c->arena, err == TIDE_OK ? after : before);
    if (url == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (err != TIDE_OK || c->count == TIDE__ALERTMANAGERS_MAX) {
        show_url(&c->dropped, url);
    } else if (count_entries(c, url) != SIZE_MAX) {
        const size_t entry = count_entries(c, url);

        show_url(&c->active, url);
        c->targets[c->count++] =
            (struct tide__alertmanager_target){url, c->settings, c->config, entry};
    }
    return TIDE_OK;
}

/* Passes the current list of Alertmanagers to the notifier. */
static enum tide_err publish_locked(struct tide__discovery *d)
{
    struct tide_buf active = {0}, dropped = {0};
    struct collection c = {.arena = tide_arena_new(0),
                           .settings = d->settings,
                           .active = tide_json(&active),
                           .dropped = tide_json(&dropped)};
    struct tide_label address = {.name = TIDE_SLICE(TIDE_LABEL_ADDRESS)};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (c.arena != NULL)
        c.targets = tide_arena_new_array(c.arena, TIDE__ALERTMANAGERS_MAX, sizeof(*c.targets));
    if (c.targets != NULL)
        err = TIDE_OK;
    tide_json_array_begin(&c.active);
    tide_json_array_begin(&c.dropped);
    for (size_t i = 0; i < d->settings->alertmanagers.count && err == TIDE_OK; i++) {
        c.config = &d->settings->alertmanagers.list[i];
        address.value = c.config->address;
        err = address.value.len > 0
                  ? add_target(&c, (struct tide_labels){&address, 1}, c.arena)
                  : tide_discovery_targets(d->targets, &c.config->discovery, add_target, &c);
    }
    tide_json_array_end(&c.active);
    tide_json_array_end(&c.dropped);
    if (err == TIDE_OK)
        err = tide__notifier_set(d->notifier, c.targets, c.count);
    tide_buf_deinit(&d->active);
    tide_buf_deinit(&d->dropped);
    d->active = active;
    d->dropped = dropped;
    tide_arena_free(c.arena);
    return err;
}

/* ---- Changes ---- */

static int64_t publish(void *context)
{
    struct tide__discovery *d = context;
    enum tide_err err = TIDE_OK;

    tide_worker_sleep(d->worker, DEBOUNCE_MS);
    pthread_mutex_lock(&d->lock);
    if (d->settings != NULL && !tide_worker_stopping(d->worker))
        err = publish_locked(d);
    pthread_mutex_unlock(&d->lock);
    return err == TIDE_OK ? TIDE_WORKER_IDLE : DEBOUNCE_MS;
}

static void on_change(void *context)
{
    const struct tide__discovery *d = context;

    tide_worker_wake(d->worker);
}

enum tide_err tide__discovery_apply_config(struct tide__discovery *d,
                                           struct tide_ruler_settings *settings)
{
    enum tide_err err;
    bool ok = true;

    for (size_t i = 0; i < settings->alertmanagers.count; i++)
        ok &= tide_discovery_require(d->targets, &settings->alertmanagers.list[i].discovery) ==
              TIDE_OK;
    pthread_mutex_lock(&d->lock);
    tide_ruler_settings_free(d->settings);
    d->settings = tide__settings_ref(settings);
    err = publish_locked(d);
    pthread_mutex_unlock(&d->lock);
    tide_discovery_prune(d->targets);
    return ok ? err : TIDE_ERR_NO_MEMORY;
}

void tide__discovery_write_json(struct tide__discovery *d, struct tide_json *json)
{
    pthread_mutex_lock(&d->lock);
    tide_json_key_str(json, "activeAlertmanagers");
    tide_json_raw(json, tide_buf_view(&d->active));
    tide_json_key_str(json, "droppedAlertmanagers");
    tide_json_raw(json, tide_buf_view(&d->dropped));
    pthread_mutex_unlock(&d->lock);
}

/* ---- Life ---- */

enum tide_err tide__discovery_new(struct tide__notifier *notifier, struct tide__discovery **out)
{
    struct tide__discovery *d = tide_mem_new(sizeof(*d));

    if (d == NULL)
        return TIDE_ERR_NO_MEMORY;
    d->notifier = notifier;
    pthread_mutex_init(&d->lock, NULL);
    *out = d;
    if (tide_discovery_new(
            &(struct tide_discovery_options){"ruler", &lookup_failures, on_change, d},
            &d->targets) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    return tide_worker_new(publish, d, 1, &d->worker);
}

void tide__discovery_free(struct tide__discovery *d)
{
    if (d == NULL)
        return;
    tide_worker_stop(d->worker);
    tide_discovery_free(d->targets);
    tide_worker_free(d->worker);
    tide_ruler_settings_free(d->settings);
    tide_buf_deinit(&d->active);
    tide_buf_deinit(&d->dropped);
    pthread_mutex_destroy(&d->lock);
    tide_mem_free(d);
}
