/* Lists, creates and expires the silences of one tenant. JSON is never passed through: Alertmanager
 * would also read members that were not checked here, such as the id of a silence to replace. */
#include "silences_private.h"

#include "tide/base/ascii.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/cluster/broadcast.h"
#include "tide/codec/json_reader.h"
#include "tide/http/client.h"

#define RESPONSE_BYTES_MAX ((size_t)32 << 20)
/* A list ends before the item that would exceed this. The rest is room for the envelope. */
#define LIST_BYTES_MAX (TIDE_CLUSTER_RESPONSE_BYTES_MAX - 1024u)
/* Limits the silences of a tenant. Expired ones count, because Alertmanager keeps them in memory
 * for days. */
#define SILENCES_MAX 1000u
/* A person waits, and the next Alertmanager may respond. */
#define REQUEST_MS_MAX 8000
/* Alertmanager keeps regular expressions compiled, and one of 3 KB can take 600 MB. The size is
 * that of all in a silence, in bytes with repetitions written out. */
#define REGEX_SIZE_MAX 2000u
#define REGEX_REPEATS_MAX 100u
#define REGEX_GROUPS_MAX 100u

struct session {
    struct tide_ruler *ruler;
    const struct tide__silence_call *call;
    struct tide_arena *arena;
    struct tide_http_client *client;
    struct tide_json_reader *reader;
    const struct tide__alertmanager_target *target;
    struct tide_slice label; /* The tenant's value of TIDE__TENANT_LABEL. It may be empty. */
    int64_t deadline_ms;
    bool
        owns_unscoped; /* Silences without that label, such as those of amtool, are the tenant's. */
    bool is_truncated;
    bool has_responded; /* The target has, so no other one is tried. */
    struct tide_diag *diag;
};

static const struct tide_json_value *member(const struct tide_json_value *object, const char *key)
{
    return object == NULL ? NULL : tide_json_member(object, tide_slice_str(key));
}

static struct tide_slice text_at(const struct tide_json_value *object, const char *key)
{
    const struct tide_json_value *value = member(object, key);

    return tide_json_is(value, TIDE_JSON_STRING) ? value->as.text : TIDE_SLICE("");
}

static bool flag_at(const struct tide_json_value *object, const char *key, bool otherwise)
{
    const struct tide_json_value *value = member(object, key);

    return tide_json_is(value, TIDE_JSON_BOOL) ? value->as.boolean : otherwise;
}

/* Returns an empty array or object in place of a value of another type. */
static const struct tide_json_value *or_empty(const struct tide_json_value *value,
                                              enum tide_json_type type)
{
    static const struct tide_json_value empty = {.span = 1};

    return tide_json_is(value, type) ? value : &empty;
}

/* ---- Requests ---- */

static enum tide_err check_deadline(void *context, bool has_progressed)
{
    const struct session *s = context;

    (void)has_progressed;
    return atomic_load(&s->ruler->stop) || tide_clock_mono_ms() > s->deadline_ms ? TIDE_ERR_TIMEOUT
                                                                                 : TIDE_OK;
}

/* Calls a path below /api/v2/. *out is valid until the next request; out may be NULL. Errors do not
 * name the address, which tenants may not know. */
static enum tide_err request(struct session *s, const char *method, const char *path,
                             struct tide_slice body, const struct tide_json_value **out)
{
    static const char *const content_type = "Content-Type: application/json";
    const struct tide__alertmanager_config *config = s->target->config;
    const char *url = s->target->url;
    struct tide_buf text = {0};
    struct tide_http_client_request r = {
        .method = method,
        .headers = &content_type,
        .header_count = 1,
        .body = body,
        .config = &config->http,
        .timeout_ms = config->timeout_ms < REQUEST_MS_MAX ? config->timeout_ms : REQUEST_MS_MAX,
        .into = &text,
        .into_bytes_max = RESPONSE_BYTES_MAX,
        .check = check_deadline,
        .context = s};
    struct tide_http_client_response response;
    struct tide_diag why = {{0}};
    enum tide_err err;

