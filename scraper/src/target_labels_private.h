/* Turns the labels that discovery has found into a target. */
#ifndef TIDE_SCRAPER_TARGET_LABELS_PRIVATE_H
#define TIDE_SCRAPER_TARGET_LABELS_PRIVATE_H

#include "config_private.h"

struct tide__target_spec {
    struct tide_labels discovered; /* With the defaults of the job, before relabeling. */
    struct tide_labels labels;     /* For its samples. */
    struct tide_slice url;
    struct tide_slice unix_socket; /* Empty: the host of the URL is connected to. */
    struct tide__scrape_settings settings;
};

/* The result is in arena, and borrows from the arguments. Returns TIDE_END if a rule drops the
 * target. Errors: TIDE_ERR_INVALID with diag; TIDE_ERR_NO_MEMORY. out->discovered is always set. */
TIDE_CHECK_RESULT enum tide_err tide__target_relabel(const struct tide__job *job,
                                                     struct tide_labels found,
                                                     struct tide_arena *arena,
                                                     struct tide__target_spec *out,
                                                     struct tide_diag *diag);

/* Compiles those keep and drop rules of a job that see the labels of discovery just as they were
 * found. The job drops whatever they drop, and they tell that several times faster. *out stays NULL
 * if there are none. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__prefilter_new(const struct tide__job *job,
                                                    struct tide_relabel **out);

#endif
