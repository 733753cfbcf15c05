#include "config_snapshot_private.h"

#include "slo/slo_private.h"

#include "tide/base/file.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/proto/proto.h"
#include "tide/tenant/tenant.h"

#include <glob.h>
#include <stdlib.h>

#define INTERVAL_MS_DEFAULT 60000
#define RESEND_MS_DEFAULT 60000
#define WAIT_MS_DEFAULT 10000
#define SCRAPER_WAIT_MS_DEFAULT 300000
#define BACKFILL_WINDOW_MS_DEFAULT 86400000
#define GRACE_MS_DEFAULT 300000
#define CONFIG_FILE_BYTES_MAX (1u << 20)
#define RULE_FILE_BYTES_MAX ((size_t)64 << 20)

/* ---- Settings ---- */

static struct tide_slice without_slash(struct tide_slice url)
{
    while (url.len > 0 && url.ptr[url.len - 1] == '/')
        url.len--;
    return url;
}

/* A mapping with keys of the section, and its YAML document. */
struct layer {
    struct tide_yaml yaml;
    const struct yaml_node_s *node; /* NULL: there is none. */
};

struct section {
    struct tide_ruler_settings settings; /* First, so that AT() holds for it, too. */
    const struct yaml_node_s *alertmanagers, *relabel;
};

#define AT(member) offsetof(struct section, settings.member)

/* The keys of flags override those of file. */
static enum tide_err read_section(struct layer *file, struct layer *flags,
                                  struct tide_ruler_settings *out)
{
    static const struct tide_yaml_key keys[] = {
        {"tenant", tide_yaml_string, AT(tenant)},
        {"tenant_federation", tide_yaml_bool, AT(tenant_federation)},
        {"rule_files", tide_yaml_globs, AT(rule_files)},
        {"logql_rule_files", tide_yaml_globs, AT(logql_files)},
        {"slo_files", tide_yaml_globs, AT(slo_files)},
        {"alertmanagers", tide_yaml_node, offsetof(struct section, alertmanagers)},
        {"alert_relabel_configs", tide_yaml_node, offsetof(struct section, relabel)},
        {"evaluation_interval", tide_yaml_duration, AT(interval_ms)},
        {"query_offset", tide_yaml_duration, AT(offset_ms)},
        {"resend_delay", tide_yaml_duration, AT(resend_ms)},
        {"max_ingestion_wait", tide_yaml_duration, AT(wait_ms)},
        {"max_scraper_wait", tide_yaml_duration, AT(scraper_wait_ms)},
        {"backfill_window", tide_yaml_duration, AT(backfill_window_ms)},
        {"outage_grace_period", tide_yaml_duration, AT(grace_ms)},
        {"external_url", tide_yaml_string, AT(external_url)},
        {"external_labels", tide_yaml_labels, AT(external_labels)},
    };
    struct section from = {.settings = *out};
    const size_t key_count = sizeof(keys) / sizeof(keys[0]);
    struct layer *last = flags->node != NULL ? flags : file; /* Errors of values point there. */
    struct tide_yaml *yaml = &last->yaml;
    const struct yaml_node_s *node = last->node;
    struct tide_diag why = {{0}};
    enum tide_err err = tide_yaml_keys(&file->yaml, file->node, keys, key_count, &from);
    const struct section in_file = from;

