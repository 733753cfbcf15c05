/* Draws small plots as SVG, for a page that defines the classes and colours: see report.c. */
#ifndef TIDE_LOADTEST_PLOT_PRIVATE_H
#define TIDE_LOADTEST_PLOT_PRIVATE_H

#include "tide/base/slice.h"

#define PLOT_POINTS_MAX 64

struct plot_line {
    const char *label;
    uint32_t color; /* Selects the class "c0", "c1" and so on. */
    double x[PLOT_POINTS_MAX];
    double y[PLOT_POINTS_MAX]; /* NAN: there is no point. */
    size_t count;
    size_t bad; /* Points from this one on are marked as broken; SIZE_MAX: none is. */
};

struct plot {
    const char *title;
    const char *unit; /* "GB", "s" */
    const struct plot_line *lines;
    size_t line_count;
    double x_max;
    double wanted; /* A number of series that is marked; 0: none. */
    double limit;  /* An objective that is marked; 0: none. Values far above are cut. */
};

/* Both axes begin at 0. */
void tide__plot_draw(const struct plot *plot, struct tide_buf *out);
/* Appends text for HTML. */
void tide__html_text(struct tide_buf *out, const char *text);
/* Appends 1600000 as "1.6 M". */
void tide__short_number(struct tide_buf *out, double number);

#endif
