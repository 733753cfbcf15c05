/* The requests and responses that scrapers exchange: proto/scraper.proto, framed as in
 * docs/format/cluster-rpc.md. Threads: any. */
#ifndef TIDE_SCRAPER_MESSAGES_PRIVATE_H
#define TIDE_SCRAPER_MESSAGES_PRIVATE_H

#include "tide/proto/proto.h"

#include "scraper.pb-c.h"

/* The role that gets the broadcasts, and what they are about. */
#define TIDE__SCRAPER_ROLE "scraper"
#define TIDE__ABOUT_CLAIMS "scrape_claims"
#define TIDE__ABOUT_STATUS "scrape_status"

/* Limit for the encoded items of one scraper, before compression. */
#define TIDE__STATUS_BYTES_MAX ((size_t)64 << 20)

/* ---- Claims ---- */

/* Returns the item of a request for claims. It is static. */
struct tide_slice tide__claims_request(void);
void tide__claims_response_write(const Scraper__Claims *claims, struct tide_buf *out);
/* Reads a response into the arena. Returns NULL if it is empty or malformed, or if
 * there is no memory. */
const Scraper__Claims *tide__claims_response_read(struct tide_slice response,
                                                  struct tide_arena *arena);

/* ---- Status ---- */

void tide__status_request_write(const Scraper__StatusRequest *request, struct tide_buf *out);
/* Reads a request into the arena. The result may borrow from `request`. Returns NULL if it is
 * malformed, or if there is no memory. */
const Scraper__StatusRequest *tide__status_request_read(struct tide_slice request,
                                                        struct tide_arena *arena);
/* Appends an item to an encoded Status, which may be empty. */
void tide__status_add_item(Scraper__Section section, struct tide_slice key, struct tide_slice json,
                           struct tide_buf *status);
/* Appends a response with the items of an encoded Status. Sets out->failed without memory. */
void tide__status_response_write(struct tide_slice status, struct tide_buf *out);
/* Appends the items of a response to an encoded Status. One without a version has
 * none. After an error, `status` has the same items as before. Errors: TIDE_ERR_CORRUPT;
 * TIDE_ERR_NO_MEMORY; those of tide_write_decompress(). */
TIDE_CHECK_RESULT enum tide_err tide__status_response_read(struct tide_slice response,
                                                           struct tide_buf *status);

#endif