    if (err == TIDE_OK)
        err = tide_yaml_keys(&flags->yaml, flags->node, keys, key_count, &from);
    *out = from.settings;
    out->given |= node != NULL;
    if (err == TIDE_OK && out->interval_ms <= 0)
        return tide_yaml_fail(yaml, node, "evaluation_interval must be above 0");
    if (err == TIDE_OK && out->wait_ms > TIDE__INGESTION_WAIT_MS_MAX)
        return tide_yaml_fail(yaml, node, "max_ingestion_wait must be at most 30s");
    if (err == TIDE_OK && ((from.alertmanagers != NULL && out->alertmanagers.count > 0) ||
                           (from.relabel != NULL && out->relabel != NULL)))
        return tide_yaml_fail(
            yaml, node,
            "alerting is configured in the Prometheus configuration, too: keep one of them");
    if (err == TIDE_OK && from.alertmanagers != NULL)
        err = tide__alertmanager_configs_read(
            from.alertmanagers == in_file.alertmanagers ? &file->yaml : yaml, from.alertmanagers,
            &out->alertmanagers);
    if (err == TIDE_OK)
        err = tide_yaml_relabel(from.relabel == in_file.relabel ? &file->yaml : yaml, from.relabel,
                                &out->relabel);
    out->tenant = out->tenant.len > 0 ? out->tenant : TIDE_SLICE("anonymous");
    if (err == TIDE_OK && tide_tenant_check("ruler.tenant", out->tenant, &why) != TIDE_OK)
        return tide_yaml_fail(yaml, node, "%s", why.text);
    out->external_url = without_slash(out->external_url);
    return err;
}

static enum tide_err read_alerting(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                   void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"alertmanagers", tide__alertmanager_configs_read, AT(alertmanagers)},
        {"alert_relabel_configs", tide_yaml_relabel, AT(relabel)},
    };

    return TIDE_YAML_KEYS(yaml, node, keys, out);
}

/* Reads the ruler's part of a prometheus.yml. The scraper checks the other keys. */
static enum tide_err read_prometheus(const char *path, struct tide_ruler_settings *out,
                                     struct tide_diag *diag)
{
    static const struct {
        bool is_global;
        struct tide_yaml_key key;
    } rows[] = {
        {true, {"evaluation_interval", tide_yaml_duration, AT(interval_ms)}},
        {true, {"rule_query_offset", tide_yaml_duration, AT(offset_ms)}},
        {true, {"external_labels", tide_yaml_external_labels, AT(external_labels)}},
        {false, {"rule_files", tide_yaml_globs, AT(prometheus_files)}},
        {false, {"alerting", read_alerting, 0}},
    };
    struct tide_diag why = {""};
    struct tide_yaml yaml = {.arena = out->arena,
                             .path = path,
                             .skips_null = true,
                             .advice = tide_sd_advice,
                             .diag = &why};
    const struct yaml_node_s *root = NULL;
    struct tide_buf text = {0};
    enum tide_err err = tide_file_read(path, RULE_FILE_BYTES_MAX, &text, diag);

    if (err == TIDE_OK)
        err = tide_yaml_open(&yaml, tide_buf_view(&text), &root);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]) && err == TIDE_OK; i++) {
        const struct yaml_node_s *section =
            rows[i].is_global ? tide_yaml_member(&yaml, root, "global") : root;
        const struct yaml_node_s *node = tide_yaml_member(&yaml, section, rows[i].key.name);

        if (!tide_yaml_is_null(node))
            err = rows[i].key.read(&yaml, node, (uint8_t *)out + rows[i].key.offset);
    }
    out->given = true;
    out->interval_ms = out->interval_ms > 0 ? out->interval_ms : INTERVAL_MS_DEFAULT;
    tide_yaml_close(&yaml);
    tide_buf_deinit(&text);
    return why.text[0] == '\0' ? err : tide_diag_err(diag, err, "%s: %s", path, why.text);
}

/* text is that of source->path. Errors go to the diag of their layer. */
static enum tide_err read_settings(struct tide_slice text,
                                   const struct tide_ruler_config_source *source,
                                   struct tide_ruler_settings **out, struct tide_diag *file_diag,
                                   struct tide_diag *flags_diag, struct tide_diag *prometheus_diag)
{
    struct tide_ruler_settings *settings = tide_mem_new(sizeof(*settings));
    struct layer file = {.yaml = {.path = source->path,
                                  .expand_env = source->expand_env,
                                  .advice = tide_sd_advice,
                                  .diag = file_diag,
                                  .where = "ruler: "}};
    struct layer flags = {.yaml = {.diag = flags_diag, .where = "ruler: "}};
    const struct yaml_node_s *root = NULL;
    enum tide_err err;

