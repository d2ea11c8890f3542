"""`ringlog schemas` for a repository of schemas: trees of files, every setting, and the registry of a secure local cluster."""
import json
import re

import pytest
import servers
import test_registry_commands
from ours import command, ours, serving
from registries import Api, record
from test_registry_commands import document, schemas
from watched import address_in, http

pytestmark = pytest.mark.ours
node = test_registry_commands.node


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(f'syntax = "proto3"; {text}' if name.endswith(".proto") else text)
    return folder


def versions(node, *args):
    return [(it["subject"], it["version"], it["new"]) for it in document(node, "register-tree", *args)["versions"]]


def test_a_tree_is_registered_in_order_and_only_changes_make_versions(node, tmp_path):
    vendor = write(tmp_path / "vendor", {"bank/money.proto": "message Money { int64 cents = 1; }", "unused.proto": "message Unused {}"})
    tree = write(tmp_path / "proto", {
        "shop/cart.proto": 'import "shop/item.proto"; import "google/protobuf/timestamp.proto"; message Cart { Item item = 1; }',
        "shop/item.proto": 'import "bank/money.proto"; message Item { Money price = 1; }',
    })
    assert "the import bank/money.proto is not found" in schemas(node, "register-tree", tree, code=1).err
    order = ["bank/money.proto", "shop/item.proto", "shop/cart.proto"]
    for is_new in (True, False):
        assert versions(node, tree, "-I", vendor) == [(it, 1, is_new) for it in order]

    cart = ["carts-value", tree / "shop/cart.proto", "-I", tree, "-I", vendor]
    assert schemas(node, "register", *cart).out.startswith(b"The schema is version 1 of carts-value")
    schemas(node, "check", *cart)

    for fields, verdict in [("string cents = 1;", "not compatible"), ("int64 cents = 1; string currency = 2;", "compatible")]:
        write(vendor, {"bank/money.proto": f"message Money {{ {fields} }}"})
        checked = schemas(node, "check", *cart, code=1)
        _, money, item = checked.out.decode().splitlines()
        assert ("register them" in checked.err) == (verdict == "compatible")
        assert money.startswith("  bank/money.proto") and f"has changed, and is {verdict}" in money
        assert item.startswith("  shop/item.proto") and "was not checked" in item
    assert [(it["subject"], it["version"]) for it in document(node, "register", *cart)["dependencies"]] == [(it, 2) for it in order[:2]]
    assert versions(node, tree, "-I", vendor) == [(it, 2, it == "shop/cart.proto") for it in order]
    assert versions(node, tree, "--reference", "bank/money.proto=bank/money.proto") == [(it, 2, False) for it in order[1:]]


def test_avro_files_are_found_by_the_types_that_they_define(node, tmp_path):
    write(tmp_path, {"a.avsc": record("Parcel", to=["null", "Address"]), "more/z.avsc": "// A comment.\n" + record("Address", city="string")})
    for is_new in (True, False):
        assert versions(node, tmp_path) == [("shop.Address", 1, is_new), ("shop.Parcel", 1, is_new)]

    schemas(node, "register", ":.eu:parcels-value", tmp_path / "a.avsc", "-I", tmp_path)
    assert document(node, "get", ":.eu:parcels-value")["references"] == [{"name": "shop.Address", "subject": "shop.Address", "version": 1}]
    listed = ours("schemas", "list", "--registry-url", f"{node.registry}/contexts/.eu").out
    assert b"shop.Address" in listed and b"shop.Parcel" not in listed


def test_a_cycle_is_reported_before_anything_is_registered(node, tmp_path):
    write(tmp_path, {"first.proto": "message First {}", "x.proto": 'import "y.proto";', "y.proto": 'import "x.proto";'})
    assert "x.proto -> y.proto -> x.proto" in schemas(node, "register-tree", tmp_path, code=1).err
    schemas(node, "get", "first.proto", code=5)


def test_every_setting_is_set_and_cleared(node):
    settings = {"compatibilityPolicy": "LENIENT", "compatibilityGroup": "major", "normalize": True, "validateNewSchemas": False,
                "validateFields": True, "validateRules": True, "defaultMetadata": {"properties": {"owner": "shop"}}}
    options = [f"--set={name}={it if isinstance(it, str) else json.dumps(it)}" for name, it in settings.items()]
    inherited = document(node, "config", "tuned")
    assert document(node, "config", "tuned", *options, "--compatibility", "FULL", "--mode", "READONLY")["settings"] == inherited["settings"] | settings
    assert b"LENIENT" in schemas(node, "config", "tuned", "--all").out
    assert len(schemas(node, "config", "tuned").out.splitlines()) == 2

    assert document(node, "config", "tuned", *(f"--unset={name}" for name in [*settings, "compatibility", "mode"])) == inherited
    for option, said in [("normalise=true", "normalize"), ("normalize=yes", "true or false"), ("defaultMetadata=[]", "JSON object")]:
        assert said in schemas(node, "config", "tuned", "--set", option, code=2).err


def test_subjects_are_listed_in_one_request(node):
    for number in range(3):
        Api(node.registry).register(f"listed{number}", '"int"')

    def requests():
        text = http(address_in(node.said(), "metrics") + "/metrics?families=ringlog").text
        return sum(float(it) for it in re.findall(r"(?m)^ringlog_registry_requests_total\S* (\S+)", text))

    before = requests()
    listed = document(node, "list")["versions"]
    assert requests() == before + 1
    assert [it["subject"] for it in listed] == Api(node.registry).get("/subjects")


def test_the_client_file_of_a_secure_cluster_serves_the_registry(tmp_path):
    line = command("cluster", "start", "--secure", "--nodes", 1, "--data-dir", tmp_path / "c", "--listen", "127.0.0.1:0", *servers.HTTP_OVERRIDES,
                   "--registry")
    config = ["--command-config", tmp_path / "c" / "client.properties"]
    write(tmp_path, {"order.avsc": record("Order")})
    for _ in range(2):
        with serving(line) as cluster:
            [url] = re.findall(r"(?m)^registry of 1: (\S+)", "\n".join(cluster.lines))
            # Without this line, the commands would use the default address.
            assert config[1].read_text().splitlines().count(f"schema.registry.url={url}") == 1
            assert url.startswith("http://") and any("the registry uses plain HTTP" in it for it in cluster.lines)
            assert Api(url).call("GET", "/subjects")[0] == 401
            assert ours("schemas", "register", "orders-value", tmp_path / "order.avsc", *config).err == ""
            assert ours("topics", "list", "-b", re.search(r"connect to (\S+)", cluster.lines[-1])[1], *config).err == ""
