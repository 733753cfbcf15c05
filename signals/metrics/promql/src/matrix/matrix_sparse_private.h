/* Builds a sparse matrix from the dense matrices of consecutive intervals. It needs 8 bytes for
 * each point, or 16 in a row with gaps, and has its own copies of labels and histograms. */
#ifndef TIDE_PROMQL_MATRIX_MATRIX_SPARSE_PRIVATE_H
#define TIDE_PROMQL_MATRIX_MATRIX_SPARSE_PRIVATE_H

#include "matrix_private.h"

struct tide__sparse {
    const struct tide__grid *grid;
    struct tide__matrix *m;
    struct tide__label_map map; /* From labels to the index of a row. */
    size_t map_room;
    struct tide__sparse_row *rows; /* How the memory of each row is used. */
    size_t row_capacity;
};

/* Begins a matrix with the steps of eval->grid. Call tide__sparse_end() in any case. Errors:
 * TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__sparse_begin(struct tide__sparse *sparse,
                                                   struct tide__eval *eval);
/* Appends the points of m, whose step 0 is step `at`. It must come after all earlier ones. Errors:
 * as above; TIDE_ERR_EXECUTION if two rows have the same labels at a step. */
TIDE_CHECK_RESULT enum tide_err tide__sparse_append(struct tide__sparse *sparse,
                                                    const struct tide__matrix *m, size_t at);
/* Sets *out to the matrix if err is TIDE_OK, and frees everything else. Returns err. */
enum tide_err tide__sparse_end(struct tide__sparse *sparse, enum tide_err err,
                               struct tide__matrix **out);

/* Adds the points of one row of a sparse matrix to another one. Errors: TIDE_ERR_EXECUTION with the
 * message `conflict` if both have a point at one time; as tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__sparse_merge_row(struct tide__matrix *m, struct tide__row *to,
                                                       const struct tide__row *from,
                                                       const char *conflict);
/* Makes a dense matrix of a sparse one with the steps of eval->grid. It borrows the labels and
 * histograms. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__sparse_to_dense(const struct tide__matrix *m,
                                                      struct tide__matrix **out);

#endif
