/* Reads YAML documents whose keys are known, and reports errors with their positions. Nodes are
 * borrowed until tide_yaml_next() or tide_yaml_close(). Callers see neither aliases nor merge keys
 * (`<<`), only the nodes and pairs that they stand for. Nodes form no cycles. Source: libyaml
 * 0.2.5. */
#ifndef TIDE_CODEC_YAML_H
#define TIDE_CODEC_YAML_H

#include "tide/base/slice.h"

struct yaml_node_s; /* A node of libyaml. */

/* Limit of the memory for texts, as a multiple of the file's size, because an alias can repeat a
 * long text with few bytes. TIDE_YAML_BASE_BYTES are added for the sake of small files. */
#define TIDE_YAML_GROWTH_MAX 64u
#define TIDE_YAML_BASE_BYTES (1u << 20)
/* A node counts as this many bytes, besides its text. */
#define TIDE_YAML_NODE_BYTES 16u
/* Deepest nesting of lists and mappings, including through aliases. */
#define TIDE_YAML_DEPTH_MAX 32u
/* Most names of anchors in a document. */
#define TIDE_YAML_ANCHORS_MAX 10000u
/* Longest duration: five years. Sums of several, in nanoseconds, cannot overflow. */
#define TIDE_YAML_DURATION_MS_MAX (INT64_C(5) * 365 * 86400 * 1000)

struct tide_yaml {
    struct tide_yaml_parser *parser; /* NULL if it is not open. */
    struct tide_arena *arena;        /* Holds all texts. */
    size_t bytes_left;               /* Memory that texts may still take. */
    /* Limit of the size of all nodes, with each alias counted like the node that it stands for. 0:
     * the same limit as for texts. */
    size_t expanded_bytes_max;
    const char *path; /* The file, at whose directory relative paths start. NULL: none. */
    /* Replaces ${VAR} and ${VAR:default} in strings with environment variables, and $${ with ${.
     * Only for files that the operator controls. */
    bool expand_env;
    bool allows_unset_env; /* A variable that is not set is empty, instead of an error. */
    bool skips_null; /* tide_yaml_keys() takes a key whose value is null as absent, as Go does. */
    bool reads_all_documents; /* The caller goes on with tide_yaml_next(). */
    /* Otherwise tide_yaml_open() sets this to the line at which a later document has content, or to
     * 0. It logs a warning if there is a path; without one, that is up to the caller. */
    size_t ignored_line;
    /* Returns what to do instead of a key that other programs have, or NULL for any other key.
     * tide_yaml_keys() accepts such a key only with an empty value. May be NULL. */
    const char *(*advice)(struct tide_slice key);
    struct tide_diag *diag;
    char where[256]; /* Comes before messages, such as "group \"a\": ". */
};

/* Reads a node into *out. Errors with the diag of yaml: TIDE_ERR_INVALID; TIDE_ERR_NO_MEMORY. */
typedef enum tide_err tide_yaml_reader(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                       void *out);

/* A key of a mapping, and what reads its value into a member of a structure. */
struct tide_yaml_key {
    const char *name;
    tide_yaml_reader *read;
    size_t offset; /* The place of the member. */
};

/* Parses the first document of a text, which is borrowed until close. *root is NULL if there is
 * none. The caller calls tide_yaml_close(), also after an error. Errors with diag:
 * TIDE_ERR_INVALID; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_yaml_open(struct tide_yaml *yaml, struct tide_slice text,
                                               const struct yaml_node_s **root);
/* Parses the next document, and frees the last one. *root is NULL if there is none. Errors: the
 * same. */
TIDE_CHECK_RESULT enum tide_err tide_yaml_next(struct tide_yaml *yaml,
                                               const struct yaml_node_s **root);
void tide_yaml_close(struct tide_yaml *yaml);

/* Counts memory that the caller needs for texts besides those that the functions below read. Errors
 * with diag: TIDE_ERR_INVALID, the limit is exceeded. */
TIDE_CHECK_RESULT enum tide_err tide_yaml_charge(struct tide_yaml *yaml, size_t bytes);

/* Reports a mistake at a node. Returns TIDE_ERR_INVALID. */
enum tide_err tide_yaml_fail(struct tide_yaml *yaml, const struct yaml_node_s *node,
                             const char *format, ...) TIDE_PRINTF(3, 4);
/* Reads a mapping that has only these keys, each at most once. A null node has none. Errors with
 * diag: TIDE_ERR_INVALID; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_yaml_keys(struct tide_yaml *yaml,
                                               const struct yaml_node_s *node,
                                               const struct tide_yaml_key *keys, size_t count,
                                               void *out);
#define TIDE_YAML_KEYS(yaml, node, keys, out)                                                      \
    tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof((keys)[0]), out)
/* Reads each item of a list with the same `out`. */
TIDE_CHECK_RESULT enum tide_err tide_yaml_each(struct tide_yaml *yaml,
                                               const struct yaml_node_s *node,
                                               tide_yaml_reader *read, void *out);
