/* Translates one object into the text that a user would have written into a file: a prometheus.yml,
 * or groups of rules. The text is JSON, which is YAML, too. The scraper and the ruler then check it
 * like any other, so the translation itself only checks what an object is allowed to do.
 *
 * It reads no clock, file or socket. After a failure, all functions go on and write valid JSON,
 * which is thrown away. So they return no errors, and the caller still learns of all Secrets that
 * the object refers to. */
#ifndef TIDE_OPERATOR_TRANSLATION_PRIVATE_H
#define TIDE_OPERATOR_TRANSLATION_PRIVATE_H

#include "fields_private.h"
#include "kinds_private.h"

#include "tide/base/regex.h"
#include "tide/codec/json.h"

/* Limits the text of one object. A selector or a Secret is repeated for each endpoint, so a small
 * object could otherwise make a huge text. */
#define TIDE__TRANSLATION_BYTES_MAX ((size_t)4 << 20)

/* A key of a Secret or of a ConfigMap. It has no namespace: that is always the object's. */
struct tide__reference {
    bool is_secret;
    struct tide_slice name, key;
};

/* Gets the value of a reference, in arena. Errors with diag, which never has a value:
 * TIDE_ERR_INVALID, there is no such key; TIDE_ERR_UNAVAILABLE, that is not known yet. Without:
 * TIDE_ERR_NO_MEMORY. */
typedef enum tide_err tide__resolver(void *context, const struct tide__reference *reference,
                                     struct tide_arena *arena, struct tide_slice *out,
                                     struct tide_diag *diag);

struct tide__translation_input {
    const struct tide_json_value *settings;
    enum tide__kind kind;
    const struct tide_json_value *object;
    tide__resolver *resolve;
    void *context;
};

/* Appends the translation of an object to an empty buffer. For a PrometheusRule, that is the name
 * and the text of each group, both as tide_buf_bytes() writes them.
 * Errors with diag: TIDE_ERR_INVALID; TIDE_ERR_UNAVAILABLE, a reference cannot be resolved yet.
 * Without: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__object_translate(const struct tide__translation_input *input,
                                                       struct tide_buf *out,
                                                       struct tide_diag *diag);

/* Rewords the error of a parser about the translation of an object, whose line and column are
 * those of a text that the author never sees. The message gets the field of the object from which
 * that place was written, if there is one.
 *
 * text_index  The group of a PrometheusRule that the error is about; otherwise 0. */
void tide__object_explain(const struct tide__translation_input *input, size_t text_index,
                          const char *error, struct tide_diag *out);
/* Returns the least interval that the settings allow for the objects of a kind. 0: any. */
int64_t tide__interval_ms_min(const struct tide_json_value *settings, enum tide__kind kind);

/* ---- The rest is for the files of the translation. ---- */

/* Finds the value of the object from which a place of its translation is written. */
struct tide__origin_search {
    size_t texts_before;     /* Counts down as texts are completed. */
    size_t column;           /* In characters, from 1. Each text is one line. */
    struct tide_buf origins; /* For writer.c: the parts of the current text, with their values. */
    const struct tide_json_value *found; /* NULL: none. */
};

struct tide__translation {
    struct tide__translation_input in;
    const struct tide_json_value *spec;         /* This is the member `spec` of the object. */
    const struct tide_json_value *scrape_class; /* NULL: none. */
    const char *namespace, *name;
    const char *enforced_label; /* It gets the namespace as its value. "": none does. */
    bool may_read_files;
    size_t source_count; /* Namespaces, URLs and names that its discovery needs. */
    size_t relabel_rule_count;
    size_t regex_instructions; /* All its regular expressions together have so many. */

    struct tide_arena *arena;
    struct tide_buf text;
    struct tide_json json; /* Writes to text. */
    const char *where;     /* Comes before messages, such as "endpoints[0]: ". */
    enum tide_err err;     /* The first failure. */
    struct tide_diag why;
    struct tide__origin_search *search; /* NULL: none, or it has ended. */
};

/* ---- writer.c ---- */

