/* Functions whose value is a scalar, and vector(), which converts one. */
#include "numeric_private.h"

static void fill(const struct tide__call *call, double value, double *out)
{
    for (size_t s = 0; s < call->step_count; s++)
        out[s] = value;
}

void tide__fn_time(const struct tide__call *call, double *out)
{
    for (size_t s = 0; s < call->step_count; s++)
        out[s] = (double)call->step_ms[s] / 1000;
}

void tide__fn_pi(const struct tide__call *call, double *out)
{
    fill(call, 3.14159265358979323846, out);
}

void tide__fn_start(const struct tide__call *call, double *out)
{
    fill(call, (double)call->eval->settings.times.start_ms / 1000, out);
}

void tide__fn_end(const struct tide__call *call, double *out)
{
    fill(call, (double)call->eval->settings.times.end_ms / 1000, out);
}

void tide__fn_step(const struct tide__call *call, double *out)
{
    fill(call, (double)call->eval->settings.times.step_ms / 1000, out);
}

void tide__fn_range(const struct tide__call *call, double *out)
{
    fill(call,
         (double)(call->eval->settings.times.end_ms - call->eval->settings.times.start_ms) / 1000,
         out);
}

/* As in the aggregations min and max, any number wins against NaN. */
void tide__fn_min_of(const struct tide__call *call, double *out)
{
    const double *a = call->args[0].scalar, *b = call->args[1].scalar;

    for (size_t s = 0; s < call->step_count; s++)
        out[s] = isnan(a[s]) || b[s] < a[s] ? b[s] : a[s];
}

void tide__fn_max_of(const struct tide__call *call, double *out)
{
    const double *a = call->args[0].scalar, *b = call->args[1].scalar;

    for (size_t s = 0; s < call->step_count; s++)
        out[s] = isnan(a[s]) || b[s] > a[s] ? b[s] : a[s];
}

/* Computes the value of the only element, or NaN if there is not exactly one. */
void tide__fn_scalar(const struct tide__call *call, double *out)
{
    const struct tide__matrix *m = call->args[0].matrix;

    for (size_t s = 0; s < m->step_count; s++) {
        size_t count = 0;

        /* If the query is only explained, there are no values. As a parameter, NaN is often an
         * error, but hardly any function rejects one half. */
        out[s] = call->eval->settings.explains ? 0.5 : NAN;
        for (size_t i = 0; i < m->row_count && count < 2; i++) {
            if (!tide__bit(m->rows[i].present, s) || tide__row_histogram(&m->rows[i], s) != NULL)
                continue; /* Histograms are ignored. */
            out[s] = count == 0 ? m->rows[i].values[s] : NAN;
            count++;
        }
    }
}

enum tide_err tide__fn_vector(const struct tide__call *call, struct tide__matrix **out)
{
    return tide__matrix_of_scalar(call->eval, call->args[0].scalar, out);
}