    if (path != NULL)
        r.url = tide_arena_printf(s->arena, "%.*s/%s", (int)(strrchr(url, '/') - url), url, path);
    if (r.url == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_http_client_do(s->client, &r, &response, &why);
    if (err == TIDE_OK && response.status == 200 && tide_http_client_is_html(s->client))
        err = tide_diag_err(&why, TIDE_ERR_INVALID, "the response is a web page");
    if (err == TIDE_OK && response.status == 200 && out != NULL)
        err = tide_json_read(s->reader, tide_buf_view(&text), out, &why);
    tide_buf_deinit(&text);
    if (err == TIDE_OK && response.status == 200) {
        s->has_responded = true;
        return TIDE_OK;
    }
    if (body.len > 0 && (response.status == 400 || response.status == 422))
        return tide_diag_err(s->diag, TIDE_ERR_INVALID, "Alertmanager rejected the silence: %.*s",
                             TIDE_SLICE_ARGS(tide_slice_trim(response.error_body)));
    tide_log(TIDE_LOG_WARN, "ruler", "a request for silences failed", "url=%s status=%d error=%s",
             r.url, response.status, why.text);
    return TIDE_ERR_UNAVAILABLE;
}

/* Gets "silences" or "alerts". The filter only saves work: the caller checks each item. */
static enum tide_err get_list(struct session *s, const char *name,
                              const struct tide_json_value **out)
{
    struct tide_buf path = {0};
    enum tide_err err;

    tide_buf_str(&path, name);
    if (!s->owns_unscoped) {
        tide_buf_str(&path, "?filter=" TIDE__TENANT_LABEL "%3D%22");
        tide_buf_query_escaped(&path, s->label);
        tide_buf_str(&path, "%22");
    }
    tide_buf_byte(&path, 0);
    *out = NULL;
    err =
        request(s, NULL, path.failed ? NULL : (const char *)path.ptr, (struct tide_slice){0}, out);
    *out = or_empty(err == TIDE_OK ? *out : NULL, TIDE_JSON_ARRAY);
    tide_buf_deinit(&path);
    return err;
}

/* ---- Tenants ---- */

static bool is_about_tenant(const struct tide_json_value *matcher)
{
    return tide_slice_eq(text_at(matcher, "name"), TIDE_SLICE(TIDE__TENANT_LABEL));
}

static bool is_own(const struct session *s, const struct tide_json_value *silence)
{
    const struct tide_json_value *matchers = or_empty(member(silence, "matchers"), TIDE_JSON_ARRAY);
    bool is_scoped = false;

    TIDE_JSON_EACH_ITEM (matcher, matchers) {
        if (!is_about_tenant(matcher))
            continue;
        if (flag_at(matcher, "isRegex", false) || !flag_at(matcher, "isEqual", true) ||
            !tide_slice_eq(text_at(matcher, "value"), s->label))
            return false;
        is_scoped = true;
    }
    return is_scoped || s->owns_unscoped;
}

static bool has_all_groups(struct tide_ruler *ruler, struct tide_slice tenant)
{
    bool has_all;

    pthread_mutex_lock(&ruler->lock);
    has_all = tide__rule_set_has_user_groups(&ruler->set); /* Else they may not be loaded yet. */
    for (size_t i = 0; i < ruler->set.group_count && has_all; i++)
        has_all =
            ruler->set.groups[i]->is_builtin || tide_slice_eq(ruler->set.groups[i]->tenant, tenant);
    pthread_mutex_unlock(&ruler->lock);
    return has_all;
}

/* Returns false if the target's own alert_relabel_configs reserve it for other alerts. */
static bool serves_tenant(const struct session *s)
{
    const struct tide_relabel *relabel = s->target->config->alert_relabel;
    struct tide_label pair = {TIDE_SLICE(TIDE__RELABEL_TENANT), s->call->tenant};
    struct tide_labels labels = {&pair, 1};

    return relabel == NULL || tide_relabel_apply(relabel, labels, s->arena, &labels) == TIDE_OK;
}

/* ---- Actions ---- */

static void write_matcher(struct tide_json *json, struct tide_slice name, struct tide_slice value,
                          bool is_regex, bool is_equal)
{
    tide_json_object_begin(json);
    tide_json_field_string(json, "name", name);
    tide_json_field_string(json, "value", value);
    tide_json_field_bool(json, "isRegex", is_regex);
    tide_json_field_bool(json, "isEqual", is_equal);
    tide_json_object_end(json);
}

/* Writes the matchers of a silence into an open array, except those for the tenant. */
static void copy_matchers(struct tide_json *json, const struct tide_json_value *silence)
{
    const struct tide_json_value *matchers = or_empty(member(silence, "matchers"), TIDE_JSON_ARRAY);

    TIDE_JSON_EACH_ITEM (m, matchers)
        if (!is_about_tenant(m))
            write_matcher(json, text_at(m, "name"), text_at(m, "value"),
                          flag_at(m, "isRegex", false), flag_at(m, "isEqual", true));
}

static bool is_current(const struct session *s, const struct tide_json_value *silence)
{
    return is_own(s, silence) &&
           !tide_slice_eq(text_at(member(silence, "status"), "state"), TIDE_SLICE("expired"));
}

static void write_silence(const struct session *s, const struct tide_json_value *silence,
                          struct tide_json *json)
{
    static const char *const keys[] = {"id", "startsAt", "endsAt", "createdBy", "comment"};

