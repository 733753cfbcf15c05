#include "cli.h"

#include "backup_client.h"
#include "supported_signals.h"
#include "tide/backup/backup.h"
#include "tide/base/clock.h"
#include "tide/base/text.h"
#include "tide/codec/compression.h"
#include "tide/command/options.h"
#include "tide/dashboards/dashboards.h"
#include "tide/model/push.h"
#include "tide/proto/proto.h"
#include "tide/tenant/tenant.h"

#include "store.pb-c.h"

#include "backup.pb-c.h"
#include "dashboard.pb-c.h"
#include "ruler.pb-c.h"

#include <inttypes.h>
#include <stdio.h>

enum { EXIT_DONE = 0, EXIT_FAILED = 1 };

static const char usage[] =
    "Usage: tidemark restore --from DIR|s3://BUCKET/PREFIX [options]\n"
    "\n"
    "Restores a backup into a running Tidemark, which may be empty or in use, and may have\n"
    "any number of shards and processes. What it has stays. All blocks are read and checked\n"
    "first: if one is missing or damaged, nothing is restored. It may be repeated after a\n"
    "failure, because duplicates count once.\n";

struct flags {
    struct tide_repository_options repository;
    struct tide_client_options client;
    const char *tenant, *as;
    int64_t at_ms;
    bool lists, checks;
};

struct restore {
    const char *tenant; /* The tenant whose data is restored. NULL: all tenants. */
    const char *as;     /* The tenant that gets it. NULL: the same. */
    struct tide_repository repository;
    struct tide_arena *arena; /* Holds both messages. */
    Backup__Backup *backup;
    const Backup__Backup *store; /* What the store had before the restore. */
    struct backup_client *client;
    struct backup_progress progress;
    struct tide_backup_options options;
};

/* ---- Choosing a backup ---- */

static void print_backup(const char *name, const Backup__Backup *backup)
{
    uint64_t items[TIDE_SIGNALS], bytes = 0;
    char text[BACKUP_ITEMS_TEXT_BYTES];

    backup_count_items(backup, items);
    for (size_t i = 0; i < backup->n_blocks; i++)
        bytes += backup->blocks[i]->bytes;
    printf("%s  %s%.*s: %zu blocks, %s, %" PRIu64 " bytes\n", tide_manifest_title(name),
           backup->tenant.len == 0 ? "all tenants" : "tenant ",
           TIDE_SLICE_ARGS(tide_proto_slice(backup->tenant)), backup->n_blocks,
           backup_items_text(items, text), bytes);
}

/* Returns whether the backup has the wanted data at the wanted time. */
static bool is_wanted(const Backup__Backup *backup, const struct flags *flags)
{
    return backup->taken_ms <= flags->at_ms &&
           (backup->tenant.len == 0 ||
            (flags->tenant != NULL &&
             tide_slice_eq(tide_proto_slice(backup->tenant), tide_slice_str(flags->tenant))));
}

/* Reads the backups, the newest first, until one is wanted. With --list, prints all. */
static enum tide_err choose(struct restore *restore, const struct flags *flags,
                            struct tide_diag *diag)
{
    size_t count = 0;

    for (size_t i = restore->repository.count; i-- > 0;) {
        const char *name = restore->repository.list[i].name;
        struct tide_diag cause = {""};
        enum tide_err err;

        if (!tide_is_manifest(&restore->repository.list[i]))
            continue;
        count++;
        tide_arena_reset(restore->arena);
        err = tide_manifest_read(&restore->repository, name, restore->arena, &restore->backup,
                                 &cause);
        if (err == TIDE_ERR_CORRUPT && flags->lists) {
            printf("%s\n", cause.text);
            continue;
        }
        if (err != TIDE_OK)
            return tide_diag_err(diag, err, "%s%s", cause.text,
                                 err == TIDE_ERR_CORRUPT ? ": move it away to restore an older one"
                                                         : "");
        if (flags->lists || is_wanted(restore->backup, flags))
            print_backup(name, restore->backup);
        if (!flags->lists && is_wanted(restore->backup, flags))
            return TIDE_OK;
    }
    if (flags->lists && count > 0)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_NOT_FOUND,
                         count == 0 ? "%s has no backup"
                                    : "%s has no backup of this data and time: see --list",
                         flags->repository.url);
}

