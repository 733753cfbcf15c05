/* The small text files of the data directory: docs/format/store.md. */
#include "tide/ingester/data_dir.h"

#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"
#include "tide/cluster/map.h"
#include "tide/ingester/attach.h"
#include "tide/manifest/writers.h"

#include <stdio.h>
#include <unistd.h>

/* ---- One file ---- */

enum tide_err tide__text_write(const char *dir, const char *name, const char *lines,
                               struct tide_diag *diag)
{
    struct tide_buf text = {0};
    char path[4096];
    enum tide_err err;

    snprintf(path, sizeof(path), "%s/%s", dir, name);
    tide_buf_printf(&text, "tidemark-%s 1\n%s", name, lines);
    err = tide_file_save_checksummed(path, &text, diag);
    TIDE_ASSERT(text.len < TIDE__TEXT_BYTES);
    tide_buf_deinit(&text);
    return err;
}

enum tide_err tide__text_read(const char *dir, const char *name, char lines[TIDE__TEXT_BYTES],
                              struct tide_diag *diag)
{
    struct tide_buf text = {0};
    struct tide_diag cause = {{0}};
    char path[4096], first[64];
    size_t first_len;
    enum tide_err err;

    lines[0] = '\0';
    snprintf(path, sizeof(path), "%s/%s", dir, name);
    err = tide_file_read_checksummed(path, TIDE__TEXT_BYTES - 1, &text, &cause);
    if (err == TIDE_ERR_NOT_FOUND)
        return TIDE_OK;
    first_len = (size_t)snprintf(first, sizeof(first), "tidemark-%s 1\n", name);
    if (err == TIDE_OK && !tide_slice_starts(tide_buf_view(&text), tide_slice_str(first)))
        err = tide_diag_err(&cause, TIDE_ERR_CORRUPT, "%s: unknown file type or version", path);
    if (err == TIDE_OK)
        snprintf(lines, TIDE__TEXT_BYTES, "%s", (const char *)text.ptr + first_len);
    tide_buf_deinit(&text);
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", cause.text);
}

static bool has_file(const char *dir, const char *name)
{
    char path[4096];

    snprintf(path, sizeof(path), "%s/%s", dir, name);
    return access(path, F_OK) == 0;
}

/* Returns whether the directory has a log. */
static bool has_log(const char *dir)
{
    return has_file(dir, "log");
}

enum tide_err tide__format_read(const char *dir, struct tide_format_state *out,
                                struct tide_diag *diag)
{
    char lines[TIDE__TEXT_BYTES], program[TIDE_CLUSTER_PROGRAM_BYTES];
    long long waited_ms;
    const enum tide_err err = tide__text_read(dir, "format", lines, diag);

    if (err != TIDE_OK)
        return err;
    /* The file is made before the log is. */
    if (lines[0] == '\0' && has_log(dir))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "%s/format is missing, although the directory has a log", dir);
    /* In a new store there is nothing to go back to. */
    *out = (struct tide_format_state){.level = tide_format_supported()};
    if (lines[0] == '\0')
        return TIDE_END;
    /* NOLINTNEXTLINE(cert-err34-c): the text has a checksum, which was compared. */
    if (sscanf(lines, "level %9u\nnext %9u\nwaited-ms %18lld\nprogram %31s\n", &out->level,
               &out->next, &waited_ms, program) != 4)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s/format: the format level is missing", dir);
    out->waited_ms = waited_ms;
    return tide_format_check(out->level, dir, program, diag);
}

/* ---- The splits of a process without a cluster ---- */

/* The file `attached` has the splits that the directory has inherited from its store. The file
 * `splits` has those that it has repeated since. */
#define ATTACHED_HEADER "tidemark-attached 1\n"
#define SPLITS_HEADER "tidemark-splits 1\n"
#define SPLITS_BYTES_MAX ((size_t)TIDE_SHARDS_MAX * 32)

static void append_split(struct tide_buf *text, struct tide_split split)
{
    tide_buf_printf(text, "split %u %016llx\n", split.parent, (unsigned long long)split.position);
}

