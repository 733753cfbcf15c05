"""Opens the archives in tests/golden/layouts, and compares the answers with those of the program that wrote them.

An archive has tidemark.yaml, rules.yml, the data directories and stores of one installation, and layout.json:

    level       the format level of its data
    clock_s     the Unix time at which it is opened, shortly after its processes were killed
    writes      requests that continue its series, each with `path`, `headers` and a `body` in base64
    openings    the ways to open it, by their names

An opening has these keys:

    processes   the `data` directory of each, its `args`, and in a cluster the `address` of its RPC server
    lost        the folders that are removed first
    replays     whether the answers are complete only after background work
    promotion   for a reader, the arguments with which it becomes the writer; otherwise null
    responses   each request with its response
    continued   more of these, which hold after the writes
    alerts      the state and the start of each alert; the start is null if the opening loses it

So nothing here depends on what tests/golden/layouts/generate.py writes."""

import base64
import contextlib
import errno
import json
import os
import pathlib
import re
import shutil
import socket
import tarfile
import time
import urllib.parse

import golden
from waiting import TIMEOUT_S, answered, eventually, wait_until

ARCHIVES = golden.RELEASES / "layouts"


def clock_offset_s(now_s):
    """Returns the offset with which the wall clock of a process shows this time now."""
    return now_s - int(time.clock_gettime(time.CLOCK_REALTIME))


def reserve(stack, address):
    """Waits until no other test uses an address. A cluster map has those of its ingesters, and they cannot all change
    at once, so a test cannot choose free ones."""
    reservation = stack.enter_context(socket.socket(socket.AF_UNIX))

    def taken():
        try:
            reservation.bind(f"\0tidemark-test-address-{address}")
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            return False
        return True

    wait_until(taken, f"another test keeps {address}")


class Installation(contextlib.ExitStack):
    """The processes of one installation in a folder. Requests go to `tide`, which is the last of them."""

    def __init__(self, program, folder, processes, offset_s):
        super().__init__()
        env = {"TIDEMARK_TEST_CLOCK_OFFSET_S": str(offset_s)}
        self.nodes = []
        for each in processes:
            args = each["args"]
            if "address" in each:
                reserve(self, each["address"])
                args = [*args, "--rpc-listen", each["address"]]
            self.nodes.append(golden.process(program, folder, each["data"], env, args))
            self.callback(self.nodes[-1].close)
        self.tide = self.nodes[-1]

    def __exit__(self, kind, *details):
        if kind is not None:
            for node in self.nodes:
                if node.process:
                    print(f"---- {node.data_dir}\n{node.log_tail()}")
        return super().__exit__(kind, *details)

    def start(self):
        for node in self.nodes:
            node.launch()
        for node in self.nodes:
            node.wait_for("/-/ready")

    def stop(self):
        """Ends the processes regularly, so that they write checkpoints."""
        for node in self.nodes:
            node.process.terminate()
        for node in self.nodes:
            assert node.process.wait(TIMEOUT_S) == 0, node.log_tail()

    def kill(self):
        for node in self.nodes:
            node.kill()


def send(tide, writes):
    for write in writes:
        body = base64.b64decode(write["body"])
        reply = answered(lambda w=write, body=body: tide.request("POST", w["path"], body, w["headers"]))
        assert reply.status in (200, 204) and reply.body in (b"", b"{}"), reply


def compact(tide):
    """Flushes, erases deleted data, and compacts."""
    golden.post(tide, "/api/v1/admin/compact", wait="true")
    golden.post(tide, "/api/v1/admin/tsdb/clean_tombstones")
    tide.await_idle()


def unpack(archive, parent):
    """Returns the folder of an archive, its layout.json, and the offset of the clock with which to open it."""
    with tarfile.open(archive) as files:
        files.extractall(parent, filter="data")
    folder = pathlib.Path(parent, "golden")
    golden.upgrade_config(folder)
    layout = json.loads((folder / "layout.json").read_text(encoding="ascii"))
    offset_s = clock_offset_s(layout["clock_s"])
    shift_file_times(folder, -offset_s)
    return folder, layout, offset_s


def shift_file_times(folder, seconds):
    """The program adds the offset of its clock to the times of files, which are those of the objects of a store."""
    for path in folder.rglob("*"):
        os.utime(path, (path.stat().st_mtime + seconds,) * 2)


def openings(archive):
    with tarfile.open(archive) as files:
        return list(json.load(files.extractfile("golden/layout.json"))["openings"])


def with_deltas(continued):
    """The archives of 0.4.0 expect running sums of the six later deltas. Asks for their increase instead."""
    responses = {}
    for request, response in continued.items():
        if "increase" not in request and (name := re.search(r"%28(sales_total|waits)%29", request)):
            increase = urllib.parse.quote(f'(increase({name[1]}{{__temporality__="delta"}}[90s]))')
            request, response = request.replace(name[0], increase), re.sub(r'"\d+"]', '"6"]', response)
        responses[request] = response
    return responses


def check(test, program, archive, name, parent):
    """Asserts that the program gives the recorded answers in one opening of an archive: at first, after more writes and
    a restart, after a compaction, and after a crash."""
    folder, layout, offset_s = unpack(archive, parent)
    opening = layout["openings"][name]
    for lost in opening["lost"]:
        shutil.rmtree(folder / lost)
    responses = dict(opening["responses"])

    with Installation(program, folder, opening["processes"], offset_s) as installation:
        tide = installation.tide

        def start():
            installation.start()
            if opening["replays"]:
                tide.await_idle()

        def compare_alerts(stage):
            found, expected = golden.alerts(tide), opening["alerts"]
            for alert, (_, began) in expected.items():
                if began is None and alert in found:
                    found[alert][1] = None
            test.assertEqual(found, expected, stage)

        def compare(stage):
            for request, expected in responses.items():
                with test.subTest(stage=stage, request=request):
                    golden.compare_response(test, golden.ask(tide, request), expected)
            eventually(lambda: compare_alerts(stage))

        start()
        compare("opened")
        if opening["promotion"]:
            installation.stop()
            start()
            compare("restarted as a reader")
            installation.stop()
            tide.args += opening["promotion"]
            start()
        send(tide, layout["writes"])
        responses.update(with_deltas(opening["continued"]))
        compare("continued")
        installation.stop()
        start()
        compare("restarted")
        compact(tide)
        compare("compacted")
        installation.kill()
        start()
        compare("compacted and killed")
