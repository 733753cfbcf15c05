"""Serves metrics at the port in its argument. For each number on its input, it counts so many orders."""
import sys
import uuid

from prometheus_client import Counter, start_http_server

orders = Counter("orders", "The orders that were placed.")
start_http_server(int(sys.argv[1]), "127.0.0.1")
for line in sys.stdin:
    orders.inc(int(line), {"trace_id": uuid.uuid4().hex})
    print(flush=True)