/* Replaces a file, and frees the text. */
static enum tide_err splits_save(const char *dir, const char *name, struct tide_buf *text,
                                 struct tide_diag *diag)
{
    char path[4096];
    enum tide_err err;

    snprintf(path, sizeof(path), "%s/%s", dir, name);
    err = tide_file_save_checksummed(path, text, diag);
    tide_buf_deinit(text);
    return err;
}

static enum tide_err attached_write(const char *dir, const struct tide_store_description *store,
                                    struct tide_diag *diag)
{
    struct tide_buf text = {0};

    tide_buf_str(&text, ATTACHED_HEADER);
    for (uint32_t i = 0; i < store->shard_count - store->initial_count; i++)
        append_split(&text, store->splits[i]);
    return splits_save(dir, "attached", &text, diag);
}

enum tide_err tide__repeated_splits_write(const struct tide_ingester *ingester,
                                          const struct tide_routing *routing,
                                          struct tide_diag *diag)
{
    struct tide_buf text = {0};

    tide_buf_str(&text, SPLITS_HEADER);
    for (uint32_t shard = ingester->options.shard_count; shard < routing->shard_count; shard++)
        append_split(&text, tide_routing_split(routing, shard));
    return splits_save(ingester->data_dir, "splits", &text, diag);
}

/* Adds the splits in the lines to the ingester's table. They have created the shards from `first`
 * to before `end`. */
static bool add_splits(struct tide_ingester *ingester, const char *lines, uint32_t first,
                       uint32_t end)
{
    for (uint32_t shard = first; shard < end; shard++) {
        unsigned long long position;
        unsigned parent;

        /* NOLINTNEXTLINE(cert-err34-c): the text has a checksum, which was compared. */
        if (sscanf(lines, "split %9u %16llx", &parent, &position) != 2 || parent >= shard)
            return false;
        tide_split_table_add(ingester->splits, shard, (struct tide_split){parent, position});
        lines = strchr(lines, '\n') + 1;
    }
    return true;
}

/* Reads one of the two files into the ingester's table, and gets the number of its splits. The
 * inherited ones lead up to the number of shards in the file `store`, and the others go on from it.
 */
static enum tide_err splits_read(struct tide_ingester *ingester, bool are_inherited,
                                 uint32_t *count, struct tide_diag *diag)
{
    const struct tide_slice header =
        tide_slice_str(are_inherited ? ATTACHED_HEADER : SPLITS_HEADER);
    const uint32_t base = ingester->options.shard_count;
    const uint32_t count_max = are_inherited ? base - 1 : TIDE__SHARDS_MAX_STANDALONE - base;
    struct tide_buf text = {0};
    char path[4096];
    enum tide_err err;
    uint32_t first;

    snprintf(path, sizeof(path), "%s/%s", ingester->data_dir,
             are_inherited ? "attached" : "splits");
    err = tide_file_read_checksummed(path, SPLITS_BYTES_MAX, &text, diag);
    *count = 0;
    for (size_t i = header.len; err == TIDE_OK && i < text.len; i++)
        *count += text.ptr[i] == '\n';
    first = are_inherited ? base - *count : base;
    if (err == TIDE_OK &&
        (!tide_slice_starts(tide_buf_view(&text), header) || *count > count_max ||
         !add_splits(ingester, (const char *)text.ptr + header.len, first, first + *count)))
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s: the splits do not fit the shards", path);
    tide_buf_deinit(&text);
    return err;
}

static enum tide_err attached_read(struct tide_ingester *ingester, struct tide_diag *diag)
{
    uint32_t count;
    const enum tide_err err = splits_read(ingester, true, &count, diag);

    if (err == TIDE_OK)
        ingester->initial_count = ingester->options.shard_count - count;
    return err;
}

enum tide_err tide__repeated_splits_read(struct tide_ingester *ingester, uint32_t *shard_count,
                                         struct tide_diag *diag)
{
    uint32_t count = 0;
    const enum tide_err err = has_file(ingester->data_dir, "splits")
                                  ? splits_read(ingester, false, &count, diag)
                                  : TIDE_OK;

    if (err == TIDE_OK)
        *shard_count = ingester->options.shard_count + count;
    return err;
}

