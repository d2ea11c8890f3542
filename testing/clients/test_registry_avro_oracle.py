"""The registry's Avro against Apache Avro's Java library, on schemas that java/AvroOracle.java generates.

A different verdict would let a breaking change through, or block a safe one. A different printed form would give a schema a second id after
a migration from another registry.
"""

import contextlib
import http.client
import json

import needs
import pytest
import servers
import tiers
from ports import free_port
from processes import wait_for

SEED = 73


@pytest.fixture
def registry(needs_java):
    """A function that sends a request to a new registry, and returns the status and the body."""
    port = free_port()
    with servers.Ringlog(settings={"schema.registry.listener": f"127.0.0.1:{port}"}):
        wait_for(lambda: servers.is_open(port), what="the registry's port")

        def call(method, path, body=None):
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=90)) as connection:
                connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
                response = connection.getresponse()
                return response.status, json.load(response)

        wait_for(lambda: call("GET", "/subjects")[0] == 200, what="the registry")
        yield call


def generate(count):
    command = servers.java_program("AvroOracle", SEED, count, jars=sorted(needs.installed("avro/libs").glob("*.jar")))
    return [json.loads(line) for line in servers.run(command, encoding="utf-8", timeout=600).stdout.splitlines()]


def observe(registry, subject, pair):
    """The pair, with the registry's results in place of Java's. The default level, BACKWARD, makes the new schema the reader."""

    def succeed(method, path, body=None):
        status, response = registry(method, path, body)
        assert status == 200, (path, response, pair)
        return response

    observed = dict(pair)
    for role in ("writer", "reader"):
        registered = succeed("POST", f"/subjects/{subject}-{role}/versions", {"schema": pair[role]})
        observed[f"{role}_printed"] = succeed("GET", f"/schemas/ids/{registered['id']}")["schema"]
    verdict = succeed("POST", f"/compatibility/subjects/{subject}-writer/versions/latest", {"schema": pair["reader"]})
    return observed | {"compatible": verdict["is_compatible"]}


@pytest.mark.parametrize("count", tiers.cases([200, 10_000], quick=[200]))
def test_verdicts_and_printed_forms_match_java(registry, count):
    cases = generate(count)
    pairs = [case for case in cases if "invalid" not in case]
    invalid = [case["invalid"] for case in cases if "invalid" in case]
    assert len(pairs) == count and invalid
    assert 0.25 < sum(pair["compatible"] for pair in pairs) / count < 0.75, "both verdicts must be frequent"

    for number, pair in enumerate(pairs):
        assert observe(registry, f"pair-{number}", pair) == pair
    for schema in invalid:
        status, response = registry("POST", "/subjects/invalid/versions", {"schema": schema})
        assert (status, response.get("error_code")) == (422, 42201), schema