    if (!is_current(s, silence))
        return;
    tide_json_object_begin(json);
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++)
        tide_json_field_string(json, keys[i], text_at(silence, keys[i]));
    tide_json_field_array(json, "matchers");
    copy_matchers(json, silence);
    tide_json_array_end(json);
    tide_json_object_end(json);
}

static void write_alert(const struct session *s, const struct tide_json_value *alert,
                        struct tide_json *json)
{
    const struct tide_json_value *labels = or_empty(member(alert, "labels"), TIDE_JSON_OBJECT);

    if (!tide_slice_eq(text_at(labels, TIDE__TENANT_LABEL), s->label))
        return;
    tide_json_object_begin(json);
    tide_json_field_object(json, "labels");
    TIDE_JSON_EACH_KEY (key, labels)
        if (key[1].type == TIDE_JSON_STRING &&
            !tide_slice_eq(key->as.text, TIDE_SLICE(TIDE__TENANT_LABEL))) {
            tide_json_key(json, key->as.text);
            tide_json_string(json, key[1].as.text);
        }
    tide_json_object_end(json);
    tide_json_field_bool(
        json, "silenced",
        or_empty(member(member(alert, "status"), "silencedBy"), TIDE_JSON_ARRAY)->span > 1);
    tide_json_object_end(json);
}

static void write_list(struct session *s, const char *key, const struct tide_json_value *items,
                       void (*write)(const struct session *, const struct tide_json_value *,
                                     struct tide_json *),
                       struct tide_json *json)
{
    tide_json_field_array(json, key);
    TIDE_JSON_EACH_ITEM (item, items) {
        const size_t len = json->out->len;

        write(s, item, json);
        if (json->out->len > LIST_BYTES_MAX) {
            json->out->len = len;
            s->is_truncated = true;
            break;
        }
    }
    tide_json_array_end(json);
}

static enum tide_err list(struct session *s, const struct tide_json_value *silences,
                          struct tide_json *json)
{
    const struct tide_json_value *alerts;
    enum tide_err err;

    write_list(s, "silences", silences, write_silence, json);
    err = get_list(s, "alerts", &alerts);
    write_list(s, "alerts", alerts, write_alert, json);
    tide_json_field_bool(json, "truncated", s->is_truncated);
    return err;
}

/* Returns the largest number of the repetition, such as {2,5}, that begins at `at`. */
static size_t repeats_at(struct tide_slice pattern, size_t at)
{
    size_t number = 0, largest = 1;

    while (++at < pattern.len && largest <= REGEX_REPEATS_MAX &&
           tide_is_one_of(pattern.ptr[at], "0123456789,")) {
        number = pattern.ptr[at] == ',' ? 0 : 10 * number + (size_t)(pattern.ptr[at] - '0');
        largest = number > largest ? number : largest;
    }
    return largest;
}

/* Returns an upper bound of the size of a regular expression, or more than REGEX_SIZE_MAX if it is
 * unsafe. Alertmanager validates a pattern alone, but uses it within ^(?:...)$. If only that fails,
 * after an open \Q or at Go's limit of nesting, no silence of any tenant works. Compiling it here
 * would not tell, because RE2 has other limits and optimizations. */
