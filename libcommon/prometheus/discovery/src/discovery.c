/* Keeps the providers, their target groups and their statuses.
 *
 * Each provider refreshes itself on its own thread, by mark and sweep. A refresh begins by clearing
 * is_listed in all groups. The mechanism then builds one group at a time in p->group, and
 * tide__provider_put() marks it and stores it if it has changed. Only when the mechanism has seen
 * its whole source does it call tide__provider_sweep(), which removes the unmarked groups. So a
 * refresh that fails halfway loses no targets.
 *
 * Only a provider's thread changes its groups. It takes the lock for that, but not for reading
 * them. Other threads read them under the lock, and so see each group either old or new. */
#include "provider_private.h"

#include "tide/base/arena.h"
#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/worker.h"

/* Each provider has a thread. */
#define PROVIDERS_MAX 2048u
#define REFRESH_MS_MIN 1000
#define RETRY_MS_MAX 15000
/* A server cannot keep its client away for longer with Retry-After. */
#define RETRY_AFTER_MS_MAX 60000
#define CONNECT_TIMEOUT_MS 10000
#define REQUEST_TIMEOUT_MS 60000
#define QUOTED_BYTES_MAX 300

/* ---- Configurations ---- */

enum tide_err tide__configs_add(struct tide_yaml *yaml, struct tide_sd_configs *to,
                                const struct tide_sd_config *config)
{
    struct tide_sd_config *copy = tide_arena_alloc(yaml->arena, sizeof(*copy));

    /* A configuration has either a static list or a provider of targets. */
    TIDE_ASSERT((config->static_group.len > 0) != (config->specs[TIDE__TARGETS].refresh != NULL));
    TIDE_ASSERT(config->next == NULL);
    if (copy == NULL)
        return TIDE_ERR_NO_MEMORY;
    *copy = *config;
    *(to->last != NULL ? &to->last->next : &to->first) = copy;
    to->last = copy;
    return TIDE_OK;
}

const char *tide_sd_advice(struct tide_slice key)
{
    if (tide_slice_ends(key, TIDE_SLICE("_sd_configs")))
        return "list these targets through http_sd_configs or file_sd_configs";
    if (tide_slice_eq(key, TIDE_SLICE("kubeconfig_file")))
        return "set api_server, with tls_config and authorization";
    if (tide_slice_starts(key, TIDE_SLICE("client_certificate_key")))
        return "let another program keep the token in authorization.credentials_file";
    if (tide_slice_eq(key, TIDE_SLICE("sigv4")))
        return "send the requests through a proxy that signs them";
    if (tide_slice_eq(key, TIDE_SLICE("proxy_connect_header")))
        return "put the user and the password into proxy_url";
    if (tide_slice_ends(key, TIDE_SLICE("_ref")))
        return "put the secret into a file, and use the key that ends in _file";
    return NULL;
}

#define MEMBER(name, is_text)                                                                      \
    {                                                                                              \
        offsetof(struct tide__provider_spec, name),                                                \
            sizeof(((struct tide__provider_spec *)NULL)->name), is_text                            \
    }

/* The members of a spec, except for `http`. This one table is used both to hash a spec and to copy
 * it, so no provider can depend on a member that its hash leaves out. */
static const struct spec_member {
    size_t offset, bytes;
    bool is_text; /* It is a struct tide_slice. */
} spec_members[] = {
    MEMBER(refresh, false),       MEMBER(refresh_ms, false),    MEMBER(location, true),
    MEMBER(query, true),          MEMBER(type, true),           MEMBER(api, true),
    MEMBER(plural, true),         MEMBER(namespace, true),      MEMBER(label_selector, true),
    MEMBER(field_selector, true), MEMBER(unix_socket, true),    MEMBER(datacenter, true),
    MEMBER(tag_separator, true),  MEMBER(services, true),       MEMBER(tags, true),
    MEMBER(filter, true),         MEMBER(health_filter, true),  MEMBER(host_networking_host, true),
    MEMBER(port, false),          MEMBER(own_namespace, false), MEMBER(match_first_network, false),
};
#define SPEC_MEMBER_COUNT (sizeof(spec_members) / sizeof(spec_members[0]))

