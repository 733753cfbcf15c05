/* UTF-8, shared inside base. */
#ifndef TIDE_BASE_UTF8_PRIVATE_H
#define TIDE_BASE_UTF8_PRIVATE_H

#include <stddef.h>
#include <stdint.h>

/* Returns how many bytes from the start are complete, valid sequences (RFC 3629). */
size_t tide__utf8_run(const uint8_t *p, size_t len);
/* Returns whether the bytes could be the start of a sequence. There are fewer than 4, and they are
 * not a whole one. */
bool tide__utf8_is_prefix(const uint8_t *p, size_t len);

#endif
