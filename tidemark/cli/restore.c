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
#include "tide/promql/parse.h"
#include "tide/proto/proto.h"
#include "tide/tenant/tenant.h"

#include "store.pb-c.h"

#include "backup.pb-c.h"
#include "dashboard.pb-c.h"
#include "ruler.pb-c.h"

#include <inttypes.h>
#include <stdio.h>

enum { EXIT_DONE = 0, EXIT_FAILED = 1, EXIT_INCOMPLETE = 3 };

static const char usage[] =
    "Usage: tidemark restore --from DIR|s3://BUCKET/PREFIX [options]\n"
    "\n"
    "Restores a backup into a running Tidemark, which may be empty or in use, and may have\n"
    "any number of shards and processes. What it has stays: a restore is refused if the\n"
    "retention would delete existing or restored data. Dashboards and the newest data come\n"
    "first. Rules wait until it ends, unless --match or --end leave out the newest data. Exits\n"
    "with 3 if blocks are missing or damaged; all others are restored. It may be repeated after\n"
    "a failure, because duplicates count once.\n";

/* The lease of a restore lasts for several of these. */
#define LEASE_RENEWAL_MS 20000
/* An installation is named by 16 hexadecimal digits. */
#define INSTALLATION_TEXT_BYTES 17u

struct flags {
    struct tide_repository_options repository;
    struct tide_client_options client;
    const char *tenant, *as, *installation, *match;
    int64_t at_ms;
    struct tide_backup_selection selection;
    struct tide_arena *arena; /* Holds the selector. */
    struct tide_promql selector;
    bool lists, checks, skips_expired, ignores_size_limit;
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
    int64_t leased_ms; /* Monotonic clock: when it has renewed its lease. 0: it has none. */
    struct tide_backup_options options;
    struct tide_split_table *splits;
    struct tide_sharding sharding; /* The store is sharded so. */
    size_t block_count;            /* Blocks that should be restored. */
    size_t bad_count;              /* Those of them that are missing or damaged. */
};

/* ---- Choosing a backup ---- */

/* Returns the name of the installation that a backup is of. */
static const char *installation_of(const Backup__Backup *backup, char text[INSTALLATION_TEXT_BYTES])
{
    snprintf(text, INSTALLATION_TEXT_BYTES, "%016" PRIx64, tide_backup_installation(backup));
    return text;
}

static void print_backup(const struct tide_backup_entry *entry, const Backup__Backup *backup)
{
    uint64_t items[TIDE_SIGNALS], bytes = 0;
    char text[BACKUP_ITEMS_TEXT_BYTES], installation[INSTALLATION_TEXT_BYTES];

    backup_count_items(backup, items);
    for (size_t i = 0; i < backup->n_blocks; i++)
        bytes += backup->blocks[i]->bytes;
    printf("%s  installation %s, %s%.*s: %zu blocks, %s, %" PRIu64 " bytes%s\n",
           tide_backup_title(entry, backup).text, installation_of(backup, installation),
           backup->tenant.len == 0 ? "all tenants" : "tenant ",
           TIDE_SLICE_ARGS(tide_proto_slice(backup->tenant)), backup->n_blocks,
           backup_items_text(items, text), bytes,
           backup->n_missing_blocks + backup->n_damaged_shards > 0 ? ", incomplete" : "");
    fflush(stdout); /* Errors refer to this line, so it must come before them. */
}

/* Returns whether the backup has the wanted data at the wanted time. */
static bool is_wanted(const Backup__Backup *backup, const struct flags *flags)
{
    char installation[INSTALLATION_TEXT_BYTES];

    if (flags->installation != NULL &&
        strcmp(flags->installation, installation_of(backup, installation)) != 0)
        return false;
    return backup->taken_ms <= flags->at_ms &&
           (backup->tenant.len == 0 ||
            (flags->tenant != NULL &&
             tide_slice_eq(tide_proto_slice(backup->tenant), tide_slice_str(flags->tenant))));
}

static bool has_selected_blocks(const struct restore *restore, const Backup__Backup *backup)
{
    for (size_t i = 0; i < backup->n_blocks; i++)
        if (tide_backup_selects(&restore->options, backup->blocks[i]))
            return true;
    return false;
}

/* Returns whether the installation of the chosen backup has restored the wanted data of another
 * backup, or of a later one of the same installation. It has then taken over from that one. */
