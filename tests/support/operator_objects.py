"""Settings for --operator.config, objects of the Prometheus Operator, and what a Tidemark says about them."""
from targets import targets_of
from waiting import wait_until

SELECTORS = "serviceMonitor", "podMonitor", "probe", "scrapeConfig", "rule"


def settings(api_url, **more):
    """Returns settings that select all objects."""
    selectors = {kind + field: {} for kind in SELECTORS for field in ("Selector", "NamespaceSelector")}
    intervals = {"scrapeInterval": "1s", "evaluationInterval": "1s"}
    return {**selectors, **intervals, "apiserverConfig": {"host": api_url}, **more}


def static(address, path="metrics", **more):
    """Returns the spec of a ScrapeConfig with one target."""
    return {"staticConfigs": [{"targets": [address]}], "metricsPath": "/" + path, **more}


def rules(*items, group="g"):
    return {"groups": [{"name": group, "rules": items}]}


def status_of(store, **options):
    return store.get("/api/v1/operator/objects", **options).json()["data"]


def wait_for_state(store, name, state, reason=""):
    """Waits until an object, or a kind, has a state, and its reason contains a text."""

    def has_state():
        status = status_of(store)
        found = [(one["state"], one["reason"]) for one in status["objects"] if one["name"] == name]
        found += [(one["state"], one["error"]) for one in status["kinds"] if one["kind"] == name]
        return found and found[0][0] == state and reason in found[0][1]

    wait_until(has_state, lambda: "%s is not %s (%s): %s" % (name, state, reason, status_of(store)))


def healthy_targets(store):
    """Returns the labels of the targets that are up, by job name."""
    return {one["scrapePool"]: one["labels"] for one in targets_of(store) if one["health"] == "up"}


def groups_of(store):
    return sorted((group["file"], group["name"]) for group in store.get("/api/v1/rules").json()["data"]["groups"])


def firing_since(store, name):
    """Returns when the firing alert with this name began, or None."""
    alerts = store.get("/api/v1/alerts").json()["data"]["alerts"]
    times = [one["activeAt"] for one in alerts if one["labels"]["alertname"] == name and one["state"] == "firing"]
    return times[0] if times else None
