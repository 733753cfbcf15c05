#include "plot_private.h"

#include <math.h>

#define WIDTH 460.0
#define HEIGHT 230.0
#define LEFT 52.0
#define RIGHT 14.0
#define TOP 12.0
#define BOTTOM 34.0
/* An axis goes this far above the limit; what is higher stands at its edge. */
#define ABOVE_LIMIT 1.5

void tide__html_text(struct tide_buf *out, const char *text)
{
    for (; *text != '\0'; text++)
        switch (*text) {
        case '&':
            tide_buf_str(out, "&amp;");
            break;
        case '<':
            tide_buf_str(out, "&lt;");
            break;
        case '>':
            tide_buf_str(out, "&gt;");
            break;
        case '"':
            tide_buf_str(out, "&quot;");
            break;
        default:
            tide_buf_byte(out, (uint8_t)*text);
        }
}

void tide__short_number(struct tide_buf *out, double number)
{
    if (number >= 1e6)
        tide_buf_printf(out, "%.3g M", number / 1e6);
    else if (number >= 1e3)
        tide_buf_printf(out, "%.3g k", number / 1e3);
    else
        tide_buf_printf(out, "%.3g", number);
}

/* Returns a round distance of marks, so that there are about four of them. */
static double step_for(double max)
{
    double rough = max / 4;
    double power = pow(10, floor(log10(rough)));
    double digit = rough / power;

    return power * (digit < 1.5 ? 1 : digit < 3.5 ? 2 : digit < 7.5 ? 5 : 10);
}

struct scale {
    double x_max, y_max;
};

static double px(const struct scale *s, double x)
{
    return LEFT + x / s->x_max * (WIDTH - LEFT - RIGHT);
}

static double py(const struct scale *s, double y)
{
    return HEIGHT - BOTTOM - fmin(y / s->y_max, 1) * (HEIGHT - TOP - BOTTOM);
}

static double highest(const struct plot *plot)
{
    double max = 0;

    for (size_t i = 0; i < plot->line_count; i++)
        for (size_t k = 0; k < plot->lines[i].count; k++)
            max = fmax(max, plot->lines[i].y[k]); /* fmax() ignores NAN. */
    if (plot->limit > 0)
        max = fmin(fmax(max, plot->limit * 1.1), plot->limit * ABOVE_LIMIT);
    return max > 0 ? max * 1.05 : 1;
}

static void draw_axes(const struct plot *plot, const struct scale *s, struct tide_buf *out)
{
    const double x_step = step_for(s->x_max);
    const double y_step = step_for(s->y_max);

    for (int i = 0; i * y_step <= s->y_max; i++) {
        double at = py(s, i * y_step);

        tide_buf_printf(out,
                        "<path class=grid d='M%g %.1fH%g'/><text class=tick x=%g y=%.1f "
                        "text-anchor=end>%.3g</text>",
                        LEFT, at, WIDTH - RIGHT, LEFT - 6, at + 4, i * y_step);
    }
    for (int i = 1; i * x_step <= s->x_max; i++) {
        tide_buf_printf(out, "<text class=tick x=%.1f y=%g text-anchor=middle>", px(s, i * x_step),
                        HEIGHT - BOTTOM + 16);
        tide__short_number(out, i * x_step);
        tide_buf_str(out, "</text>");
    }
    tide_buf_printf(out, "<text class=tick x=%g y=%g text-anchor=end>series</text>", WIDTH - RIGHT,
                    HEIGHT - 4);
    if (plot->wanted > 0 && plot->wanted <= s->x_max)
        tide_buf_printf(out, "<path class=wanted d='M%.1f %gV%g'/>", px(s, plot->wanted), TOP,
                        HEIGHT - BOTTOM);
    if (plot->limit > 0 && plot->limit <= s->y_max)
        tide_buf_printf(out,
                        "<path class=limit d='M%g %.1fH%g'/><text class=limit-text x=%g y=%.1f>"
                        "limit</text>",
                        LEFT, py(s, plot->limit), WIDTH - RIGHT, LEFT + 4, py(s, plot->limit) - 4);
}

static void draw_line(const struct plot_line *line, const struct scale *s, const char *unit,
                      struct tide_buf *out)
{
    bool drawn = false;

    tide_buf_printf(out, "<g class=c%u><path class=line d='", line->color);
    for (size_t i = 0; i < line->count; i++)
        if (!isnan(line->y[i])) {
            tide_buf_printf(out, "%c%.1f %.1f", drawn ? 'L' : 'M', px(s, line->x[i]),
                            py(s, line->y[i]));
            drawn = true;
        }
    tide_buf_str(out, "'/>");
    for (size_t i = 0; i < line->count; i++) {
        double x = px(s, line->x[i]);
        double y = py(s, line->y[i]);

        if (isnan(line->y[i]))
            continue;
        if (i >= line->bad)
            tide_buf_printf(out, "<path class=bad d='M%.1f %.1fl10 10m0 -10l-10 10'>", x - 5,
                            y - 5);
        else
            tide_buf_printf(out, "<circle r=3 cx=%.1f cy=%.1f>", x, y);
        tide_buf_str(out, "<title>");
        tide__html_text(out, line->label);
        tide_buf_str(out, ", ");
        tide__short_number(out, line->x[i]);
        tide_buf_printf(out, " series: %.3g %s</title></%s>", line->y[i], unit,
                        i >= line->bad ? "path" : "circle");
    }
    tide_buf_str(out, "</g>");
}

void tide__plot_draw(const struct plot *plot, struct tide_buf *out)
{
    const struct scale scale = {fmax(plot->x_max, 1) * 1.03, highest(plot)};

    tide_buf_str(out, "<figure><figcaption>");
    tide__html_text(out, plot->title);
    tide_buf_str(out, " <span>");
    tide__html_text(out, plot->unit);
    tide_buf_printf(out, "</span></figcaption><svg viewBox='0 0 %g %g' role=img aria-label=\"",
                    WIDTH, HEIGHT);
    tide__html_text(out, plot->title);
    tide_buf_str(out, "\">");
    draw_axes(plot, &scale, out);
    for (size_t i = 0; i < plot->line_count; i++)
        draw_line(&plot->lines[i], &scale, plot->unit, out);
    tide_buf_str(out, "</svg></figure>\n");
}