    if (settings == NULL)
        return TIDE_ERR_NO_MEMORY;
    *settings = (struct tide_ruler_settings){.uses = 1,
                                             .interval_ms = INTERVAL_MS_DEFAULT,
                                             .resend_ms = RESEND_MS_DEFAULT,
                                             .wait_ms = WAIT_MS_DEFAULT,
                                             .scraper_wait_ms = SCRAPER_WAIT_MS_DEFAULT,
                                             .grace_ms = GRACE_MS_DEFAULT,
                                             .backfill_window_ms = BACKFILL_WINDOW_MS_DEFAULT};
    settings->arena = file.yaml.arena = flags.yaml.arena = tide_arena_new(0);
    err = settings->arena == NULL ? TIDE_ERR_NO_MEMORY : tide_yaml_open(&file.yaml, text, &root);
    if (err == TIDE_OK && source->prometheus_path != NULL) {
        settings->tenant =
            tide_arena_copy(settings->arena, tide_slice_str(source->prometheus_tenant));
        err = settings->tenant.ptr == NULL
                  ? TIDE_ERR_NO_MEMORY
                  : read_prometheus(source->prometheus_path, settings, prometheus_diag);
    }
    if (err == TIDE_OK && source->overrides.len > 0)
        err = tide_yaml_open(&flags.yaml, source->overrides, &flags.node);
    if (err == TIDE_OK) {
        file.node = tide_yaml_member(&file.yaml, root, "ruler");
        err = read_section(&file, &flags, settings);
    }
    tide_yaml_close(&file.yaml);
    tide_yaml_close(&flags.yaml);
    if (err != TIDE_OK) {
        tide_ruler_settings_free(settings);
        return err;
    }
    *out = settings;
    return TIDE_OK;
}

enum tide_err tide_ruler_settings_read(struct tide_slice text, struct tide_ruler_settings **out,
                                       struct tide_diag *diag)
{
    return read_settings(text, &(struct tide_ruler_config_source){.path = NULL}, out, diag, diag,
                         diag);
}

enum tide_err tide_ruler_settings_load(const struct tide_ruler_config_source *source,
                                       struct tide_ruler_settings **out, struct tide_diag *diag)
{
    const char *path = source->path;
    struct tide_diag in_file = {{0}}, in_flags = {{0}};
    struct tide_buf text = {0};
    enum tide_err err =
        path == NULL ? TIDE_OK : tide_file_read(path, CONFIG_FILE_BYTES_MAX, &text, diag);

    if (err == TIDE_OK)
        err = read_settings(tide_buf_view(&text), source, out, &in_file, &in_flags, diag);
    tide_buf_deinit(&text);
    if (err != TIDE_OK && in_file.text[0] != '\0')
        return tide_diag_err(diag, err, "%s: %s", path, in_file.text);
    if (err != TIDE_OK && in_flags.text[0] != '\0') /* A line and column would mean nothing. */
        return tide_diag_err(diag, err, "--set: %s",
                             in_flags.text + strspn(in_flags.text, "0123456789: "));
    return err;
}

struct tide_ruler_settings *tide__settings_ref(struct tide_ruler_settings *settings)
{
    /* Relaxed: the caller has a reference, so no thread frees them meanwhile. */
    atomic_fetch_add_explicit(&settings->uses, 1, memory_order_relaxed);
    return settings;
}

void tide_ruler_settings_free(struct tide_ruler_settings *settings)
{
    /* acq_rel: the last user frees them after the others have finished. */
    if (settings == NULL || atomic_fetch_sub_explicit(&settings->uses, 1, memory_order_acq_rel) > 1)
        return;
    tide__alertmanager_configs_deinit(&settings->alertmanagers);
    tide_relabel_free(settings->relabel);
    tide_arena_free(settings->arena);
    tide_mem_free(settings);
}

