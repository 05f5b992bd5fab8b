"""The description of the API tells the truth: who may ask, and what the answers hold."""

import json
from fnmatch import fnmatch

from harness.case import quick
from harness.fixtures.api import Api, Protected
from harness.fixtures.openapi import EXAMPLES, call_route

ORDER = ["anybody", "reader", "writer", "service", "platform", "admin"]
ROLES = ["monitor", "backup", *ORDER]
# The callers that each value of x-role admits.
ADMITTED = {
    **{role: ORDER[i:] for i, role in enumerate(ORDER)},
    "anybody": ROLES,
    "authenticated": set(ROLES) - {"anybody"},
    "monitor": set(ROLES) - {"anybody", "reader", "writer"},
}
TYPES = {
    "string": str,
    "integer": int,
    "number": (int, float),
    "boolean": bool,
    "object": dict,
    "array": list,
    "null": type(None),
}


def misfit(schema, value, where="the answer"):
    """What a schema does not allow, or does not name; None: it all fits."""
    types = schema["type"] if isinstance(schema["type"], list) else [schema["type"]]
    if not any(
        isinstance(value, TYPES[kind]) and isinstance(value, bool) == (kind == "boolean")
        for kind in types
    ):
        return f"{where} is no {types}: {value}"
    if value not in schema.get("enum", [value]):
        return f"{where} is not among {schema['enum']}: {value}"
    known = schema.get("properties")
    rules = schema.get("allOf", []) if isinstance(value, dict) else []
    if isinstance(value, dict) and not value.keys() >= set(schema.get("required", [])):
        return f"{where} lacks one of {schema['required']}: {value}"
    for rule in rules:
        if not any(value.keys() >= set(way["required"]) for way in rule["anyOf"]):
            return f"{where} lacks {rule['anyOf']}: {value}"
    parts = []
    if isinstance(value, list):
        parts = [(schema["items"], each, f"{where}[]") for each in value]
    elif isinstance(value, dict) and known:
        others = schema.get("additionalProperties")
        if value.keys() - known.keys() and not others:
            return f"{where} has more than {list(known)}: {value}"
        parts = [(known.get(name, others), each, f"{where}.{name}") for name, each in value.items()]
    return next(filter(None, (misfit(*part) for part in parts)), None)


class DescriptionTest(Protected):
    @quick
    def test_each_request_is_as_described(self):
        cluster = self.start_protected()
        cluster.start()
        node = cluster[1]
        login = ("admin", cluster.admin_secret)
        admin = Api(node, login=login)
        self.assertEqual(admin("POST", "projects", {"name": "shop"})[0], 201)
        self.assertEqual(admin("PUT", "key", {"value": "v"}, project="shop", key="k")[0], 200)
        cluster.wait_newest_level()
        logins = {"service": ("service", cluster.service_secret), "admin": login}
        for role, access in (("reader", "readonly"), ("writer", "readwrite")):
            token = admin("POST", "tokens", {"access": access}, project="shop")[1]["token"]
            logins[role] = ("shop", token)
        for role in ("platform", "backup", "monitor"):
            logins[role] = (role, node.call("CREDENTIAL", "CREATE", role, role).decode())
        askers = {"anybody": Api(node)}
        for role, (user, secret) in logins.items():
            session = self.sign_in(node, user, secret)["session"]
            askers[role] = Api(node, session=session)
        examples = dict(EXAMPLES, user=login[0], secret=login[1])

        paths = Api(node).get("openapi.json")["paths"]
        operations = [
            (method.upper(), path, operation)
            for path, methods in paths.items()
            for method, operation in methods.items()
        ]
        # What others need goes last.
        last = ["/slowlog", "/keys", "/key", "/keys/delete", "/tokens", "/project", "/session"]
        last.insert(0, "/queue/job")
        operations.sort(
            key=lambda each: (
                last.index(each[1]) + 1 if "DELETE" in each[0] or "delete" in each[1] else 0
            )
        )
        for method, path, operation in operations:
            good = 0
            # The queue exists only for its routes, because some export formats refuse it.
            change = ("QADD" if path.startswith("/queue") else "DEL", "kv:queue:q", "job")
            with node.client() as client:
                client.pipeline([("PROJECT", "USE", "shop"), change, ("EVAL", "return 1", 0)])
            for role in ROLES:
                with self.subTest(method=method, path=path, role=role):
                    status, kind, body = call_route(askers[role], method, path, operation, examples)
                    may = role in ADMITTED[operation["x-role"]]
                    self.assertEqual(status not in (401, 403), may, body)
                    if status >= 300:
                        continue
                    good += 1
                    content = operation["responses"][str(status)].get("content", {None: {}})
                    ((described, media),) = content.items()
                    self.assertTrue(fnmatch(kind or "", described or ""), (kind, described))
                    if media.get("schema"):
                        answer = json.loads(body)
                        self.assertIsNone(misfit(media["schema"], answer))
                        examples["id"] = answer.get("id", examples.get("id"))
            self.assertGreater(good, 0, f"nobody could ask {method} {path}")
