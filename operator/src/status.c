/* Says what has become of each object. The status of a controller is a JSON array of rows, which
 * is also its response to a broadcast (docs/format/cluster-rpc.md). A row has the members kind,
 * namespace, name, state and reason. One without a name is about its kind, and one without a kind
 * says that rows were left out. */
#include "controller_private.h"

#include "tide/base/metrics.h"

/* Leaves room for the longest row within the limit of a response to a broadcast. */
#define STATUS_BYTES_MAX (TIDE_CLUSTER_RESPONSE_BYTES_MAX - 16384)

TIDE_GAUGE(rejected_monitors, "tide_operator_rejected_objects", "type=\"jobs\"",
           "Selected resources of the Prometheus Operator that are invalid or not allowed.");
TIDE_GAUGE(rejected_rules, "tide_operator_rejected_objects", "type=\"rules\"",
           "Selected resources of the Prometheus Operator that are invalid or not allowed.");

static const char *const state_names[TIDE__STATES] = {
    [TIDE__FAILING] = "failing",   [TIDE__NOT_INSTALLED] = "not_installed",
    [TIDE__REJECTED] = "rejected", [TIDE__PENDING] = "pending",
    [TIDE__IGNORED] = "ignored",   [TIDE__ACCEPTED] = "accepted",
    [TIDE__READY] = "ready"};

struct row {
    struct tide_slice kind, namespace, name, reason;
    size_t state; /* An enum tide__state. */
};

static void write_row(const struct row *row, struct tide_json *json)
{
    tide_json_object_begin(json);
    tide_json_field_string(json, "kind", row->kind);
    tide_json_field_string(json, "namespace", row->namespace);
    tide_json_field_string(json, "name", row->name);
    tide_json_field_str(json, "state", state_names[row->state]);
    tide_json_field_string(json, "reason", row->reason);
    tide_json_object_end(json);
}

/* ---- The status of a controller ---- */

/* Writes the objects in one state. Returns false if there is no room for all of them. */
static bool write_objects(const struct tide__controller *c, enum tide__state state,
                          struct tide_json *json)
{
    for (enum tide__kind kind = 0; kind < TIDE__KINDS; kind++)
        TIDE_MAP_EACH (const struct tide__object, object, &c->collections[kind].objects) {
            if (object->state != state)
                continue;
            if (json->out->len > STATUS_BYTES_MAX)
                return false;
            write_row(&(struct row){.kind = tide_slice_str(tide__object_kinds[kind].kind),
                                    .namespace = object->namespace,
                                    .name = object->name,
                                    .reason = tide_slice_str(object->reason ? object->reason : ""),
                                    .state = state},
                      json);
        }
    return true;
}

static int64_t count_rejected(const struct tide__controller *c)
{
    int64_t count = 0;

    for (enum tide__kind kind = 0; kind < TIDE__KINDS; kind++)
        TIDE_MAP_EACH (const struct tide__object, object, &c->collections[kind].objects)
            count += object->state == TIDE__REJECTED;
    return count;
}

enum tide_err tide__status_publish(struct tide__controller *c)
{
    struct tide_buf status = {0}, old;
    struct tide_json json = tide_json(&status);
    bool is_complete = true;

    tide_metric_set(c->purpose == TIDE__JOBS ? &rejected_monitors : &rejected_rules,
                    count_rejected(c));
    tide_json_array_begin(&json);
    for (size_t i = 0; i < TIDE__COLLECTIONS; i++)
        if (c->collections[i].is_watched)
            write_row(&(struct row){.kind = tide_slice_str(tide__collection_kind(i)),
                                    .reason = tide_slice_str(c->collections[i].status.error.text),
                                    .state = tide__collection_state(&c->collections[i])},
                      &json);
    /* The objects that need attention come first, so that they are not the ones left out. */
    for (enum tide__state state = 0; state < TIDE__STATES && is_complete; state++)
        is_complete = write_objects(c, state, &json);
    if (!is_complete)
        write_row(&(struct row){.state = TIDE__PENDING}, &json);
    tide_json_array_end(&json);
    if (status.failed) {
        tide_buf_deinit(&status);
        return TIDE_ERR_NO_MEMORY;
    }
    pthread_mutex_lock(&c->lock);
    old = c->status;
    c->status = status;
    pthread_mutex_unlock(&c->lock);
    tide_buf_deinit(&old);
    return TIDE_OK;
}