static bool is_superseded(const struct restore *restore, const Backup__Backup *other)
{
    for (size_t i = 0; i < restore->backup->n_ancestors; i++) {
        const Backup__Ancestor *ancestor = restore->backup->ancestors[i];

        if (ancestor->incarnation == restore->backup->incarnation &&
            ancestor->installation == tide_backup_installation(other) &&
            ancestor->taken_ms >= other->taken_ms &&
            (ancestor->tenant.len == 0 ||
             tide_slice_eq(tide_proto_slice(ancestor->tenant), restore->options.tenant)))
            return true;
    }
    return false;
}

/* Fails if another installation has the wanted data in one of the first `count` backups, unless
 * that is superseded. After a disaster, a scheduled backup of the new and still empty installation
 * may be the newest one, so only the operator can tell which is meant. */
static enum tide_err check_one_installation(struct restore *restore, const struct flags *flags,
                                            size_t count, struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = count; err == TIDE_OK && i-- > 0;) {
        const struct tide_backup_entry *entry = &restore->repository.backups[i];
        struct tide_diag cause = {""};
        Backup__Backup *other = NULL;

        tide_arena_reset(arena);
        err = tide_backup_read(&restore->repository, entry, arena, &other, &cause);
        if (err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NEWER || err == TIDE_ERR_NOT_FOUND) {
            err = TIDE_OK; /* It could not be restored anyway. */
        } else if (err != TIDE_OK) {
            tide_diag_set(diag, "%s", cause.text);
        } else if (tide_backup_installation(other) != tide_backup_installation(restore->backup) &&
                   is_wanted(other, flags) && has_selected_blocks(restore, other) &&
                   !is_superseded(restore, other)) {
            print_backup(entry, other);
            err = tide_diag_err(diag, TIDE_ERR_INVALID,
                                "these backups are of different installations: choose one with "
                                "--installation ID. Nothing was restored");
        }
    }
    tide_arena_free(arena);
    return err;
}

/* Reads the backups, the newest first, until one is wanted. With --list, prints all. */
static enum tide_err choose(struct restore *restore, const struct flags *flags,
                            struct tide_diag *diag)
{
    const size_t count = restore->repository.backup_count;

    for (size_t i = count; i-- > 0;) {
        const struct tide_backup_entry *entry = &restore->repository.backups[i];
        struct tide_diag cause = {""};
        enum tide_err err;

        tide_arena_reset(restore->arena);
        err =
            tide_backup_read(&restore->repository, entry, restore->arena, &restore->backup, &cause);
        if (err == TIDE_ERR_CORRUPT && flags->lists) {
            printf("%s\n", cause.text);
            continue;
        }
        if (err != TIDE_OK)
            return tide_diag_err(diag, err, "%s%s", cause.text,
                                 err == TIDE_ERR_CORRUPT ? ": move it away to restore an older one"
                                                         : "");
        if (flags->lists || is_wanted(restore->backup, flags))
            print_backup(entry, restore->backup);
        if (flags->lists || !is_wanted(restore->backup, flags))
            continue;
        if (flags->checks || flags->installation != NULL)
            return TIDE_OK;
        return check_one_installation(restore, flags, i, diag);
    }
    if (flags->lists && count > 0)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_NOT_FOUND,
                         count == 0 ? "%s has no backup"
                                    : "%s has no backup of this data and time: see --list",
                         flags->repository.store.url);
}

/* ---- Blocks ---- */

/* Makes the rules of the restored tenants wait for a while, or lets them go on. */
static enum tide_err post_lease(struct restore *restore, bool ends, struct tide_diag *diag)
{
    const char *tenant = restore->as != NULL ? restore->as : restore->tenant;

    restore->leased_ms = tide_clock_mono_ms();
    return backup_client_post(restore->client,
                              ends ? "/api/v1/admin/restore/lease?end=true&tenant="
                                   : "/api/v1/admin/restore/lease?tenant=",
                              tide_slice_str(tenant == NULL ? "" : tenant), TIDE_SLICE("-"), NULL,
                              diag);
}

static void note_progress(void *context, size_t done, size_t count)
{
    struct restore *restore = context;
    struct tide_diag diag = {""};

    /* A server that fails this fails the next block, too. */
    if (restore->leased_ms != 0 && tide_clock_mono_ms() - restore->leased_ms >= LEASE_RENEWAL_MS)
        (void)!post_lease(restore, false, &diag);
    backup_progress_print(&restore->progress, done, count);
}

