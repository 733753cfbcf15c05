"""Known differences between Tidemark and Prometheus with their reasons. This list should stay short.

Tidemark implements the language of Prometheus 3.17. The Prometheus that it is compared with is version 3.5 or newer, so
it may lack some features."""
import copy
import math
import re

import buckets
import rewrite
from compare import Comparison, Difference, float_equal
from grammar import DATE_FUNCTIONS

NOT_PARSED = re.compile(
    r'parse error: (unknown function with name|unexpected identifier|unexpected "\("|'
    r"unexpected character in duration expression)"
)
NEWER = re.compile(
    r"\b(first_over_time|ts_of_first_over_time|ts_of_last_over_time|ts_of_max_over_time|ts_of_min_over_time|histogram_quantiles|start_timestamp|integral"
    r"|min_of|max_of|start|end|step|range)\s*\(|\b(anchored|smoothed|fill|fill_left|fill_right)\b"
)


def newer_language(query, ours, theirs, difference):
    return theirs["status"] == "error" and NEWER.search(query) and NOT_PARSED.search(theirs["error"])


def unquoted_name(query, ours, theirs, difference):
    return difference.kind == "only Prometheus fails" and re.search(
        r"unexpected character[a-z ]*: '(\.|[^ -~])'", theirs["error"]
    )


NEWER_WARNINGS = ("sort is ineffective for range queries", "conflicting counter resets during histogram")


def newer_warning(query, ours, theirs, difference):
    return difference.kind == "warnings only from Tidemark" and all(
        any(newer in text for newer in NEWER_WARNINGS) for text in ours["warnings"]
    )


def false_conflict(query, ours, theirs, difference):
    return (
        difference.kind == "warnings only from Prometheus"
        and re.search(r"\b(histogram_(count|sum|avg)|timestamp|absent)\s*\(", query)
        and all(re.search("conflicting counter resets during histogram (add|sub)", w) for w in theirs["warnings"])
    )


def extreme_of_nan(query, ours, theirs, difference):
    return (
        difference.kind == "values"
        and re.search(r"\b(min|max)_of\s*\([^()]*\bNaN\b", query)
        and math.isnan(two_values(difference)[1])
    )


def bounds_of_mixed_group(query, ours, theirs, difference):
    """If the first series of a group has a float, Prometheus adds none of its histograms, and so does not see their
    bounds. Both engines drop that group, and warn at the position of the aggregation."""

    def is_about_mixed_group(info):
        position = info.removeprefix("PromQL info: mismatched custom buckets were reconciled during aggregation ")
        warning = "PromQL warning: encountered a mix of histograms and floats for aggregation " + position
        return warning in ours.get("warnings", ()) and warning in theirs.get("warnings", ())

    return difference.kind == "infos only from Tidemark" and all(map(is_about_mixed_group, ours["infos"]))


def without_names(answer):
    return {
        tuple(sorted((k, v) for k, v in series["metric"].items() if k != "__name__"))
        for series in answer["data"]["result"]
    }


def last_of_subquery(query, ours, theirs, difference):
    return (
        re.search(r"last_over_time\s*\(", query)
        and ":" in query
        and difference.kind == "series"
        and without_names(ours) == without_names(theirs)
    )


def name_of_either(query, ours, theirs, difference):
    return re.search(r"\bor\b", query) and difference.kind == "series" and without_names(ours) == without_names(theirs)


def name_of_info(query, ours, theirs, difference):
    return (
        re.search(r"\binfo\s*\(", query)
        and difference.kind == "series"
        and without_names(ours) == without_names(theirs)
    )


def name_of_comparison(query, ours, theirs, difference):
    operators = re.sub(r"\{[^}]*\}", "", query)
    return (
        re.search(r"(==|!=|[<>]=?)(?!=|\s*bool)", operators)
        and difference.kind == "series"
        and without_names(ours) == without_names(theirs)
    )


def time_of_info(query, ours, theirs, difference):
    return re.search(r"\binfo\s*\(.*(@|\boffset\b)", query, re.S) and difference.kind in (
        "series",
        "timestamps",
        "only Tidemark fails",
        "only Prometheus fails",
    )


