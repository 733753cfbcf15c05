#include "discovery_private.h"

#include "labels_private.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/worker.h"

#include <glob.h>
#include <pthread.h>

/* Each Alertmanager has a thread. */
#define ALERTMANAGERS_MAX 100u
#define TARGET_FILE_BYTES_MAX ((size_t)1 << 20)
#define ALERTS_PATH "/api/v2/alerts"

TIDE_COUNTER(lookup_failures, "tide_ruler_discovery_failures_total", "",
             "Failed file reads and DNS lookups of Alertmanager discovery.");

/* The last result of a lookup. */
struct found {
    const struct tide__sd_config *lookup;
    struct tide_arena *arena; /* NULL: nothing yet. */
    struct tide__target_groups groups;
    int64_t due_ms; /* Monotonic clock. */
    bool failed;
};

struct tide__discovery {
    struct tide__notifier *notifier;
    struct tide_worker *worker;

    pthread_mutex_t lock;                 /* Guards the fields below. Not held during a lookup. */
    struct tide_ruler_settings *settings; /* NULL: none yet. */
    struct found *found;                  /* One for each lookup of the settings, in their order. */
    size_t found_count;
    struct tide_buf active, dropped; /* Elements of JSON arrays. */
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
static enum tide_err make_labels(const struct collection *c, struct tide_slice address,
                                 struct tide_labels more, struct tide_labels *out)
{
    struct tide_slice prefix = c->config->path_prefix;
    struct tide__label_edit edit;
    const char *path;

    while (prefix.len > 0 && prefix.ptr[0] == '/')
        prefix = (struct tide_slice){prefix.ptr + 1, prefix.len - 1};
    while (prefix.len > 0 && prefix.ptr[prefix.len - 1] == '/')
        prefix.len--;
    path = tide_arena_printf(c->arena, "%s%.*s" ALERTS_PATH, prefix.len > 0 ? "/" : "",
                             TIDE_SLICE_ARGS(prefix));
    if (path == NULL || !tide__labels_edit(more, 3, c->arena, &edit))
        return TIDE_ERR_NO_MEMORY;
    if (tide_labels_get(more, TIDE_SLICE("__scheme__")).len == 0)
        tide__label_set(&edit, TIDE_SLICE("__scheme__"), c->config->scheme);
    if (tide_labels_get(more, TIDE_SLICE("__alerts_path__")).len == 0)
        tide__label_set(&edit, TIDE_SLICE("__alerts_path__"), tide_slice_str(path));
    tide__label_set(&edit, TIDE_SLICE("__address__"), address);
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

static bool has_url(const struct collection *c, const char *url)
{
    for (size_t i = 0; i < c->count; i++)
        if (strcmp(c->targets[i].url, url) == 0)
            return true;
    return false;
}

static enum tide_err add_address(struct collection *c, struct tide_slice address,
                                 struct tide_labels more)
{
    struct tide_labels before, after;
    char *url;
    enum tide_err err = make_labels(c, address, more, &before);

    if (err != TIDE_OK)
        return err;
    after = before;
    if (c->config->relabel != NULL)
        err = tide_relabel_apply(c->config->relabel, before, c->arena, &after);
    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    url = url_of(c->arena, err == TIDE_OK ? after : before);
    if (url == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (err != TIDE_OK || c->count == ALERTMANAGERS_MAX) {
        show_url(&c->dropped, url);
    } else if (!has_url(c, url)) {
        show_url(&c->active, url);
        c->targets[c->count++] = (struct tide__alertmanager_target){url, c->settings, c->config};
    }
    return TIDE_OK;
}

static enum tide_err add_groups(struct collection *c, const struct tide__target_groups *groups)
{
    enum tide_err err = TIDE_OK;