/* ---- Blocks ---- */

static void print_bad_block(void *context, struct tide_slice name, const char *why)
{
    (void)context;
    (void)name;
    fprintf(stderr, "tidemark restore: %s\n", why);
}

static enum tide_err verify_blocks(struct restore *restore, size_t *count, struct tide_diag *diag)
{
    size_t bad;
    const enum tide_err err =
        tide_backup_verify(&restore->options, restore->backup, count, &bad, diag);

    return err != TIDE_OK || bad == 0
               ? err
               : tide_diag_err(diag, TIDE_ERR_CORRUPT,
                               "%zu of %zu blocks of the backup are missing or damaged: "
                               "nothing was restored. --at TIME chooses an older backup",
                               bad, *count);
}

/* Gets the sharding of the store, and the blocks that it has. */
static enum tide_err list_store(struct restore *restore, struct tide_diag *diag)
{
    const struct tide_backup_store *store = restore->options.store;
    const struct tide_backup_listing listing = {.shard = TIDE_BACKUP_ALL_SHARDS};
    struct tide_buf bytes = {0};
    enum tide_err err = store->list(store->context, &listing, &bytes, diag);

    if (err == TIDE_OK)
        restore->store = tide_proto_read(&backup__backup__descriptor, tide_buf_view(&bytes),
                                         restore->arena, &err);
    tide_buf_deinit(&bytes);
    return err;
}

static enum tide_err restore_blocks(struct restore *restore, uint64_t items[TIDE_SIGNALS],
                                    struct tide_diag *diag)
{
    struct tide_sharding sharding = {.identity_seed = restore->store->identity_seed};
    struct tide_split_table *splits = NULL;
    enum tide_err err = tide_split_table_new(&splits);

    restore->progress.verb = "restored";
    if (err == TIDE_OK &&
        tide_backup_routing_read(restore->store, splits, &sharding.routing) != TIDE_OK)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "the server's list of shards is invalid");
    if (err == TIDE_OK)
        err = tide_backup_restore(&restore->options, restore->backup, &sharding,
                                  tide_slice_str(restore->as == NULL ? "" : restore->as), items,
                                  diag);
    tide_split_table_free(splits);
    return err;
}

/* ---- Metadata, exemplars and states of rules ---- */

static bool is_restored(const struct restore *restore, struct tide_slice tenant)
{
    return restore->tenant == NULL || tide_slice_eq(tenant, tide_slice_str(restore->tenant));
}

static enum tide_err restore_push(const struct restore *restore, struct tide_slice push,
                                  struct tide_diag *diag)
{
    struct tide_slice tenant;
    bool some_series;

    if (!tide_push_peek(push, &tenant, &some_series))
        return tide_diag_err(
            diag, TIDE_ERR_CORRUPT,
            "metadata, exemplars or the state of series in the backup are unreadable");
    if (!is_restored(restore, tenant))
        return TIDE_OK;
    return backup_client_post(restore->client, "/api/v1/admin/restore/push?tenant=",
                              restore->as == NULL ? tenant : tide_slice_str(restore->as), push,
                              NULL, diag);
}

/* Returns whether the store had no blocks of the tenant. Then it has just been set up, and alerts
 * of its rule files have only restarted because their state was missing. */
static bool is_new_to_store(const struct restore *restore, struct tide_slice tenant)
{
    for (size_t i = 0; i < restore->store->n_blocks; i++)
        if (tide_slice_eq(tide_proto_slice(restore->store->blocks[i]->tenant), tenant))
            return false;
    return true;
}

/* A state that cannot be read is left out: the ruler would not use it either. */
static enum tide_err restore_rule_state(const struct restore *restore, const Store__KvEntry *state,
                                        struct tide_diag *diag)
{
    const struct tide_slice value = tide_proto_slice(state->value);
    struct tide_arena *arena;
    enum tide_err err;
    const Ruler__Group *group = tide_proto_read_new(&ruler__group__descriptor, value, &arena, &err);

