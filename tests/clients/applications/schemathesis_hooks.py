"""Lets Schemathesis send bodies of the media types for which it has no serializer."""
import schemathesis

schemathesis.serializer.alias("application/x-ndjson", "application/json")
schemathesis.serializer.alias("application/x-protobuf", "application/octet-stream")
