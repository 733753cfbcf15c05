"""docs/openapi.json has the routes of the program and no others, and responses are as it says."""
import json
import pathlib
import runpy
import unittest
import urllib.parse

from alertmanager import RealAlertmanager
from tidemark import Tidemark

ROOT = pathlib.Path(__file__).resolve().parents[2]
SCRIPT = runpy.run_path(str(ROOT / "scripts/openapi.py"))
API = json.loads(SCRIPT["OUTPUT"].read_text(encoding="utf-8"))
TYPES = {
    "string": (str,),
    "integer": (int,),
    "number": (int, float),
    "boolean": (bool,),
    "object": (dict,),
    "array": (list,),
    "null": (type(None),),
}
NS = "1700000500000000000"
# What the examples of the parameters refer to.
STORED = {
    "/api/v1/import/prometheus": '# TYPE up gauge\nup{job="api"} 1 1700000500000\n',
    "/loki/api/v1/push": json.dumps({"streams": [{"stream": {"job": "api"}, "values": [[NS, "a=b"]]}]}),
    "/v1/traces": json.dumps(
        {
            "resourceSpans": [
                {
                    "resource": {"attributes": [{"key": "service.name", "value": {"stringValue": "api"}}]},
                    "scopeSpans": [
                        {
                            "spans": [
                                {
                                    "traceId": "%032x" % 1,
                                    "spanId": "%016x" % 1,
                                    "name": "get",
                                    "startTimeUnixNano": NS,
                                    "endTimeUnixNano": NS,
                                }
                            ]
                        }
                    ],
                }
            ]
        }
    ),
    "/api/v1/dashboards": json.dumps({"uid": "home", "title": "Home", "panels": []}),
    "/config/v1/rules/team": json.dumps({"name": "api", "rules": [{"record": "one", "expr": "vector(1)"}]}),
    "/loki/api/v1/rules/team": json.dumps(
        {"name": "api", "rules": [{"record": "lines", "expr": 'rate({job="api"}[5m])'}]}
    ),
}


def resolve(node):
    if "$ref" not in node:
        return node
    target = API
    for key in node["$ref"].split("/")[1:]:
        target = target[urllib.parse.unquote(key).replace("~1", "/")]
    return target


def conforms(value, schema):
    """Knows the parts of JSON Schema that the description uses."""
    schema = resolve(schema)
    names = schema.get("type", list(TYPES))
    if not any(
        type(value) in TYPES[name] for name in ([names] if isinstance(names, str) else names)
    ) or value not in schema.get("enum", [value]):
        return False
    parts = [(value, part) for part in schema.get("allOf", [])]
    if isinstance(value, list):
        parts += [(item, schema.get("items", {})) for item in value]
    if isinstance(value, dict):
        parts += [
            (item, schema.get("properties", {}).get(key, schema.get("additionalProperties", {})))
            for key, item in value.items()
        ]
    return (
        all(conforms(*part) for part in parts)
        and all(key in value for key in schema.get("required", []))
        and ("oneOf" not in schema or sum(conforms(value, choice) for choice in schema["oneOf"]) == 1)
    )


class OpenApi(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        manager = cls.enterClassContext(RealAlertmanager())
        cls.tide = Tidemark(args=["--set", "ruler.alertmanagers=['%s']" % manager.url])
        cls.addClassCleanup(cls.tide.close)
        cls.tide.start()
        for path, body in STORED.items():
            reply = cls.tide.request("POST", path, body, {"Content-Type": "application/json"})
            assert reply.status < 300, (path, reply)

    def reads(self):
        """Yields each GET operation with its parameters, and its path with the examples of its variables."""
        for path, item in API["paths"].items():
            item = resolve(item)
            operation = item.get("get")
            if operation and "backup" not in operation["tags"] and not path.endswith("/tail"):  # A tail does not end.
                parameters = [
                    resolve(parameter) for parameter in item.get("parameters", []) + operation.get("parameters", [])
                ]
                variables = {
                    parameter["name"]: parameter["example"] for parameter in parameters if parameter["in"] == "path"
                }
                yield path.format(**variables), operation, [
                    parameter for parameter in parameters if parameter["in"] == "query"
                ]

    def get(self, path, parameters, first=""):
        examples = {parameter["name"]: parameter["example"] for parameter in parameters if "example" in parameter}
        return self.tide.request("GET", "%s?%s%s" % (path, first, urllib.parse.urlencode(examples, doseq=True)))

    def test_the_description_and_the_page_of_endpoints_are_current(self):
        for path, text in SCRIPT["generate"](self.tide).items():
            self.assertTrue(path.read_text(encoding="utf-8") == text, "%s is stale: run scripts/openapi.py" % path.name)

    def test_routes_and_descriptions_need_each_other(self):
        routes = self.tide.get("/api/v1/status/routes").json()["data"]
        with self.assertRaisesRegex(LookupError, "does not describe .*/new"):
            SCRIPT["document"]([*routes, {"methods": "GET", "path": "/new", "permission": "read"}], "")
        with self.assertRaisesRegex(LookupError, "no route for /federate"):
            SCRIPT["document"]([route for route in routes if route["path"] != "/federate"], "")

    def test_the_examples_get_the_described_responses(self):
        for path, operation, parameters in self.reads():
            with self.subTest(path=path):
                reply = self.get(path, parameters)
                self.assertIn(str(reply.status), operation["responses"], reply)
                types = operation["responses"][str(reply.status)].get("content")
                if types:
                    schema = types[reply.headers["Content-Type"].split(";")[0]].get("schema")
                    self.assertTrue(schema is None or conforms(reply.json(), schema), reply)

    def test_the_program_reads_the_described_parameters(self):
        """It refuses an invalid escape only in a parameter that it reads. A parameter may be read only in the absence
        of an optional one."""
        for path, _, parameters in self.reads():
            required = [parameter for parameter in parameters if parameter["required"]]
            with self.subTest(path=path):
                self.assertNotEqual(self.get(path, required).status, 400, "the required parameters are enough")
                self.assertEqual(
                    [
                        parameter["name"]
                        for parameter in parameters
                        if all(
                            self.get(path, others, parameter["name"] + "=%zz&").status != 400
                            for others in (parameters, required)
                        )
                    ],
                    [],
                )


if __name__ == "__main__":
    unittest.main()
