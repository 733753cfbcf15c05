/* Encodes what only tests send: remote_write 2.0. Symbols are collected while series are added. */
#ifndef TIDE_FORMATS_SUPPORT_WRITE_H
#define TIDE_FORMATS_SUPPORT_WRITE_H

#include "tide/formats/write_encode.h"

struct tide_write_v2_encoder;
/* Returns NULL if there is no memory. */
struct tide_write_v2_encoder *tide_write_v2_encoder_new(void);
void tide_write_v2_encoder_free(struct tide_write_v2_encoder *encoder);
/* metadata may be NULL. Its metric name is not sent. */
void tide_write_v2_encode_series(struct tide_write_v2_encoder *encoder, struct tide_labels labels,
                                 const struct tide_sample *samples, size_t sample_count,
                                 const struct tide_exemplar *exemplars, size_t exemplar_count,
                                 const struct tide_metadata *metadata);
void tide_write_v2_encode_histograms(struct tide_write_v2_encoder *encoder,
                                     struct tide_labels labels,
                                     const struct tide_write_histograms *histograms);
/* Appends the request, symbols first, and empties the encoder. Errors: TIDE_ERR_NO_MEMORY, also if
 * adding a series failed. */
TIDE_CHECK_RESULT enum tide_err tide_write_v2_encode_end(struct tide_write_v2_encoder *encoder,
                                                         struct tide_buf *out);

#endif
