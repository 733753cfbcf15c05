"""Runs `tidemark bench` against Tidemark in one process and as a cluster, Prometheus and VictoriaMetrics, one after another, and writes a
report that compares them. README.md explains it."""
import argparse
import os
import subprocess
import sys
import tempfile

import compare
from processes import ROOT

CLUSTER = "three ingesters"


def bench(options, label, url, *more):
    """Measures one store. Returns the file with its profile."""
    path = os.path.join(options.out, label.replace(" ", "-") + ".json")
    print(f"\n== {label} ==", flush=True)
    done = subprocess.run([options.build + "/tidemark", "bench", url, "--label", label, "--save", path, *more, *options.rest], check=False)
    if done.returncode not in (0, 3):
        raise compare.Failed(f"{label}: tidemark bench failed")
    return path


def one_process(options, name, command):
    with tempfile.TemporaryDirectory(prefix="tidemark-capacity-") as directory:
        with open(os.path.join(directory, "prometheus.yml"), "w") as f:
            f.write("global: {}\n")
        server = compare.Server(name, command, directory)
        try:
            server.start()
            return bench(options, name, f"http://127.0.0.1:{server.port}", "--process", str(server.process.pid),
                         "--data-dir", server.data)
        finally:
            server.stop()


def cluster(options):
    os.environ["TIDEMARK"] = options.build + "/tidemark"
    sys.path.insert(0, ROOT + "/tests/support")
    from cluster import Cluster

    with Cluster(distributors=1, queriers=1, checkpoint_threshold="64MiB") as nodes:
        nodes.wait_settled()
        more = []
        for name, node in nodes.nodes.items():
            more += ["--process", f"{name}={node.process.pid}", "--data-dir", f"{name}={node.data_dir}"]
        return bench(options, CLUSTER, f"http://127.0.0.1:{nodes.distributors[0].port}",
                     "--query-url", f"http://127.0.0.1:{nodes.queriers[0].port}", *more)


def main():
    parser = argparse.ArgumentParser(description=__doc__, prog="compare.sh capacity",
                                     epilog="All other options are those of `tidemark bench`.")
    parser.add_argument("--build", default="build/release/bin", help="where tidemark is")
    parser.add_argument("--only", action="append", metavar="NAME", help=f"tidemark, prometheus, victoria-metrics or '{CLUSTER}'")
    parser.add_argument("--out", default="capacity", help="folder for the profiles and report.html (default: %(default)s)")
    parser.add_argument("--wanted", default="2M", help="the number of series that the report is about (default: %(default)s)")
    options, options.rest = parser.parse_known_args()
    options.build = os.path.abspath(options.build)
    os.makedirs(options.out, exist_ok=True)
    profiles = []
    stores = {name: command for name, command, _ in compare.programs(options.build)}
    try:
        for name in [*stores, CLUSTER]:
            if options.only and name not in options.only:
                continue
            profiles.append(cluster(options) if name == CLUSTER else one_process(options, name, stores[name]))
    except compare.Failed as failure:
        sys.exit(str(failure))
    report = os.path.join(options.out, "report.html")
    with open(report, "wb") as page:
        subprocess.run([options.build + "/tidemark", "bench", "report", "--series", options.wanted, *profiles], stdout=page, check=True)
    print(f"\nThe report is in {report}")


if __name__ == "__main__":
    main()
