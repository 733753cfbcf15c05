"""Compares our jobs with those that the Prometheus Operator generates in its own tests: `scripts/test.sh operator`.

    TRANSLATE_TOOL=build/release/bin/translate_tool PYTHONPATH=tests/support python3 tests/kubernetes/operator_configs.py

Both configurations are reduced to what they mean: defaults are filled in, and the rules for sharding are left out.
Objects that differ must have one of the reasons in KNOWN."""
import base64
import collections
import json
import os
import re
import subprocess
import sys

import operator_source

PREFIXES = {"ServiceMonitor": "serviceMonitor", "PodMonitor": "podMonitor", "Probe": "probe"}
PREFIXES["ScrapeConfig"] = "scrapeConfig"
LIMITS = (
    "SampleLimit TargetLimit LabelLimit LabelNameLengthLimit LabelValueLengthLimit KeepDroppedTargets BodySizeLimit"
)
SETTINGS = """scrapeInterval scrapeTimeout scrapeProtocols scrapeNativeHistograms scrapeClassicHistograms
    convertClassicHistogramsToNHCB nameValidationScheme nameEscapingScheme serviceDiscoveryRole podTargetLabels
    scrapeClasses overrideHonorLabels overrideHonorTimestamps ignoreNamespaceSelectors enforcedNamespaceLabel
    excludedFromEnforcement apiserverConfig""".split()
SETTINGS += [name for limit in LIMITS.split() for name in (limit[0].lower() + limit[1:], "enforced" + limit)]
# The keys of `global` that a job does not inherit.
NOT_INHERITED = "external_labels evaluation_interval rule_query_offset query_log_file scrape_failure_log_file".split()
DEFAULTS = {"honor_labels": False, "honor_timestamps": True, "scrape_interval": "30s", "type": "Bearer", "node": False}
RULE_DEFAULTS = {"action": "replace", "separator": ";", "regex": "(.*)", "replacement": "$1"}
# Patterns for a difference, and why it is expected.
KNOWN = {
    r"SDConfigs is not supported": "a kind of discovery that Tidemark does not have",
    r"proxyConnectHeader is not supported": "proxyConnectHeader, which Tidemark does not have",
    r"rejected: prober.url": "a Probe without a prober, which the Operator rejects too, before it generates",
    r"relabel_configs: only ours has .*'namespace'}\], only theirs \[\]": "we enforce the namespace on every ScrapeConfig",
    r"attach_metadata: ours is None": "sharding by zones, for which the Operator attaches the labels of nodes",
    r"attach_metadata: .*theirs None": "attachMetadata for a role on which it has no effect",
}
OLDER = "the test asks for an older Prometheus, for which the Operator leaves out a key"


def pruned(value):
    """Returns a value without its members that are null or empty, which Go writes for a structure that is not set."""
    if isinstance(value, list):
        return [pruned(item) for item in value]
    if not isinstance(value, dict):
        return value
    members = {key: pruned(member) for key, member in value.items()}
    return {key: member for key, member in members.items() if member not in (None, {}, [])}


def size_in_bytes(text):
    number, unit = re.fullmatch(r"([\d.]+)([KMGT]?)i?B?", text).groups()
    return int(float(number) * 1024 ** " KMGT".index(unit or " "))


def requirements(text):
    """Returns a label selector as sorted requirements, in one of its equivalent forms."""
    text = re.sub(r"([\w./-]+)=([\w.-]*)", r"\1 in (\2)", text)
    parts = re.findall(r"([^,(]+)(?:\((.*?)\))?", text)
    return sorted((key, sorted(values.split(","))) for key, values in parts)


def reduced_rules(rules):
    rules = [RULE_DEFAULTS | {key: str(value) for key, value in rule.items()} for rule in rules]
    rules = [rule | {"replacement": rule["replacement"].replace("${1}", "$1")} for rule in rules]
    sharding = re.compile("__tmp_(hash|current_shard|topology)")
    return [rule for rule in rules if not sharding.search(rule.get("source_labels", "") + rule.get("target_label", ""))]


def reduced(value, key=""):
    if key.endswith("relabel_configs"):
        return reduced_rules(value)
    if key == "body_size_limit":
        return size_in_bytes(value)
    if key == "native_histogram_min_bucket_factor":
        return float(value)
    if key == "label":
        return requirements(value)
    if key == "filters":
        return sorted(value, key=lambda one: one["name"])
    if isinstance(value, list):
        return [reduced(item) for item in value]
    if not isinstance(value, dict) or key in ("labels", "params"):
        return value
    members = {}
    for name, member in value.items():
        # The Operator mounts certificates from Secrets as files.
        if key == "tls_config" and (name in ("ca", "cert", "key") or "/etc/prometheus/certs/" in str(member)):
            name, member = name.removesuffix("_file"), "from a reference"
        member = reduced(member, name)
        is_zero = member == "" or (member == 0 and not isinstance(member, bool))
        if not is_zero and member != DEFAULTS.get(name):
            members[name] = member
    return pruned(members)


