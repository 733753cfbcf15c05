#include "target_labels_private.h"

#include "tide/base/ascii.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/http/api.h"
#include "tide/http/client.h"
#include "tide/labels/builder.h"

#define PARAM "__param_"
#define SCHEME TIDE_SLICE("__scheme__")
#define PATH TIDE_SLICE("__metrics_path__")
#define INTERVAL TIDE_SLICE("__scrape_interval__")
#define TIMEOUT TIDE_SLICE("__scrape_timeout__")
#define UNIX_SOCKET TIDE_SLICE("__unix_socket__")
#define NATIVE TIDE_SLICE("__scrape_native_histograms__")
#define ALWAYS_CLASSIC TIDE_SLICE("__always_scrape_classic_histograms__")
#define CONVERT_CLASSIC TIDE_SLICE("__convert_classic_histograms_to_nhcb__")

static struct tide_slice duration_text(struct tide_label_builder *b, int64_t ms)
{
    char text[64];
    const size_t len = tide_duration_format(ms, text);

    return TIDE_LABEL_PRINTF(b, "%.*s", (int)len, text);
}

static void set_default(struct tide_label_builder *b, struct tide_slice name,
                        struct tide_slice value)
{
    tide_label_builder_fill(b, (struct tide_labels){&(struct tide_label){name, value}, 1});
}

static void add_job_labels(const struct tide__job *job, struct tide_label_builder *b)
{
    const struct tide_slice booleans[] = {TIDE_SLICE("false"), TIDE_SLICE("true")};

    set_default(b, TIDE_SLICE("job"), job->name);
    set_default(b, SCHEME, job->scheme);
    set_default(b, PATH, job->path);
    set_default(b, INTERVAL, duration_text(b, job->settings.interval_ms));
    set_default(b, TIMEOUT, duration_text(b, job->settings.timeout_ms));
    set_default(b, NATIVE, booleans[job->settings.native_histograms]);
    set_default(b, ALWAYS_CLASSIC, booleans[job->settings.always_classic]);
    set_default(b, CONVERT_CLASSIC, booleans[job->settings.convert_classic]);
    for (size_t i = 0; i < job->param_count; i++)
        if (job->params[i].values.count > 0)
            set_default(b, TIDE_LABEL_PRINTF(b, PARAM "%.*s", TIDE_SLICE_ARGS(job->params[i].name)),
                        job->params[i].values.list[0]);
}

static bool read_flag(struct tide_labels labels, struct tide_slice name, bool *out)
{
    const struct tide_slice text = tide_labels_get(labels, name);

    return text.len == 0 || tide_http_api_parse_bool(text, out);
}

/* Returns what is wrong with the labels, or NULL. */
static const char *read_settings(struct tide_labels labels, struct tide__scrape_settings *out)
{
    const struct tide_slice address = tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_ADDRESS));
    const struct tide_slice scheme = tide_labels_get(labels, SCHEME);
    const struct tide_slice socket = tide_labels_get(labels, UNIX_SOCKET);

    if (address.len == 0 && socket.len == 0)
        return "it has no __address__";
    if (socket.len > 0 && memchr(socket.ptr, '\0', socket.len) != NULL)
        return "__unix_socket__ is not a path";
    for (size_t i = 0; i < address.len; i++)
        if (address.ptr[i] <= ' ' || tide_is_one_of(address.ptr[i], "/?#@\\"))
            return "__address__ is not HOST:PORT";
    if (!tide_equal_fold_str(scheme, "http") && !tide_equal_fold_str(scheme, "https"))
        return "__scheme__ is neither http nor https";
    if (!tide_duration_parse(tide_labels_get(labels, INTERVAL), &out->interval_ms) ||
        out->interval_ms == 0)
        return "__scrape_interval__ is not a duration above 0";
    if (!tide_duration_parse(tide_labels_get(labels, TIMEOUT), &out->timeout_ms) ||
        out->timeout_ms == 0)
        return "__scrape_timeout__ is not a duration above 0";
    if (out->timeout_ms > out->interval_ms)
        return "__scrape_timeout__ is longer than __scrape_interval__";
    if (!read_flag(labels, NATIVE, &out->native_histograms) ||
        !read_flag(labels, ALWAYS_CLASSIC, &out->always_classic) ||
        !read_flag(labels, CONVERT_CLASSIC, &out->convert_classic))
        return "a label that controls histograms is neither true nor false";
    return NULL;
}