static size_t regex_size(struct tide_slice pattern)
{
    size_t size = 0, groups = 0;

    for (size_t i = 0; i < pattern.len && size <= REGEX_SIZE_MAX; i++) {
        const uint8_t c = pattern.ptr[i];
        const size_t repeats = c == '{' ? repeats_at(pattern, i) : 1;

        groups += c == '(';
        size = i > 0 && pattern.ptr[i - 1] == ')' ? size * repeats + 1 : size + repeats;
        i += c == '\\';
        if (repeats > REGEX_REPEATS_MAX || groups > REGEX_GROUPS_MAX ||
            (c == '\\' && i < pattern.len && tide_is_one_of(pattern.ptr[i], "QpP")))
            return REGEX_SIZE_MAX + 1;
    }
    return size;
}

static bool is_optional_flag(const struct tide_json_value *value)
{
    return value == NULL || value->type == TIDE_JSON_NULL || value->type == TIDE_JSON_BOOL;
}

static enum tide_err check_matchers(const struct tide_json_value *matchers, struct tide_diag *diag)
{
    size_t size = 0;

    TIDE_JSON_EACH_ITEM (m, matchers) {
        if (is_about_tenant(m) || !tide_json_is(member(m, "value"), TIDE_JSON_STRING))
            return tide_diag_err(
                diag, TIDE_ERR_INVALID,
                "a matcher needs a string as its value, and another name than " TIDE__TENANT_LABEL);
        if (!is_optional_flag(member(m, "isRegex")) || !is_optional_flag(member(m, "isEqual")))
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "isRegex and isEqual must be true or false");
        if (flag_at(m, "isRegex", false))
            size += regex_size(text_at(m, "value"));
    }
    if (size > REGEX_SIZE_MAX)
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "the regular expressions of a silence may have %u bytes with repetitions written out, "
            "%u groups each, counts up to %u, and no \\Q, \\p or \\P",
            REGEX_SIZE_MAX, REGEX_GROUPS_MAX, REGEX_REPEATS_MAX);
    return TIDE_OK;
}

static enum tide_err check_new(struct session *s, const struct tide_json_value *silence)
{
    const struct tide_json_value *matchers = or_empty(member(silence, "matchers"), TIDE_JSON_ARRAY);

    if (matchers->span == 1 || text_at(silence, "endsAt").len == 0 ||
        text_at(silence, "comment").len == 0)
        return tide_diag_err(s->diag, TIDE_ERR_INVALID,
                             "a silence needs matchers, endsAt and a comment");
    if (member(silence, "id") != NULL)
        return tide_diag_err(s->diag, TIDE_ERR_INVALID,
                             "id: a silence cannot be changed; create another one");
    return check_matchers(matchers, s->diag);
}

static void write_new(const struct session *s, const struct tide_json_value *silence,
                      struct tide_buf *out)
{
    const struct tide_slice author =
        s->call->user.len > 0 ? s->call->user : text_at(silence, "createdBy");
    struct tide_json json = tide_json(out);

    tide_json_object_begin(&json);
    tide_json_field_array(&json, "matchers");
    copy_matchers(&json, silence);
    write_matcher(&json, TIDE_SLICE(TIDE__TENANT_LABEL), s->label, false, true);
    tide_json_array_end(&json);
    if (member(silence, "startsAt") != NULL)
        tide_json_field_string(&json, "startsAt", text_at(silence, "startsAt"));
    else
        tide__json_field_time(&json, "startsAt", tide_clock_wall_ms() * 1000000);
    tide_json_field_string(&json, "endsAt", text_at(silence, "endsAt"));
    tide_json_field_string(&json, "comment", text_at(silence, "comment"));
    tide_json_field_string(&json, "createdBy", author.len > 0 ? author : s->call->tenant);
    tide_json_object_end(&json);
}

static enum tide_err create(struct session *s, const struct tide_json_value *silences,
                            struct tide_json *json)
{
    const struct tide_json_value *value = NULL;
    struct tide_buf body = {0};
    size_t count = 0;
    enum tide_err err;

