/* The values that were given for the keys of a table, each with its origin. The file, the command
 * line and the cluster settings are all read into this form, and then stored in a struct. */
#ifndef TIDE_CONFIG_VALUES_PRIVATE_H
#define TIDE_CONFIG_VALUES_PRIVATE_H

#include "keys_private.h"

struct tide_config_value {
    const struct config_key *key;
    struct tide_config_value *next;
    const char *origin; /* "FILE:LINE:COLUMN", a flag, or NULL. */
    const char *text;   /* A scalar as it was written. */
    uint64_t number;    /* Its value, unless it is a string. Of a fraction: its bits. */
    struct tide_config_strings strings;
    struct tide_config_values *items; /* Only a CONFIG_LIST has items. */
    size_t count, capacity;
};

struct tide_config_values {
    const struct config_table *table;
    struct tide_arena *arena; /* Holds everything. */
    const char *prefix;       /* Precedes keys in messages: "", or such as "limits.tenants[0].". */
    const char *origin;       /* The mapping has this origin, or NULL. */
    struct tide_config_value *first;
};

/* All functions that return an error set diag, except for TIDE_ERR_NO_MEMORY. */

/* ---- values.c ---- */

/* Returns an empty set of the keys of the root table; NULL if there is no memory. */
struct tide_config_values *tide__config_values_new(struct tide_arena *arena);
/* Return the value of a key, or NULL if it was not given. The table must have the name. */
struct tide_config_value *tide__config_value_of(const struct tide_config_values *values,
                                                const struct config_key *key);
const struct tide_config_value *tide__config_given(const struct tide_config_values *values,
                                                   const char *name);
/* Adds an empty value, which replaces an earlier one. Returns NULL if there is no memory. */
struct tide_config_value *tide__config_value_add(struct tide_config_values *values,
                                                 const struct config_key *key, const char *origin);
/* Reports an invalid key, with its origin. Returns TIDE_ERR_INVALID. */
enum tide_err tide__config_fail(const struct tide_config_values *values, const char *name,
                                struct tide_diag *diag, const char *format, ...) TIDE_PRINTF(4, 5);
/* Stores the values in the members of out. If `properties` is not 0, only keys that have them all
 * are stored. A key that was not given gets its default; if it has none, or if it belongs to a
 * tenant, its member is left unchanged. */
void tide__config_values_store(const struct tide_config_values *values, unsigned properties,
                               void *out);

/* Appends a value in canonical form, so that equal values give equal text. value may be NULL: then
 * it appends the default, if there is one. */
void tide__config_value_write(const struct config_key *key, const struct tide_config_value *value,
                              struct tide_buf *out);
/* Appends a string in YAML's double quotes. */
void tide__config_write_quoted(const char *text, struct tide_buf *out);

/* ---- scalar.c ---- */

/* Validates value->text and sets value->number. The message in diag lacks the key. */
TIDE_CHECK_RESULT enum tide_err tide__config_scalar_parse(struct tide_config_value *value,
                                                          struct tide_diag *diag);
/* Appends a number of this type with its unit. */
void tide__config_number_write(enum config_type type, uint64_t number, struct tide_buf *out);
/* Returns the largest value of an integer, or the greatest length of a string or list. */
uint64_t tide__config_key_max(const struct config_key *key);
/* Returns whether text is HOST:PORT or [IPV6]:PORT. Unless need_host is set, the host may be empty
 * and the port 0. */
bool tide__config_is_address(const char *text, bool need_host);

/* ---- read.c ---- */

/* Reads a YAML file. Errors: TIDE_ERR_INVALID; those of tide_file_read(). */
TIDE_CHECK_RESULT enum tide_err tide__config_read_file(struct tide_config_values *root,
                                                       const char *path, bool expand_env,
                                                       struct tide_diag *diag);
/* Sets a key from text. Lists are written in YAML's flow style; a list of strings may also be just
 * separated by commas. Errors: TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err tide__config_set(struct tide_config_values *values,
                                                 const struct config_key *key,
                                                 struct tide_slice text, const char *origin,
                                                 struct tide_diag *diag);

/* What a flat name refers to, such as "query.timeout" or "limits.tenants.team-a.retention". */
struct config_path {
    const struct config_key *key;
    struct tide_slice tenant; /* Empty: it is a key of the root table. */
};
/* Errors: TIDE_ERR_INVALID, the key is unknown. diag may be NULL. */
TIDE_CHECK_RESULT enum tide_err
tide__config_path_parse(struct tide_slice name, struct config_path *out, struct tide_diag *diag);
/* Like tide__config_set(); adds the tenant if it is new. sorted promises that all calls come in the
 * order of their flat names, which makes finding the tenant cheap. */
TIDE_CHECK_RESULT enum tide_err tide__config_set_path(struct tide_config_values *root,
                                                      struct config_path path,
                                                      struct tide_slice text, const char *origin,
                                                      bool sorted, struct tide_diag *diag);

#endif
