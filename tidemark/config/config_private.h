/* Shared by the files of the configuration. */
#ifndef TIDEMARK_CONFIG_PRIVATE_H
#define TIDEMARK_CONFIG_PRIVATE_H

#include "config.h"

#include "tide/base/slice.h"
#include "tide/cluster/map.h"

/* ---- config_file.c: the YAML schema ---- */

/* Reads a configuration file. *out stays NULL if the file is empty. */
TIDE_CHECK_RESULT enum tide_err config_file_read(const char *path, struct config_file **out,
                                                 struct tide_diag *diag);
void config_file_free(struct config_file *file); /* NULL is allowed. */
/* Lists that settings of a cluster may have, too, each in a line. */
enum config_list { CONFIG_SELECTORS, CONFIG_BLOCKED };
/* Reads a list that is written as in a configuration file into a struct config_file_selectors or
 * config_file_blocked_queries. Its memory is in arena. Errors with diag: TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err config_list_read(enum config_list kind, const char *key,
                                                 const char *text, struct tide_arena *arena,
                                                 void *out, struct tide_diag *diag);
/* Appends such a list. Equal lists give equal text. */
void config_list_write(enum config_list kind, const void *list, struct tide_buf *out);

/* ---- config_value.c: text to values; diag names the key ---- */

/* These two read a value with its unit. If text is NULL they read fallback. */
TIDE_CHECK_RESULT enum tide_err config_settle_duration(const char *key, const char *text,
                                                       const char *fallback, int64_t min_ms,
                                                       int64_t *out, struct tide_diag *diag);
/* Reads a duration for which data is kept. Minutes alone are refused: tide_duration_is_minutes().
 */
TIDE_CHECK_RESULT enum tide_err config_settle_retention_time(const char *key, const char *text,
                                                             int64_t *out, struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err config_settle_bytes(const char *key, const char *text,
                                                    const char *fallback, uint64_t min,
                                                    uint64_t *out, struct tide_diag *diag);
/* Reads a number up to max. If text is NULL it is 0. */
TIDE_CHECK_RESULT enum tide_err config_settle_number(const char *key, const char *text,
                                                     uint64_t max, uint64_t *out,
                                                     struct tide_diag *diag);
/* Reads a number from 1 to max. If text is NULL or 0 it is fallback. */
TIDE_CHECK_RESULT enum tide_err config_settle_count(const char *key, const char *text,
                                                    uint32_t fallback, uint32_t max, uint32_t *out,
                                                    struct tide_diag *diag);
/* Sets *out to the index of text in words, or to fallback if text is NULL. */
TIDE_CHECK_RESULT enum tide_err config_settle_word(const char *key, const char *text,
                                                   const char *const *words, int word_count,
                                                   int fallback, int *out, struct tide_diag *diag);
/* Checks an address: HOST:PORT or [IPV6]:PORT. need_host: refuses an empty host and port 0. */
TIDE_CHECK_RESULT enum tide_err config_settle_address(const char *key, const char *text,
                                                      bool need_host, struct tide_diag *diag);

/* ---- config_retention.c ---- */

/* Settles the retention of all tenants. blocks.store must be settled before. */
TIDE_CHECK_RESULT enum tide_err config_settle_retention(const struct config_file *file,
                                                        const struct config_flags *flags,
                                                        struct config *out, struct tide_diag *diag);

/* ---- config_selectors.c: retention by selector ---- */

/* Compiles the selectors of a tenant, or of all others. If they keep some series for longer than
 * retention says, retention becomes the longest of them, and *out also has selectors for the series
 * that are not kept so long. key is their place in the file. config owns the memory. Errors with
 * diag: TIDE_ERR_INVALID, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
config_selectors_settle(const char *key, const struct config_file_selectors *selectors,
                        struct config *config, struct tide_retention *retention,
                        struct tide_selectors *out, struct tide_diag *diag);
void config_selectors_free(struct config_selectors *memory); /* NULL is allowed. */

/* ---- config_limits.c ---- */

/* Settles the limits of each tenant. Those for all tenants must be settled before. */
TIDE_CHECK_RESULT enum tide_err config_settle_limits(const struct config_file_limits *file,
                                                     struct config *out, struct tide_diag *diag);

/* ---- config_query_limits.c ---- */

/* Settles the limits on queries of a tenant. key_prefix is the place of its keys. */
TIDE_CHECK_RESULT enum tide_err config_settle_query_limits(const char *key_prefix,
                                                           const struct config_file_tenant *file,
                                                           struct config *config,
                                                           struct tide_limits_override *out,
                                                           struct tide_diag *diag);
/* Settles patterns of refused queries. config owns the memory. *out stays if there are none. */
TIDE_CHECK_RESULT enum tide_err
config_settle_blocked(const char *key_prefix, const struct config_file_blocked_queries *file,
                      struct config *config, struct tide_blocked_queries *out,
                      struct tide_diag *diag);

/* ---- config_otlp.c ---- */

/* Settles how OpenTelemetry metrics are translated. */
TIDE_CHECK_RESULT enum tide_err config_settle_otlp(const struct config_file_otlp *file,
                                                   struct tide_otlp_options *out,
                                                   struct tide_diag *diag);

/* ---- config_common.c ---- */

/* Appends the values of file as settings. all: also appends the defaults of keys that the file does
 * not give. Errors with diag: TIDE_ERR_INVALID, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err config_common_write(const struct config_file *file, bool all,
                                                    struct tide_buf *out, struct tide_diag *diag);
/* Replaces the values of file by those of settings. Their texts are in arena. strict: refuses
 * unknown keys; otherwise they are skipped, because a newer version may have set them. Errors with
 * diag: TIDE_ERR_INVALID: a key is unknown or has a wrong value; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err config_common_read(struct tide_slice settings, bool strict,
                                                   struct tide_arena *arena,
                                                   struct config_file *file,
                                                   struct tide_diag *diag);

/* ---- config_trust.c ---- */

/* Settles cluster.tls and the join token. */
TIDE_CHECK_RESULT enum tide_err config_settle_trust(const struct config_file_cluster *file,
                                                    struct config *out, struct tide_diag *diag);

/* ---- config_cluster.c ---- */

/* Settles the roles, and the keys that only a process of a cluster needs. */
TIDE_CHECK_RESULT enum tide_err config_settle_cluster(const struct config_file *file,
                                                      const struct config_flags *flags,
                                                      struct config *out, struct tide_diag *diag);
/* Checks that no port is used for two things. http.listen must be settled before. */
TIDE_CHECK_RESULT enum tide_err config_check_ports(const struct config *config,
                                                   struct tide_diag *diag);

#endif
