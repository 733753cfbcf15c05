"""Finds calls in queries, and rewrites queries in an equivalent form. A difference is explained only if it disappears
with the other form, so that a known difference of one function cannot hide an error elsewhere."""
import re

OPENING, CLOSING = "([{", ")]}"
STRING = r'"(?:\\.|[^"\\])*"'


def call_at(query, at):
    """Returns the end and the arguments of the call whose parenthesis opens at `at`, or None if it does not end."""
    depth, quote, begin, args = 0, None, at + 1, []
    while at < len(query):
        ch = query[at]
        if quote:
            at += ch == "\\" and quote != "`"
            quote = None if ch == quote else quote
        elif ch in "\"'`":
            quote = ch
        elif ch in OPENING:
            depth += 1
        elif ch in CLOSING:
            depth -= 1
            if depth == 0:
                return at + 1, args + [query[begin:at].strip()]
        elif ch == "," and depth == 1:
            args.append(query[begin:at].strip())
            begin = at + 1
        at += 1
    return None


def calls(query, names):
    """Yields (begin, end, name, arguments) of each call, the last one first. Inner calls come before outer ones."""
    for match in reversed(list(re.finditer(r"\b(%s)\s*\(" % "|".join(names), query))):
        found = call_at(query, match.end() - 1)
        if found:
            yield match.start(), found[0], match.group(1), found[1]


def whole_call(query, names):
    """Returns (name, arguments) if the whole query is a call of one of these functions, otherwise None."""
    for begin, end, name, args in calls(query.strip(), names):
        if (begin, end) == (0, len(query.strip())):
            return name, args
    return None


def replaced(query, names, change):
    """Replaces each call by change(name, arguments). None keeps the call."""
    for match in reversed(list(re.finditer(r"\b(%s)\s*\(" % "|".join(names), query))):
        found = call_at(query, match.end() - 1)
        new = found and change(match.group(1), found[1])
        if new:
            query = query[: match.start()] + new + query[found[0] :]
    return query


# ---- Native histograms ----

NATIVE = re.compile(r"\b(size_bytes|size\.bytes|wait_seconds|wait\.seconds|spread|either_total|either\.total)\b")
SECONDS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "": 1}


def native_subquery(query):
    return bool(NATIVE.search(query) and re.search(r"\[[^\[\]]*:", re.sub(STRING, '""', query)))


def window_seconds(selector):
    """Returns the length of the range at the end of the expression, or None if it must be computed."""
    match = re.fullmatch(r".*\[([0-9a-z]+)(?::[0-9a-z]*)?\][^\[\]()]*", re.sub(STRING, '""', selector), re.DOTALL)
    parts = match and re.findall(r"(\d+)(ms|s|m|h|)", match.group(1))
    return sum(int(n) * SECONDS[unit] for n, unit in parts) if parts else None


def is_native_rate(args):
    """Returns true if there is no other rate inside, which would differ itself."""
    return len(args) == 1 and NATIVE.search(args[0]) and not re.search(r"\b(rate|increase)\s*\(", args[0])


def differences(query, divided=True):
    """Rewrites rates of native histograms as differences with the same extrapolation, but without the limit at zero.
    Rates become increases, because a division would change the last bits."""

    def change(name, args):
        if not is_native_rate(args):
            return None
        seconds = window_seconds(args[0]) if divided and name == "rate" else None
        return "(delta(%s) / %g)" % (args[0], seconds) if seconds else "delta(%s)" % args[0]

    return replaced(query, ("rate", "increase"), change)


def same_bounds(query):
    """Restricts the query to the series of wait_seconds with equal custom bounds."""

    def change(match):
        if match.group().startswith('"'):
            return match.group()
        return 'wait_seconds{instance!="c:1"%s' % ("," if match.group(1) else "}")

    query = re.sub(STRING + r"|\bwait_seconds\b(\s*\{)?", change, query)
    return re.sub(r"\{(?=__name__\s*=~\s*\"[^\"]*wait.seconds)", '{instance!="c:1",', query)


# ---- Classic histograms ----


def explicit_zero(query):
    """Rewrites histogram_fraction for classic histograms whose first bucket ends at 0. Its lower bound then does not
    matter."""

    def change(name, args):
        if len(args) != 3 or "_bucket" not in args[2]:
            return None
        empty = "".join(
            ' or label_replace(group without (le) (%s) * 0, "le", "%s", "", "")' % (args[2], bound) for bound in (-1, 0)
        )
        buckets = 'label_replace(%s%s, "__name__", "of_one_name", "", "")' % (args[2], empty)
        return "%s(%s, %s, %s)" % (name, args[0], args[1], buckets)

    return replaced(query, ("histogram_fraction",), change)


# ---- info() ----

DATA_LABELS = ("rack", "version")


def joins(query):
    """Rewrites info() as a join with the newest info metric, which loses metric names. If a matcher rejects an empty
    data label, only these labels are added, and series without them are dropped."""

    def change(name, args):
        matchers = args[1] if len(args) == 2 else ""
        labels = [label for label in DATA_LABELS if re.search(r"\b%s\s*=~?\s*\"[^\"]" % label, matchers)]
        plain = matchers in ("", '{__name__="target_info"}')
        if len(args) > 2 or not plain and not labels:
            return None
        newest = "(topk by (job, instance) (1, timestamp(target_info%s)) * 0 + 1)" % ("" if plain else matchers)
        join = "(%s) * on (job, instance) group_left (%s) %s" % (
            args[0],
            ", ".join(DATA_LABELS if plain else labels),
            newest,
        )
        return "(%s or ignoring (version, rack) (%s))" % (join, args[0]) if plain else "(%s)" % join

    return replaced(query, ("info",), change)