/* ---- The writer id of a process without a cluster ---- */

/* Sets *id to 0 if the directory has none yet. */
static enum tide_err writer_id_read(const char *dir, uint64_t *id, struct tide_diag *diag)
{
    unsigned long long value = 0;
    char lines[TIDE__TEXT_BYTES];
    enum tide_err err = tide__text_read(dir, "writer", lines, diag);

    /* NOLINTNEXTLINE(cert-err34-c): the text has a checksum, which was compared. */
    if (err == TIDE_OK && lines[0] != '\0' && sscanf(lines, "id %16llx\n", &value) != 1)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s/writer: the id is missing", dir);
    *id = value;
    return err;
}

enum tide_err tide__writer_id_open(struct tide_ingester *ingester, struct tide_diag *diag)
{
    char lines[32];
    enum tide_err err;

    if (ingester->options.cluster != NULL) {
        ingester->writer_id = ingester->options.cluster->writer_id;
        return TIDE_OK;
    }
    err = writer_id_read(ingester->data_dir, &ingester->writer_id, diag);
    if (err != TIDE_OK || ingester->writer_id != TIDE_WRITER_NONE)
        return err;
    while (err == TIDE_OK && ingester->writer_id == TIDE_WRITER_NONE)
        err = tide_random_bytes(&ingester->writer_id, sizeof(ingester->writer_id), diag);
    snprintf(lines, sizeof(lines), "id %016llx\n", (unsigned long long)ingester->writer_id);
    return err == TIDE_OK ? tide__text_write(ingester->data_dir, "writer", lines, diag) : err;
}

/* ---- What may never change about the directory ---- */

/* number: the node of a member, or the shard count of a standalone process. */
static enum tide_err store_write(const char *dir, bool is_member, uint32_t number, uint64_t seed,
                                 struct tide_diag *diag)
{
    char lines[100];

    snprintf(lines, sizeof(lines), "%s %u\nidentity-seed %016llx\n", is_member ? "node" : "shards",
             number, (unsigned long long)seed);
    return tide__text_write(dir, "store", lines, diag);
}

static enum tide_err store_make(struct tide_ingester *ingester, struct tide_diag *diag)
{
    const struct tide_ingester_cluster *cluster = ingester->options.cluster;
    enum tide_err err = TIDE_OK;

    if (cluster != NULL)
        ingester->identity_seed = cluster->identity_seed;
    else
        err = tide_random_identity_seed(&ingester->identity_seed, diag);
    if (err != TIDE_OK)
        return err;
    return store_write(ingester->data_dir, cluster != NULL,
                       cluster == NULL ? ingester->options.shard_count : cluster->node,
                       ingester->identity_seed, diag);
}

/* The content of the file `store`. */
struct store_file {
    bool exists, is_member;
    unsigned number; /* The node of a member, or the shard count of a standalone process. */
    unsigned long long seed;
};

static enum tide_err store_read(const char *dir, struct store_file *out, struct tide_diag *diag)
{
    char lines[TIDE__TEXT_BYTES], key[8];
    enum tide_err err = tide__text_read(dir, "store", lines, diag);

    if (err != TIDE_OK)
        return err;
    *out = (struct store_file){.exists = lines[0] != '\0'};
    /* With another seed no series would be found again. The file is made before the log is. */
    if (!out->exists && has_log(dir))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "%s/store is missing: restore it from a backup", dir);
    if (!out->exists)
        return TIDE_OK;
    /* NOLINTNEXTLINE(cert-err34-c): the text has a checksum, which was compared. */
    if (sscanf(lines, "%7s %10u\nidentity-seed %16llx\n", key, &out->number, &out->seed) != 3)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s/store: the identity seed is missing", dir);
    out->is_member = strcmp(key, "node") == 0;
    if (!out->is_member &&
        (strcmp(key, "shards") != 0 || out->number == 0 || out->number > TIDE_SHARDS_MAX))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s/store: the number of shards is missing",
                             dir);
    return TIDE_OK;
}

