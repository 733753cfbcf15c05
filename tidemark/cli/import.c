/* The command line of tidemark import. */
#include "backup_client.h"
#include "cli.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/integer.h"
#include "tide/base/map.h"
#include "tide/base/thread.h"
#include "tide/import/import.h"
#include "tide/relabel/yaml.h"
#include "tide/tenant/tenant.h"

#include <stdlib.h>

#define RELABEL_BYTES_MAX ((size_t)1 << 20)
/* VictoriaMetrics exports whole blocks of a day or more, so short ranges would repeat them. */
#define VICTORIA_STEP_MS (INT64_C(7) * 24 * 3600 * 1000)

static const char usage[] =
    "Usage: tidemark import --url http://HOST:PORT [options] PATH...\n"
    "       tidemark import --url http://HOST:PORT --from TIME --victoria-metrics URL\n"
    "       tidemark import --url http://HOST:PORT --from TIME --remote-read URL\n"
    "\n"
    "Imports the history of another store into a running Tidemark. PATH is a Prometheus data\n"
    "directory, a snapshot, a single block, or a bucket of Thanos, Mimir or Cortex, such as\n"
    "s3://BUCKET/PREFIX. Access to a bucket is configured as for `tidemark backup`.\n"
    "\n"
    "The import is idempotent and can run beside other writers. The same command resumes it\n"
    "after a failure. Exits with 3 if something was refused, was unreadable or differs.\n";

struct command_line {
    struct tide_import_options options;
    struct tide_option_texts label_texts;
    struct tide_label labels[TIDE_OPTION_TEXTS_MAX];
    const char *victoria_url, *remote_read_url, *relabel_path, *querier_url;
    struct backup_client *store_client;
    struct tide_buf relabel_text;
    struct tide_arena *arena;
};

