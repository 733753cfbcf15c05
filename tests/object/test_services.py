"""Behaviours that the documents of Azure and Google Cloud describe, with scripted servers in their place."""

import contextlib
import json
import pathlib
import tempfile
import unittest
import urllib.parse

from object_store import Proxy, Store, say

AZURE_LISTING = say(200, b"<EnumerationResults/>")
GOOGLE_LISTING = say(200, b'{"kind": "storage#objects"}')


def say_json(status, **members):
    return say(status, json.dumps(members).encode())


TOKEN = say_json(200, access_token="granted", expires_in=3600)


class Service(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="tidemark-services-")))
        self.log = self.enterContext((self.folder / "log").open("w"))
        self.bucket, self.tokens = (self.enterContext(contextlib.closing(Proxy(0))) for _ in range(2))
        self.bucket_url, self.tokens_url = (f"http://127.0.0.1:{each.port}" for each in (self.bucket, self.tokens))

    def open(self, url, **env):
        addresses = {
            "AZURE_STORAGE_SERVICE_ENDPOINT": self.bucket_url,
            "AZURE_AUTHORITY_HOST": self.tokens_url,
            "AZURE_POD_IDENTITY_AUTHORITY_HOST": self.tokens_url,
            "STORAGE_EMULATOR_HOST": self.bucket_url,
            "GCE_METADATA_HOST": self.tokens_url.removeprefix("http://"),
        }
        store = Store(url, addresses | env, log=self.log)
        self.addCleanup(store.close)
        return store


class Azure(Service):
    def open_with_secret(self):
        variables = {"AZURE_TENANT_ID": "tenant", "AZURE_CLIENT_ID": "client", "AZURE_CLIENT_SECRET": "a~secret&more"}
        return self.open("azure://account/blocks", **variables)

    def test_a_client_secret_is_used(self):
        self.tokens.next("POST", TOKEN)
        self.bucket.next("GET", AZURE_LISTING)
        self.assertEqual(self.open_with_secret().opened, ("ok", ""))
        (request,) = self.tokens.requests
        form = dict(urllib.parse.parse_qsl(request.body.decode()))
        self.assertEqual((request.path, form["client_secret"]), ("/tenant/oauth2/v2.0/token", "a~secret&more"))
        self.assertEqual(self.bucket.requests[0].headers["authorization"], "Bearer granted")

    def test_the_reason_for_a_refusal_is_told_unless_it_has_the_secret(self):
        for reason, told in ("It has expired.\r\nTrace: 7", ": It has expired."), ("Not a~secret&more.", ""):
            self.tokens.next("POST", say_json(401, error="invalid_client", error_description=reason))
            opened = self.open_with_secret().opened
            self.assertEqual(opened.status, "IO")
            self.assertEndsWith(opened.text, "HTTP 401 invalid_client" + told)

    def test_a_metadata_service_that_is_updated_is_waited_for(self):
        self.tokens.next("GET", say(410), TOKEN)
        self.bucket.next("GET", AZURE_LISTING)
        self.assertEqual(self.open("azure://account/blocks").opened, ("ok", ""))

    def test_an_unsupported_variable_is_named(self):
        self.tokens.next("GET", TOKEN)
        self.bucket.next("GET", AZURE_LISTING)
        store = self.open("azure://account/blocks", AZURE_STORAGE_SAS_TOKEN="sig=hidden")
        self.assertEqual(store.close(), 0)
        log = (self.folder / "log").read_text()
        self.assertIn("AZURE_STORAGE_SAS_TOKEN", log)
        self.assertNotIn("hidden", log)


class Google(Service):
    def test_the_first_token_is_waited_for(self):
        self.tokens.next("GET", say(503), say(500), TOKEN)
        self.bucket.next("GET", GOOGLE_LISTING)
        self.assertEqual(self.open("gs://blocks").opened, ("ok", ""))

    def test_the_login_of_gcloud_is_used_and_its_refusal_is_told(self):
        login = {"client_id": "a", "client_secret": "b", "refresh_token": "1//login", "token_uri": self.tokens_url}
        (self.folder / "application_default_credentials.json").write_text(json.dumps(login))
        self.tokens.next("POST", TOKEN, say_json(400, error="invalid_grant", error_description="It was revoked."))
        self.bucket.next("GET", GOOGLE_LISTING)
        self.assertEqual(self.open("gs://blocks", CLOUDSDK_CONFIG=str(self.folder)).opened, ("ok", ""))
        self.assertIn(b"refresh_token=1%2F%2Flogin", self.tokens.requests[0].body)
        refused = self.open("gs://blocks", CLOUDSDK_CONFIG=str(self.folder)).opened
        self.assertEndsWith(refused.text, "HTTP 400 invalid_grant: It was revoked.")

    def test_an_upload_whose_session_has_ended_begins_again(self):
        self.tokens.always["GET"], self.bucket.always["GET"] = TOKEN, GOOGLE_LISTING
        source = self.folder / "source"
        source.write_text("123456789")
        stored = say_json(200, crc32c="4waSgw==")  # The check value of CRC-32C.
        store = self.open("gs://blocks")
        for status in 404, 410:
            with self.subTest(status=status):
                self.bucket.next("POST", *(say(200, Location=f"/?upload_id={name}") for name in ("ended", "new")))
                self.bucket.next("PUT", say(status), stored)
                self.assertEqual(store.put("a", source), ("ok", ""))
                self.assertEndsWith(self.bucket.requests[-1].path, "upload_id=new")
        self.bucket.always.update(POST=say(200, Location="/?upload_id=ended"), PUT=say(410))
        self.assertEqual(store.put("a", source).status, "UNAVAILABLE")


if __name__ == "__main__":
    unittest.main()