enum tide_err tide__data_dir_open(struct tide_ingester *ingester, struct tide_diag *diag)
{
    const struct tide_ingester_cluster *cluster = ingester->options.cluster;
    const uint32_t expected = cluster == NULL ? ingester->options.shard_count : cluster->node;
    const char *dir = ingester->data_dir;
    struct store_file file = {0};
    enum tide_err err = store_read(dir, &file, diag);

    if (err != TIDE_OK)
        return err;
    if (!file.exists)
        return store_make(ingester, diag);
    if (file.is_member != (cluster != NULL))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             file.is_member
                                 ? "%s/store: the directory belongs to a member of a cluster, and "
                                   "this process has no cluster"
                                 : "%s/store: the directory belongs to a standalone process, and "
                                   "this is a member of a cluster",
                             dir);
    /* The first map of the cluster is saved already, and would not follow later changes. */
    if (cluster == NULL && has_file(dir, "cluster.identity"))
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "%s has begun to become a cluster: start the process with --seeds again", dir);
    if (cluster == NULL && file.number != expected)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "%s/store: the store was made with %u shards and cannot be opened "
                             "with %u",
                             dir, file.number, expected);
    if (cluster != NULL && (file.number != expected || file.seed != cluster->identity_seed))
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "%s/store: the directory belongs to node %u of a cluster, and this is node %u", dir,
            file.number, expected);
    ingester->identity_seed = file.seed;
    ingester->is_attached = cluster == NULL && has_file(dir, "attached");
    return ingester->is_attached ? attached_read(ingester, diag) : TIDE_OK;
}

/* ---- The store ID of the object store ---- */

static enum tide_err store_id_read(const char *dir, uint64_t *store_id, struct tide_diag *diag)
{
    unsigned long long value = 0;
    char lines[TIDE__TEXT_BYTES];
    enum tide_err err = tide__text_read(dir, "blocks-mark", lines, diag);

    /* NOLINTNEXTLINE(cert-err34-c): as above. */
    if (err == TIDE_OK && lines[0] != '\0' &&
        (sscanf(lines, "mark %16llx\n", &value) != 1 || value == 0))
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s/blocks-mark: the mark is missing", dir);
    *store_id = value;
    return err;
}

enum tide_err tide_ingester_store_id(const struct tide_ingester *ingester, uint64_t *store_id,
                                     struct tide_diag *diag)
{
    return store_id_read(ingester->data_dir, store_id, diag);
}

static enum tide_err store_id_write(const char *dir, uint64_t store_id, struct tide_diag *diag)
{
    char lines[32] = "";

    if (store_id != 0)
        snprintf(lines, sizeof(lines), "mark %016llx\n", (unsigned long long)store_id);
    return tide__text_write(dir, "blocks-mark", lines, diag);
}

enum tide_err tide__store_id_write(const struct tide_ingester *ingester, uint64_t store_id,
                                   struct tide_diag *diag)
{
    return store_id_write(ingester->data_dir, store_id, diag);
}

/* ---- Starting on an existing object store ---- */

/* The file `store` comes last. Without it, the next start describes the object store again. */
enum tide_err tide_ingester_attach_dir(const char *dir,
                                       const struct tide_store_description *description,
                                       struct tide_diag *diag)
{
    enum tide_err err;

    if (description->shard_count > TIDE__SHARDS_MAX_STANDALONE)
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                             "the object store has %u shards, and a process without a cluster can "
                             "have %u: start with --seeds",
                             description->shard_count, TIDE__SHARDS_MAX_STANDALONE);
    err = attached_write(dir, description, diag);
    if (err == TIDE_OK && description->store_id != 0)
        err = store_id_write(dir, description->store_id, diag);
    if (err == TIDE_OK)
        err = store_write(dir, false, description->shard_count, description->identity_seed, diag);
    return err;
}

/* ---- From a standalone process to a cluster ---- */

static bool has_splits(const char *dir)
{
    struct tide_buf text = {0};
    char path[4096];
    bool has;

    snprintf(path, sizeof(path), "%s/attached", dir);
    /* A damaged file may have had some. */
    has = tide_file_read_checksummed(path, SPLITS_BYTES_MAX, &text, NULL) != TIDE_ERR_NOT_FOUND &&
          !tide_slice_eq(tide_buf_view(&text), TIDE_SLICE(ATTACHED_HEADER));
    tide_buf_deinit(&text);
    return has || has_file(dir, "splits");
}