/* Returns the text of a member that is one, and the bytes of any other. */
static struct tide_slice member_value(const struct tide__provider_spec *spec,
                                      const struct spec_member *member)
{
    const uint8_t *at = (const uint8_t *)spec + member->offset;
    struct tide_slice text;

    if (!member->is_text)
        return (struct tide_slice){at, member->bytes};
    TIDE_ASSERT(member->bytes == sizeof(text));
    memcpy(&text, at, sizeof(text));
    return text;
}

static uint64_t spec_hash(const struct tide__provider_spec *spec)
{
    uint64_t hash = tide_http_client_config_hash(&spec->http);

    for (size_t i = 0; i < SPEC_MEMBER_COUNT; i++)
        hash = tide_hash64(member_value(spec, &spec_members[i]), hash);
    return hash;
}

struct tide__provider_keys tide__provider_keys(const struct tide_sd_config *config)
{
    struct tide__provider_keys keys = {{0}};

    for (size_t i = 0; i < TIDE__PROVIDERS; i++)
        if (config->specs[i].refresh != NULL)
            keys.of[i] = spec_hash(&config->specs[i]);
    return keys;
}

uint64_t tide_sd_configs_hash(const struct tide_sd_configs *configs)
{
    uint64_t hash = 0;

    for (const struct tide_sd_config *c = configs->first; c != NULL; c = c->next) {
        const struct tide__provider_keys keys = tide__provider_keys(c);

        hash = tide_hash64(c->static_group, tide_hash64(TIDE_MAP_KEY(keys), hash));
    }
    return hash;
}

/* Copies a spec, and puts its texts into arena. Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err spec_copy(const struct tide__provider_spec *spec, struct tide_arena *arena,
                               struct tide__provider_spec *out)
{
    for (size_t i = 0; i < SPEC_MEMBER_COUNT; i++) {
        const struct spec_member *member = &spec_members[i];
        struct tide_slice value = member_value(spec, member);
        uint8_t *to = (uint8_t *)out + member->offset;

        if (member->is_text) {
            value = tide_arena_copy(arena, value);
            if (value.ptr == NULL)
                return TIDE_ERR_NO_MEMORY;
            memcpy(to, &value, sizeof(value));
        } else {
            memcpy(to, value.ptr, value.len);
        }
    }
    out->http = spec->http;
    return tide_http_client_config_copy(&out->http, arena);
}

/* ---- Groups ---- */

static void group_free(void *entry)
{
    struct tide__group *group = entry;

    tide_mem_free((void *)group->packed.ptr);
    tide_mem_free(group);
}

void tide__provider_end_labels(struct tide__provider *p)
{
    tide_labels_pack(tide_label_builder_view(&p->labels), &p->group);
    p->labels.count = 0;
}

static void begin_group(struct tide__provider *p)
{
    tide_buf_deinit(&p->group);
    tide_arena_reset(p->labels.arena);
    p->labels = (struct tide_label_builder){.arena = p->labels.arena};
}

static enum tide_err replace_locked(struct tide__provider *p, struct tide__group *group,
                                    struct tide_slice key)
{
    uint8_t *copy;

    if (p->group.len == 0) {
        TIDE_ASSERT(group != NULL);
        tide_map_remove(&p->groups, &group->node);
        group_free(group);
        return TIDE_OK;
    }
    copy = tide_mem_alloc(p->group.len);
    if (copy != NULL && group == NULL)
        group = tide_map_add(&p->groups, key, sizeof(*group));
    if (copy == NULL || group == NULL) {
        tide_mem_free(copy);
        return TIDE_ERR_NO_MEMORY;
    }
    tide_mem_free((void *)group->packed.ptr);
    group->packed = (struct tide_slice){memcpy(copy, p->group.ptr, p->group.len), p->group.len};
    group->is_listed = true;
    return TIDE_OK;
}