    for (size_t g = 0; g < groups->count; g++)
        for (size_t i = 0; i < groups->list[g].targets.count && err == TIDE_OK; i++)
            err = add_address(c, groups->list[g].targets.list[i], groups->list[g].labels);
    return err;
}

/* Passes the current list of Alertmanagers to the notifier. */
static enum tide_err publish_locked(struct tide__discovery *d)
{
    struct tide_buf active = {0}, dropped = {0};
    struct collection c = {.arena = tide_arena_new(0),
                           .settings = d->settings,
                           .active = tide_json(&active),
                           .dropped = tide_json(&dropped)};
    const struct found *found = d->found;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (c.arena != NULL)
        c.targets = tide_arena_new_array(c.arena, ALERTMANAGERS_MAX, sizeof(*c.targets));
    if (c.targets != NULL)
        err = TIDE_OK;
    tide_json_array_begin(&c.active);
    tide_json_array_begin(&c.dropped);
    for (size_t i = 0; i < d->settings->alertmanagers.count && err == TIDE_OK; i++) {
        c.config = &d->settings->alertmanagers.list[i];
        err = add_groups(&c, &c.config->static_configs);
        for (size_t k = 0; k < c.config->lookup_count && err == TIDE_OK; k++)
            err = add_groups(&c, &(found++)->groups);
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

/* ---- Lookups ---- */

static enum tide_err append(struct tide_arena *arena, const struct tide__target_groups *more,
                            struct tide__target_groups *to)
{
    struct tide__target_group *list =
        tide_arena_new_array(arena, to->count + more->count + 1, sizeof(*list));

    if (list == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (to->count > 0)
        memcpy(list, to->list, to->count * sizeof(*list));
    if (more->count > 0)
        memcpy(list + to->count, more->list, more->count * sizeof(*list));
    *to = (struct tide__target_groups){list, to->count + more->count};
    return TIDE_OK;
}

static enum tide_err read_file(const char *path, struct tide_arena *arena,
                               struct tide__target_groups *out, struct tide_diag *diag)
{
    struct tide_yaml yaml = {.arena = arena, .diag = diag};
    struct tide__target_groups groups = {NULL, 0};
    struct tide_buf text = {0};
    const struct yaml_node_s *root = NULL;
    enum tide_err err = tide_file_read(path, TARGET_FILE_BYTES_MAX, &text, diag);

    if (err == TIDE_OK)
        err = tide_yaml_open(&yaml, tide_buf_view(&text), &root);
    if (err == TIDE_OK)
        err = tide__target_groups_read(&yaml, root, &groups);
    tide_yaml_close(&yaml);
    tide_buf_deinit(&text);
    for (size_t i = 0; i < groups.count && err == TIDE_OK; i++) {
        struct tide__label_edit edit;

        if (!tide__labels_edit(groups.list[i].labels, 1, arena, &edit))
            return TIDE_ERR_NO_MEMORY;
        tide__label_set(&edit, TIDE_SLICE("__meta_filepath"), tide_slice_str(path));
        groups.list[i].labels = (struct tide_labels){edit.pairs, edit.count};
    }
    return err == TIDE_OK ? append(arena, &groups, out) : err;
}

static enum tide_err read_files(struct tide_slice pattern, struct tide_arena *arena,
                                struct tide__target_groups *out, struct tide_diag *diag)
{
    const char *text = tide_arena_printf(arena, "%.*s", TIDE_SLICE_ARGS(pattern));
    enum tide_err err = TIDE_OK;
    glob_t paths;

    if (text == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (glob(text, 0, NULL, &paths) != 0)
        return TIDE_OK;
    for (size_t i = 0; i < paths.gl_pathc && err == TIDE_OK; i++) {
        const char *path = tide_arena_printf(arena, "%s", paths.gl_pathv[i]);
        struct tide_diag why = {{0}};

        err = path == NULL ? TIDE_ERR_NO_MEMORY : read_file(path, arena, out, &why);
        if (why.text[0] != '\0')
            (void)tide_diag_err(diag, err, "%s: %s", path, why.text);
    }
    globfree(&paths);
    return err;
}

static enum tide_err look_up(const struct tide__sd_config *lookup, struct tide_arena *arena,
                             struct tide__target_groups *out, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < lookup->files.count && err == TIDE_OK; i++)
        err = read_files(lookup->files.list[i], arena, out, diag);
    for (size_t i = 0; i < lookup->names.count && err == TIDE_OK; i++) {
        struct tide__target_groups groups;

        err = tide__dns_lookup(lookup->names.list[i], lookup, arena, &groups, diag);
        if (err == TIDE_OK)
            err = append(arena, &groups, out);
    }
    return err;
}

/* ---- The thread ---- */

/* Returns the lookup that is due first, or NULL if there is none. */
static struct found *next_locked(struct tide__discovery *d)
{
    struct found *next = NULL;

    for (size_t i = 0; i < d->found_count; i++)
        if (next == NULL || d->found[i].due_ms < next->due_ms)
            next = &d->found[i];
    return next;
}

/* Takes over what a lookup has found. After an error the old addresses stay. */
static void finish_locked(struct tide__discovery *d, struct found *found, struct tide_arena *arena,
                          const struct tide__target_groups *groups, enum tide_err err,
                          const struct tide_diag *diag)
{
    found->due_ms = tide_clock_mono_ms() + found->lookup->refresh_ms;
    if (err == TIDE_OK) {
        tide_arena_free(found->arena);
        found->arena = arena;
        found->groups = *groups;
        err = publish_locked(d);
    } else {
        tide_arena_free(arena);
        tide_metric_add(&lookup_failures, 1);
    }
    if (err != TIDE_OK && !found->failed)
        tide_log(TIDE_LOG_WARN, "ruler", "failed to discover Alertmanagers; keeping the known ones",
                 "error=%s", diag->text[0] != '\0' ? diag->text : tide_err_text(err));
    found->failed = err != TIDE_OK;
}

/* Does one lookup. */
static int64_t turn(void *context)
{
    struct tide__discovery *d = context;
    struct tide__target_groups groups = {NULL, 0};
    struct tide_ruler_settings *settings;
    const struct tide__sd_config *lookup;
    struct tide_diag diag = {{0}};
    struct tide_arena *arena;
    struct found *next;
    int64_t wait_ms;
    enum tide_err err;

    pthread_mutex_lock(&d->lock);
    next = next_locked(d);
    wait_ms = next == NULL ? TIDE_WORKER_IDLE : next->due_ms - tide_clock_mono_ms();
    if (wait_ms > 0 || tide_worker_stopping(d->worker)) {
        pthread_mutex_unlock(&d->lock);
        return wait_ms > 0 ? wait_ms : TIDE_WORKER_IDLE;
    }
    settings = tide__settings_ref(d->settings);
    lookup = next->lookup;
    pthread_mutex_unlock(&d->lock);

    arena = tide_arena_new(0);
    err = arena == NULL ? TIDE_ERR_NO_MEMORY : look_up(lookup, arena, &groups, &diag);

    pthread_mutex_lock(&d->lock);
    if (d->settings == settings)
        finish_locked(d, next, arena, &groups, err, &diag);
    else /* Other settings came meanwhile, and `next` is gone. */
        tide_arena_free(arena);
    pthread_mutex_unlock(&d->lock);
    tide_ruler_settings_free(settings);
    return 0;
}

/* ---- Settings ---- */

static bool is_same(const struct tide_yaml_strings *a, const struct tide_yaml_strings *b)
{
    for (size_t i = 0; i < a->count && a->count == b->count; i++)
        if (!tide_slice_eq(a->list[i], b->list[i]))
            return false;
    return a->count == b->count;
}

/* Moves what the same lookup has found before to a new one. */
static void keep_found(struct found *from, size_t count, struct found *to)
{
    for (size_t i = 0; i < count; i++)
        if (from[i].arena != NULL && is_same(&from[i].lookup->files, &to->lookup->files) &&
            is_same(&from[i].lookup->names, &to->lookup->names) &&
            tide_slice_eq(from[i].lookup->type, to->lookup->type) &&
            from[i].lookup->port == to->lookup->port) {
            to->arena = from[i].arena;
            to->groups = from[i].groups;
            from[i].arena = NULL;
            return;
        }
}

static void found_free(struct found *found, size_t count)
{
    for (size_t i = 0; i < count; i++)
        tide_arena_free(found[i].arena);
    tide_mem_free(found);
}

enum tide_err tide__discovery_apply_config(struct tide__discovery *d,
                                           struct tide_ruler_settings *settings)
{
    const struct tide__alertmanager_configs *alertmanagers = &settings->alertmanagers;
    size_t count = 0;
    struct found *found;
    enum tide_err err;

    for (size_t i = 0; i < alertmanagers->count; i++)
        count += alertmanagers->list[i].lookup_count;
    found = tide_mem_array(count + 1, sizeof(*found));
    if (found == NULL)
        return TIDE_ERR_NO_MEMORY;
    count = 0;
    pthread_mutex_lock(&d->lock);
    for (size_t i = 0; i < alertmanagers->count; i++)
        for (size_t k = 0; k < alertmanagers->list[i].lookup_count; k++) {
            found[count].lookup = &alertmanagers->list[i].lookups[k];
            keep_found(d->found, d->found_count, &found[count++]);
        }
    found_free(d->found, d->found_count);
    tide_ruler_settings_free(d->settings);
    d->settings = tide__settings_ref(settings);
    d->found = found;
    d->found_count = count;
    err = publish_locked(d);
    pthread_mutex_unlock(&d->lock);
    tide_worker_wake(d->worker);
    return err;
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
    return tide_worker_new(turn, d, 1, &d->worker);
}

void tide__discovery_free(struct tide__discovery *d)
{
    if (d == NULL)
        return;
    tide_worker_free(d->worker);
    found_free(d->found, d->found_count);
    tide_ruler_settings_free(d->settings);
    tide_buf_deinit(&d->active);
    tide_buf_deinit(&d->dropped);
    pthread_mutex_destroy(&d->lock);
    tide_mem_free(d);
}