    TIDE_JSON_EACH_ITEM (silence, silences)
        count += is_own(s, silence);
    if (count >= SILENCES_MAX)
        return tide_diag_err(
            s->diag, TIDE_ERR_LIMIT,
            "the tenant has %u silences, with the expired ones that Alertmanager still keeps",
            SILENCES_MAX);
    err = tide_json_read(s->reader, s->call->argument, &value, s->diag);
    if (err == TIDE_OK)
        err = check_new(s, value);
    if (err != TIDE_OK)
        return err;
    write_new(s, value, &body);
    err = body.failed ? TIDE_ERR_NO_MEMORY
                      : request(s, "POST", "silences", tide_buf_view(&body), &value);
    if (err == TIDE_OK)
        tide_json_field_string(json, "id", text_at(value, "silenceID"));
    tide_buf_deinit(&body);
    return err;
}

static enum tide_err expire(struct session *s, const struct tide_json_value *silences)
{
    const struct tide_slice id = s->call->argument;

    TIDE_JSON_EACH_ITEM (silence, silences)
        if (tide_slice_eq(text_at(silence, "id"), id) && is_current(s, silence))
            return request(s, "DELETE",
                           tide_arena_printf(s->arena, "silence/%.*s", TIDE_SLICE_ARGS(id)),
                           (struct tide_slice){0}, NULL);
    return tide_diag_err(s->diag, TIDE_ERR_NOT_FOUND,
                         "the tenant has no such silence, or it has ended");
}

static enum tide_err try_target(struct session *s, struct tide_buf *out)
{
    const enum tide__silence_action action = s->call->action;
    const struct tide_json_value *silences;
    struct tide_json json = tide_json(out);
    enum tide_err err;

    s->label = tide__tenant_label_value(s->target->settings, s->call->tenant);
    s->owns_unscoped = s->label.len == 0 && has_all_groups(s->ruler, s->call->tenant);
    err = get_list(s, "silences", &silences);
    if (err != TIDE_OK)
        return err;
    tide_json_object_begin(&json);
    err = action == TIDE__SILENCE_CREATE   ? create(s, silences, &json)
          : action == TIDE__SILENCE_EXPIRE ? expire(s, silences)
                                           : list(s, silences, &json);
    tide_json_object_end(&json);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

/* Alertmanagers replicate their silences, so the first that responds is enough. */
static enum tide_err try_targets(struct session *s, struct tide_buf *out)
{
    struct tide__alertmanager_target targets[TIDE__ALERTMANAGERS_MAX];
    const size_t count = tide__notifier_targets(s->ruler->notifier, s->arena, targets);
    enum tide_err err = TIDE_ERR_UNSUPPORTED;

    for (size_t i = 0; i < count; i++) {
        s->target = &targets[i];
        if (!s->has_responded && serves_tenant(s))
            err = try_target(s, out);
        tide_ruler_settings_free(targets[i].settings);
    }
    s->target = NULL;
    if (err == TIDE_ERR_UNSUPPORTED)
        tide_diag_set(
            s->diag,
            "there is no Alertmanager for all alerts of this tenant: see ruler.alertmanagers");
    if (err == TIDE_ERR_UNAVAILABLE)
        tide_diag_set(s->diag, "no Alertmanager responds; the ruler's log has the reason");
    return err;
}

enum tide_err tide__silence_execute(struct tide_ruler *ruler, const struct tide__silence_call *call,
                                    struct tide_buf *out, struct tide_diag *diag)
{
    struct session s = {.ruler = ruler,
                        .call = call,
                        .deadline_ms = tide_clock_mono_ms() + TIDE__SILENCE_TIMEOUT_MS,
                        .diag = diag};
    enum tide_err err;

    s.arena = tide_arena_new(0);
    s.reader = tide_json_reader_new();
    err =
        s.arena == NULL || s.reader == NULL ? TIDE_ERR_NO_MEMORY : tide_http_client_new(&s.client);
    if (err == TIDE_OK)
        err = try_targets(&s, out);
    tide_http_client_free(s.client);
    tide_json_reader_free(s.reader);
    tide_arena_free(s.arena);
    return err;
}