enum tide_err tide__provider_put(struct tide__provider *p, struct tide_slice key)
{
    struct tide_discovery *d = p->discovery;
    struct tide__group *group = tide_map_get(&p->groups, key);
    enum tide_err err = p->labels.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&p->group);

    if (group != NULL)
        group->is_listed = true;
    if (err == TIDE_OK &&
        (group == NULL ? p->group.len > 0
                       : !tide_slice_eq(group->packed, tide_buf_view(&p->group)))) {
        pthread_mutex_lock(&d->lock);
        tide__feeds_mark_locked(p, key); /* The key may belong to a group that is removed next. */
        err = replace_locked(p, group, key);
        p->status.version++;
        pthread_mutex_unlock(&d->lock);
        d->options.changed(d->options.context);
    }
    begin_group(p);
    return err;
}

void tide__provider_sweep(struct tide__provider *p)
{
    begin_group(p);
    TIDE_MAP_EACH (struct tide__group, group, &p->groups) {
        if (!group->is_listed) {
            const enum tide_err err = tide__provider_put(p, group->node.key);

            TIDE_ASSERT(err == TIDE_OK); /* Removing a group needs no memory. */
        }
    }
}

/* ---- The thread of a provider ---- */

enum tide_err tide__provider_check(void *provider, bool has_progressed)
{
    const struct tide__provider *p = provider;

    (void)has_progressed;
    return atomic_load(&p->is_stopping) ? TIDE_ERR_CANCELED : TIDE_OK;
}

static enum tide_err send_request(struct tide__provider *p,
                                  const struct tide_http_client_request *request,
                                  struct tide_diag *diag)
{
    const struct tide_discovery *d = p->discovery;

    if (d->offline_responder != NULL)
        return d->offline_responder(d->options.context, request, &p->response, diag);
    if (p->client == NULL && tide_http_client_new(&p->client) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    return tide_http_client_do(p->client, request, &p->response, diag);
}

enum tide_err tide__provider_get(struct tide__provider *p, struct tide_http_client_request request,
                                 struct tide_diag *diag)
{
    enum tide_err err;

