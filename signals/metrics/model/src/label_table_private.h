/* Encodes the labels of the new series of a compressed push, with a table of label pairs.
 *
 * The table starts empty for each push. A pair that the table has is written as its index. Any
 * other pair is written as text and joins the table, as in the method of Ziv and Lempel (1978).
 *
 * That alone would do nothing for a push with one series, which is the usual push in a cluster with
 * many shards. But the head has most pairs of a new series already, in other series. So the writer
 * may name such a series, a donor, and all its pairs join the table. The numbers that the index
 * gives to names and values cannot serve instead, because they differ between replicas.
 *
 * Layout: docs/format/push.md, "Compressed pushes". */
#ifndef TIDE_MODEL_LABEL_TABLE_PRIVATE_H
#define TIDE_MODEL_LABEL_TABLE_PRIVATE_H

#include "tide/base/map.h"
#include "tide/model/push_compression.h"

/* Set `dictionary`, and zero the rest. */
struct tide__label_writer {
    const struct tide_series_dictionary *dictionary;
    struct tide_arena *arena; /* Holds the entries of the maps, and the labels of donors. */
    struct tide_map pairs;    /* The pairs of the table, by their fingerprints. */
    struct tide_map names;    /* The newest pair with each name. */
    uint32_t count;           /* Pairs in the table. Those of donors may repeat earlier ones. */
    size_t donor_bytes;
};

/* Appends the labels of a series. Their texts are borrowed until deinit. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__label_writer_put(struct tide__label_writer *writer,
                                                       struct tide_labels labels,
                                                       struct tide_buf *out);
void tide__label_writer_deinit(struct tide__label_writer *writer);

/* Set `dictionary` and `arena`, and zero the rest. */
struct tide__label_reader {
    const struct tide_series_dictionary *dictionary;
    struct tide_arena *arena; /* Borrowed. Holds the texts of the table. */
    struct tide_buf table;    /* struct tide_label[] */
    size_t donor_bytes;
    size_t label_bytes; /* All labels that were read have this size. */
};

/* Reads the labels of a series. Their array is in `scratch`, and they are not checked. Errors:
 * TIDE_ERR_NOT_FOUND, a donor is gone or is another series now; TIDE_ERR_CORRUPT;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__label_reader_get(struct tide__label_reader *reader,
                                                       struct tide_reader *r,
                                                       struct tide_arena *scratch,
                                                       struct tide_labels *out);
void tide__label_reader_deinit(struct tide__label_reader *reader);

#endif