/* Reads a list into a zeroed array in the arena, whose elements have `size` bytes. */
TIDE_CHECK_RESULT enum tide_err tide_yaml_array(struct tide_yaml *yaml,
                                                const struct yaml_node_s *node,
                                                tide_yaml_reader *read, size_t size, void **out,
                                                size_t *out_count);
/* Returns a hash of the content of a node, which may be NULL. Layout and comments do not count. */
uint64_t tide_yaml_hash(struct tide_yaml *yaml, const struct yaml_node_s *node, uint64_t seed);
/* Gets the line and column at which a node begins, counted from 1. */
void tide_yaml_position(const struct yaml_node_s *node, size_t *line, size_t *column);
/* Returns the part of a text in UTF-8 from which a node was parsed. That of a block sequence or
 * mapping goes on to the next token. */
struct tide_slice tide_yaml_source(struct tide_slice text, const struct yaml_node_s *node);
/* Gets the name of a mapping's key, borrowed like the node. Errors with diag: TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err
tide_yaml_key_name(struct tide_yaml *yaml, const struct yaml_node_s *key, struct tide_slice *out);
/* Returns whether a node is NULL, or YAML's null: nothing, `~` or `null`. */
bool tide_yaml_is_null(const struct yaml_node_s *node);
/* Returns whether a node is a scalar, and if so, gets its text as it is written. text may be NULL.
 */
bool tide_yaml_scalar(const struct yaml_node_s *node, struct tide_slice *text);
/* Returns the value of a key in a mapping that may have any keys, or NULL. node may be NULL. */
const struct yaml_node_s *tide_yaml_member(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                           const char *name);
/* Gets the number of items in a sequence, or of pairs in a mapping; 0 if the node is NULL or null.
 */
TIDE_CHECK_RESULT enum tide_err tide_yaml_items(struct tide_yaml *yaml,
                                                const struct yaml_node_s *node, size_t *count);
TIDE_CHECK_RESULT enum tide_err tide_yaml_pairs(struct tide_yaml *yaml,
                                                const struct yaml_node_s *node, size_t *count);
/* Returns item i of a sequence; the sequence must have it. */
const struct yaml_node_s *tide_yaml_item(struct tide_yaml *yaml, const struct yaml_node_s *sequence,
                                         size_t i);
/* Returns the value of pair i of a mapping, and sets *name to its key; the mapping must have it. */
const struct yaml_node_s *tide_yaml_pair(struct tide_yaml *yaml, const struct yaml_node_s *mapping,
                                         size_t i, const struct yaml_node_s **name);

/* Reads a number as YAML 1.1 writes it, such as 1_000, 0x1f, 1e3 or -.inf. Returns false if it is
 * not a number. */
bool tide_yaml_parse_number(struct tide_slice text, double *out);

/* ---- For tide_yaml_key.read. `out` points to the member, whose type is named. ---- */

enum tide_err tide_yaml_string(struct tide_yaml *yaml, const struct yaml_node_s *node,
                               void *out); /* struct tide_slice */
enum tide_err tide_yaml_bool(struct tide_yaml *yaml, const struct yaml_node_s *node,
                             void *out); /* bool */
enum tide_err tide_yaml_number(struct tide_yaml *yaml, const struct yaml_node_s *node,
                               void *out); /* uint32_t */
/* A duration as Prometheus writes it, such as 1h30m, up to TIDE_YAML_DURATION_MS_MAX. An empty
 * value leaves the member unchanged. */
enum tide_err tide_yaml_duration(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                 void *out); /* int64_t, milliseconds */
/* The same for a duration that is only compared. It may have 292 years, as in Prometheus. */
enum tide_err tide_yaml_long_duration(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                      void *out);
enum tide_err tide_yaml_list(struct tide_yaml *yaml, const struct yaml_node_s *node,
                             void *out); /* struct tide_yaml_strings */
/* These two put the directory of the file before relative paths. Patterns are for glob(). */
enum tide_err tide_yaml_path(struct tide_yaml *yaml, const struct yaml_node_s *node,
                             void *out); /* struct tide_slice */
enum tide_err tide_yaml_globs(struct tide_yaml *yaml, const struct yaml_node_s *node,
                              void *out); /* struct tide_yaml_strings */
enum tide_err tide_yaml_node(struct tide_yaml *yaml, const struct yaml_node_s *node,
                             void *out); /* const struct yaml_node_s *: for later. */

struct tide_yaml_strings {
    struct tide_slice *list;
    size_t count;
};

#endif