    TIDE_ASSERT((request.into != NULL) != (request.on_body != NULL));
    p->response = (struct tide_http_client_response){0};
    if (request.url == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (request.check == NULL) {
        request.check = tide__provider_check;
        request.context = p;
    }
    request.config = request.config != NULL ? request.config : &p->spec.http;
    request.timeout_ms = request.timeout_ms > 0 ? request.timeout_ms : REQUEST_TIMEOUT_MS;
    request.connect_timeout_ms = CONNECT_TIMEOUT_MS;
    request.into_bytes_max = TIDE__INPUT_BYTES_MAX;
    err = send_request(p, &request, diag);
    if (err != TIDE_OK || p->response.status == 200)
        return err;
    p->pause_ms_min = tide_min_i64(p->response.retry_after_ms, RETRY_AFTER_MS_MAX);
    return tide_diag_err(
        diag, TIDE_ERR_UNAVAILABLE, "HTTP status %d: %.*s", p->response.status,
        TIDE_SLICE_ARGS(tide_slice_cut_utf8(p->response.error_body, QUOTED_BYTES_MAX)));
}

void tide__provider_report(struct tide__provider *p, enum tide_err err,
                           const struct tide_diag *diag)
{
    struct tide_discovery *d = p->discovery;
    struct tide_diag error = {""}, place = {""};
    const bool was_failing = p->status.error.text[0] != '\0';
    const bool is_change = p->status.is_pending || (err != TIDE_OK) != was_failing ||
                           p->status.is_undefined != p->is_undefined;

    TIDE_ASSERT(err != TIDE_END);
    p->failure_count = err == TIDE_OK ? 0 : p->failure_count + 1;
    if (err != TIDE_OK) {
        tide_diag_set(
            &place, "%.*s",
            TIDE_SLICE_ARGS(p->spec.location.len > 0 ? p->spec.location : p->spec.plural));
        place.text[strcspn(place.text, "?")] = '\0'; /* Parameters may be secret. */
        tide_diag_set(&error, "%s: %s", tide_log_url(place.text),
                      diag->text[0] != '\0' ? diag->text : tide_err_text(err));
        tide_metric_add(d->options.failures, 1);
    }
    if (p->failure_count == 1)
        tide_log(TIDE_LOG_WARN, d->options.component,
                 "service discovery has failed; keeping the known targets", "error=%s", error.text);
    pthread_mutex_lock(&d->lock);
    p->status = (struct tide_discovery_status){
        .version = p->status.version + is_change, .is_undefined = p->is_undefined, .error = error};
    p->has_succeeded |= err == TIDE_OK;
    pthread_mutex_unlock(&d->lock);
    if (is_change)
        d->options.changed(d->options.context);
}

int64_t tide__discovery_refresh(void *provider)
{
    struct tide__provider *p = provider;
    struct tide_diag diag = {""};
    int64_t pause_ms = tide_max_i64(p->spec.refresh_ms, REFRESH_MS_MIN);
    enum tide_err err;

    TIDE_ASSERT(p->group.len == 0);
    TIDE_ASSERT(!p->labels.failed);
    p->pause_ms_min = 0;
    TIDE_MAP_EACH (struct tide__group, group, &p->groups)
        group->is_listed = false;
    err = p->spec.refresh(p, &diag);
    if (p->labels.failed) { /* The mechanism has judged its input by a text that was missing. */
        err = TIDE_ERR_NO_MEMORY;
        diag = (struct tide_diag){""};
    }
    begin_group(p);
    if (atomic_load(&p->is_stopping))
        return TIDE_WORKER_IDLE;
    tide__provider_report(p, err, &diag);
    if (err != TIDE_OK)
        pause_ms = tide_backoff_ms(p->failure_count - 1, REFRESH_MS_MIN,
                                   p->spec.refresh_ms == 0 ? RETRY_MS_MAX : pause_ms);
    return tide_max_i64(pause_ms, p->pause_ms_min);
}

/* ---- Providers ---- */

static void provider_free(struct tide__provider *p)
{
    tide_worker_free(p->worker);
    TIDE_ASSERT(p->group.ptr == NULL); /* Each refresh frees it. */
    tide_http_client_free(p->client);
    tide_buf_deinit(&p->resource_version);
    tide_map_clear(&p->groups, group_free);
    tide_arena_free(p->labels.arena);
    tide_arena_free(p->spec_arena);
    tide_mem_free(p);
}

static struct tide__provider *find_locked(const struct tide_discovery *d,
                                          const struct tide__provider_spec *spec)
{
    const uint64_t hash = spec_hash(spec);

    return tide_map_get(&d->providers, TIDE_MAP_KEY(hash));
}

static struct tide__provider *start_locked(struct tide_discovery *d,
                                           const struct tide__provider_spec *spec)
{
    const uint64_t hash = spec_hash(spec);
    struct tide__provider *p = d->providers.count == PROVIDERS_MAX
                                   ? NULL
                                   : tide_map_add(&d->providers, TIDE_MAP_KEY(hash), sizeof(*p));

    if (p == NULL)
        return NULL;
    p->discovery = d;
    p->status.is_pending = true;
    p->spec_arena = tide_arena_new_small();
    p->labels.arena = tide_arena_new_small();
    if (p->spec_arena == NULL || p->labels.arena == NULL)
        goto fail;
    if (spec_copy(spec, p->spec_arena, &p->spec) != TIDE_OK)
        goto fail;
    TIDE_ASSERT(spec_hash(&p->spec) == hash);
    if (d->offline_responder == NULL &&
        tide_worker_new(tide__discovery_refresh, p, 1, &p->worker) != TIDE_OK)
        goto fail;
    return p;

fail:
    tide_map_remove(&d->providers, &p->node);
    provider_free(p);
    return NULL;
}

enum tide_err tide_discovery_require(struct tide_discovery *d,
                                     const struct tide_sd_configs *configs)
{
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&d->lock);
    for (const struct tide_sd_config *c = configs->first; c != NULL; c = c->next)
        for (size_t i = 0; i < TIDE__PROVIDERS; i++) {
            struct tide__provider *p;

            if (c->specs[i].refresh == NULL)
                continue;
            p = find_locked(d, &c->specs[i]);
            if (p == NULL)
                p = start_locked(d, &c->specs[i]);
            if (p == NULL)
                err = TIDE_ERR_NO_MEMORY;
            else
                p->is_required = true;
        }
    pthread_mutex_unlock(&d->lock);
    return err;
}

void tide_discovery_prune(struct tide_discovery *d)
{
    struct tide_list unused = {0};

    pthread_mutex_lock(&d->lock);
    TIDE_MAP_EACH (struct tide__provider, p, &d->providers) {
        if (!p->is_required) { /* All are told first, so that their waits overlap. */
            atomic_store(&p->is_stopping, true);
            tide_map_remove(&d->providers, &p->node);
            tide_list_push_back(&unused, &p->node.order);
        }
        p->is_required = false;
    }
    pthread_mutex_unlock(&d->lock);
    for (struct tide_list_node *node = unused.first, *next; node != NULL; node = next) {
        next = node->next;
        provider_free(TIDE_CONTAINER_OF(node, struct tide__provider, node.order));
    }
}

enum tide_err tide_discovery_new(const struct tide_discovery_options *options,
                                 struct tide_discovery **out)
{
    struct tide_discovery *d = tide_mem_new(sizeof(*d));

