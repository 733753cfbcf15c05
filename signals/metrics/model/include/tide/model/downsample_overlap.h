/* How the windows of a reader lie in the downsampled data that it gets. Only an edge within a
 * stored interval loses information. One in raw samples, or where there are none, does not. */
#ifndef TIDE_MODEL_DOWNSAMPLE_OVERLAP_H
#define TIDE_MODEL_DOWNSAMPLE_OVERLAP_H

/* The indexes of tide_downsample_hints.resolutions_read. */
enum tide_downsample_overlap {
    /* A window has some of that data. For a reader without windows, its time range has. */
    TIDE_OVERLAP_ANY,
    TIDE_OVERLAP_CUT_START, /* A window begins within one of its intervals. */
    TIDE_OVERLAP_CUT_END,   /* A window ends within one. */
    TIDE_OVERLAPS
};

#endif