/* ---- Rule files ---- */

/* Reads a rule file, or makes one from a file of objectives.
 * known  As for tide__slo_file_convert(). NULL: it is a rule file. */
static enum tide_err read_rules(const char *path, struct tide_buf *known, struct tide_buf *out,
                                struct tide_diag *diag)
{
    struct tide_buf text = {0};
    struct tide_diag why = {{0}};
    enum tide_err err =
        tide_file_read(path, RULE_FILE_BYTES_MAX, known != NULL ? &text : out, diag);

    if (err == TIDE_OK && known != NULL)
        err = tide__slo_file_convert(tide_buf_view(&text), known, out, &why);
    tide_buf_deinit(&text);
    return why.text[0] == '\0' ? err : tide_diag_err(diag, err, "%s: %s", path, why.text);
}

/* The files of one configuration key. */
struct file_kind {
    const char *key;
    bool is_logql;
    struct tide_buf *known; /* As for read_rules(). */
    bool may_be_missing;    /* A path without wildcards need not exist. */
};

/* Appends a file to the message. */
static enum tide_err add_file(const char *path, const struct file_kind *kind,
                              struct tide_arena *arena, Ruler__Files *out, struct tide_diag *diag)
{
    Ruler__Files__File **list =
        tide_arena_new_array(arena, out->n_files + 1, sizeof(Ruler__Files__File *));
    Ruler__Files__File *file = tide_arena_new_array(arena, 1, sizeof(*file));
    struct tide_buf text = {0};
    struct tide_slice copy;
    enum tide_err err = read_rules(path, kind->known, &text, diag);

    if (err == TIDE_OK && (list == NULL || file == NULL))
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK) {
        ruler__files__file__init(file);
        file->is_slo = kind->known != NULL;
        file->path = tide_proto_bytes(tide_slice_str(tide_arena_printf(arena, "%s", path)));
        copy = tide_arena_copy(arena, tide_buf_view(&text));
        *(kind->is_logql ? &file->logql_text : &file->text) = tide_proto_bytes(copy);
        err = copy.len == text.len ? TIDE_OK : TIDE_ERR_NO_MEMORY;
        if (out->n_files > 0)
            memcpy(list, out->files, out->n_files * sizeof(Ruler__Files__File *));
        list[out->n_files++] = file;
        out->files = list;
    }
    tide_buf_deinit(&text);
    return err;
}

static bool has_file(const Ruler__Files *files, const char *path)
{
    for (size_t i = 0; i < files->n_files; i++)
        if (tide_slice_eq(tide_proto_slice(files->files[i]->path), tide_slice_str(path)))
            return true;
    return false;
}

static bool has_wildcard(struct tide_slice pattern)
{
    for (size_t i = 0; i < pattern.len; i += pattern.ptr[i] == '\\' ? 2 : 1)
        if (pattern.ptr[i] == '*' || pattern.ptr[i] == '?' || pattern.ptr[i] == '[')
            return true;
    return false;
}

/* Appends all files that a pattern matches. */
static enum tide_err add_files(struct tide_slice text, const struct file_kind *kind,
                               struct tide_arena *arena, Ruler__Files *out, struct tide_diag *diag)
{
    char *pattern = tide_arena_printf(arena, "%.*s", TIDE_SLICE_ARGS(text));
    enum tide_err err = TIDE_OK;
    glob_t paths;

