/* What one scraper knows for the targets API. api.c merges that of all scrapers. */
#ifndef TIDE_SCRAPER_STATUS_PRIVATE_H
#define TIDE_SCRAPER_STATUS_PRIVATE_H

#include "scraper_private.h"

/* Appends the items that the request asks for to an encoded Status. Errors: TIDE_ERR_INVALID with
 * diag; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__status_write(struct tide_scraper *s, struct tide_slice tenant,
                                                   const Scraper__StatusRequest *request,
                                                   struct tide_buf *out, struct tide_diag *diag);

#endif
