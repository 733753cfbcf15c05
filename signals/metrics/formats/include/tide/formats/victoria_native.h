/* Decodes the response of VictoriaMetrics' /api/v1/export/native: a header, then records with up to
 * 8,192 samples of one series, in any order. The format has no specification and no checksums.
 * Source: VictoriaMetrics 1.151, lib/storage and lib/encoding. Threads: any. */
#ifndef TIDE_FORMATS_VICTORIA_NATIVE_H
#define TIDE_FORMATS_VICTORIA_NATIVE_H

#include "tide/model/source.h"

/* The header repeats the requested time range. Records may have samples outside of it. */
#define TIDE_VICTORIA_HEADER_BYTES 16u

struct tide_victoria_record {
    struct tide_labels labels;
    struct tide_series_samples samples; /* Floats. Times may repeat, but never decrease. */
    size_t bytes;                       /* The length of the record. */
};

/* Decodes the record at the beginning of untrusted bytes into arena. Returns TIDE_END if it is
 * incomplete. Errors: TIDE_ERR_CORRUPT, with the reason in diag; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_victoria_record_parse(struct tide_slice bytes,
                                                           struct tide_arena *arena,
                                                           struct tide_victoria_record *out,
                                                           struct tide_diag *diag);

#endif