    if (group != NULL && is_restored(restore, tide_proto_slice(group->tenant)))
        err = backup_client_post(restore->client,
                                 is_new_to_store(restore, tide_proto_slice(group->tenant))
                                     ? "/api/v1/admin/restore/rule_state?replace=true&key="
                                     : "/api/v1/admin/restore/rule_state?key=",
                                 tide_proto_slice(state->key), value, NULL, diag);
    tide_arena_free(arena);
    return group == NULL && err == TIDE_ERR_CORRUPT ? TIDE_OK : err;
}

static enum tide_err restore_state(const struct restore *restore, struct tide_diag *diag)
{
    const Backup__Backup *backup = restore->backup;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < backup->n_pushes; i++)
        err = restore_push(restore, tide_proto_slice(backup->pushes[i]), diag);
    for (size_t i = 0; err == TIDE_OK && restore->as == NULL && i < backup->n_rule_states; i++)
        err = restore_rule_state(restore, backup->rule_states[i], diag);
    return err;
}

/* ---- Rules ---- */

static void add_escaped(struct tide_buf *path, ProtobufCBinaryData text)
{
    tide_buf_byte(path, '/');
    tide_buf_percent_encoded(path, tide_proto_slice(text));
}

/* A client whose requests name a tenant of the backup. */
struct tenant_client {
    char tenant[TIDE_TENANT_BYTES_MAX + 1];
    struct tide_client *http;
};

static enum tide_err tenant_client_open(const struct flags *flags, struct tide_slice tenant,
                                        struct tenant_client *out, struct tide_diag *diag)
{
    struct tide_client_options options = flags->client;
    const enum tide_err err = tide_tenant_check("a tenant in the backup", tenant, diag);

    if (err != TIDE_OK) /* It becomes a header of a request. */
        return err;
    snprintf(out->tenant, sizeof(out->tenant), "%.*s", TIDE_SLICE_ARGS(tenant));
    options.tenant = out->tenant;
    return tide_client_new(&options, &out->http, diag);
}

/* Creates a group of rules, unless there is one with its name. */
static enum tide_err restore_group(const struct flags *flags, const Ruler__Managed *group,
                                   bool *created, struct tide_diag *diag)
{
    struct tenant_client client = {.http = NULL};
    struct tide_buf path = {0};
    struct tide_client_answer answer = {.status = 0};
    size_t namespace_end;
    enum tide_err err = tenant_client_open(flags, tide_proto_slice(group->tenant), &client, diag);

    if (err != TIDE_OK)
        return err;
    tide_buf_str(&path, group->is_logql ? "/loki/api/v1/rules" : "/config/v1/rules");
    add_escaped(&path, group->file);
    namespace_end = path.len;
    add_escaped(&path, group->name);
    tide_buf_byte(&path, '\0');
    err = tide_buf_ok(&path);
    if (err == TIDE_OK)
        err = tide_client_get(client.http, (const char *)path.ptr, NULL, &answer, diag);
    *created = err == TIDE_OK && answer.status == 404;
    if (*created) {
        path.ptr[namespace_end] = '\0';
        err = tide_client_post(client.http, (const char *)path.ptr, tide_proto_slice(group->text),
                               NULL, &answer, diag);
    }
    if (err == TIDE_OK && answer.status > 299)
        err = tide_diag_err(
            diag, TIDE_ERR_INVALID, "rule group \"%.*s\": the server responded with status %ld: %s",
            TIDE_SLICE_ARGS(tide_proto_slice(group->name)), answer.status, answer.text);
    tide_client_free(client.http);
    tide_buf_deinit(&path);
    return err;
}