/* Returns whether the configuration has chosen the Unix socket of a target, if that has one. A
 * socket such as Docker's trusts whoever can open it, and no firewall guards it. So neither a
 * server of HTTP discovery may choose one, nor the author of a label that a labelmap passes on. */
static bool is_socket_configured(const struct tide__job *job, struct tide_labels found,
                                 struct tide_labels relabeled)
{
    const struct tide_slice socket = tide_labels_get(relabeled, UNIX_SOCKET);

    if (socket.len == 0)
        return true;
    for (size_t i = 0; i < job->relabel_rule_count; i++) {
        const char *target = job->relabel_rules[i].target_label;

        if (target != NULL && tide_slice_eq(tide_slice_str(target), UNIX_SOCKET))
            return true;
    }
    /* Only static lists, files and HTTP discovery give labels of any name. The last adds this one,
     * which a response cannot remove. */
    return tide_slice_eq(socket, tide_labels_get(found, UNIX_SOCKET)) &&
           tide_labels_get(found, TIDE_SLICE("__meta_url")).len == 0;
}

static void add_param(struct tide_buf *url, size_t path_end, struct tide_slice name,
                      struct tide_slice value)
{
    tide_buf_byte(url, url->len == path_end ? '?' : '&');
    tide_buf_query_escaped(url, name);
    tide_buf_byte(url, '=');
    tide_buf_query_escaped(url, value);
}

/* A label replaces the first value of a parameter of the job. */
static void write_query(const struct tide__job *job, struct tide_labels labels,
                        struct tide_arena *arena, struct tide_buf *url)
{
    struct tide_label_builder firsts = {.arena = arena};
    const size_t path_end = url->len;

    for (size_t i = 0; i < labels.count; i++)
        if (tide_slice_starts(labels.pairs[i].name, TIDE_SLICE(PARAM)))
            set_default(&firsts, tide_slice_from(labels.pairs[i].name, strlen(PARAM)),
                        labels.pairs[i].value);
    for (size_t i = 0; i < firsts.count; i++)
        add_param(url, path_end, firsts.pairs[i].name, firsts.pairs[i].value);
    for (size_t i = 0; i < job->param_count; i++) {
        const struct tide__param *param = &job->params[i];

        for (size_t k = tide_labels_get(tide_label_builder_view(&firsts), param->name).len > 0;
             k < param->values.count; k++)
            add_param(url, path_end, param->name, param->values.list[k]);
    }
    url->failed |= firsts.failed;
}

/* Its ptr is NULL if there is no memory. */
static struct tide_slice url_of(const struct tide__job *job, struct tide_labels labels,
                                struct tide_arena *arena)
{
    const struct tide_slice address = tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_ADDRESS));
    const struct tide_slice path = tide_labels_get(labels, PATH);
    struct tide_slice copy = {0};
    struct tide_buf url = {0};

    tide_buf_slice(&url, tide_labels_get(labels, SCHEME));
    tide_buf_str(&url, "://");
    tide_buf_slice(&url, address.len > 0 ? address : TIDE_SLICE("localhost")); /* For a socket. */
    if (!tide_slice_starts(path, TIDE_SLICE("/")))
        tide_buf_byte(&url, '/');
    for (size_t i = 0; i < path.len; i++) {
        if (tide_is_alnum(path.ptr[i]) || tide_is_one_of(path.ptr[i], "-_.~$&+,/:;=@"))
            tide_buf_byte(&url, path.ptr[i]);
        else
            tide_buf_printf(&url, "%%%02X", path.ptr[i]);
    }
    write_query(job, labels, arena, &url);
    if (!url.failed)
        copy = tide_arena_copy(arena, tide_buf_view(&url));
    tide_buf_deinit(&url);
    return copy;
}

