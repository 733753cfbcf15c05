/* Constants that writing and reading a head's checkpoint share. Layout:
 * docs/format/checkpoint.md. */
#ifndef TIDE_HEAD_CHECKPOINT_CHECKPOINT_PRIVATE_H
#define TIDE_HEAD_CHECKPOINT_CHECKPOINT_PRIVATE_H

#define TIDE__CHECKPOINT_MAGIC "TIDEHEAD"
#define TIDE__CHECKPOINT_MAGIC_BYTES 8u
#define TIDE__CHECKPOINT_VERSION 1u

enum tide__section {
    TIDE__SECTION_META = 1,
    TIDE__SECTION_COLUMNS = 2,
    TIDE__SECTION_SERIES = 3,
    TIDE__SECTION_OOO = 4,
    TIDE__SECTION_END = 5,
    TIDE__SECTION_HISTOGRAMS = 6, /* Precedes END. */
    TIDE__SECTION_STARTS = 7,     /* Follows HISTOGRAMS. */
    TIDE__SECTION_SEALED = 8,     /* Follows STARTS. Format level 8. */
    TIDE__SECTION_REPLICAS = 9,   /* Follows SEALED. Format level 9. */
    TIDE__SECTION_DELAYS = 10,    /* Follows REPLICAS. Format level 9. */
};
/* Kind of a packed chunk. 0 is a plain chunk, 1 a timed one. */
#define TIDE__CHECKPOINT_PACKED 2u
/* Added to the kind in a section SEALED: the chunk names its column, because that differs from the
 * one that was named last. */
#define TIDE__CHECKPOINT_OTHER_COLUMN 4u

#endif
