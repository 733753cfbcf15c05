"""A fake API server of Kubernetes that keeps objects, and lists and watches them. tests/kubernetes has the real one."""
import base64
import json
import threading

from targets import Response, Targets

PLURALS = {"Endpoints": "endpoints", "Ingress": "ingresses"}


def plural_of(kind):
    return PLURALS.get(kind, kind.lower() + "s")


class KubernetesApi(Targets):
    """`failures` maps a plural, or "" for all, to the status with which requests for it fail."""

    def __init__(self):
        super().__init__()
        self.scripts = self  # Every path leads to serve().
        self.url = "http://" + self.address
        self.changed, self.failures = threading.Condition(), {}
        self.objects, self.events = {}, []  # The number of events is the resourceVersion.
        self.paths = set()  # Those that were asked for, each with its field selector.

    def get(self, *_):
        return self.serve

    def put(self, kind, namespace, name, labels=None, **fields):
        metadata = {"name": name, "labels": labels or {}, **({"namespace": namespace} if namespace else {})}
        with self.changed:
            key = plural_of(kind), namespace, name
            self.record("MODIFIED" if key in self.objects else "ADDED", key, {"metadata": metadata, **fields})

    def put_secret(self, namespace, name, **data):
        encoded = {key: base64.b64encode(value.encode()).decode() for key, value in data.items()}
        self.put("Secret", namespace, name, data=encoded)

    def delete(self, kind, namespace, name):
        with self.changed:
            key = plural_of(kind), namespace, name
            self.record("DELETED", key, self.objects[key])
            del self.objects[key]

    def record(self, change, key, body):
        self.objects[key] = {**body, "metadata": {**body["metadata"], "resourceVersion": str(len(self.events) + 1)}}
        self.events.append((key, {"type": change, "object": self.objects[key]}))
        self.changed.notify_all()

    def fail(self, failures):
        """Replaces `failures`, and ends the watches that they concern."""
        with self.changed:
            self.failures = failures
            self.changed.notify_all()

    def __exit__(self, *_):
        self.fail({"": 503})
        super().__exit__()

    def serve(self, handler):
        path = handler.path.partition("?")[0]
        *before, plural = path.split("/")
        namespace = before[-1] if before[-2] == "namespaces" else None
        selector = handler.params.get("fieldSelector", [""])[0]
        name = selector.removeprefix("metadata.name=")

        def failure():
            return self.failures.get(plural) or self.failures.get("")

        def is_wanted(key):
            return key[0] == plural and namespace in (None, key[1]) and name in ("", key[2])

        def watch(seen):
            while True:
                with self.changed:
                    self.changed.wait_for(lambda: len(self.events) > seen or failure())
                    if failure():
                        return
                    events, seen = self.events[seen:], len(self.events)
                yield from (json.dumps(event).encode() + b"\n" for key, event in events if is_wanted(key))

        with self.changed:
            self.paths.add((path, selector))
            if failure():
                return Response("failed on purpose", status=failure())
            if "watch" not in handler.params:
                items = [body for key, body in self.objects.items() if is_wanted(key)]
                return json.dumps({"metadata": {"resourceVersion": str(len(self.events))}, "items": items})
        return handler.stream(watch(int(handler.params["resourceVersion"][0])))