enum tide_err tide__target_relabel(const struct tide__job *job, struct tide_labels found,
                                   struct tide_arena *arena, struct tide__target_spec *out,
                                   struct tide_diag *diag)
{
    struct tide_label_builder discovered, kept = {.arena = arena};
    struct tide_labels labels;
    enum tide_err err = TIDE_OK;
    const char *why;

    tide_label_builder_init(found, 8, arena, &discovered);
    add_job_labels(job, &discovered);
    labels = tide_label_builder_view(&discovered);
    *out = (struct tide__target_spec){.discovered = labels, .settings = job->settings};
    if (discovered.failed)
        return TIDE_ERR_NO_MEMORY;
    if (job->relabel != NULL)
        err = tide_relabel_apply(job->relabel, out->discovered, arena, &labels);
    if (err == TIDE_END || err == TIDE_ERR_NO_MEMORY)
        return err;
    why = err != TIDE_OK ? "it has too many labels, or too long a value"
                         : read_settings(labels, &out->settings);
    if (why == NULL && !is_socket_configured(job, found, labels))
        why = "__unix_socket__ must come from static_configs, from a file, or from a rule that has "
              "it as its target_label";
    if (why != NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s", why);
    if (out->settings.interval_ms < job->restrictions.interval_ms_min)
        out->settings.interval_ms = job->restrictions.interval_ms_min;
    for (size_t i = 0; i < labels.count; i++)
        if (labels.pairs[i].name.len > 0 &&
            !tide_slice_starts(labels.pairs[i].name, TIDE_SLICE("__")))
            tide_label_builder_set(&kept, labels.pairs[i].name, labels.pairs[i].value);
    set_default(&kept, TIDE_SLICE("instance"),
                tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_ADDRESS)));
    out->labels = tide_label_builder_view(&kept);
    out->unix_socket = tide_labels_get(labels, UNIX_SOCKET);
    out->url = url_of(job, labels, arena);
    return kept.failed || out->url.ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* ---- The prefilter ---- */

static bool has_action(const struct tide_relabel_rule *rule, const char *action)
{
    return rule->action != NULL && tide_equal_fold_str(tide_slice_str(rule->action), action);
}

/* Returns whether a label belongs to discovery. The defaults of a job never do. */
static bool is_meta(const char *name)
{
    return tide_slice_starts(tide_slice_str(name), TIDE_SLICE("__meta_"));
}

static bool may_change_meta(const struct tide_relabel_rule *rule)
{
    const char *target = rule->target_label;

    return has_action(rule, "labelmap") || has_action(rule, "labeldrop") ||
           has_action(rule, "labelkeep") ||
           (target != NULL && (is_meta(target) || strchr(target, '$') != NULL));
}

static bool filters_by_meta(const struct tide_relabel_rule *rule)
{
    for (unsigned i = 0; i < rule->source_labels_count; i++)
        if (!is_meta(rule->source_labels[i]))
            return false;
    return has_action(rule, "keep") || has_action(rule, "drop");
}

enum tide_err tide__prefilter_new(const struct tide__job *job, struct tide_relabel **out)
{
    struct tide_relabel_rule *filters =
        tide_mem_new((job->relabel_rule_count + 1) * sizeof(*filters));
    enum tide_err err = TIDE_OK;
    size_t count = 0;

    if (filters == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < job->relabel_rule_count && !may_change_meta(&job->relabel_rules[i]); i++)
        if (filters_by_meta(&job->relabel_rules[i]))
            filters[count++] = job->relabel_rules[i];
    if (count > 0)
        err = tide_relabel_new(filters, count, out, NULL);
    tide_mem_free(filters);
    return err;
}
