/* Comparators for qsort() and bsearch(), for ascending order. */
#ifndef TIDE_BASE_COMPARE_H
#define TIDE_BASE_COMPARE_H

int tide_compare_u32(const void *a, const void *b);
int tide_compare_u64(const void *a, const void *b);
int tide_compare_i64(const void *a, const void *b);
/* Compares two struct tide_slice, as tide_slice_cmp() does. */
int tide_compare_slices(const void *a, const void *b);

#endif