/* ---- The status of all processes ---- */

static int compare_names(const struct row *a, const struct row *b)
{
    int order = tide_slice_cmp(a->kind, b->kind);

    if (order == 0)
        order = tide_slice_cmp(a->namespace, b->namespace);
    return order != 0 ? order : tide_slice_cmp(a->name, b->name);
}

static int compare_rows(const void *a, const void *b)
{
    const struct row *x = a, *y = b;
    const int order = compare_names(x, y);

    return order != 0 ? order : (x->state > y->state) - (x->state < y->state);
}

/* Appends the rows of a status, with their texts in arena. What a peer has sent that is no row, or
 * has a state that this version does not know, is skipped. */
static enum tide_err read_rows(struct tide_json_reader *reader, struct tide_slice status,
                               struct tide_arena *arena, struct tide_buf *rows)
{
    const struct tide_json_value *root = NULL;
    const enum tide_err err = tide_json_read(reader, status, &root, NULL);
    const struct tide_json_value *items = tide__field_list(err == TIDE_OK ? root : NULL, "");

    TIDE_JSON_EACH_ITEM (item, items) {
        struct row row = {.kind = tide_arena_copy(arena, tide__field_text(item, "kind")),
                          .namespace = tide_arena_copy(arena, tide__field_text(item, "namespace")),
                          .name = tide_arena_copy(arena, tide__field_text(item, "name")),
                          .reason = tide_arena_copy(arena, tide__field_text(item, "reason"))};

        if (row.kind.ptr == NULL || row.namespace.ptr == NULL || row.name.ptr == NULL ||
            row.reason.ptr == NULL)
            return TIDE_ERR_NO_MEMORY;
        while (row.state < TIDE__STATES && !tide__field_is(item, "state", state_names[row.state]))
            row.state++;
        if (row.state < TIDE__STATES)
            tide_buf_add(rows, &row, sizeof(row));
    }
    return err == TIDE_ERR_NO_MEMORY ? err : tide_buf_ok(rows);
}

static void write_kind(const struct row *row, struct tide_json *json)
{
    tide_json_object_begin(json);
    tide_json_field_string(json, "kind", row->kind);
    tide_json_field_str(json, "state", state_names[row->state]);
    tide_json_field_string(json, "error", row->reason);
    tide_json_object_end(json);
}

/* Writes the sorted rows about objects, or those about kinds. Of equal names, the first counts. */
static void write_distinct(const struct row *rows, size_t count, bool are_objects,
                           struct tide_json *json)
{
    tide_json_field_array(json, are_objects ? "objects" : "kinds");
    for (size_t i = 0; i < count; i++) {
        if (rows[i].kind.len == 0 || (rows[i].name.len > 0) != are_objects ||
            (i > 0 && compare_names(&rows[i - 1], &rows[i]) == 0))
            continue;
        if (are_objects)
            write_row(&rows[i], json);
        else
            write_kind(&rows[i], json);
    }
    tide_json_array_end(json);
}

static void write_merged(struct row *rows, size_t count, const char *warning,
                         struct tide_json *json)
{
    tide_sort(rows, count, sizeof(*rows), compare_rows);
    tide_json_field_object(json, "data");
    write_distinct(rows, count, false, json);
    write_distinct(rows, count, true, json);
    tide_json_object_end(json);
    if (warning[0] == '\0' && count > 0 && rows[0].kind.len == 0)
        warning = "there are too many objects to list all of them; rejected ones come first";
    if (warning[0] == '\0')
        return;
    tide_json_field_array(json, "warnings");
    tide_json_str(json, warning);
    tide_json_array_end(json);
}

enum tide_err tide__status_merge(struct tide_slice statuses, const char *warning,
                                 struct tide_json *json)
{
    struct tide_json_reader *reader = tide_json_reader_new();
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_reader r = tide_reader(statuses);
    struct tide_buf rows = {0};
    enum tide_err err = reader == NULL || arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    while (err == TIDE_OK && r.rest.len > 0)
        err = read_rows(reader, tide_get_bytes(&r), arena, &rows);
    if (err == TIDE_OK)
        write_merged((struct row *)(void *)rows.ptr, rows.len / sizeof(struct row), warning, json);
    tide_buf_deinit(&rows);
    tide_arena_free(arena);
    tide_json_reader_free(reader);
    return err;
}