def filtered_matches(query, ours, theirs, difference):
    operators = re.sub(r"\{[^}]*\}", "", query)
    return (
        difference.kind == "only Tidemark fails"
        and ours["error"].startswith("multiple matches for labels")
        and re.search(r"(==|!=|[<>]=?)(?!\s*bool)", operators)
    )


def merged_labels(query, ours, theirs, difference):
    return (
        difference.kind == "only Prometheus fails"
        and re.search(r"\blabel_(replace|join)\b|\bor\b", query)
        and theirs["error"] == "vector cannot contain metrics with the same labelset"
    )


def colon(query, ours, theirs, difference):
    return difference.kind == "only Tidemark fails" and "expected ':'" in ours["error"]


def natural(text):
    return tuple(int(part) if part.isdigit() else part for part in re.findall(r"[0-9]+|[^0-9]+", text))


def label_order(query, ours, theirs, difference):
    """Prometheus and Tidemark sort an empty value, and values that differ only in zeros ("0.1", "0.01"),
    differently."""
    if "sort_by_label" not in query or difference.kind != "order of a vector":
        return False
    for name in re.findall(r'"([^"]*)"', query[query.rfind("}") :] if "}" in query else query):
        values = {series["metric"].get(name, "") for series in ours["data"]["result"]}
        if ("" in values and len(values) > 1) or len({natural(value) for value in values}) < len(values):
            return True
    return False


def logarithm(query, ours, theirs, difference):
    return "extreme" in query and difference.kind == "values" and re.search(r"\b(ln|log2|log10)\s*\(|\^", query)


def two_values(difference):
    """Returns the floats that differ. Histograms are NaN."""
    ours, _, theirs = difference.detail.rpartition(": ")[2].partition(" | ")
    try:
        return float(ours), float(theirs)
    except ValueError:
        return math.nan, math.nan


def ill_conditioned(query, ours, theirs, difference):
    """Variances of large numbers with small differences, and remainders of large numbers."""
    if difference.kind != "values" or not re.search(r"\b(stddev|stdvar)(_over_time)?\b|%", query):
        return False
    a, b = two_values(difference)
    both = "%" in query and re.search(r"\b(stddev|stdvar)", query)
    return abs(a - b) <= (1e-3 if both else 1e-6) * max(abs(a), abs(b))


def periodic(query, ours, theirs, difference):
    """The last bit of a power, exponential or variance may be larger than a period."""
    return (
        difference.kind == "values"
        and re.search(r"\b(sin|cos|tan)\s*\(|%", query)
        and re.search(r"\^|\b(exp|sinh|cosh|extreme|time|stddev|stdvar)\b", query)
    )


def at_a_border(query, ours, theirs, difference):
    """The last bit decides a comparison or which integer is next."""
    if difference.kind != "values" or not re.search(r"\b(bool|floor|ceil|round)\b", query):
        return False
    a, b = two_values(difference)
    return abs(a - b) == 1 and bool(
        re.search(r"\^|\b(stddev|stdvar|avg|exp|ln|log2|log10|sin|cos|tan|a?(sin|cos|tan)h?)\b", query)
    )


def outside(query, ours, theirs, difference):
    """The last bit decides whether a value is within the valid range of a function that returns 0 at its end."""
    values = two_values(difference)
    return (
        difference.kind == "values"
        and {0} == {v for v in values if not math.isnan(v)}
        and any(map(math.isnan, values))
        and re.search(r"\b(acosh|acos|asin|sqrt)\s*\(", query)
        and re.search(r"\b(stddev|stdvar|avg|quantile|rate)", query)
    )


def zero_sign(query, ours, theirs, difference):
    """The first of 0 and -0 in a group wins, which depends on the order of series. atan2 and / distinguish them."""
    if difference.kind != "values" or not re.search(r"\batan2\b|/", query):
        return False
    a, b = map(abs, two_values(difference))
    return a == b == math.inf or {a, b} == {0, math.pi}