static enum tide_err read_options(int argc, char **argv, struct command_line *line,
                                  struct tide_diag *diag)
{
    struct tide_import_options *o = &line->options;
    const struct tide_option_row rows[] = {
        {"--url URL", TIDE_OPTION_TEXT, &o->target.url, "The Tidemark to write to."},
        {"--querier-url URL", TIDE_OPTION_TEXT, &line->querier_url,
         "A querier of the same cluster, for downsampled blocks and --verify (default: --url)."},
        {"--tenant NAME", TIDE_OPTION_TEXT, &o->target.tenant,
         "The tenant that receives the data."},
        TIDE_CLIENT_LOGIN_OPTION(&o->target.login),
        {"--timeout DURATION", TIDE_OPTION_TIME, &o->target.retry_for_ms,
         "How long a failing request is retried (default: 5m)."},
        {"--parallel N", TIDE_OPTION_COUNT, &o->threads, "Threads, up to 16 (default: 4)."},
        {"--state FILE", TIDE_OPTION_TEXT, &o->state_path,
         "Where the progress is kept until the import is complete (default: in "
         "~/.local/state/tidemark)."},
        {"--within-limits", TIDE_OPTION_FLAG, &o->within_limits,
         "Count the imported series towards the tenant's series limits."},
        {"--dry-run", TIDE_OPTION_FLAG, &o->dry_run,
         "Write nothing, but estimate time and disk space."},
        {"--drop-start-timestamps", TIDE_OPTION_FLAG, &o->drops_starts,
         "Import samples without their start timestamps, instead of failing."},
        {"--verify", TIDE_OPTION_FLAG, &o->verify,
         "Write nothing, but compare all samples of both sides."},
        {"--verify-match SELECTOR", TIDE_OPTION_TEXTS, &o->verify_match.texts,
         "Compare only these series, by their labels in Tidemark. May be repeated."},
        TIDE_OPTION_SECTION("Selection and labels"),
        {"--from TIME", TIDE_OPTION_TIMESTAMP, &o->range.start_ms,
         "The start, inclusive: 2026-01-31T00:00:00Z, or Unix seconds."},
        {"--to TIME", TIDE_OPTION_TIMESTAMP, &o->range.end_ms, "The end, exclusive."},
        {"--match SELECTOR", TIDE_OPTION_TEXTS, &o->match.texts,
         "Only these series of the source, such as 'up{job=\"api\"}'. May be repeated."},
        {"--label NAME=VALUE", TIDE_OPTION_TEXTS, &line->label_texts,
         "Add this label to series that lack it, like external_labels. It overrides a Thanos label "
         "in meta.json. May be repeated."},
        {"--relabel-config FILE", TIDE_OPTION_TEXT, &line->relabel_path,
         "A YAML list of relabeling rules, which are applied last."},
        TIDE_OPTION_SECTION("Blocks"),
        {"--all-tenants", TIDE_OPTION_FLAG, &o->all_tenants,
         "PATH has a folder for each tenant, as in Mimir and Cortex."},
        {"--tenant-label NAME", TIDE_OPTION_TEXT, &o->tenant_label,
         "The external label that names the tenant, such as tenant_id of Thanos Receive."},
        {"--replica-label NAME", TIDE_OPTION_TEXTS, &o->replica_labels,
         "Remove this external label, and deduplicate the replicas. May be repeated."},
        {"--hourly-only", TIDE_OPTION_FLAG, &o->hourly_only,
         "Skip the 5-minute blocks of Thanos that have an hourly copy."},
        {"--path-style", TIDE_OPTION_FLAG, &o->path_style,
         "For S3 servers that want the bucket in the path."},
        TIDE_OPTION_SECTION("Servers"),
        {"--victoria-metrics URL", TIDE_OPTION_TEXT, &line->victoria_url,
         "Read from this VictoriaMetrics, such as http://HOST:8428."},
        {"--remote-read URL", TIDE_OPTION_TEXT, &line->remote_read_url,
         "Read from this endpoint, such as http://HOST:9090/api/v1/read."},
        {"--source-tenant NAME", TIDE_OPTION_TEXT, &o->remote.client.tenant,
         "The X-Scope-OrgID for the source."},
        {"--source-http-config-file FILE", TIDE_OPTION_TEXT, &o->remote.client.login,
         "Credentials and TLS settings for the source."},
        {"--step DURATION", TIDE_OPTION_DURATION, &o->step_ms,
         "The time range of one request (default: 2h, and 7d for VictoriaMetrics)."},
    };

    o->paths = argv + 1;
    return tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, &o->path_count, diag);
}

/* Sets the options that follow from others. */
static void derive_options(struct command_line *line)
{
    struct tide_import_options *o = &line->options;
    struct tide_import_remote *remote = &o->remote;

    remote->is_victoria = line->victoria_url != NULL;
    remote->path = remote->is_victoria ? "/api/v1/export/native" : "";
    remote->selectors = &o->match;
    remote->response_bytes_max = TIDE_IMPORT_BUFFER_BYTES / o->threads;
    remote->client.url = remote->is_victoria ? line->victoria_url : line->remote_read_url;
    remote->client.command = o->target.command;
    remote->client.retry_for_ms = o->target.retry_for_ms;
    remote->client.is_anonymous =
        remote->client.login == NULL; /* It must not get TIDEMARK_TOKEN. */
    if (o->verify && line->querier_url != NULL)
        o->target.url = line->querier_url;
    if (o->step_ms == 0)
        o->step_ms = remote->is_victoria ? VICTORIA_STEP_MS : TIDE_IMPORT_READ_STEP_MS;
    if (o->range.end_ms == INT64_MAX && remote->client.url != NULL)
        o->range.end_ms = tide_clock_wall_ms();
    o->range.start_ms = tide_max_i64(o->range.start_ms, -TIDE_IMPORT_TIME_MS_MAX);
    o->range.end_ms = tide_min_i64(o->range.end_ms, TIDE_IMPORT_TIME_MS_MAX);
}

