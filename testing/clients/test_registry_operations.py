"""`ringlog schemas` for an operator: aliases, deletion, and errors that name a command as their remedy."""
import pytest
import test_registry_commands
from registries import Api
from test_registry_commands import document, schemas

pytestmark = pytest.mark.ours
node = test_registry_commands.node


def listed(node, *args):
    return [(it["subject"], it["version"]) for it in document(node, "list", *args)["versions"]]


def test_an_alias_is_reported_and_deletes_nothing(node):
    for subject in ("covered", "real"):
        Api(node.registry).register(subject, '"int"')
    schemas(node, "config", "covered", "--set", "alias=real")
    assert "covered is an alias, so this applies to real" in schemas(node, "list", "covered").err
    for options in ([], ["--version", 1], ["--permanent", "--yes"]):
        assert "covered is an alias of real" in schemas(node, "delete", "covered", *options, code=1).err

    schemas(node, "config", "covered", "--unset", "alias")
    schemas(node, "delete", "covered", "--permanent", "--yes")
    assert listed(node, "real") == [("real", 1)]


def test_soft_deleted_versions_are_listed_until_they_are_removed(node):
    for subject, schema in [("gone", '"int"'), ("trimmed", '"int"'), ("trimmed", '"long"')]:
        Api(node.registry).register(subject, schema)
    schemas(node, "delete", "gone", "--yes")
    schemas(node, "delete", "trimmed", "--version", 1)
    assert listed(node, "--deleted") == [("gone", 1), ("trimmed", 1)]
    assert listed(node, "gone", "--deleted") == [("gone", 1)]

    schemas(node, "delete", "gone", "--permanent", "--yes")
    assert listed(node, "--deleted") == [("trimmed", 1)]


def test_errors_name_commands_instead_of_http_calls(node, tmp_path):
    valid, invalid = tmp_path / "valid.avsc", tmp_path / "invalid.avsc"
    valid.write_text('"long"')
    invalid.write_text('{"type": "record", "name": "R", "fields": [{"name": "f", "type": "int", "default": "text"}]}')
    Api(node.registry).register("advised", '"int"')

    def refused(*args, code=1):
        said = schemas(node, *args, code=code).err
        assert "PUT /" not in said and "=true" not in said
        return said

    assert "--set validateNewSchemas=false" in refused("register", "unusual", invalid)
    assert "add --force" in refused("config", "advised", "--mode", "IMPORT")
    for mode in (["IMPORT", "--force"], ["READONLY"]):
        schemas(node, "config", "advised", "--mode", *mode)
        assert "`ringlog schemas config advised --mode READWRITE`" in refused("register", "advised", valid)

    schemas(node, "config", "--mode", "READONLY")
    assert "`ringlog schemas config --mode READWRITE`" in refused("register", "frozen", valid)
    schemas(node, "config", "--mode", "READWRITE")

    schemas(node, "config", "advised", "--mode", "READWRITE")
    schemas(node, "delete", "advised")
    assert "--permanent" in refused("delete", "advised", code=5)
    schemas(node, "delete", "advised", "--permanent", "--yes")
