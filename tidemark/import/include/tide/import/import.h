/* Copies the history of another store into a running Tidemark, estimates such a copy, or verifies
 * it. docs/how-to/importing.md describes the command that calls this. */
#ifndef TIDE_IMPORT_IMPORT_H
#define TIDE_IMPORT_IMPORT_H

#include "tide/backup/store.h"
#include "tide/command/client.h"
#include "tide/command/options.h"
#include "tide/promql/parse.h"
#include "tide/relabel/relabel.h"

/* The threads share this much memory for reading blocks or responses, and as much for verifying, or
 * for sorting downsampled data. */
#define TIDE_IMPORT_BUFFER_BYTES ((size_t)128 << 20)
/* The time range of one remote read, which the limits of servers allow. */
#define TIDE_IMPORT_READ_STEP_MS INT64_C(7200000)
/* All times are within this of 1970, so that their differences cannot overflow. */
#define TIDE_IMPORT_TIME_MS_MAX (INT64_C(1) << 61)

/* The exit codes of the command. Incomplete means that something was refused, was unreadable or
 * differs, and that all the rest is done. */
enum { TIDE_IMPORT_EXIT_DONE = 0, TIDE_IMPORT_EXIT_FAILED = 1, TIDE_IMPORT_EXIT_INCOMPLETE = 3 };

struct tide_import_range {
    int64_t start_ms, end_ms; /* The end is exclusive. */
};

/* A series is selected if one of them matches, or if there are none. */
struct tide_import_selectors {
    struct tide_option_texts texts;
    struct tide_promql parsed[TIDE_OPTION_TEXTS_MAX]; /* By tide_promql_parse_selector(). */
};

/* A server to read from. */
struct tide_import_remote {
    struct tide_client_options client;
    const char *path;                              /* Appended to client.url. */
    const struct tide_import_selectors *selectors; /* The server gets a request for each. */
    size_t response_bytes_max;                     /* For responses that are not streamed. */
    bool is_victoria;                              /* Otherwise remote read. */
    bool refuses_starts; /* Samples with start timestamps end the import. */
};

/* All pointers are borrowed. The `canceled` of both clients is not used. */
struct tide_import_options {
    struct tide_client_options target;
    /* The same Tidemark, which gets downsampled data as blocks. Only an import needs it. */
    const struct tide_backup_store *store;

    /* The source is either a server or blocks. */
    struct tide_import_remote remote; /* client.url is NULL if the source is blocks. */
    int64_t step_ms;                  /* The time range of one request to a server, above 0. */
    char **paths;                     /* Directories, or URLs of buckets. */
    int path_count;
    bool all_tenants;                        /* Each path has a folder for each tenant. */
    bool path_style;                         /* S3 gets the bucket in the path. */
    bool hourly_only;                        /* Skips 5-minute blocks that have an hourly copy. */
    const char *tenant_label;                /* The external label that names a tenant, or NULL. */
    struct tide_option_texts replica_labels; /* The external labels that tell replicas apart. */

    /* What is imported, and under which labels. The steps are applied in this order. */
    struct tide_import_range range; /* Not empty, and within TIDE_IMPORT_TIME_MS_MAX. */
    struct tide_import_selectors match;
    struct tide_labels labels;    /* Added to the series that lack them. */
    struct tide_relabel *relabel; /* May be NULL. */

    const char *state_path; /* The journal. NULL: a file in the user's state directory. */
    uint64_t fingerprint;   /* A hash of all options that decide what is written where. */
    uint32_t threads;       /* From 1 to TIDE_THREAD_PARALLEL_MAX. */
    bool within_limits;     /* The series count towards the tenant's limits. */
    bool drops_starts;      /* Otherwise samples with start timestamps fail the import. */
    bool dry_run, verify;   /* At most one is set. Both write nothing. */
    struct tide_import_selectors verify_match; /* Selects by the labels in Tidemark. */
};

/* Carries out an import, and returns the exit code. Prints a summary on standard output, and the
 * progress and errors on standard error. After a failure, a call with the same options resumes. */
int tide_import(const struct tide_import_options *options);

#endif