static enum tide_err restore_rules(const struct restore *restore, const struct flags *flags,
                                   size_t *created, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < restore->backup->n_rules; i++) {
        const Ruler__Managed *group = tide_proto_read(
            &ruler__managed__descriptor, tide_proto_slice(restore->backup->rules[i]->value),
            restore->arena, &err);
        bool is_new = false;

        if (group == NULL)
            return tide_diag_err(diag, err, "failed to decode a rule group in the backup");
        if (flags->tenant == NULL ||
            tide_slice_eq(tide_proto_slice(group->tenant), tide_slice_str(flags->tenant)))
            err = restore_group(flags, group, &is_new, diag);
        *created += is_new;
    }
    return err;
}

/* ---- Dashboards ---- */

/* Uploads a dashboard, unless the tenant has one with its uid. */
static enum tide_err restore_dashboard(const struct flags *flags,
                                       const Dashboard__Dashboard *dashboard, bool *created,
                                       struct tide_diag *diag)
{
    const struct tide_slice tenant =
        flags->as != NULL ? tide_slice_str(flags->as) : tide_proto_slice(dashboard->tenant);
    struct tenant_client client = {.http = NULL};
    struct tide_client_answer answer = {.status = 0};
    struct tide_buf json = {0};
    enum tide_err err =
        tide_write_decompress(TIDE_ENCODING_SNAPPY, tide_proto_slice(dashboard->json),
                              TIDE_DASHBOARD_BYTES_MAX, &json, diag);

    if (err == TIDE_OK)
        err = tenant_client_open(flags, tenant, &client, diag);
    if (err == TIDE_OK)
        err = tide_client_post(client.http, "/api/v1/dashboards?version=0", tide_buf_view(&json),
                               NULL, &answer, diag);
    *created = err == TIDE_OK && answer.status == 200;
    if (err == TIDE_OK && answer.status != 200 && answer.status != 409)
        err = tide_diag_err(
            diag, TIDE_ERR_INVALID, "dashboard \"%.*s\": the server responded with status %ld: %s",
            TIDE_SLICE_ARGS(tide_proto_slice(dashboard->title)), answer.status, answer.text);
    tide_client_free(client.http);
    tide_buf_deinit(&json);
    return err;
}

static enum tide_err restore_dashboards(const struct restore *restore, const struct flags *flags,
                                        size_t *created, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < restore->backup->n_dashboards; i++) {
        const Dashboard__Dashboard *dashboard = tide_proto_read(
            &dashboard__dashboard__descriptor,
            tide_proto_slice(restore->backup->dashboards[i]->value), restore->arena, &err);
        bool is_new = false;

        if (dashboard == NULL)
            return tide_diag_err(diag, err, "failed to decode a dashboard in the backup");
        if (flags->tenant == NULL ||
            tide_slice_eq(tide_proto_slice(dashboard->tenant), tide_slice_str(flags->tenant)))
            err = restore_dashboard(flags, dashboard, &is_new, diag);
        *created += is_new;
    }
    return err;
}

/* ---- Command line ---- */

static enum tide_err restore_all(struct restore *restore, const struct flags *flags,
                                 struct tide_diag *diag)
{
    size_t groups = 0, dashboards = 0;
    uint64_t items[TIDE_SIGNALS] = {0};
    char text[BACKUP_ITEMS_TEXT_BYTES];
    enum tide_err err = backup_client_new(&flags->client, &restore->client, diag);

    if (err == TIDE_OK) {
        restore->options.store = backup_client_store(restore->client);
        err = list_store(restore, diag);
    }
    if (err == TIDE_OK)
        err = restore_blocks(restore, items, diag);
    /* Before the groups are created, so that their first evaluation finds their alerts. */
    if (err == TIDE_OK)
        err = restore_state(restore, diag);
    if (err == TIDE_OK && flags->as == NULL)
        err = restore_rules(restore, flags, &groups, diag);
    if (err == TIDE_OK)
        err = restore_dashboards(restore, flags, &dashboards, diag);
    /* Last, because a store that is short of memory rejects new series. */
    for (size_t i = 0; err == TIDE_OK && i < restore->backup->n_series_states; i++)
        err = restore_push(restore, tide_proto_slice(restore->backup->series_states[i]), diag);
    printf("restored %s, %zu dashboards and %zu rule groups\n", backup_items_text(items, text),
           dashboards, groups);
    return err;
}