static void print_notice(void *context, const char *text)
{
    (void)context;
    fprintf(stderr, "tidemark restore: %s\n", text);
}

static void note_bad_block(void *context, struct tide_slice name, const char *why)
{
    struct restore *restore = context;

    restore->bad_count++;
    fprintf(stderr, "tidemark restore: skipped %.*s: %s\n", TIDE_SLICE_ARGS(name), why);
}

/* Reports the shards whose manifest is damaged, and the blocks that the source had already lost
 * when the backup was taken. The blocks of such a shard are unknown, so it counts as one. */
static void note_missing_blocks(struct restore *restore)
{
    for (size_t i = 0; i < restore->backup->n_damaged_shards; i++) {
        char name[sizeof("all of shard 4294967295")];

        snprintf(name, sizeof(name), "all of shard %" PRIu32, restore->backup->damaged_shards[i]);
        restore->block_count++;
        note_bad_block(restore, tide_slice_str(name), "its manifest is missing or damaged");
    }
    for (size_t i = 0; i < restore->backup->n_missing_blocks; i++) {
        const Store__BlockEntry *block = restore->backup->missing_blocks[i];

        if (!tide_backup_selects(&restore->options, block))
            continue;
        restore->block_count++;
        note_bad_block(restore, tide_proto_slice(block->name),
                       "it was missing or damaged when the backup was taken");
    }
}

static enum tide_err verify_blocks(struct restore *restore, struct tide_diag *diag)
{
    size_t count, bad;
    const enum tide_err err =
        tide_backup_verify(&restore->options, restore->backup, &count, &bad, diag);

    if (err != TIDE_OK)
        return err;
    restore->block_count = count;
    note_missing_blocks(restore);
    printf("%zu blocks are intact\n", count - bad);
    if (restore->bad_count == 0)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                         "%zu of %zu blocks of the backup are missing or damaged",
                         restore->bad_count, restore->block_count);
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
    if (err == TIDE_OK)
        err = tide_split_table_new(&restore->splits);
    if (err != TIDE_OK)
        return err;
    restore->sharding.identity_seed = restore->store->identity_seed;
    if (tide_backup_routing_read(restore->store, restore->splits, &restore->sharding.routing) !=
        TIDE_OK)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the server's list of shards is invalid");
    return TIDE_OK;
}

static struct tide_slice new_tenant(const struct restore *restore)
{
    return tide_slice_str(restore->as == NULL ? "" : restore->as);
}

/* Leaves the blocks in the backup's manifest that are to be restored. */
static enum tide_err check_retention(struct restore *restore, const struct flags *flags,
                                     struct tide_diag *diag)
{
    const struct tide_backup_target target = {.listing = restore->store,
                                              .sharding = &restore->sharding,
                                              .as = new_tenant(restore),
                                              .skips_expired = flags->skips_expired,
                                              .ignores_size_limit = flags->ignores_size_limit};
    struct tide_diag cause = {""};
    const enum tide_err err =
        tide_backup_check_retention(&restore->options, &target, restore->backup, &cause);

    if (err == TIDE_ERR_LIMIT)
        return tide_diag_err(diag, err,
                             "nothing was restored. Raise the retention, or select less with "
                             "--tenant, --match, --start and --end. To accept the loss, give "
                             "--skip-expired or --ignore-size-limit");
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", cause.text);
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

static enum tide_err restore_pushes(const struct restore *restore,
                                    const ProtobufCBinaryData *pushes, size_t count,
                                    struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = restore_push(restore, tide_proto_slice(pushes[i]), diag);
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

/* Prints and counts a group or dashboard that the server has refused, so that the others go on.
 * Returns any other result as it is. */
static enum tide_err note_refusal(enum tide_err err, size_t *refused, struct tide_diag *diag)
{
    if (err != TIDE_ERR_INVALID)
        return err;
    fprintf(stderr, "tidemark restore: %s\n", diag->text);
    diag->text[0] = '\0';
    (*refused)++;
    return TIDE_OK;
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
        path.len = namespace_end;
        /* A proxy that decodes %2F makes an existing group look missing. */
        tide_buf_str(&path, "?replace=false&author=");
        tide_buf_percent_encoded(&path, tide_proto_slice(group->author));
        tide_buf_byte(&path, '\0');
        err = tide_buf_ok(&path);
    }
    if (*created && err == TIDE_OK)
        err = tide_client_post(client.http, (const char *)path.ptr, tide_proto_slice(group->text),
                               NULL, &answer, diag);
    *created = *created && err == TIDE_OK && answer.status <= 299;
    if (err == TIDE_OK && answer.status > 299 && answer.status != 409)
        err = tide_diag_err(
            diag, TIDE_ERR_INVALID, "rule group \"%.*s\": the server responded with status %ld: %s",
            TIDE_SLICE_ARGS(tide_proto_slice(group->name)), answer.status, answer.text);
    tide_client_free(client.http);
    tide_buf_deinit(&path);
    return err;
}

static enum tide_err restore_rules(const struct restore *restore, const struct flags *flags,
                                   size_t *created, size_t *refused, struct tide_diag *diag)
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
            err = note_refusal(restore_group(flags, group, &is_new, diag), refused, diag);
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
                                        size_t *created, size_t *refused, struct tide_diag *diag)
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
            err = note_refusal(restore_dashboard(flags, dashboard, &is_new, diag), refused, diag);
        *created += is_new;
    }
    return err;
}