def jobs_of(config, name):
    """Returns the reduced jobs of one object, with what they inherit."""
    inherited = {key: value for key, value in config["global"].items() if key not in NOT_INHERITED}
    jobs = [job for job in config.get("scrape_configs") or [] if re.fullmatch(name + r"(/\d+)?", job["job_name"])]
    return [
        reduced(pruned(inherited | {key: value for key, value in job.items() if value != 0 or value is False}))
        for job in jobs
    ]


def values_in(given, kind, namespace, decode):
    return {
        one["metadata"]["name"]: {key: decode(value) for key, value in one.get("data", {}).items()}
        for one in given["assets"].get(kind, [])
        if one["metadata"].get("namespace") == namespace
    }


def references_in(value):
    if isinstance(value, dict) and {"name", "key"} <= set(value):
        yield value["name"], value["key"]
    for member in value.values() if isinstance(value, dict) else value if isinstance(value, list) else []:
        yield from references_in(member)


def cases_of(call):
    """Yields the input of the tool for each object of a call of the generator, and the name of its jobs."""
    given = call["input"]
    settings = pruned({key: value for key, value in given["prometheus"]["spec"].items() if key in SETTINGS and value})
    settings["arbitraryFSAccessThroughSMs"] = {"deny": False}  # The default of the Operator.
    for kind, prefix in PREFIXES.items():
        for one in (given[kind] or {}).values():
            namespace = one["metadata"].get("namespace", "")
            case = {"settings": json.dumps(settings), "kind": kind, "object": one}
            case["Secret"] = values_in(given, "Secret", namespace, lambda text: base64.b64decode(text).decode())
            case["ConfigMap"] = values_in(given, "ConfigMap", namespace, str)
            # Many tests leave out the Secrets, for which the generator then writes empty values or only a path.
            for name, key in references_in(one):
                for values in case["Secret"], case["ConfigMap"]:
                    values.setdefault(name, {}).setdefault(key, "")
            yield case, "%s/%s/%s" % (prefix, namespace, one["metadata"].get("name", ""))


def difference(ours, theirs, path=""):
    """Describes the first difference, or returns None."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        parts = ((ours.get(key), theirs.get(key), path + "." + key) for key in sorted({*ours, *theirs}))
    elif isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        parts = ((a, b, path) for a, b in zip(ours, theirs))
    elif isinstance(ours, list) and isinstance(theirs, list):
        return "%s: only ours has %s, only theirs %s" % (
            path,
            [item for item in ours if item not in theirs],
            [item for item in theirs if item not in ours],
        )
    else:
        return None if ours == theirs else "%s: ours is %r, theirs %r" % (path, ours, theirs)
    return next(filter(None, (difference(*part) for part in parts)), None)


def main():
    calls = [call for call in operator_source.recorded_tests() if call["output"]]
    newest = collections.Counter(call["input"]["version"] for call in calls).most_common(1)[0][0]
    cases = [(call, *case) for call in calls for case in cases_of(call)]
    lines = "".join(json.dumps(case) + "\n" for _, case, _ in cases)
    results = subprocess.run(os.environ["TRANSLATE_TOOL"], input=lines, text=True, capture_output=True, check=True)
    counts, unexpected = collections.Counter(), 0
    for (call, _, name), result in zip(cases, map(json.loads, results.stdout.splitlines()), strict=True):
        if isinstance(result, str):
            found = "rejected: " + result
        else:
            found = difference(jobs_of(result, name), jobs_of(call["output"], name))
        reason = found and next((why for pattern, why in KNOWN.items() if re.search(pattern, found)), None)
        if found and not reason and call["input"]["version"] != newest and re.search("theirs None|_limit", found):
            reason = OLDER
        if found and (not reason or "-v" in sys.argv):
            print("%s for Prometheus %s (%s): %s" % (name, call["input"]["version"], reason, found[:600]))
        unexpected += bool(found and not reason)
        counts[reason or ("unexpected" if found else "equal")] += 1
    print("%d objects in %d configurations:" % (len(cases), len({id(call) for call, _, _ in cases})))
    for reason, count in counts.most_common():
        print("%5d  %s" % (count, reason))
    return 1 if unexpected or counts["equal"] < 100 else 0


if __name__ == "__main__":
    sys.exit(main())
