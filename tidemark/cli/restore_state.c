/* Restores what a backup has beside blocks and rules: metadata, exemplars and states of alerts. */
#include "restore.h"

#include "tide/base/mem.h"
#include "tide/model/push.h"

#include "ruler.pb-c.h"

static bool is_restored(const struct restore *restore, struct tide_slice tenant)
{
    return restore->tenant == NULL || tide_slice_eq(tenant, tide_slice_str(restore->tenant));
}

/* Sends body to a path that ends with the name of a parameter, whose value is given. */
static enum tide_err post(struct http_client *client, const char *path, struct tide_slice value,
                          struct tide_slice body, struct tide_diag *diag)
{
    struct tide_buf url = {0};
    struct http_answer answer;
    enum tide_err err;

    tide_buf_str(&url, path);
    for (size_t i = 0; i < value.len; i++)
        tide_buf_printf(&url, "%%%02X", value.ptr[i]);
    tide_buf_byte(&url, '\0');
    err = tide_buf_ok(&url);
    if (err == TIDE_OK)
        err = http_client_post(client, (const char *)url.ptr, body, NULL, &answer, diag);
    tide_buf_deinit(&url);
    if (err != TIDE_OK || answer.status <= 299)
        return err;
    return tide_diag_err(diag, TIDE_ERR_INVALID, "the server answers with status %ld: %s",
                         answer.status, answer.text);
}

static enum tide_err restore_push(const struct restore *restore, struct http_client *client,
                                  struct tide_slice push, struct tide_diag *diag)
{
    struct tide_slice tenant;
    bool some_series;

    if (!tide_push_peek(push, &tenant, &some_series))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "metadata and exemplars in the backup are unreadable");
    if (!is_restored(restore, tenant))
        return TIDE_OK;
    return post(client, "/api/v1/admin/restore/push?tenant=",
                restore->as == NULL ? tenant : tide_slice_str(restore->as), push, diag);
}

/* Returns whether the store had no blocks of the tenant. Then it has just been set up, and alerts
 * of its rule files have only begun anew because their state was missing. */
static bool is_new_to_store(const struct restore *restore, struct tide_slice tenant)
{
    for (size_t i = 0; i < restore->store->n_blocks; i++)
        if (tide_slice_eq(tide_proto_slice(restore->store->blocks[i]->tenant), tenant))
            return false;
    return true;
}

/* A state that cannot be read is left out: the ruler would not use it either. */
static enum tide_err restore_rule_state(const struct restore *restore, struct http_client *client,
                                        const Store__KvEntry *state, struct tide_diag *diag)
{
    const struct tide_slice value = tide_proto_slice(state->value);
    struct tide_arena *arena;
    enum tide_err err;
    const Ruler__Group *group = tide_proto_read_new(&ruler__group__descriptor, value, &arena, &err);

    if (group != NULL && is_restored(restore, tide_proto_slice(group->tenant)))
        err = post(client,
                   is_new_to_store(restore, tide_proto_slice(group->tenant))
                       ? "/api/v1/admin/restore/rule_state?replace=true&key="
                       : "/api/v1/admin/restore/rule_state?key=",
                   tide_proto_slice(state->key), value, diag);
    tide_arena_free(arena);
    return group == NULL && err == TIDE_ERR_CORRUPT ? TIDE_OK : err;
}

enum tide_err restore_state(const struct restore *restore,
                            const struct http_client_options *options, struct tide_diag *diag)
{
    const Backup__Backup *backup = restore->backup;
    struct http_client *client = NULL;
    enum tide_err err = http_client_new(options, &client, diag);

    for (size_t i = 0; err == TIDE_OK && i < backup->n_pushes; i++)
        err = restore_push(restore, client, tide_proto_slice(backup->pushes[i]), diag);
    for (size_t i = 0; err == TIDE_OK && restore->as == NULL && i < backup->n_rule_states; i++)
        err = restore_rule_state(restore, client, backup->rule_states[i], diag);
    http_client_free(client);
    return err;
}