    if (d == NULL)
        return TIDE_ERR_NO_MEMORY;
    d->options = *options;
    pthread_mutex_init(&d->lock, NULL);
    *out = d;
    return TIDE_OK;
}

void tide_discovery_free(struct tide_discovery *d)
{
    if (d == NULL)
        return;
    TIDE_ASSERT(d->feeds.first == NULL);
    while (d->providers.count > 0)
        tide_discovery_prune(d);
    tide_map_clear(&d->providers, NULL);
    pthread_mutex_destroy(&d->lock);
    tide_mem_free(d);
}

void tide__discovery_set_offline(struct tide_discovery *d, tide__http_responder *respond)
{
    TIDE_ASSERT(d->providers.count == 0);
    d->offline_responder = respond;
}

struct tide__provider *tide__discovery_provider(struct tide_discovery *d, size_t index)
{
    struct tide__provider *p = tide_map_first(&d->providers);

    TIDE_ASSERT(d->offline_responder != NULL);
    for (size_t i = 0; i < index && p != NULL; i++)
        p = tide_map_next(p);
    return p;
}

/* ---- Targets ---- */

struct tide_discovery_status tide_discovery_status(struct tide_discovery *d,
                                                   const struct tide_sd_configs *configs)
{
    struct tide_discovery_status status = {0};

    pthread_mutex_lock(&d->lock);
    for (const struct tide_sd_config *c = configs->first; c != NULL; c = c->next)
        for (size_t i = 0; i < TIDE__PROVIDERS; i++) {
            const struct tide__provider *p;

            if (c->specs[i].refresh == NULL)
                continue;
            p = find_locked(d, &c->specs[i]);
            if (p == NULL) {
                tide_diag_set(&status.error,
                              "no memory, or more than %u files, names, URLs and watches",
                              PROVIDERS_MAX);
                continue;
            }
            status.version += p->status.version;
            status.is_pending |= p->status.is_pending;
            status.is_undefined |= p->status.is_undefined;
            tide_diag_set(&status.error, "%s", p->status.error.text);
        }
    pthread_mutex_unlock(&d->lock);
    return status;
}

enum tide_err tide__provider_groups(struct tide_discovery *d,
                                    const struct tide__provider_spec *spec,
                                    tide__raw_group_visitor *visit, void *context)
{
    const struct tide__provider *p;
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&d->lock);
    p = find_locked(d, spec);
    if (p != NULL && p->has_succeeded)
        TIDE_MAP_EACH (const struct tide__group, group, &p->groups)
            if (err == TIDE_OK)
                err = visit(context, group);
    pthread_mutex_unlock(&d->lock);
    return err;
}