def timestamp_at(query, ours, theirs, difference):
    return (
        re.search(r"\btimestamp\s*\(", query)
        and "@" in query
        and "offset" in query
        and difference.kind in ("values", "series", "timestamps")
    )


def rounded(answer):
    """Returns the label sets with numbers rounded to ten digits, and without negative zeros."""

    def cut(text):
        if text == "-0":
            return "0"
        return re.sub(r"\d+(\.\d+)?(e[+-]\d+)?", lambda number: "%.10g" % float(number.group()), text)

    return {tuple(sorted((k, cut(v)) for k, v in series["metric"].items())) for series in answer["data"]["result"]}


def value_in_label(query, ours, theirs, difference):
    return "count_values" in query and difference.kind == "series" and rounded(ours) == rounded(theirs)


# ---- Rules that ask again, in other words ----


def equal(query, ours, theirs):
    """Returns true if two results have the same data or the same kind of error. Warnings and infos may differ."""
    try:
        if ours["status"] != "success" or theirs["status"] != "success":
            return ours.get("errorType") == theirs.get("errorType") == "execution"
        Comparison(query, ours, theirs).data(ours["data"], theirs["data"])
    except Difference as difference:
        return bool(value_in_label(query, ours, theirs, difference))
    return True


def nameless(answer):
    answer = copy.deepcopy(answer)
    for series in answer.get("data", {}).get("result", []):
        if isinstance(series, dict):  # Exclude the numbers of a scalar.
            series["metric"].pop("__name__", None)
    if answer.get("data", {}).get("resultType") == "matrix":
        answer["data"]["result"].sort(key=lambda series: sorted(series["metric"].items()))
    return answer


def points(answer):
    """Returns a result as {(labels, milliseconds): float as text, or histogram}, or None for an error."""
    if answer["status"] != "success" or answer["data"]["resultType"] not in ("vector", "matrix"):
        return None
    out = {}
    for series in answer["data"]["result"]:
        for field in ("value", "values", "histogram", "histograms"):
            if field in series:
                for at, point in series[field] if field.endswith("s") else [series[field]]:
                    out[tuple(sorted(series["metric"].items())), round(at * 1000)] = point
    return out


def scaled(ours, theirs):
    """Returns true if one histogram is the other one multiplied by at most 1."""
    if not (isinstance(ours, dict) and isinstance(theirs, dict)):
        return isinstance(ours, str) and isinstance(theirs, str) and bool(float_equal(ours, theirs))
    if float(theirs["count"]) == 0:
        return float(ours["count"]) == 0
    factor = float(ours["count"]) / float(theirs["count"])
    left, right = ({tuple(b[:3]): float(b[3]) for b in side.get("buckets") or []} for side in (ours, theirs))
    pairs = [(float(ours["sum"]), float(theirs["sum"]))] + [
        (left.get(b, 0.0), right.get(b, 0.0)) for b in {*left, *right}
    ]
    return 0 <= factor <= 1 + 1e-9 and all(
        abs(a - factor * b) <= 1e-9 * max(abs(a), abs(factor * b), 1e-3) for a, b in pairs
    )


def same_but_for_the_limit(query, asked):
    """Returns true if each rate of native histograms in the query equals Prometheus' rate multiplied by at most 1."""
    for begin, end, _, args in rewrite.calls(query, ("rate", "increase")):
        if rewrite.is_native_rate(args):
            left, right = points(asked.ours(query[begin:end])), points(asked.theirs(query[begin:end]))
            if (
                left is None
                or right is None
                or left.keys() != right.keys()
                or not all(scaled(left[k], right[k]) for k in left)
            ):
                return False
    return True


def histogram_rate(query, ours, theirs, difference, asked):
    others = {rewrite.differences(query), rewrite.differences(query, divided=False)} - {query}
    whole = rewrite.whole_call(query, ("histogram_quantile",))
    if whole:  # A last bit matters at the border of a bucket, but not for the histogram itself.
        others |= {rewrite.differences(whole[1][-1])} - {whole[1][-1]}
    return (
        difference.kind in ("values", "series", "timestamps")
        and same_but_for_the_limit(query, asked)
        and any(equal(query, asked.ours(other), asked.theirs(other)) for other in others)
    )


