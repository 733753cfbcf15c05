"""Queries in the forms that real clients send, with data on which each of them finds something.

The clients are Grafana's data sources, its Drilldown apps (as of mid 2026), Sloth, Pyrra, and the dashboards and rules of
the monitoring mixins. tests/api/test_corpus.py compares what each query reads with what it needs, and `bench/run.py
query_corpus` compares its CPU time with that of a peer.

There is one module for each signal. Its requests(scale) yields compressed or encoded write requests, and its
QUERIES are a list of Query."""
import collections
import time

from seed import set_time_of_day

set_time_of_day()

# The hour of the logs and traces ends yesterday at noon. So it is within one day, and within the retention of peers.
END_S = (int(time.time()) // 86400 - 1) * 86400 + 12 * 3600
START_S = END_S - 3600

# The module of the signal says what `need` is. `logsql` is the same query for VictoriaLogs, or None.
Query = collections.namedtuple("Query", "client text path parameters need logsql", defaults=(None,))
