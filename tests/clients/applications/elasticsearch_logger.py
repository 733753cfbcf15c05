"""For each number N on its input, sends N equal documents to each index at the URL in its argument."""
import datetime
import sys
import uuid

from elasticsearch import Elasticsearch, helpers

client = Elasticsearch(sys.argv[1])
assert client.ping()
client.indices.create(index="bulk")
for line in sys.stdin:
    now = datetime.datetime.now(datetime.timezone.utc).replace(tzinfo=None)  # A time without a zone means UTC.
    document, count = {"@timestamp": now, "message": "connection refused"}, int(line)
    assert helpers.bulk(client, [{"_index": "bulk", "_source": document}] * count) == (count, [])
    for _ in range(count):
        assert client.index(index="single", id=str(uuid.uuid4()), document=document)["result"] == "created"
    print(flush=True)
