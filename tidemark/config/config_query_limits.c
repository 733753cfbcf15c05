#include "config_private.h"

#include "tide/base/regex.h"

#include <stdio.h>

/* Settles a number that a tenant may have. In the table of limits 0 means that the limit of the
 * process applies, and the greatest number that there is none. */
static enum tide_err settle_number(const char *key_prefix, const char *name, const char *text,
                                   uint64_t *out, struct tide_diag *diag)
{
    char key[96];
    enum tide_err err;

    if (text == NULL)
        return TIDE_OK;
    snprintf(key, sizeof(key), "%s%s", key_prefix, name);
    err = config_settle_number(key, text, INT64_MAX, out, diag);
    if (err == TIDE_OK && *out == 0)
        *out = UINT64_MAX;
    return err;
}

/* The same for a number of threads or queries. 0 means that the limit of the process applies. */
static enum tide_err settle_count(const char *key_prefix, const char *name, const char *text,
                                  uint32_t max, uint32_t *out, struct tide_diag *diag)
{
    char key[96];

    if (text == NULL)
        return TIDE_OK;
    snprintf(key, sizeof(key), "%s%s", key_prefix, name);
    return config_settle_count(key, text, 0, max, out, diag);
}

enum tide_err config_settle_query_limits(const char *key_prefix,
                                         const struct config_file_tenant *file,
                                         struct config *config, struct tide_limits_override *out,
                                         struct tide_diag *diag)
{
    struct tide_tenant_limits *limits = &out->limits;
    char key[96];
    enum tide_err err = settle_number(key_prefix, "query_samples_max", file->query_samples_max,
                                      &limits->query_samples_max, diag);

    if (err == TIDE_OK)
        err = settle_number(key_prefix, "query_series_max", file->query_series_max,
                            &limits->query_series_max, diag);
    if (err == TIDE_OK)
        err = settle_count(key_prefix, "query_concurrent_max", file->query_concurrent_max, 1024,
                           &limits->query_concurrent_max, diag);
    if (err == TIDE_OK)
        err = settle_count(key_prefix, "query_threads", file->query_threads, 256,
                           &limits->query_threads, diag);
    if (err == TIDE_OK && file->query_memory_bytes_max != NULL) {
        snprintf(key, sizeof(key), "%squery_memory_bytes_max", key_prefix);
        err = config_settle_bytes(key, file->query_memory_bytes_max, NULL, 1 << 20,
                                  &limits->query_memory_bytes_max, diag);
    }
    if (err == TIDE_OK && file->query_range_max != NULL) {
        snprintf(key, sizeof(key), "%squery_range_max", key_prefix);
        err = config_settle_duration(key, file->query_range_max, NULL, 0,
                                     &limits->query_range_max_ms, diag);
    }
    return err == TIDE_OK ? config_settle_blocked(key_prefix, &file->blocked_queries, config,
                                                  &out->blocked, diag)
                          : err;
}

enum tide_err config_settle_blocked(const char *key_prefix,
                                    const struct config_file_blocked_queries *file,
                                    struct config *config, struct tide_blocked_queries *out,
                                    struct tide_diag *diag)
{
    struct tide_blocked_query *list;

    if (file->count == 0)
        return TIDE_OK;
    if (config->lists_memory == NULL)
        config->lists_memory = tide_arena_new(0);
    list = config->lists_memory == NULL
               ? NULL
               : tide_arena_new_array(config->lists_memory, file->count, sizeof(*list));
    if (list == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (unsigned i = 0; i < file->count; i++) {
        struct tide_regex *regex;
        struct tide_diag cause = {{0}};

        list[i].pattern = tide_slice_str(file->list[i].pattern);
        list[i].is_regex = file->list[i].regex;
        if (!list[i].is_regex)
            continue;
        if (tide_regex_new_search(list[i].pattern, &regex, &cause) != TIDE_OK)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "%sblocked_queries[%u].pattern: %s",
                                 key_prefix, i, cause.text);
        tide_regex_free(regex);
    }
    *out = (struct tide_blocked_queries){list, file->count};
    return TIDE_OK;
}