def custom_bounds(query, ours, theirs, difference, asked):
    """There is no difference without the series that have other bounds."""
    if not (
        "incompatible custom buckets" in str(theirs.get("warnings"))
        or "incompatible bucket layout" in str(theirs.get("warnings"))
        or "mismatched custom buckets were reconciled" in str(ours.get("infos"))
    ):
        return False
    bounded = rewrite.same_bounds(query)
    other = rewrite.differences(bounded)
    return (
        bounded != query
        and same_but_for_the_limit(bounded, asked)
        and equal(query, asked.ours(other), asked.theirs(other))
    )


def fraction_call(query, ours, asked):
    """Returns true if Tidemark's result equals that of Prometheus with a first bucket that starts at 0."""
    other = rewrite.explicit_zero(query)
    if other == query or ours["status"] != "success":
        return False
    answer = asked.theirs(other)
    if answer["status"] == "success":  # Series without buckets now have some.
        had = [series["metric"] for series in ours["data"]["result"]]
        answer["data"]["result"] = [series for series in answer["data"]["result"] if series["metric"] in had]
    return equal(query, ours, answer)


def fraction(query, ours, theirs, difference, asked):
    if fraction_call(query, ours, asked):
        return True
    calls = [query[begin:end] for begin, end, _, _ in rewrite.calls(query, ("histogram_fraction",))]
    return any(
        not equal(call, asked.ours(call), asked.theirs(call)) and fraction_call(call, asked.ours(call), asked)
        for call in calls
    )


def info(query, ours, theirs, difference, asked):
    other = rewrite.joins(query)
    return other != query and equal(query, nameless(ours), nameless(asked.theirs(other)))


def date_before_1970(query, ours, theirs, difference, asked):
    """There is no difference if Prometheus gets times that are rounded down."""
    other = rewrite.replaced(query, DATE_FUNCTIONS, lambda name, args: any(args) and "%s(floor(%s))" % (name, args[0]))
    return other != query and equal(query, ours, asked.theirs(other))


def deviation_of_nan(query, ours, theirs, difference, asked):
    """Each mad_over_time() in the query equals that of Prometheus, except for windows whose sum is NaN."""
    calls = [
        (query[begin:end], args[0])
        for begin, end, _, args in rewrite.calls(query, ("mad_over_time",))
        if len(args) == 1
    ]
    for call, arg in calls:
        left, right, sums = (
            points(asked.ours(call)),
            points(asked.theirs(call)),
            points(asked.ours("sum_over_time(%s)" % arg)),
        )
        if (
            not left
            or not right
            or left.keys() != right.keys()
            or not all(float_equal(left[k], right[k]) or (left[k] == "NaN" and sums[k] == "NaN") for k in left)
        ):
            return False
    return bool(calls)


def differs_only_where(query, asked, names, explains):
    """Returns whether some calls of these functions differ, and explains(our value, their value) for each point."""
    differences = []
    for match in re.finditer(r"\b(%s)\b" % "|".join(names), query):
        # An aggregation may have its grouping before or after its arguments, so the parser finds the end.
        texts = (
            query[match.start() : end + 1]
            for end in range(match.end(), len(query))
            if query[end] == ")" and not re.match(r"\s*(by|without)\b", query[end + 1 :])
        )
        call = next((text for text in texts if asked.ours(text)["status"] == "success"), "")
        left, right = points(nameless(asked.ours(call))), points(nameless(asked.theirs(call)))
        if left is None or right is None or left.keys() != right.keys():
            return False
        differences += [(float(left[k]), float(right[k])) for k in left if not float_equal(left[k], right[k])]
    return bool(differences) and all(explains(*values) for values in differences)


def exact_rank(query, ours, theirs, difference, asked):
    return differs_only_where(
        query, asked, ("quantile", "quantile_over_time", "mad_over_time"), lambda _, b: math.isnan(b)
    )