/* Returns what is wrong with the combination of options, or NULL. */
static const char *find_mistake(const struct command_line *line)
{
    const struct tide_import_options *o = &line->options;
    const char *server = o->remote.client.url;

    if (o->target.url == NULL && !o->dry_run)
        return "--url http://HOST:PORT is required";
    if ((o->path_count > 0) + (line->victoria_url != NULL) + (line->remote_read_url != NULL) != 1)
        return "expected one kind of source: a Prometheus data directory, block or bucket, "
               "--victoria-metrics, or --remote-read";
    if (server != NULL && strncmp(server, "http://", 7) != 0 && strncmp(server, "https://", 8) != 0)
        return "the address of the source must begin with http:// or https://";
    if (server != NULL && o->range.start_ms == -TIDE_IMPORT_TIME_MS_MAX)
        return "--from TIME is required to read from a server";
    if (server != NULL &&
        (o->all_tenants || o->tenant_label != NULL || o->replica_labels.count > 0))
        return "--all-tenants, --tenant-label and --replica-label apply only to blocks";
    if (server == NULL && (o->remote.client.tenant != NULL || o->remote.client.login != NULL))
        return "--source-tenant and --source-http-config-file apply only to servers";
    if (o->all_tenants && (o->target.tenant != NULL || o->tenant_label != NULL))
        return "--all-tenants cannot be combined with --tenant or --tenant-label";
    if (o->range.start_ms >= o->range.end_ms)
        return "--from must be before --to";
    if (o->threads > TIDE_THREAD_PARALLEL_MAX)
        return "--parallel: at most 16";
    if (o->verify_match.texts.count > 0 && !o->verify)
        return "--verify-match needs --verify";
    return o->dry_run && o->verify ? "--dry-run cannot be combined with --verify" : NULL;
}

static enum tide_err parse_labels(struct command_line *line, struct tide_diag *diag)
{
    for (size_t i = 0; i < line->label_texts.count; i++) {
        const char *text = line->label_texts.items[i], *equals = strchr(text, '=');

        if (equals == NULL || equals == text || equals[1] == '\0')
            return tide_diag_err(diag, TIDE_ERR_INVALID, "--label: \"%s\" is not NAME=VALUE", text);
        line->labels[i] = (struct tide_label){{(const uint8_t *)text, (size_t)(equals - text)},
                                              tide_slice_str(equals + 1)};
    }
    tide_labels_sort(line->labels, line->label_texts.count);
    line->options.labels = (struct tide_labels){line->labels, line->label_texts.count};
    return TIDE_OK;
}

static enum tide_err parse_selectors(const char *option, struct tide_import_selectors *selectors,
                                     struct tide_arena *arena, struct tide_diag *diag)
{
    struct tide_diag cause = {""};

    for (size_t i = 0; i < selectors->texts.count; i++)
        if (tide_promql_parse_selector(tide_slice_str(selectors->texts.items[i]), arena,
                                       &selectors->parsed[i], &cause) != TIDE_OK)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: %s", option, cause.text);
    return TIDE_OK;
}

static enum tide_err read_relabel_config(struct command_line *line, struct tide_diag *diag)
{
    struct tide_diag cause = {""};
    struct tide_yaml yaml = {.arena = line->arena, .path = line->relabel_path, .diag = &cause};
    const struct yaml_node_s *root = NULL;
    enum tide_err err = tide_file_read(yaml.path, RELABEL_BYTES_MAX, &line->relabel_text, diag);

    if (err == TIDE_OK)
        err = tide_yaml_open(&yaml, tide_buf_view(&line->relabel_text), &root);
    if (err == TIDE_OK && root != NULL)
        err = tide_yaml_relabel(&yaml, root, &line->options.relabel);
    tide_yaml_close(&yaml);
    return err == TIDE_OK ? TIDE_OK
                          : tide_diag_err(diag, err, "%s: %s", line->relabel_path, cause.text);
}

static uint64_t hash_texts(uint64_t hash, const char *const *texts, size_t count)
{
    for (size_t i = 0; i < count; i++)
        hash = tide_hash64(tide_slice_str(texts[i] != NULL ? texts[i] : ""), hash);
    return tide_hash64(TIDE_MAP_KEY(count), hash);
}