/* Records a failure, unless there is one already. */
void tide__translation_fail(struct tide__translation *t, enum tide_err err, const char *message);
/* Returns text. If that is NULL, records that there is no memory, and returns "". */
const char *tide__translation_checked(struct tide__translation *t, const char *text);
/* Returns a formatted text in the arena. */
#define TIDE__FORMAT(t, ...)                                                                       \
    tide__translation_checked(t, tide_arena_printf((t)->arena, __VA_ARGS__))
/* Rejects the object with a formatted reason. */
#define TIDE__REJECT(t, ...)                                                                       \
    tide__translation_fail(t, TIDE_ERR_INVALID, TIDE__FORMAT(t, __VA_ARGS__))
/* Returns whether the text is within its limit. If not, rejects the object. */
bool tide__translation_has_room(struct tide__translation *t);
/* Counts a regular expression, and rejects the object if all of them together are too large. */
void tide__translation_count_regex(struct tide__translation *t, const struct tide_regex *regex);
/* Moves the text to the end of `out`, and begins a new one. */
void tide__translation_take(struct tide__translation *t, struct tide_buf *out);

/* Notes that the text from the offset `begin` to its present end stands for a value of the object.
 */
void tide__note_origin(struct tide__translation *t, size_t begin,
                       const struct tide_json_value *value);

/* Returns the text or the integer at a path as a string, or "". */
const char *tide__string_at(struct tide__translation *t, const struct tide_json_value *value,
                            const char *path);
/* Writes a value as it is. */
void tide__write_value(struct tide__translation *t, const struct tide_json_value *value);

/* Writes an interval, or the least one that the settings allow if that is longer. */
void tide__write_interval(struct tide__translation *t, struct tide_slice text);

enum tide__conversion {
    TIDE__COPY,
    TIDE__COPY_EMPTY, /* An empty text differs from none. */
    TIDE__LOWER_CASE,
    TIDE__INTERVAL /* It is raised to the least one that the settings allow. */
};
/* A field of an object, and the key that has the same meaning. A list ends with a zeroed one. */
struct tide__mapping {
    const char *path, *key;
    enum tide__conversion conversion;
};
/* Writes the keys for those fields that are set, into the open object. */
void tide__write_fields(struct tide__translation *t, const struct tide_json_value *from,
                        const struct tide__mapping *mappings);
/* Does the same for one field, which is copied. */
void tide__write_field(struct tide__translation *t, const struct tide_json_value *from,
                       const char *path, const char *key);

/* ---- http_client.c ---- */

/* Rejects the object for this field, unless it may use the scraper's files and token. */
void tide__require_file_access(struct tide__translation *t, const char *field);
/* Does the same if the URL at a path leads to anything but a host of the network. */
void tide__require_network_url(struct tide__translation *t, const struct tide_json_value *from,
                               const char *path);
/* Writes the value of the reference to a Secret at a path, if there is one. */
void tide__write_secret(struct tide__translation *t, const struct tide_json_value *from,
                        const char *path, const char *key);
/* Writes the keys for a proxy. */
void tide__write_proxy(struct tide__translation *t, const struct tide_json_value *from);
/* Writes all keys of an HTTP client. `defaults` is a part of the settings with authorization and
 * tlsConfig, and may name any file. Either may be NULL. */
void tide__write_http_client(struct tide__translation *t, const struct tide_json_value *from,
                             const struct tide_json_value *defaults);

/* ---- relabeling.c ---- */

/* Writes relabel_configs and metric_relabel_configs. `endpoint` is an item of the endpoints of a
 * monitor, or the spec of another kind. */
void tide__write_relabeling(struct tide__translation *t, const struct tide_json_value *endpoint);

/* ---- service_discovery.c ---- */

/* Returns the role with which a monitor or a Probe discovers its targets. */
const char *tide__discovery_role(const struct tide__translation *t);
/* Writes static_configs and the keys that end in _sd_configs. */
void tide__write_discovery(struct tide__translation *t);

/* ---- jobs.c, rule_groups.c: append the result of tide__object_translate() ---- */

void tide__translate_jobs(struct tide__translation *t, struct tide_buf *out);
void tide__translate_rules(struct tide__translation *t, struct tide_buf *out);

#endif
