#ifndef TIDE_PUSHHEAD_PRIVATE_H
#define TIDE_PUSHHEAD_PRIVATE_H

#include "tide/base/units.h"
#include "tide/pushhead/head.h"

/* ---- record.c ---- */

/* Both return a record with one reference and without a sequence, or NULL if there is no memory. */
struct tide_push_record *tide__record_of_push(struct tide_slice bytes,
                                              const struct tide_push_header *push);
struct tide_push_record *tide__record_of_tombstone(const struct tide_tombstone *tombstone);
/* Does the same for the bytes of a record. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__record_read(const struct tide_record_format *format,
                                                  enum tide_push_record_kind kind,
                                                  struct tide_slice bytes,
                                                  struct tide_push_record **out);

/* ---- head.c ---- */

/* Appends a record, whose sequence is above all earlier ones. Takes over its reference, also after
 * an error. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__push_head_append(struct tide_push_head *head, struct tide_push_record *record, bool deferred);
/* Removes the records for which `drops` is true, and the tombstones that no push precedes then. */
void tide__push_head_drop(struct tide_push_head *head,
                          bool (*drops)(const struct tide_push_record *record, const void *context),
                          const void *context);

#endif
