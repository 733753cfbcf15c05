#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_blocks.h"
#include "support_dir.h"

#include "tide/base/file.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static struct tide_objects *store; /* All blocks that were ever made. */
static char store_dir[64];
static _Atomic uint64_t store_id; /* 0 until a node has claimed the store. */

static enum tide_err mark(void *context, uint64_t proposed, uint64_t *out, struct tide_diag *diag)
{
    (void)context;
    (void)diag;
    *out = 0;
    if (atomic_compare_exchange_strong(&store_id, out, proposed))
        *out = proposed;
    return TIDE_OK;
}

static enum tide_err held(void *context, uint32_t node, uint32_t shard,
                          const struct tide_block_file *files, size_t count,
                          enum tide_block_presence *claims, struct tide_diag *diag)
{
    const struct member *self = context;
    struct cluster *c = self->cluster;
    enum tide_err err = TIDE_ERR_UNAVAILABLE;

    pthread_rwlock_rdlock(&c->lock);
    if (c->members[node - 1].ingester != NULL)
        err = tide_ingester_blocks_status(c->members[node - 1].ingester, shard, files, count,
                                          claims, diag);
    pthread_rwlock_unlock(&c->lock);
    return err;
}

static struct tide_objects *open_folder(const char *path)
{
    const struct tide_objects_options options = {.url = path};
    struct tide_objects *objects;

    assert_int_equal(tide_objects_open(&options, &objects, NULL), TIDE_OK);
    return objects;
}

void blocks_init(struct cluster *c)
{
    char path[80];

    snprintf(store_dir, sizeof(store_dir), "/tmp/tidemark-blocks-XXXXXX");
    assert_non_null(mkdtemp(store_dir));
    store = open_folder(store_dir);
    store_id = 0;
    tide_buf_str(&c->map.settings, "blocks.store=cluster\n");
    for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
        struct member *m = &c->members[i];

        snprintf(path, sizeof(path), "%s/blocks", m->dir);
        m->blocks = open_folder(path);
        m->self.own_blocks = m->blocks;
        m->self.blocks_status = held;
        m->self.store_id = mark;
        m->options.objects = store;
        m->options.flush_delay_ms = INT64_C(3600000);
        m->options.deletion_delay_ms = INT64_C(3600000);
    }
}

void blocks_deinit(struct cluster *c)
{
    for (uint32_t i = 0; i < CLUSTER_NODES; i++)
        tide_objects_close(c->members[i].blocks);
    tide_objects_close(store);
    remove_tree(store_dir);
    tide_buf_deinit(&c->map.settings);
}

/* ---- Making them ---- */

static bool is_block(const char *name)
{
    return strstr(name, ".block") != NULL;
}

struct giving {
    struct cluster *c;
    const uint32_t *nodes;
    uint32_t count;
};

/* Copies the bytes, since each member must have a file of its own. */
static bool give(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    const struct giving *giving = context;
    char from[600], copy[100];
    struct tide_buf bytes = {0};

    (void)modified_ms;
    if (!is_block(name))
        return true;
    snprintf(from, sizeof(from), "%s/%s", store_dir, name);
    snprintf(copy, sizeof(copy), "%s/copy", store_dir);
    assert_int_equal(tide_file_read(from, size, &bytes, NULL), TIDE_OK);
    for (uint32_t i = 0; i < giving->count; i++) {
        assert_int_equal(tide_file_save(copy, tide_buf_view(&bytes), NULL), TIDE_OK);
        assert_int_equal(
            tide_objects_put(giving->c->members[giving->nodes[i] - 1].blocks, name, copy, NULL),
            TIDE_OK);
        assert_int_equal(unlink(copy), 0);
    }
    tide_buf_deinit(&bytes);
    return true;
}

void blocks_make(struct cluster *c, const uint32_t *nodes, uint32_t count)
{
    struct giving giving = {c, nodes, count};

    for (uint32_t shard = 0; shard < CLUSTER_SHARDS; shard++) {
        struct tide_diag diag = {{0}};

        if (tide_ingester_flush(c->members[cluster_leader(c, shard) - 1].ingester, shard, &diag) !=
            TIDE_OK)
            fail_msg("%s", diag.text);
    }
    assert_int_equal(tide_objects_list(store, "", give, &giving, NULL), TIDE_OK);
}

/* ---- Looking at them ---- */

struct counting {
    struct tide_objects *of;
    uint32_t count;
    char name[500];
};

static bool count_one(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct counting *counting = context;
    struct tide_blob blob;

    (void)modified_ms;
    if (!is_block(name) || tide_objects_get(counting->of, name, &blob, NULL) != TIDE_OK)
        return true;
    counting->count += blob.size == size;
    tide_blob_close(&blob);
    snprintf(counting->name, sizeof(counting->name), "%s", name);
    return true;
}

uint32_t blocks_all(struct cluster *c)
{
    struct counting counting = {.of = store};

    (void)c;
    assert_int_equal(tide_objects_list(store, "", count_one, &counting, NULL), TIDE_OK);
    assert_true(counting.count > 0);
    return counting.count;
}

uint32_t blocks_of(struct cluster *c, uint32_t node)
{
    struct counting counting = {.of = c->members[node - 1].blocks};

    assert_int_equal(tide_objects_list(store, "", count_one, &counting, NULL), TIDE_OK);
    return counting.count;
}

void blocks_some(struct cluster *c, uint32_t node, char path[600], char name[500])
{
    struct counting counting = {.of = c->members[node - 1].blocks};

    assert_int_equal(tide_objects_list(counting.of, "", count_one, &counting, NULL), TIDE_OK);
    assert_true(counting.count > 0);
    snprintf(name, 500, "%s", counting.name);
    snprintf(path, 600, "%s/blocks/%s", c->members[node - 1].dir, name);
}

void blocks_flip(const char *path)
{
    const int fd = open(path, O_RDWR);
    const off_t middle = lseek(fd, 0, SEEK_END) / 2;
    uint8_t byte;

    assert_true(fd >= 0);
    assert_int_equal(pread(fd, &byte, 1, middle), 1);
    byte ^= 0x10;
    assert_int_equal(pwrite(fd, &byte, 1, middle), 1);
    close(fd);
}
