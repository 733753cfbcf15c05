"""What a Kubernetes cluster usually gets from images: a name server for Services, and a provisioner of volumes. Both
run in threads until the process ends."""
import contextlib
import http.client
import json
import socket
import ssl
import struct
import threading
import time
import urllib.request


def background(function):
    threading.Thread(target=function, daemon=True).start()


class Api:
    def __init__(self, server, authority, token):
        self.server, self.tls = server, ssl.create_default_context(cafile=authority)
        self.headers = {"Authorization": "Bearer " + token, "Content-Type": "application/json"}

    def open(self, path, created=None):
        body = json.dumps(created).encode() if created else None
        return urllib.request.urlopen(urllib.request.Request(self.server + path, body, self.headers), context=self.tls)

    def mirror(self, path, on_change=lambda item: None):
        """Returns {uid: object} for the objects at a path, and keeps it up to date."""
        items = {}

        def follow():
            while True:
                with contextlib.suppress(OSError, http.client.HTTPException), self.open(
                    path + "?watch=true&timeoutSeconds=1000000"
                ) as events:
                    items.clear()  # A watch begins with all objects that exist.
                    for event in map(json.loads, events):
                        if event["type"] == "DELETED":
                            items.pop(event["object"]["metadata"]["uid"], None)
                        elif event["type"] != "ERROR":
                            items[event["object"]["metadata"]["uid"]] = event["object"]
                            on_change(event["object"])
                time.sleep(1)

        background(follow)
        return items


class NameServer:
    """Answers questions for the A records of Kubernetes' specification of DNS-based service discovery. It has no
    cache."""

    def __init__(self, api, address):
        self.services, self.slices = api.mirror("/api/v1/services"), api.mirror(
            "/apis/discovery.k8s.io/v1/endpointslices"
        )
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind((address, 53))
        background(self.serve)

    def records(self):
        """Yields (name, address)."""
        for service in self.services.copy().values():
            if service["spec"]["clusterIP"] != "None":
                yield "%(name)s.%(namespace)s.svc.cluster.local" % service["metadata"], service["spec"]["clusterIP"]
        for part in self.slices.copy().values():
            labels = part["metadata"]["labels"]
            name = "%s.%s.svc.cluster.local" % (labels["kubernetes.io/service-name"], part["metadata"]["namespace"])
            for endpoint in part.get("endpoints") or []:
                if "service.kubernetes.io/headless" in labels and endpoint["conditions"]["ready"]:
                    yield name, endpoint["addresses"][0]
                    yield "%s.%s" % (endpoint.get("hostname"), name), endpoint["addresses"][0]

    def response(self, query):
        """RFC 1035, section 4.1: a header of 12 bytes, then the name, type and class of the question."""
        end = query.index(0, 12) + 1
        rest, labels = query[12:end], []
        while rest[0]:
            labels.append(rest[1 : 1 + rest[0]].decode().lower())
            rest = rest[1 + rest[0] :]
        addresses = [address for name, address in self.records() if name == ".".join(labels)]
        authoritative_answer, no_such_name, type_a, ttl_s = 0x8480, 3, b"\0\1", 5
        answers = [
            query[12 : end + 4] + struct.pack(">IH4s", ttl_s, 4, socket.inet_aton(address))
            for address in addresses
            if query[end : end + 2] == type_a
        ]
        flags = authoritative_answer | (0 if addresses else no_such_name)
        return query[:2] + struct.pack(">HHHHH", flags, 1, len(answers), 0, 0) + query[12 : end + 4] + b"".join(answers)

    def serve(self):
        while True:
            query, client = self.socket.recvfrom(4096)
            with contextlib.suppress(OSError):  # The pod is gone.
                self.socket.sendto(self.response(query), client)


class Provisioner:
    """The default storage class. A volume is a folder that every node can mount, like a network disk. Its size is only
    a number."""

    def __init__(self, api, folder):
        self.api, self.folder = api, folder
        api.open(
            "/apis/storage.k8s.io/v1/storageclasses",
            {
                "metadata": {"name": "folders", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
                "provisioner": "test/folders",
                "allowVolumeExpansion": True,
            },
        ).close()
        api.mirror("/api/v1/persistentvolumeclaims", self.provision)

    def provision(self, claim):
        uid, spec = claim["metadata"]["uid"], claim["spec"]
        if (self.folder / uid).exists():
            return
        (self.folder / uid / "lost+found").mkdir(0o700, parents=True)  # As in a new file system.
        self.api.open(
            "/api/v1/persistentvolumes",
            {
                "metadata": {"name": uid},
                "spec": {
                    "claimRef": {
                        "namespace": claim["metadata"]["namespace"],
                        "name": claim["metadata"]["name"],
                        "uid": uid,
                    },
                    "storageClassName": "folders",
                    "accessModes": spec["accessModes"],
                    "capacity": spec["resources"]["requests"],
                    "local": {"path": str(self.folder / uid)},
                    "nodeAffinity": {
                        "required": {
                            "nodeSelectorTerms": [
                                {"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}
                            ]
                        }
                    },
                },
            },
        ).close()