/* ---- Ancestors ---- */

/* Appends a Backup with an ancestor, as far as its data has been restored. */
static void add_ancestor(const struct restore *restore, Backup__Ancestor ancestor,
                         struct tide_buf *out)
{
    Backup__Backup message = BACKUP__BACKUP__INIT;
    Backup__Ancestor *ancestors = &ancestor;

    if (ancestor.tenant.len == 0)
        ancestor.tenant = tide_proto_bytes(restore->options.tenant);
    else if (!is_restored(restore, tide_proto_slice(ancestor.tenant)))
        return;
    ancestor.incarnation = restore->store->incarnation;
    message.n_ancestors = 1;
    message.ancestors = &ancestors;
    tide_proto_write(&message, out);
}

/* Tells the store that it has taken over from the installation of the backup, and from those that
 * this one had taken over from. That may be the store itself, if it was rolled back and will get a
 * new ID with its next backup. The restore is good even if this fails. */
static void record_ancestors(const struct restore *restore)
{
    Backup__Ancestor source = BACKUP__ANCESTOR__INIT;
    struct tide_buf body = {0};
    struct tide_diag diag = {""};
    enum tide_err err;

    source.installation = tide_backup_installation(restore->backup);
    source.taken_ms = restore->backup->taken_ms;
    for (size_t i = 0; i < restore->backup->n_ancestors; i++)
        if (restore->backup->ancestors[i]->incarnation == restore->backup->incarnation)
            add_ancestor(restore, *restore->backup->ancestors[i], &body);
    add_ancestor(restore, source, &body);
    err = tide_buf_ok(&body);
    if (err == TIDE_OK && body.len > 0)
        err = backup_client_post(restore->client, "/api/v1/admin/restore/ancestors", TIDE_SLICE(""),
                                 tide_buf_view(&body), NULL, &diag);
    if (err != TIDE_OK)
        fprintf(stderr,
                "tidemark restore: the server has not recorded this restore, so later ones may "
                "need --installation: %s\n",
                diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    tide_buf_deinit(&body);
}

/* ---- Command line ---- */

/* Returns whether only some series or times are restored. */
static bool has_selection(const struct flags *flags)
{
    return flags->match != NULL || flags->selection.start_ms > INT64_MIN ||
           flags->selection.end_ms < INT64_MAX;
}

/* Returns whether all series are restored up to the time of the backup. */
static bool reaches_the_backup(const struct restore *restore, const struct flags *flags)
{
    return flags->match == NULL && flags->selection.end_ms >= restore->backup->taken_ms;
}

/* What a restore has added. */
struct summary {
    uint64_t items[TIDE_SIGNALS];
    size_t groups, dashboards;
};

static enum tide_err restore_rules_and_dashboards(const struct restore *restore,
                                                  const struct flags *flags,
                                                  struct summary *summary, struct tide_diag *diag)
{
    const Backup__Backup *backup = restore->backup;
    size_t refused = 0;
    enum tide_err err = TIDE_OK;

    /* The states come before the groups, so that their first evaluation finds their alerts. */
    for (size_t i = 0; err == TIDE_OK && flags->as == NULL && i < backup->n_rule_states; i++)
        err = restore_rule_state(restore, backup->rule_states[i], diag);
    if (err == TIDE_OK && flags->as == NULL)
        err = restore_rules(restore, flags, &summary->groups, &refused, diag);
    if (err == TIDE_OK)
        err = restore_dashboards(restore, flags, &summary->dashboards, &refused, diag);
    if (err == TIDE_OK && refused > 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the server has refused %zu rule groups or dashboards", refused);
    return err;
}

static enum tide_err restore_data(struct restore *restore, const struct flags *flags,
                                  struct summary *summary, struct tide_diag *diag)
{
    const Backup__Backup *backup = restore->backup;
    enum tide_err err;

    restore->progress.verb = "restored";
    restore->block_count = backup->n_blocks;
    note_missing_blocks(restore);
    err = tide_backup_restore(&restore->options, backup, &restore->sharding, new_tenant(restore),
                              summary->items, diag);
    /* What follows describes all series as they were when the backup was taken. */
    if (err != TIDE_OK || !reaches_the_backup(restore, flags))
        return err;
    return restore_pushes(restore, backup->pushes, backup->n_pushes, diag);
}

/* Fails if a restore has added no data although the operator must expect some. */
static enum tide_err check_not_empty(const struct restore *restore, const struct flags *flags,
                                     const struct summary *summary, struct tide_diag *diag)
{
    const bool selects = has_selection(flags);

    for (size_t i = 0; i < TIDE_SIGNALS; i++)
        if (summary->items[i] > 0)
            return TIDE_OK;
    if (restore->bad_count > 0)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "no intact block has data to restore");
    if (selects || (restore->block_count == 0 && restore->backup->n_rules == 0 &&
                    restore->backup->n_dashboards == 0))
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND,
                             "the backup has no%s data: see --list and --at",
                             selects || flags->tenant != NULL ? " such" : "");
    return TIDE_OK;
}

