"""Serves S3 from a directory. Runs the four servers of OpenStack Swift (Debian's python3-swift) in one process. Checks
signatures, digests and conditions like S3.

    python3 s3_server.py FOLDER [ADDRESS BUCKET…]

Prints its port when it is ready. The key is "test:tester", the secret "testing", and by default the only bucket is
"blocks". The bucket can be part of the path (http://127.0.0.1:PORT/blocks) or of the host
(http://blocks.localhost:PORT). Exits when its standard input ends."""
import os
import sys

try:
    import eventlet

    eventlet.monkey_patch()
    import swift.common.utils as swift_utils
except ImportError as error:
    sys.exit("s3_server: %s: install python3-swift" % error)

import http.client  # noqa: E402 (what is imported from here on is to be the patched one)
import threading  # noqa: E402

import seed  # noqa: E402

seed.set_time_of_day()  # Signatures have the time of the test.

KEY, SECRET, BUCKET = "test:tester", "testing", "blocks"

SWIFT = """
[swift-hash]
swift_hash_path_suffix = test
[storage-policy:0]
name = one
default = yes
"""

STORAGE = """
[DEFAULT]
swift_dir = {folder}
devices = {folder}/devices
mount_check = false
workers = 0
[app:main]
use = egg:swift#{kind}
"""

# Small parts and pages, so that tests need little data for several of them.
PROXY = """
[DEFAULT]
swift_dir = {folder}
[pipeline:main]
pipeline = catch_errors gatekeeper s3api tempauth slo proxy-server
[filter:catch_errors]
use = egg:swift#catch_errors
[filter:gatekeeper]
use = egg:swift#gatekeeper
[filter:s3api]
use = egg:swift#s3api
storage_domain = localhost
min_segment_size = 65536
max_bucket_listing = 7
[filter:tempauth]
use = egg:swift#tempauth
user_test_tester = testing .admin
[filter:slo]
use = egg:swift#slo
rate_limit_segments_per_sec = 0
[app:proxy-server]
use = egg:swift#proxy
account_autocreate = true
"""


class Cache:
    """Replaces memcached, where Swift stores the groups of users."""

    def __init__(self):
        self.values = {}

    def get(self, key, **_):
        return self.values.get(key)

    def set(self, key, value, **_):
        self.values[key] = value

    def delete(self, key, **_):
        self.values.pop(key, None)

    def incr(self, key, delta=1, **_):
        self.values[key] = self.values.get(key, 0) + delta
        return self.values[key]


def write(path, text):
    with open(path, "w", encoding="utf-8") as file:
        file.write(text)
    return path


def make_ring(folder, kind, port):
    from swift.common.ring import RingBuilder

    builder = RingBuilder(1, 1, 0)
    builder.add_dev({"id": 0, "region": 1, "zone": 1, "weight": 1, "ip": "127.0.0.1", "port": port, "device": "disk"})
    builder.rebalance()
    builder.get_ring().save(os.path.join(folder, "%s.ring.gz" % kind))


def serve(sock, app):
    from swift.common.wsgi import SwiftHttpProtocol

    threading.Thread(
        target=eventlet.wsgi.server,
        args=(sock, app),
        daemon=True,
        kwargs={"log_output": False, "protocol": SwiftHttpProtocol, "socket_timeout": 60},
    ).start()


def request(address, method, path, headers):
    connection = http.client.HTTPConnection(*address, timeout=30)
    connection.request(method, path, headers=headers)
    answer = connection.getresponse()
    answer.read()
    connection.close()
    if answer.status >= 300:
        sys.exit("s3_server: %s %s: %d %s" % (method, path, answer.status, answer.reason))
    return answer


def main(folder, host="127.0.0.1", *buckets):
    folder = os.path.abspath(folder)
    os.makedirs(os.path.join(folder, "devices", "disk"))
    swift_utils.SWIFT_CONF_FILE = write(os.path.join(folder, "swift.conf"), SWIFT)
    from swift.common.wsgi import loadapp

    sockets = {
        kind: eventlet.listen((host if kind == "proxy" else "127.0.0.1", 0))
        for kind in ("account", "container", "object", "proxy")
    }
    for kind in ("account", "container", "object"):
        make_ring(folder, kind, sockets[kind].getsockname()[1])
    for kind in ("account", "container", "object"):
        conf = write(os.path.join(folder, kind + ".conf"), STORAGE.format(folder=folder, kind=kind))
        serve(sockets[kind], loadapp(conf, global_conf={"log_name": kind}))
    conf = write(os.path.join(folder, "proxy.conf"), PROXY.format(folder=folder))
    proxy, cache = loadapp(conf, global_conf={"log_name": "proxy"}), Cache()
    serve(sockets["proxy"], lambda env, start: proxy(dict(env, **{"swift.cache": cache}), start))

    address = sockets["proxy"].getsockname()
    login = request(address, "GET", "/auth/v1.0", {"X-Auth-User": KEY, "X-Auth-Key": SECRET})
    for bucket in buckets or [BUCKET]:
        request(address, "PUT", "/v1/AUTH_test/" + bucket, {"X-Auth-Token": login.getheader("X-Auth-Token")})
    print(address[1], flush=True)
    eventlet.hubs.trampoline(0, read=True)  # Otherwise reading would block the servers.


if __name__ == "__main__":
    main(*sys.argv[1:])
