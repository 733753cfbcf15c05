/* The body of a batch: remote write records, in sections that say whose they are. */
#ifndef TIDE_SCRAPER_QUEUE_RECORDS_PRIVATE_H
#define TIDE_SCRAPER_QUEUE_RECORDS_PRIVATE_H

#include "queue/refusals_private.h"

#include "tide/formats/scraped_write.h"

/* A section begins with a field of this size. */
#define TIDE__SECTION_BYTES 9u

/* A zeroed one is empty. */
struct tide__records {
    struct tide_buf body;
    uint32_t count; /* Series records, which metadata are not. */
};

/* Removes the first records from `rest`, and returns them: all, or just enough to have bytes_min.
 * *count is the number of series records among them. */
struct tide_slice tide__records_cut(struct tide_slice *rest, size_t bytes_min, uint32_t *count);
/* Appends whole records as a section of a target, unless there are none. */
void tide__records_add_section(struct tide_buf *body, uint64_t target, bool are_reports,
                               struct tide_slice records);

/* Sorts the records of a finished write by what became of them. Those to be sent again go to
 * `unstored`, and reports that get another chance to `exempt`. Both must be empty. Other refused
 * ones go to `refusals`. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__records_sort(struct tide_scraped_write *write,
                                                   const struct tide_scraped_sink *sink,
                                                   struct tide__refusals *refusals,
                                                   struct tide__records *unstored,
                                                   struct tide__records *exempt);

#endif
