"""For each number on its input, runs so many jobs in four threads. Each pushes to the Pushgateway in its argument."""
import concurrent.futures
import itertools
import sys

from prometheus_client import CollectorRegistry, Gauge, push_to_gateway


def job(number):
    registry = CollectorRegistry()
    Gauge("last_job", "The same series for all jobs.", registry=registry).set(number)
    Gauge("job_done", "A series for each job.", ["number"], registry=registry).labels(number).set(1)
    try:
        push_to_gateway(sys.argv[1], "backup", registry)
    except OSError as error:  # The library does not retry.
        if not isinstance(getattr(error, "reason", error), ConnectionError):
            raise
        push_to_gateway(sys.argv[1], "backup", registry)


numbers = itertools.count()
with concurrent.futures.ThreadPoolExecutor(4) as pool:
    for line in sys.stdin:
        list(pool.map(job, itertools.islice(numbers, int(line))))
        print(flush=True)
