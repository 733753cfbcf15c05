/* Searches for texts that rebuild no lines. They may let through what does not match. */
#ifndef TIDE_LOGCHUNK_PREFILTER_PRIVATE_H
#define TIDE_LOGCHUNK_PREFILTER_PRIVATE_H

#include "column_private.h"

/* Returns the id_part_digits of a column with these templates, which are padded. */
uint8_t tide__logs_id_part_digits(struct tide_slice templates);

/* Both return false if no value of a column contains the text, or if the reader has failed. The
 * first reads only the column's ids, and the second only its templates. */
bool tide__logs_ids_may_contain(struct tide__logs_input *input, struct tide__logs_decoded *decoded,
                                struct tide_slice text);
bool tide__logs_templates_may_contain(struct tide__logs_input *input,
                                      struct tide__logs_decoded *decoded, struct tide_slice text);

#endif