static enum tide_err restore_all(struct restore *restore, const struct flags *flags,
                                 struct tide_diag *diag)
{
    struct summary summary = {.groups = 0};
    char text[BACKUP_ITEMS_TEXT_BYTES];
    struct tide_diag rules_diag = {""};
    enum tide_err rules_err = TIDE_OK;
    enum tide_err err = backup_client_new(&flags->client, &restore->client, diag);

    if (err != TIDE_OK)
        return err;
    restore->options.store = backup_client_store(restore->client);
    err = list_store(restore, diag);
    if (err == TIDE_OK)
        err = check_retention(restore, flags, diag);
    /* One that mends a few series or an earlier time must not keep a tenant from being paged. */
    if (err == TIDE_OK && reaches_the_backup(restore, flags))
        err = post_lease(restore, false, diag);
    if (err != TIDE_OK)
        return err;
    /* A rule group that the server rejects must not keep the data from being restored. */
    if (flags->match == NULL)
        rules_err = restore_rules_and_dashboards(restore, flags, &summary, &rules_diag);
    err = restore_data(restore, flags, &summary, diag);
    if (restore->leased_ms != 0) /* If this fails, the lease runs out. */
        (void)!post_lease(restore, true, &(struct tide_diag){""});
    printf("restored %s, %zu dashboards and %zu rule groups\n",
           backup_items_text(summary.items, text), summary.dashboards, summary.groups);
    fflush(stdout);
    if (err != TIDE_OK)
        return err;
    if (rules_err != TIDE_OK)
        return tide_diag_err(diag, rules_err, "%s", rules_diag.text);
    err = check_not_empty(restore, flags, &summary, diag);
    if (err == TIDE_OK && flags->as == NULL && !has_selection(flags))
        record_ancestors(restore);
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
                    .selection = &flags->selection,
                    .context = &restore,
                    .progress = note_progress,
                    .bad_block = note_bad_block,
                    .notice = print_notice}};
    struct tide_diag diag = {""};
    enum tide_err err = restore.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_repository_open(&flags->repository, &restore.repository, &diag);
    if (err == TIDE_OK)
        err = tide_repository_list(&restore.repository, &diag);
    if (err == TIDE_OK)
        err = choose(&restore, flags, &diag);
    if (err == TIDE_OK && !flags->lists)
        err = flags->checks ? verify_blocks(&restore, &diag) : restore_all(&restore, flags, &diag);
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark restore: %s\n",
                diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    else if (restore.bad_count > 0)
        fprintf(stderr,
                "tidemark restore: %zu of %zu blocks of the backup are missing or damaged. All "
                "others were restored\n",
                restore.bad_count, restore.block_count);
    tide_split_table_free(restore.splits);
    backup_client_free(restore.client);
    tide_repository_close(&restore.repository);
    tide_arena_free(restore.arena);
    if (err != TIDE_OK)
        return EXIT_FAILED;
    return restore.bad_count > 0 ? EXIT_INCOMPLETE : EXIT_DONE;
}

