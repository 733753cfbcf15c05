"""Quantiles and fractions of one native histogram in the form of the API. The result depends on the assumed range of
the zero bucket.

Prometheus checks whether the histogram has spans of negative buckets. Tidemark checks whether these buckets have
observations. Prometheus may leave empty spans in its chunks. Two results are therefore correct: that of a zero bucket
with both signs, and that with one sign."""
import math


def rows(histogram):
    """Returns (lower, upper, count) in increasing order. The zero bucket is the one that includes zero."""
    out = [(float(lower), float(upper), float(count)) for _, lower, upper, count in histogram.get("buckets") or []]
    return sorted(row for row in out if row[2] > 0)


def shapes(histogram):
    """Returns the buckets with the complete zero bucket, and with one that is restricted to the observed sign."""
    both = rows(histogram)
    out = [both]
    for side in (1, -1):
        if all(lower < 0 < upper or side * upper > 0 and side * lower >= 0 for lower, upper, _ in both):
            out.append(
                [
                    ((0.0, upper) if side > 0 else (lower, 0.0)) + (count,)
                    if lower < 0 < upper
                    else (lower, upper, count)
                    for lower, upper, count in both
                ]
            )
    return out


def between(lower, upper, share):
    """Returns the value at a position within a bucket. The interpolation is exponential, and linear around zero."""
    if lower <= 0 <= upper:
        return lower + (upper - lower) * share
    if lower < 0:
        return -between(-upper, -lower, 1 - share)
    return lower * (upper / lower) ** share


def share_under(lower, upper, value):
    if value <= lower:
        return 0.0
    if value >= upper:
        return 1.0
    if lower <= 0 <= upper:
        return (value - lower) / (upper - lower)
    if lower < 0:
        return 1 - share_under(-upper, -lower, -value)
    return math.log(value / lower) / math.log(upper / lower)


def quantile(shape, q):
    if not shape or not 0 <= q <= 1:
        return math.nan
    rank = q * sum(count for _, _, count in shape)
    for lower, upper, count in shape:
        if rank <= count:
            return between(lower, upper, rank / count)
        rank -= count
    return shape[-1][1]


def fraction(shape, low, high):
    count = sum(row[2] for row in shape)
    if count == 0 or not low < high:
        return math.nan
    return sum(row[2] * (share_under(*row[:2], high) - share_under(*row[:2], low)) for row in shape) / count


def possible(name, numbers, histogram):
    """Returns all correct results."""
    return [
        quantile(shape, *numbers) if name == "histogram_quantile" else fraction(shape, *numbers)
        for shape in shapes(histogram)
    ]
