/* The files in which batches outlive the process: docs/format/scrape-queue.md. Threads: any, but
 * only one at a time for a file. */
#ifndef TIDE_SCRAPER_QUEUE_BATCH_FILE_PRIVATE_H
#define TIDE_SCRAPER_QUEUE_BATCH_FILE_PRIVATE_H

#include "tide/scraper/scraper.h"

/* What is known of a batch without its records. */
struct tide__batch_header {
    struct tide_shard_set shards; /* It waits for these. Empty: it is fresh. */
    int64_t ts_ms;                /* Rules from this time on wait for it. */
    uint32_t record_count;        /* Series records, which metadata are not. */
    bool is_exempt;               /* See struct tide_scraped_write. */
    bool is_part;                 /* It is all from one scrape, which was cut. */
};

/* Puts the content of a file into an empty buffer. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__batch_encode(const struct tide_scraper_options *options,
                                                   const struct tide__batch_header *header,
                                                   struct tide_slice body, struct tide_buf *out);
/* Appends the body that such a content has. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__batch_decode(const struct tide_scraper_options *options,
                                                   struct tide_slice content,
                                                   struct tide_buf *body);

/* Creates or replaces a file. Errors with diag, which leave the old one: those of
 * tide/base/file.h. */
TIDE_CHECK_RESULT enum tide_err tide__batch_file_save(const struct tide_scraper_options *options,
                                                      uint64_t number, struct tide_slice content,
                                                      struct tide_diag *diag);
/* Appends the content of a file. Errors with diag: those of tide_file_read(). */
TIDE_CHECK_RESULT enum tide_err tide__batch_file_read(const struct tide_scraper_options *options,
                                                      uint64_t number, struct tide_buf *content,
                                                      struct tide_diag *diag);
void tide__batch_file_remove(const struct tide_scraper_options *options, uint64_t number);
/* Logs, counts and removes a file whose content is lost. */
void tide__batch_file_discard(const struct tide_scraper_options *options, uint64_t number,
                              const char *why);

struct tide__batch_file {
    uint64_t number, bytes;
    struct tide__batch_header header;
};
typedef enum tide_err (*tide__batch_file_visitor)(void *context,
                                                  const struct tide__batch_file *file);
/* Visits the files of this store and tenant in the order of their numbers, and removes torn ones.
 * *last_number is the highest number of any file, or 0. A folder that cannot be read counts as
 * empty. Errors: those of the visitor, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__batch_files_list(const struct tide_scraper_options *options,
                                                       tide__batch_file_visitor visit,
                                                       void *context, uint64_t *last_number);

#endif