/* Compiles --match into the selection. */
static enum tide_err read_selector(struct flags *flags, struct tide_diag *diag)
{
    struct tide_diag cause = {""};
    enum tide_err err;

    flags->arena = tide_arena_new(0);
    if (flags->arena == NULL)
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "out of memory");
    err = tide_promql_parse_selector(tide_slice_str(flags->match), flags->arena, &flags->selector,
                                     &cause);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "--match: %s", cause.text);
    flags->selection.matchers = flags->selector.root->u.selector.matchers;
    flags->selection.matcher_count = flags->selector.root->u.selector.matcher_count;
    return TIDE_OK;
}

static enum tide_err read_arguments(int argc, char **argv, struct flags *flags,
                                    struct tide_diag *diag)
{
    struct tide_option_texts matches = {.count = 0};
    const struct tide_option_row rows[] = {
        {"--from PLACE", TIDE_OPTION_TEXT, &flags->repository.store.url,
         "Where `tidemark backup --to` has put backups."},
        {"--url URL", TIDE_OPTION_TEXT, &flags->client.url,
         "A single process or a querier (default: http://localhost:9009)."},
        {"--at TIME", TIDE_OPTION_TIMESTAMP, &flags->at_ms,
         "The last backup at this time: 2026-01-31T00:00:00Z, or Unix seconds (default: the newest "
         "one)."},
        {"--installation ID", TIDE_OPTION_TEXT, &flags->installation,
         "Only backups of this installation, as --list shows it."},
        {"--tenant NAME", TIDE_OPTION_TEXT, &flags->tenant, "Only this tenant (default: all)."},
        {"--as NAME", TIDE_OPTION_TEXT, &flags->as,
         "Give the data to another tenant, without rules. Needs --tenant."},
        {"--match SELECTOR", TIDE_OPTION_TEXTS, &matches,
         "Only these series and log streams, without traces, rules and dashboards."},
        {"--start TIME", TIDE_OPTION_TIMESTAMP, &flags->selection.start_ms,
         "Only data from this time on."},
        {"--end TIME", TIDE_OPTION_TIMESTAMP, &flags->selection.end_ms,
         "Only data up to this time."},
        {"--skip-expired", TIDE_OPTION_FLAG, &flags->skips_expired,
         "Leave out what the retention of the target does not keep, instead of failing."},
        {"--ignore-size-limit", TIDE_OPTION_FLAG, &flags->ignores_size_limit,
         "Restore even if the retention size of the target then deletes its oldest data."},
        {"--list", TIDE_OPTION_FLAG, &flags->lists, "List the backups, and restore nothing."},
        {"--check", TIDE_OPTION_FLAG, &flags->checks, "Check the backup, and restore nothing."},
        {"--path-style", TIDE_OPTION_FLAG, &flags->repository.store.path_style,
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
    if (flags->repository.store.url == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the source is missing: --from DIR or --from s3://BUCKET/PREFIX");
    if (flags->as != NULL && flags->tenant == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--as needs --tenant");
    if (flags->selection.start_ms > flags->selection.end_ms)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--end is before --start");
    if (matches.count > 1)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--match can be given only once: run a restore for each selector");
    if (matches.count == 0)
        return TIDE_OK;
    flags->match = matches.items[0];
    return read_selector(flags, diag);
}

int restore_cli(int argc, char **argv)
{
    struct flags flags = {.client = {.command = "restore",
                                     .url = "http://localhost:9009",
                                     .body = TIDE_CLIENT_BODY_FILE,
                                     .retry_for_ms = 300000},
                          .at_ms = INT64_MAX,
                          .selection = {.start_ms = INT64_MIN, .end_ms = INT64_MAX}};
    struct tide_diag diag = {{0}};
    int status;

    if (read_arguments(argc, argv, &flags, &diag) == TIDE_OK)
        status = run(&flags);
    else
        status = tide_options_failure("restore", diag.text);
    tide_promql_release(&flags.selector);
    tide_arena_free(flags.arena);
    return status;
}