bool tide__group_next(struct tide_reader *group, struct tide_label_builder *b)
{
    struct tide_labels labels;
    enum tide_err err;

    if (group->rest.len == 0)
        return false;
    err = tide_labels_unpack(group, b->arena, &labels);
    /* Whatever the input was, a group was packed from sorted labels without empty texts. */
    TIDE_ASSERT(err != TIDE_ERR_CORRUPT);
    if (err == TIDE_OK)
        tide_label_builder_fill(b, labels);
    else
        b->failed = true;
    return !b->failed;
}

enum tide_err tide__visit_target(const struct tide__visit *v, struct tide_label_builder *target,
                                 const struct tide_label_builder *defaults)
{
    tide_label_builder_fill(target, tide_label_builder_view(defaults));
    if (target->failed || defaults->failed)
        return TIDE_ERR_NO_MEMORY;
    return v->visit(v->context, tide_label_builder_view(target), v->arena);
}

static enum tide_err visit_group(const struct tide__visit *v, struct tide_slice packed)
{
    struct tide_reader group = tide_reader(packed);
    struct tide_label_builder common = {.arena = v->arena};
    enum tide_err err = tide__group_next(&group, &common) ? TIDE_OK : TIDE_ERR_NO_MEMORY;
    const void *mark = tide_arena_mark(v->arena);

    while (err == TIDE_OK && group.rest.len > 0) {
        struct tide_label_builder target = {.arena = v->arena};

        tide__group_next(&group, &target);
        err = tide__visit_target(v, &target, &common);
        tide_arena_rewind(v->arena, mark);
    }
    return err;
}

bool tide__visit_prepare_locked(const struct tide_discovery *d,
                                const struct tide__provider_keys *keys, struct tide__visit *v)
{
    for (size_t i = 0; i < TIDE__PROVIDERS; i++) {
        v->providers[i] = NULL;
        if (keys->of[i] == 0)
            continue;
        v->providers[i] = tide_map_get(&d->providers, TIDE_MAP_KEY(keys->of[i]));
        if (v->providers[i] == NULL)
            return false;
        /* Targets that lack the labels of their pods would make other series for a while. */
        if (i != TIDE__TARGETS && !v->providers[i]->has_succeeded)
            return false;
    }
    return true;
}

enum tide_err tide__visit_group_locked(const struct tide__visit *v,
                                       const struct tide_sd_config *config,
                                       struct tide_slice packed)
{
    TIDE_ASSERT(packed.len > 0); /* Empty groups are removed. */
    tide_arena_reset(v->arena);
    return (config->visit != NULL ? config->visit : visit_group)(v, packed);
}

static enum tide_err visit_config_locked(const struct tide_discovery *d,
                                         const struct tide_sd_config *c, struct tide__visit *v)
{
    const struct tide__provider_keys keys = tide__provider_keys(c);

    if (!tide__visit_prepare_locked(d, &keys, v))
        return TIDE_OK;
    if (v->providers[TIDE__TARGETS] == NULL)
        return tide__visit_group_locked(v, c, c->static_group);
    TIDE_MAP_EACH (const struct tide__group, group, &v->providers[TIDE__TARGETS]->groups) {
        const enum tide_err err = tide__visit_group_locked(v, c, group->packed);

        if (err != TIDE_OK)
            return err;
    }
    return TIDE_OK;
}

enum tide_err tide_discovery_targets(struct tide_discovery *d,
                                     const struct tide_sd_configs *configs,
                                     tide_target_visitor visit, void *context)
{
    struct tide__visit v = {.arena = tide_arena_new(0), .visit = visit, .context = context};
    enum tide_err err = v.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    pthread_mutex_lock(&d->lock);
    for (const struct tide_sd_config *c = configs->first; c != NULL && err == TIDE_OK; c = c->next)
        err = visit_config_locked(d, c, &v);
    pthread_mutex_unlock(&d->lock);
    tide_arena_free(v.arena);
    return err;
}
