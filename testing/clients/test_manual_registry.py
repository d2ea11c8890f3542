"""Runs the commands of the manual's page on the schema registry, in the way that `test_manual.py` describes."""
import json

import pytest
import test_manual
from test_manual import FOLLOWED, commands_of, follows

pytestmark = pytest.mark.ours
network = test_manual.network

REGISTRY = "schema-registry.md"


def test_every_section_with_commands_is_followed():
    assert {found[:2] for found in commands_of(REGISTRY)} == {it for it in FOLLOWED if it[0] == REGISTRY}


@follows(REGISTRY, "Schema registry", "Change a schema", "Validate records")
def test_a_first_schema(network, page):
    host = network("host1")
    assert any("http://127.0.0.1:8081" in line for line in host.serve(page.take("--registry")).lines)
    for fragment in ("order.avsc", "register", "--encode"):
        host.run(page.take(fragment))
    assert json.loads(host.run(page.take("--decode"))) == {"item": "book"}

    host.run(page.take("next.avsc"))
    report = host.run(page.take("check") + " 2>&1", code=1)
    assert "count" in report and "default" in report
    host.run(page.take("--compatibility"))
    assert "FULL_TRANSITIVE" in host.run("ringlog schemas config orders-value")

    host.run(page.take("validation=true"))
    assert "the value has no schema id" in host.run(page.take("plain") + " 2>&1", code=1)
    host.run("""echo '{"item": "lamp"}' | ringlog produce orders --encode""")


@follows(REGISTRY, "Switch from or to another registry")
def test_switching(network, page):
    old, new = network("host1"), network("host2")
    old.serve("ringlog --override schema.registry.listener=:8081")
    old.run("ringlog topics create _schemas -p 1 -c cleanup.policy=compact")
    key, value = {"keytype": "SCHEMA", "subject": "a", "version": 3, "magic": 1}, {"subject": "a", "version": 3, "id": 70, "schema": '"int"'}
    old.run(f"echo '{json.dumps(key)}|{json.dumps(value)}' | ringlog produce _schemas --key-separator '|'")
    register = """echo '"long"' > b.avsc && ringlog schemas register b b.avsc"""
    old.run(register, code=1)
    old.run(page.take("ringlog.schema.registry=true"))
    old.run(register)

    new.serve("ringlog --registry")
    new.run(page.take("import").replace("old-registry", "host1"))
    assert [json.loads(new.run(f"ringlog schemas get {it}")) for it in ("a --version 3", "--id 70", "--id 71")] == ["int", "int", "long"]
