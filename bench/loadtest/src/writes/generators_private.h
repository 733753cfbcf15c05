/* Shares the writes of a run among this process and others. Each sends every n-th instance. The
 * others are `tidemark bench generator`, which responds to lines of JSON on its standard input. So
 * any remote shell can start them, and they need no port. Their clocks need not agree.
 *
 * Threads: one at a time. Errors of all functions, with diag: those of the sender;
 * TIDE_ERR_UNAVAILABLE, another generator has failed. */
#ifndef TIDE_LOADTEST_GENERATORS_PRIVATE_H
#define TIDE_LOADTEST_GENERATORS_PRIVATE_H

#include "sender_private.h"
#include "tide/command/options.h"

#include <jansson.h>

struct generators;

/* commands   Borrowed. Shell commands that run this program, such as "ssh host tidemark".
 * arguments  The command line of the run, as a list of strings. */
TIDE_CHECK_RESULT enum tide_err tide__generators_open(const struct tide_option_texts *commands,
                                                      json_t *arguments, struct generators **out,
                                                      struct tide_diag *diag);
void tide__generators_close(struct generators *generators); /* NULL is allowed. */

/* Do what tide__sender_new() and tide__sender_go() do, in all generators. */
TIDE_CHECK_RESULT enum tide_err tide__generators_prepare(struct generators *generators,
                                                         const struct sender_options *options,
                                                         struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide__generators_go(struct generators *generators, int64_t start_ms,
                                                    struct tide_diag *diag);
/* Calls tide__sender_allow(), and gets the statistics of all senders together. */
TIDE_CHECK_RESULT enum tide_err tide__generators_poll(struct generators *generators,
                                                      uint32_t scrapes, struct sender_stats *out,
                                                      struct tide_diag *diag);
/* Stops and frees the senders, and gets their final statistics. */
TIDE_CHECK_RESULT enum tide_err tide__generators_stop(struct generators *generators, bool at_once,
                                                      struct sender_stats *out,
                                                      struct tide_diag *diag);

/* The other side. Reads `arguments`, which the caller then owns. Returns NULL if they do not come
 * from this version. */
json_t *tide__generator_read_arguments(void);
/* Serves requests until the input ends. options: those that follow from the arguments. */
TIDE_CHECK_RESULT enum tide_err tide__generator_serve(const struct sender_options *options,
                                                      struct tide_diag *diag);

#endif