def angle_overflow(query, ours, theirs, difference, asked):
    return differs_only_where(query, asked, ("rad", "deg"), lambda a, b: math.isinf(b) and abs(a) > 1e305)


def info_of_remote(query, ours, theirs, difference, asked):
    return (
        difference.kind == "only Prometheus fails"
        and re.search(r"\binfo\s*\(", query)
        and "Select invoked after first Next" in theirs["error"]
    )


def zero_bucket(query, ours, theirs, difference, asked):
    """A quantile or fraction in the query differs, and each result is correct for the same histogram with another range
    of the zero bucket."""
    differ = False
    for begin, end, name, args in rewrite.calls(query, ("histogram_quantile", "histogram_fraction")):
        if not rewrite.NATIVE.search(args[-1]):
            continue
        try:
            numbers = [float(text) for text in args[:-1]]
        except ValueError:
            return False
        call = query[begin:end]
        left, right, inner = (
            points(asked.ours(call)),
            points(asked.theirs(call)),
            points(nameless(asked.ours(args[-1]))),
        )
        if not left or not right or left.keys() != right.keys() or not inner:
            return False
        for key in left:
            if float_equal(left[key], right[key]):
                continue
            differ = True
            histogram = inner.get(key)
            possible = buckets.possible(name, numbers, histogram) if isinstance(histogram, dict) else []
            if not all(any(float_equal(repr(value), point[key]) for value in possible) for point in (left, right)):
                return False
    return differ and difference.kind in ("values", "series", "timestamps")


def without_buckets(query, ours, theirs, difference, asked):
    """Prometheus does not read buckets within these functions, unless the call is the whole query. Such a query is sent
    instead."""
    inner = [
        query[begin:end]
        for begin, end, _, args in rewrite.calls(query, ("histogram_count", "histogram_sum", "histogram_avg"))
        if rewrite.NATIVE.search(args[-1]) and end - begin < len(query)
    ]
    return (
        bool(inner)
        and difference.kind in ("values", "series", "timestamps", "warnings only from Prometheus")
        and all(equal(call, asked.ours(call), asked.theirs(call)) for call in inner)
    )


def totals_of_gauges(query, ours, theirs, difference, asked):
    """Without the buckets, Prometheus finds other resets in gauge histograms. With them, it agrees."""
    totals = rewrite.calls(query, ("histogram_count", "histogram_sum", "histogram_avg"))
    inner = [args[-1] for _, _, _, args in totals]
    return (
        difference.kind in ("values", "series", "timestamps")
        and any(re.search(r"\b(i?rate|increase|resets)\b.*\bspread\b", arg, re.S) for arg in inner)
        and all(equal(arg, asked.ours(arg), asked.theirs(arg)) for arg in inner)
    )


def without_nan(histogram):
    return {tuple(b[:3]): b[3] for b in histogram.get("buckets") or [] if b[3] != "NaN"}


def empty_times_nan(query, ours, theirs, difference, asked):
    """Histograms that differ only in buckets with NaN, which were empty."""
    left, right = points(ours), points(theirs)
    return bool(
        left
        and right
        and left.keys() == right.keys()
        and all(
            without_nan(left[k]) == without_nan(right[k]) and left[k]["count"] == right[k]["count"]
            if isinstance(left[k], dict) and isinstance(right[k], dict)
            else left[k] == right[k]
            for k in left
        )
    )


def empty_buckets(query, ours, theirs, difference, asked):
    """Comparisons of native histograms with each other, and quantiles of negated histograms."""
    names = (rewrite.NATIVE.pattern,) * 4
    kinds = (
        "values",
        "series",
        "timestamps",
        "infos only from Tidemark",
        "infos only from Prometheus",
        "only Prometheus fails",
        "only Tidemark fails",
    )
    return difference.kind in kinds and bool(
        re.search(
            r"\bchanges\s*\([^)]*%s|%s[^()]*(==|!=)|(==|!=)[^()]*%s|histogram_quantile\s*\([^,]*, *-(\{[^()]*)?%s"
            % names,
            query,
        )
    )


