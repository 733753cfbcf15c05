/* The encoding of partial results: docs/format/pushdown.md. encode.c writes and
 * merge.c reads them. */
#ifndef TIDE_PROMQL_PARTIAL_FORMAT_PRIVATE_H
#define TIDE_PROMQL_PARTIAL_FORMAT_PRIVATE_H

#include "partial_private.h"

/* The first byte of a piece. */
#define TIDE__FORM_GROUPS 2u
#define TIDE__FORM_ROWS 3u

/* The flags of a group. */
#define TIDE__GROUP_DROPS_NAME 1u
#define TIDE__GROUP_BY_STEP 2u /* One state for each step follows, in place of columns. */

/* The flags of a row. */
#define TIDE__ROW_DROPS_NAME 1u
#define TIDE__ROW_HAS_HISTOGRAMS 2u
/* The kinds of points in a row with histograms. */
enum tide__point { TIDE__POINT_FLOAT, TIDE__POINT_HISTOGRAM, TIDE__POINT_AS_BEFORE, TIDE__POINTS };

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "values are copied as they stand");

#endif
