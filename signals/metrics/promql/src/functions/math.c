/* Functions of one value. Results are bit for bit those of Go's math package where the C library
 * agrees with it. */
#include "numeric_private.h"

#include <stdlib.h>

/* The value of Go's math.Pi. */
#define PI 3.14159265358979323846264338327950288

/* Go computes sinh and cosh from exp(), so the last bits and the overflow limits differ from libm.
 * For small values sinh is a quotient of polynomials. Source: Hart and others, "Computer
 * Approximations", 1968, number 2029. */
static double small_sinh(double v)
{
    double s = v * v;
    double over = -0.2630563213397497062819489e+2;
    double under = s - 0.173678953558233699533450911e+3;

    over = over * s - 0.2894211355989563807284660366e+4;
    over = over * s - 0.8991272022039509355398013511e+5;
    over = over * s - 0.6307673640497716991184787251e+6;
    under = under * s + 0.1521517378790019070696485176e+5;
    under = under * s - 0.6307673640497716991212077277e+6;
    return over * v / under;
}

static double go_sinh(double v)
{
    double grown = exp(fabs(v));

    if (fabs(v) <= 0.5)
        return small_sinh(v);
    return copysign(fabs(v) > 21 ? grown * 0.5 : (grown - 1 / grown) * 0.5, v);
}

static double go_cosh(double v)
{
    double grown = exp(fabs(v));

    return fabs(v) > 21 ? grown * 0.5 : (grown + 1 / grown) * 0.5;
}

/* The formulas of Go and of libm. libm's own acosh() has other last bits on arm64 than on amd64. */
static double go_acosh(double v)
{
    const double t = v - 1;

    if (v >= 0x1p28)
        return log(v) + log(2);
    if (v > 2)
        return log(2 * v - 1 / (v + sqrt(v * v - 1)));
    return v < 1 ? (double)NAN : log1p(t + sqrt(2 * t + t * t));
}

/* Each function has its own loop, so that the compiler can vectorize it. The loop also computes
 * absent values: their memory is initialised, and skipping them would cost more. */
#define DEFINE_MAP(name, expression)                                                               \
    void tide__fn_##name(const struct tide__call *call, double *values, uint64_t *present)         \
    {                                                                                              \
        (void)present;                                                                             \
        for (size_t s = 0; s < call->step_count; s++) {                                            \
            double v = values[s];                                                                  \
                                                                                                   \
            values[s] = (expression);                                                              \
        }                                                                                          \
    }

DEFINE_MAP(abs, fabs(v))
DEFINE_MAP(ceil, ceil(v))
DEFINE_MAP(floor, floor(v))
DEFINE_MAP(exp, exp(v))
DEFINE_MAP(ln, log(v))
DEFINE_MAP(log2, log2(v))
DEFINE_MAP(log10, log10(v))
DEFINE_MAP(sqrt, sqrt(v))
DEFINE_MAP(sin, sin(v))
DEFINE_MAP(cos, cos(v))
DEFINE_MAP(tan, tan(v))
DEFINE_MAP(asin, asin(v))
DEFINE_MAP(acos, acos(v))
DEFINE_MAP(atan, atan(v))
DEFINE_MAP(sinh, go_sinh(v))
DEFINE_MAP(cosh, go_cosh(v))
DEFINE_MAP(tanh, tanh(v))
DEFINE_MAP(asinh, asinh(v))
DEFINE_MAP(acosh, go_acosh(v))
DEFINE_MAP(atanh, atanh(v))
DEFINE_MAP(rad, v *(PI / 180))
DEFINE_MAP(deg, v *(180 / PI))
DEFINE_MAP(sgn, v<0 ? -1 : v> 0 ? 1 : v) /* Zero keeps its sign, and NaN stays NaN. */

/* Rounds to the nearest multiple, ties upwards. C's round() rounds ties away from zero. */
void tide__fn_round(const struct tide__call *call, double *values, uint64_t *present)
{
    const double *to_nearest = call->arg_count > 1 ? call->args[1].scalar : NULL;

    (void)present;
    for (size_t s = 0; s < call->step_count; s++) {
        double inverse = to_nearest != NULL ? 1 / to_nearest[s] : 1;

        values[s] = floor(values[s] * inverse + 0.5) / inverse;
    }
}

/* ---- Clamping ---- */

static void clamp_step(double *values, uint64_t *present, size_t s, double min, double max)
{
    if (max < min)
        tide__bit_clear(present, s); /* No value can be between them. */
    else
        values[s] = tide__go_max(min, tide__go_min(max, values[s]));
}

void tide__fn_clamp(const struct tide__call *call, double *values, uint64_t *present)
{
    for (size_t s = 0; s < call->step_count; s++)
        clamp_step(values, present, s, call->args[1].scalar[s], call->args[2].scalar[s]);
}

void tide__fn_clamp_min(const struct tide__call *call, double *values, uint64_t *present)
{
    for (size_t s = 0; s < call->step_count; s++)
        clamp_step(values, present, s, call->args[1].scalar[s], INFINITY);
}

void tide__fn_clamp_max(const struct tide__call *call, double *values, uint64_t *present)
{
    for (size_t s = 0; s < call->step_count; s++)
        clamp_step(values, present, s, -INFINITY, call->args[1].scalar[s]);
}