static int run(const struct flags *flags)
{
    struct restore restore = {
        .tenant = flags->tenant,
        .as = flags->as,
        .arena = tide_arena_new(0),
        .progress = {"checked", tide_clock_mono_ms()},
        .options = {.repository = &restore.repository,
                    .signals = *process_signals(),
                    .tenant = tide_slice_str(flags->tenant == NULL ? "" : flags->tenant),
                    .context = &restore.progress,
                    .progress = backup_progress_print,
                    .bad_block = print_bad_block}};
    size_t count = 0;
    struct tide_diag diag = {""};
    enum tide_err err = restore.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_repository_open(&flags->repository, &restore.repository, &diag);
    if (err == TIDE_OK)
        err = choose(&restore, flags, &diag);
    if (err == TIDE_OK && !flags->lists)
        err = verify_blocks(&restore, &count, &diag);
    if (err == TIDE_OK && flags->checks)
        printf("%zu blocks are intact\n", count);
    else if (err == TIDE_OK && !flags->lists)
        err = restore_all(&restore, flags, &diag);
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark restore: %s\n",
                diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    backup_client_free(restore.client);
    tide_repository_close(&restore.repository);
    tide_arena_free(restore.arena);
    return err == TIDE_OK ? EXIT_DONE : EXIT_FAILED;
}

static enum tide_err read_arguments(int argc, char **argv, struct flags *flags,
                                    struct tide_diag *diag)
{
    const struct tide_option_row rows[] = {
        {"--from PLACE", TIDE_OPTION_TEXT, &flags->repository.url,
         "Where `tidemark backup --to` has put backups."},
        {"--url URL", TIDE_OPTION_TEXT, &flags->client.url,
         "A single process or a querier (default: http://localhost:9009)."},
        {"--at TIME", TIDE_OPTION_TIMESTAMP, &flags->at_ms,
         "The last backup at this time: 2026-01-31T00:00:00Z, or Unix seconds (default: the newest "
         "one)."},
        {"--tenant NAME", TIDE_OPTION_TEXT, &flags->tenant, "Only this tenant (default: all)."},
        {"--as NAME", TIDE_OPTION_TEXT, &flags->as,
         "Give the data to another tenant, without rules. Needs --tenant."},
        {"--list", TIDE_OPTION_FLAG, &flags->lists, "List the backups, and restore nothing."},
        {"--check", TIDE_OPTION_FLAG, &flags->checks, "Check the backup, and restore nothing."},
        {"--path-style", TIDE_OPTION_FLAG, &flags->repository.path_style,
         "For S3 servers that want the bucket in the path."},
        TIDE_CLIENT_LOGIN_OPTION(&flags->client.login),
        {"--timeout DURATION", TIDE_OPTION_TIME, &flags->client.retry_for_ms,
         "How long a failing request is retried (default: 5m)."},
    };
    enum tide_err err = tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, NULL, diag);

    if (err == TIDE_OK && flags->tenant != NULL)
        err = tide_tenant_check("--tenant", tide_slice_str(flags->tenant), diag);
    if (err == TIDE_OK && flags->as != NULL)
        err = tide_tenant_check("--as", tide_slice_str(flags->as), diag);
    if (err != TIDE_OK)
        return err;
    if (flags->repository.url == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the source is missing: --from DIR or --from s3://BUCKET/PREFIX");
    if (flags->as != NULL && flags->tenant == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--as needs --tenant");
    return TIDE_OK;
}

int restore_cli(int argc, char **argv)
{
    struct flags flags = {.client = {.command = "restore",
                                     .url = "http://localhost:9009",
                                     .body = TIDE_CLIENT_BODY_FILE,
                                     .retry_for_ms = 300000},
                          .at_ms = INT64_MAX};
    struct tide_diag diag = {{0}};

    if (read_arguments(argc, argv, &flags, &diag) != TIDE_OK)
        return tide_options_failure("restore", diag.text);
    return run(&flags);
}