enum tide_err tide_ingester_inspect_dir(const char *dir, struct tide_standalone_dir *out,
                                        struct tide_diag *diag)
{
    struct tide_format_state format = {0};
    struct store_file file = {0};
    enum tide_err err = store_read(dir, &file, diag);

    *out = (struct tide_standalone_dir){.is_new = err == TIDE_OK && !file.exists};
    if (err != TIDE_OK || !file.exists || file.is_member)
        return err;
    err = tide__format_read(dir, &format, diag);
    *out = (struct tide_standalone_dir){.shard_count = file.number,
                                        .format_level = format.level,
                                        .identity_seed = file.seed,
                                        .is_attached = has_file(dir, "attached"),
                                        .has_splits = has_splits(dir)};
    if (err == TIDE_OK || err == TIDE_END)
        err = store_id_read(dir, &out->store_id, diag);
    return err == TIDE_OK ? writer_id_read(dir, &out->writer_id, diag) : err;
}

/* The file `store` changes last: a member destroys the replicas in its log that the map lacks. */
enum tide_err tide_ingester_convert_dir(const char *dir, const struct tide_cluster_map *map,
                                        struct tide_diag *diag)
{
    uint64_t *replicas = tide_mem_array(map->shard_count, sizeof(*replicas));
    char log_dir[4096], segment_list[4096];
    enum tide_err err;

    TIDE_ASSERT(map->node_count == 1);
    if (replicas == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0; i < map->shard_count; i++)
        replicas[i] = map->shards[i].replicas[0].id;
    snprintf(log_dir, sizeof(log_dir), "%s/log", dir);
    snprintf(segment_list, sizeof(segment_list), "%s/segments", dir);
    err = tide_raft_log_adopt(
        &(struct tide_raft_options){.dir = log_dir, .segment_list = segment_list}, replicas,
        map->shard_count, diag);
    tide_mem_free(replicas);
    return err == TIDE_OK ? store_write(dir, true, map->nodes[0].id, map->identity_seed, diag)
                          : err;
}

/* ---- The newest cluster map seen ---- */

enum tide_err tide__map_version_read(const struct tide_ingester *ingester, uint64_t *version,
                                     struct tide_diag *diag)
{
    char lines[TIDE__TEXT_BYTES];
    unsigned long long value = 0;
    enum tide_err err = tide__text_read(ingester->data_dir, "map-seen", lines, diag);

    /* NOLINTNEXTLINE(cert-err34-c): as above. */
    if (err == TIDE_OK && lines[0] != '\0' && sscanf(lines, "version %20llu\n", &value) != 1)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s/map-seen: the version is missing",
                            ingester->data_dir);
    /* Replicas that forgot what they voted for and what they acknowledged must not come back. */
    if (err == TIDE_OK && lines[0] != '\0' && !has_log(ingester->data_dir))
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT,
                            "%s/log: this directory held replicas, and its log is gone: let the "
                            "node join as a new one, with an empty directory",
                            ingester->data_dir);
    *version = value;
    return err;
}

enum tide_err tide__map_version_write(const struct tide_ingester *ingester, uint64_t version,
                                      struct tide_diag *diag)
{
    char lines[40];

    snprintf(lines, sizeof(lines), "version %llu\n", (unsigned long long)version);
    return tide__text_write(ingester->data_dir, "map-seen", lines, diag);
}

/* ---- The folder of a shard ---- */

void tide__shard_path(const struct tide_shard *shard, const char *name, char *path,
                      size_t path_bytes)
{
    snprintf(path, path_bytes, "%s/shards/%u/%s", shard->ingester->data_dir, shard->id, name);
}

void tide__checkpoint_name(uint64_t index, char name[TIDE__CHECKPOINT_NAME_BYTES])
{
    snprintf(name, TIDE__CHECKPOINT_NAME_BYTES, TIDE__CHECKPOINT_PREFIX "%020llu",
             (unsigned long long)index);
}
