#include "tide/distributor/influxql.h"

#include "tide/base/ascii.h"
#include "tide/base/text.h"
#include "tide/distributor/distributor.h"

/* One entry has the databases of all tenants, so that senders cannot fill the KV store. Its value
 * is pairs of a tenant and a name (tide_buf_bytes()), the newest first. The oldest make room. */
#define KEY TIDE_SLICE("influx/databases")
#define VALUE_BYTES_MAX ((size_t)256 << 10)
#define TENANT_DATABASES_MAX 100u
#define NAME_BYTES_MAX 255u
/* Limits the attempts at compare-and-swap, while other clients create their databases. */
#define ATTEMPTS_MAX 8

/* ---- The list ---- */

struct databases {
    struct tide_buf value;
    uint64_t version;
};

static void copy_entry(void *context, const struct tide_kv_entry *entry)
{
    struct databases *databases = context;

    tide_buf_reset(&databases->value);
    tide_buf_slice(&databases->value, entry->value);
    databases->version = entry->version;
}

static enum tide_err load(const struct tide_kv *kv, struct databases *out, struct tide_diag *diag)
{
    const enum tide_err err = kv->get(kv->context, KEY, copy_entry, out, diag);

    return err == TIDE_OK ? tide_buf_ok(&out->value) : err;
}

static bool next_database(struct tide_reader *list, struct tide_slice *tenant,
                          struct tide_slice *name)
{
    *tenant = tide_get_bytes(list);
    *name = tide_get_bytes(list);
    return !list->failed;
}

/* Writes the list with one more database. Returns false if it has that one already. */
static bool prepend(struct tide_slice old, struct tide_slice tenant, struct tide_slice name,
                    struct tide_buf *out)
{
    struct tide_reader list = tide_reader(old);
    struct tide_slice owner, other;
    size_t count = 1;

    tide_buf_bytes(out, tenant);
    tide_buf_bytes(out, name);
    while (next_database(&list, &owner, &other)) {
        const bool is_own = tide_slice_eq(owner, tenant);

        if (is_own && tide_slice_eq(other, name))
            return false;
        if (out->len > VALUE_BYTES_MAX || (is_own && ++count > TENANT_DATABASES_MAX))
            continue;
        tide_buf_bytes(out, owner);
        tide_buf_bytes(out, other);
    }
    return true;
}

/* ---- Statements ---- */

static enum tide_err create(const struct tide_kv *kv, struct tide_slice tenant,
                            struct tide_slice name, struct tide_diag *diag)
{
    enum tide_err err = TIDE_ERR_CONFLICT;

    if (name.len == 0 || name.len > NAME_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the name of a database must have 1 to %u bytes", NAME_BYTES_MAX);
    for (int i = 0; i < ATTEMPTS_MAX && err == TIDE_ERR_CONFLICT; i++) {
        struct databases old = {.version = 0};
        struct tide_buf value = {0};

        err = load(kv, &old, diag);
        if (err == TIDE_OK && prepend(tide_buf_view(&old.value), tenant, name, &value))
            err = value.failed ? TIDE_ERR_NO_MEMORY
                               : kv->put(kv->context, KEY, tide_buf_view(&value), old.version,
                                         &old.version, diag);
        tide_buf_deinit(&old.value);
        tide_buf_deinit(&value);
    }
    return err == TIDE_ERR_CONFLICT ? TIDE_ERR_UNAVAILABLE : err;
}

static void write_row(struct tide_json *json, struct tide_slice name)
{
    tide_json_array_begin(json);
    tide_json_string(json, name);
    tide_json_array_end(json);
}

/* Writes the tenant's databases, and `current` unless it is empty. */
static enum tide_err show(const struct tide_kv *kv, struct tide_slice tenant,
                          struct tide_slice current, struct tide_buf *body, struct tide_diag *diag)
{
    struct databases databases = {.version = 0};
    const enum tide_err err = load(kv, &databases, diag);
    struct tide_reader list = tide_reader(tide_buf_view(&databases.value));
    struct tide_json json = tide_json(body);
    struct tide_slice owner, name;

    tide_buf_str(body, ",\"series\":[{\"name\":\"databases\",\"columns\":[\"name\"],\"values\":");
    tide_json_array_begin(&json);
    if (current.len > 0)
        write_row(&json, current);
    while (next_database(&list, &owner, &name))
        if (tide_slice_eq(owner, tenant) && !tide_slice_eq(name, current))
            write_row(&json, name);
    tide_json_array_end(&json);
    tide_buf_str(body, "}]");
    tide_buf_deinit(&databases.value);
    return err;
}

/* Takes a keyword, or an identifier without its quotes. */
static struct tide_slice next_word(struct tide_slice *rest)
{
    struct tide_slice word;

    while (rest->len > 0 && rest->ptr[0] <= ' ')
        *rest = tide_slice_from(*rest, 1);
    if (tide_slice_starts(*rest, TIDE_SLICE("\""))) {
        *rest = tide_slice_from(*rest, 1);
        return tide_slice_split(rest, '"');
    }
    word = (struct tide_slice){rest->ptr, 0};
    while (word.len < rest->len && word.ptr[word.len] > ' ' && word.ptr[word.len] != ';')
        word.len++;
    *rest = tide_slice_from(*rest, word.len);
    return word;
}

/* Takes these keywords if they are next. */
static bool accept(struct tide_slice *rest, const char *keywords)
{
    struct tide_slice wanted = tide_slice_str(keywords), after = *rest;

    while (wanted.len > 0)
        if (!tide_equal_fold(next_word(&wanted), next_word(&after)))
            return false;
    *rest = after;
    return true;
}

static enum tide_err execute(const struct tide_kv *kv, const struct tide_http_exchange *x,
                             struct tide_buf *body, struct tide_diag *diag)
{
    const bool may_write = tide_http_has_right(x, TIDE_RIGHT_WRITE);
    struct tide_slice tenant, query = TIDE_SLICE(""), current = TIDE_SLICE("");
    const enum tide_err err = tide_tenant_of(x, &tenant, diag);

    if (err != TIDE_OK)
        return err;
    (void)tide_http_param(x, "q", &query);
    (void)tide_http_param(x, "db", &current);
    if (accept(&query, "CREATE DATABASE")) {
        (void)accept(&query, "IF NOT EXISTS");
        return may_write
                   ? create(kv, tenant, next_word(&query), diag)
                   : tide_diag_err(diag, TIDE_ERR_FORBIDDEN,
                                   "creating a database requires the right to write to a tenant");
    }
    if (accept(&query, "SHOW DATABASES") && (may_write || tide_http_has_right(x, TIDE_RIGHT_READ)))
        return show(kv, tenant, current, body, diag);
    return TIDE_OK;
}

void tide_influxql_handle(const struct tide_kv *kv, struct tide_http_exchange *x)
{
    struct tide_diag diag = {{0}};
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);
    enum tide_err err;

    tide_buf_str(&body, "{\"results\":[{\"statement_id\":0");
    err = execute(kv, x, &body, &diag);
    tide_buf_str(&body, "}]}\n");
    if (err != TIDE_OK) {
        tide_diag_set(&diag, "%s", tide_err_text(err));
        tide_buf_reset(&body);
        tide_json_object_begin(&json);
        tide_json_field_str(&json, "error", diag.text);
        tide_json_object_end(&json);
    }
    tide_http_respond(x, err == TIDE_OK ? 200 : tide_err_http_status(err), "application/json",
                      &body);
}