/* Times are not part of it, because the id of each task has its own. */
static uint64_t fingerprint(const struct command_line *line)
{
    const struct tide_import_options *o = &line->options;
    const char *const texts[] = {
        o->target.url,           o->target.tenant,       o->target.login, o->remote.client.url,
        o->remote.client.tenant, o->remote.client.login, o->tenant_label};
    const char *const user[] = {getenv("TIDEMARK_TOKEN"), getenv("TIDEMARK_USER")};
    uint64_t hash = tide_hash64(tide_buf_view(&line->relabel_text), 0);

    if (o->target.tenant == NULL && !o->all_tenants) /* Then the user decides the tenant. */
        hash = hash_texts(hash, user, sizeof(user) / sizeof(user[0]));
    hash = hash_texts(hash, texts, sizeof(texts) / sizeof(texts[0]));
    hash = hash_texts(hash, (const char *const *)o->paths, (size_t)o->path_count);
    hash = hash_texts(hash, o->match.texts.items, o->match.texts.count);
    hash = hash_texts(hash, o->replica_labels.items, o->replica_labels.count);
    return hash_texts(hash, line->label_texts.items, line->label_texts.count);
}

/* Makes the client through which downsampled blocks are stored. It connects only if there are any.
 */
static enum tide_err store_client_new(struct command_line *line, struct tide_diag *diag)
{
    struct tide_client_options client = line->options.target;
    enum tide_err err;

    client.body = TIDE_CLIENT_BODY_FILE;
    if (line->querier_url != NULL)
        client.url = line->querier_url;
    err = backup_client_new(&client, &line->store_client, diag);
    if (err == TIDE_OK)
        line->options.store = backup_client_store(line->store_client);
    return err;
}

static enum tide_err read_command_line(int argc, char **argv, struct command_line *line,
                                       struct tide_diag *diag)
{
    struct tide_import_options *o = &line->options;
    enum tide_err err = read_options(argc, argv, line, diag);
    const char *mistake;

    if (err != TIDE_OK)
        return err;
    derive_options(line);
    line->arena = tide_arena_new(0);
    mistake = line->arena == NULL ? tide_err_text(TIDE_ERR_NO_MEMORY) : find_mistake(line);
    if (mistake != NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s", mistake);
    err = parse_labels(line, diag);
    if (err == TIDE_OK && o->target.tenant != NULL)
        err = tide_tenant_check("--tenant", tide_slice_str(o->target.tenant), diag);
    if (err == TIDE_OK)
        err = parse_selectors("--match", &o->match, line->arena, diag);
    if (err == TIDE_OK)
        err = parse_selectors("--verify-match", &o->verify_match, line->arena, diag);
    if (err == TIDE_OK && line->relabel_path != NULL)
        err = read_relabel_config(line, diag);
    if (err == TIDE_OK && o->path_count > 0 && !o->dry_run && !o->verify)
        err = store_client_new(line, diag);
    o->fingerprint = fingerprint(line);
    return err;
}

int import_cli(int argc, char **argv)
{
    struct command_line line = {.options = {.target = {.command = "import", .retry_for_ms = 300000},
                                            .range = {INT64_MIN, INT64_MAX},
                                            .threads = 4}};
    struct tide_diag diag = {""};
    int status;

    setvbuf(stdout, NULL, _IOLBF, 0);
    status = read_command_line(argc, argv, &line, &diag) == TIDE_OK
                 ? tide_import(&line.options)
                 : tide_options_failure("import", diag.text);
    for (size_t i = 0; i < TIDE_OPTION_TEXTS_MAX; i++) {
        tide_promql_release(&line.options.match.parsed[i]);
        tide_promql_release(&line.options.verify_match.parsed[i]);
    }
    backup_client_free(line.store_client);
    tide_relabel_free(line.options.relabel);
    tide_buf_deinit(&line.relabel_text);
    tide_arena_free(line.arena);
    return status;
}