    if (pattern == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (glob(pattern, 0, NULL, &paths) != 0)
        return has_wildcard(text) || kind->may_be_missing
                   ? TIDE_OK
                   : tide_diag_err(diag, TIDE_ERR_INVALID, "%s: cannot find the file \"%s\"",
                                   kind->key, pattern);
    for (size_t i = 0; i < paths.gl_pathc && err == TIDE_OK; i++)
        if (!has_file(out, paths.gl_pathv[i]))
            err = add_file(paths.gl_pathv[i], kind, arena, out, diag);
    globfree(&paths);
    return err;
}

enum tide_err tide__rule_files_gather(const struct tide_ruler_settings *settings,
                                      struct tide_arena *arena, Ruler__Files *out,
                                      struct tide_diag *diag)
{
    struct tide_buf known = {0};
    const struct file_kind logql = {.key = "logql_rule_files", .is_logql = true};
    const struct file_kind promql = {.key = "rule_files"};
    const struct file_kind slo = {.key = "slo_files", .known = &known};
    /* Prometheus runs without such a file, and the default of its Helm chart names four. */
    const struct file_kind prometheus = {.key = "rule_files", .may_be_missing = true};
    enum tide_err err = TIDE_OK;

    ruler__files__init(out);
    out->tenant = tide_proto_bytes(settings->tenant);
    out->interval_ms = settings->interval_ms;
    out->offset_ms = settings->offset_ms;
    /* These come first, so that a pattern of rule_files may match them, too. */
    for (size_t i = 0; i < settings->logql_files.count && err == TIDE_OK; i++)
        err = add_files(settings->logql_files.list[i], &logql, arena, out, diag);
    for (size_t i = 0; i < settings->rule_files.count && err == TIDE_OK; i++)
        err = add_files(settings->rule_files.list[i], &promql, arena, out, diag);
    for (size_t i = 0; i < settings->prometheus_files.count && err == TIDE_OK; i++)
        err = add_files(settings->prometheus_files.list[i], &prometheus, arena, out, diag);
    for (size_t i = 0; i < settings->slo_files.count && err == TIDE_OK; i++)
        err = add_files(settings->slo_files.list[i], &slo, arena, out, diag);
    tide_buf_deinit(&known);
    return err;
}

static void warn_unmatched(const char *key, struct tide_yaml_strings patterns)
{
    for (size_t i = 0; i < patterns.count; i++) {
        struct tide_buf pattern = {0};
        glob_t paths = {0};

        tide_buf_slice(&pattern, patterns.list[i]);
        tide_buf_byte(&pattern, '\0');
        if (!pattern.failed && glob((const char *)pattern.ptr, 0, NULL, &paths) == GLOB_NOMATCH)
            tide_log(TIDE_LOG_WARN, "ruler", "a pattern matches no file", "key=%s pattern=%s", key,
                     (const char *)pattern.ptr);
        globfree(&paths);
        tide_buf_deinit(&pattern);
    }
}

void tide__rule_files_warn_unmatched(const struct tide_ruler_settings *settings)
{
    warn_unmatched("rule_files", settings->prometheus_files);
    warn_unmatched("ruler.rule_files", settings->rule_files);
    warn_unmatched("ruler.logql_rule_files", settings->logql_files);
    warn_unmatched("ruler.slo_files", settings->slo_files);
}

enum tide_err tide__rules_load(const struct tide_ruler_settings *settings,
                               struct tide__rule_set *out, struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    Ruler__Files files;
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY : tide__rule_files_gather(settings, arena, &files, diag);

    if (err == TIDE_OK)
        err = tide__rule_set_make(&(struct tide__rule_set){0}, &files, NULL, out, diag);
    tide_arena_free(arena);
    return err;
}

enum tide_err tide_ruler_check(const struct tide_ruler_settings *settings, size_t *rule_count,
                               struct tide_diag *diag)
{
    struct tide__rule_set set = {.files = NULL};
    enum tide_err err = tide__rules_load(settings, &set, diag);

    if (err == TIDE_OK)
        tide__rule_files_warn_unmatched(settings);
    *rule_count = 0;
    for (size_t i = 0; i < set.group_count; i++)
        *rule_count += set.groups[i]->rule_count;
    tide__rule_set_deinit(&set);
    return err;
}

enum tide_err tide_ruler_slo_rules(const char *path, struct tide_buf *out, struct tide_diag *diag)
{
    struct tide_buf known = {0};
    const enum tide_err err = read_rules(path, &known, out, diag);

    tide_buf_deinit(&known);
    return err;
}
