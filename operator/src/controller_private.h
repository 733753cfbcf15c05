/* A controller keeps the jobs, or the rules, equal to the objects that it watches. A process has
 * one for each of the two roles, so that jobs never wait for the store that has the rules. */
#ifndef TIDE_OPERATOR_CONTROLLER_PRIVATE_H
#define TIDE_OPERATOR_CONTROLLER_PRIVATE_H

#include "collection_private.h"
#include "settings_private.h"
#include "translation_private.h"

#include "tide/base/worker.h"

#include <pthread.h>

enum tide__purpose { TIDE__JOBS, TIDE__RULES, TIDE__PURPOSES };
/* The index of the collection of namespaces, which follows those of the kinds. */
#define TIDE__NAMESPACES TIDE__KINDS
#define TIDE__COLLECTIONS (TIDE__KINDS + 1)

struct tide__controller {
    const struct tide_operator_options *options;
    enum tide__purpose purpose;
    struct tide_worker *worker;

    pthread_mutex_t lock;   /* Guards status. */
    struct tide_buf status; /* A JSON array: see status.c. */

    /* For the worker alone. */
    struct tide_discovery *discovery;
    struct tide__collection collections[TIDE__COLLECTIONS];
    /* One has the object that is being translated, the other its namespace or a Secret. */
    struct tide_json_reader *reader, *other_reader;
    bool has_new_jobs;   /* The scraper has yet to get them. */
    bool is_unsaved;     /* The cache file is outdated. */
    int64_t full_due_ms; /* All stored rules are checked then, by the monotonic clock. */
    const char *cache_path;
};

struct tide_operator {
    struct tide_operator_options options;
    char *cache_path;                                     /* Owned. */
    struct tide__controller *controllers[TIDE__PURPOSES]; /* NULL: the process has no such role. */
};

/* Returns the kind of the objects of a collection. */
static inline const char *tide__collection_kind(size_t index)
{
    return index == TIDE__NAMESPACES ? "Namespace" : tide__object_kinds[index].kind;
}

/* ---- controller.c ---- */

/* Makes a controller without a thread. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__controller_new(const struct tide_operator_options *options,
                                                     enum tide__purpose purpose,
                                                     struct tide__controller **out);
int64_t tide__controller_turn(void *controller);        /* A tide_worker_fn. */
void tide__controller_free(struct tide__controller *c); /* NULL is allowed. */

/* ---- references.c ---- */

/* Returns a watch of the API server that the settings name. The caller says of what. */
struct tide_kubernetes_watch tide__watch_of(const struct tide_operator_settings *settings);

/* The context of tide__reference_resolve(). */
struct tide__resolution {
    struct tide__controller *controller;
    struct tide__object *object; /* Its references are recorded. */
    size_t count;                /* So many references were recorded. */
};
tide__resolver tide__reference_resolve;
/* Keeps the watches for the references of an object running. Returns whether one has changed. */
bool tide__references_require(struct tide__controller *c, const struct tide__object *object);

/* ---- object_cache.c ---- */

/* Fills the collections from the file. One that is missing or damaged has no objects. */
void tide__object_cache_load(struct tide__controller *c);
/* Writes the file. A failure is only logged. */
void tide__object_cache_save(const struct tide__controller *c);

/* ---- status.c ---- */

/* Replaces the status by one of the present collections. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__status_publish(struct tide__controller *c);
/* Writes the fields `data` and `warnings` of a response. `statuses` are those of any number of
 * controllers, each as tide_buf_bytes() writes it. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__status_merge(struct tide_slice statuses, const char *warning,
                                                   struct tide_json *json);

#endif