RULES = (
    ("newer than 3.5: functions, fill, anchored, smoothed", newer_language),
    ("newer than 3.5: names with dots and Unicode letters need no quotes", unquoted_name),
    ("newer than 3.5: warnings about sort in range queries and conflicting counter resets", newer_warning),
    ("newer than 3.5: last_over_time of a subquery keeps no name that is to go", last_of_subquery),
    ("newer than 3.5: names among the sides of `or`, where one is to go", name_of_either),
    ("newer than 3.5: info() lets names go that are to go", name_of_info),
    (
        "only with promql-delayed-name-removal, a comparison of vectors brings back a name that a function has removed",
        name_of_comparison,
    ),
    ("newer than 3.5: info() looks at info series at the time of `@` and `offset`", time_of_info),
    ("newer than 3.5: what a comparison filters away has been matched", filtered_matches),
    ("newer than 3.5: label_replace, label_join and names that go merge series of disjoint steps", merged_labels),
    ("newer than 3.5: a letter behind a blank in brackets is no colon", colon),
    ("changed in 3.17: totals of a sum of histograms do not warn of conflicting resets (#20099)", false_conflict),
    ("changed in 3.17: min_of and max_of ignore one NaN (#20265)", extreme_of_nan),
    ("Prometheus: no info about the bounds in a group that also has floats", bounds_of_mixed_group),
    ("sort_by_label: Prometheus has no order among these values", label_order),
    ("last bits amplified: variance of large numbers, remainder", ill_conditioned),
    ("last bits amplified: sine, cosine, tangent, remainder of huge numbers", periodic),
    ("last bits amplified: a comparison or the next whole number", at_a_border),
    ("last bits amplified: the end of the range of a function", outside),
    ("sign of a zero", zero_sign),
    ("Go on amd64: logarithm and power of subnormal numbers", logarithm),
    ("Prometheus: timestamp(x @ t offset d) looks at t, among samples of t - d", timestamp_at),
    ("last bits, or the sign of a zero, of a value that count_values makes a label", value_in_label),
)


ASKING = (
    ("newer than 3.5: histograms of other custom bounds are reconciled", custom_bounds),
    ("newer than 3.5: rates of native histograms are not extrapolated below zero (#16828)", histogram_rate),
    ("newer than 3.5: mad_over_time of NaN is NaN (#19040)", deviation_of_nan),
    ("newer than 3.5: histogram_fraction from within the first bucket (fixed in #17424)", fraction),
    ("newer than 3.5: info() over series that come and go (fixed in #17135)", info),
    ("newer than 3.5: a quantile at an exact rank next to an infinity (#19899)", exact_rank),
    ("newer than 3.5: rad() and deg() do not overflow (#19901)", angle_overflow),
    ("changed in 3.17: fractions of seconds before 1970 are rounded down", date_before_1970),
    ("Prometheus: info() of remote read fails", info_of_remote),
    ("Prometheus reads no buckets for histogram_count, _sum and _avg, and misses resets and bounds", without_buckets),
    ("Prometheus: the count of the rate of a gauge histogram is not that of its rate", totals_of_gauges),
    ("empty buckets of native histograms: the sign of the zero bucket", zero_bucket),
    ("empty buckets of native histograms: NaN in them", empty_times_nan),
    ("empty buckets of native histograms are there or not, depending on Prometheus' chunks", empty_buckets),
)


def applicable(rules, is_current):
    """What an older Prometheus lacks explains no difference to a current one."""
    return [(text, rule) for text, rule in rules if not (is_current and text.startswith("newer than"))]


def reason(params, ours, theirs, difference, is_current):
    """Returns a short reason, or None."""
    for text, rule in applicable(RULES, is_current):
        if rule(params["query"], ours, theirs, difference):
            return text
    return None


def asking(params, ours, theirs, difference, is_current, asked):
    """Returns the reason if further queries are needed for it. asked.ours(query) and asked.theirs(query) return the
    results of another query for the same time."""
    for text, rule in applicable(ASKING, is_current):
        if rule(params["query"], ours, theirs, difference, asked):
            return text
    return None
