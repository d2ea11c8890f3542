"""The schema registry with the broker's certificate, SCRAM users and ACLs."""
import base64
import ssl

import pytest
import servers
from clusters import LONG_TIMEOUTS, Cluster, Node
from confluent_kafka.schema_registry import SchemaRegistryError
from ours import ours, wait_for
from registries import LISTENER, ORDER, VALIDATED, Api, deserialize, framed, record, serialize
from secured import issue, jaas
from traffic import send

pytestmark = pytest.mark.ours
USERS = ["admin", "writer", "reader", "stranger", "leaver"]


def basic_api(url, ca, user, password=None):
    basic = base64.b64encode(f"{user}:{password or f's3cret-{user}'}".encode()).decode()
    return Api(url, context=ssl.create_default_context(cafile=ca), **({"authorization": f"Basic {basic}"} if user else {}))


class SecuredRegistry(servers.Ringlog):
    """`writer` produces to the topics that start with `orders`, `reader` consumes them, and `admin` may do everything."""

    transport = "tcp"

    def __init__(self, folder):
        port, self.url, self.ca = servers.free_port(), f"https://127.0.0.1:{servers.free_port()}", str(folder / "ca.pem")
        settings = {
            "listeners": f"SASL_SSL://127.0.0.1:{port}", "listener.security.protocol.map": "SASL_SSL:SASL_SSL", LISTENER: self.url,
            "ssl.keystore.type": "PEM", "ssl.keystore.location": issue(folder, "broker", "/CN=broker"), "sasl.enabled.mechanisms": "SCRAM-SHA-256",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:admin",
        }
        users = [word for user in USERS for word in ("--add-scram", f"SCRAM-SHA-256=[name={user},password=s3cret-{user}]")]
        ours("kafka-storage", "format", "-c", servers.write_properties(folder / "format", {"log.dirs": folder / "data"}), *users)
        self.admin_file = servers.write_properties(folder / "admin", self.login("admin") | {"ssl.truststore.location": self.ca})
        super().__init__(["--shards", "1"], data=folder / "data", port=port, settings=settings)
        self.admin("acls", "allow", "writer", "producer", "--topic", "orders", "--prefixed")
        self.admin("acls", "allow", "reader", "consumer", "--topic", "orders", "--group", "orders", "--prefixed")

    def login(self, user):
        return {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": user, "sasl.password": f"s3cret-{user}"}

    def admin(self, *words):
        return ours(*words, "--bootstrap-server", self.address, "--command-config", self.admin_file)

    def api(self, user=None, password=None):
        return basic_api(self.url, self.ca, user, password)

    def serializer(self, user):
        """The settings of Confluent's client."""
        return {"ssl.ca.location": self.ca, "basic.auth.user.info": f"{user}:s3cret-{user}"}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with SecuredRegistry(tmp_path_factory.mktemp("secured")) as node:
        yield node
        assert "s3cret" not in node.said()


def test_a_request_needs_tls_and_a_users_password(node):
    assert node.api("stranger").get("/subjects") == []
    for api in (node.api(), node.api("stranger", "wrong"), node.api("nobody"), node.api("admin", "s3cret-stranger")):
        assert api.call("GET", "/subjects")[0] == 401
    with pytest.raises(OSError, match="CERTIFICATE_VERIFY_FAILED"):
        Api(node.url).get("/subjects")


def test_the_registry_names_its_cluster(node):
    cluster_id = node.api("stranger").get("/v1/metadata/id")["scope"]["clusters"]["kafka-cluster"]
    assert cluster_id.encode() in node.admin("kafka-cluster", "cluster-id").out


def test_a_changed_password_ends_the_cached_login(node):
    assert node.api("leaver").call("GET", "/subjects")[0] == 200
    node.admin("kafka-configs", "--alter", "--user", "leaver", "--add-config", "SCRAM-SHA-256=[password=s3cret-new]")
    wait_for(lambda: node.api("leaver").call("GET", "/subjects")[0] == 401, seconds=20)
    assert node.api("leaver", "s3cret-new").call("GET", "/subjects")[0] == 200


def test_a_reference_needs_an_acl_to_be_registered_and_none_to_be_read(node):
    with pytest.raises(SchemaRegistryError, match=r"shop\.Customer") as raised:
        serialize(node.url, "AVRO", "orders", **node.serializer("writer"))
    assert raised.value.http_status_code == 403

    node.admin("acls", "allow", "writer", "producer", "--topic", "shop.Customer")
    written = serialize(node.url, "AVRO", "orders", **node.serializer("writer"))
    assert deserialize(node.url, "AVRO", "orders", **written, **node.serializer("reader")) == ORDER

    # The broker reads `_schemas` with its own credentials, since the producer may not.
    node.admin("topics", "create", "orders", *(f"--config={key}={it}" for key, it in VALIDATED.items()))
    client = node.client | node.login("writer") | {"ssl.ca.location": node.ca}
    assert (send(client, "orders", [written]), len(send(client, "orders", [{"value": framed(999)}]))) == ([], 1)


def test_a_reader_reads_exactly_the_versions_that_its_schemas_depend_on(node):
    def references(name, version=1):
        return [{"name": f"shop.{name}", "subject": name, "version": version}]

    admin, reader, writer = map(node.api, ("admin", "reader", "writer"))
    currency = admin.register("Currency", record("Currency", code="string"))
    unreleased = admin.register("Currency", record("Currency"))
    admin.register("Money", record("Money", currency="shop.Currency"), references=references("Currency"))
    price = record("Price", amount="shop.Money")
    assert writer.try_register("orders.prices-value", price, references=references("Money"))[0] == 403
    assert reader.call("GET", f"/schemas/ids/{currency}")[0] == 403

    admin.register("orders.prices-value", price, references=references("Money"))
    # Avro's encoding of a price in euros.
    value = framed(reader.get("/subjects/orders.prices-value/versions/1")["id"], b"\x06EUR")
    assert deserialize(node.url, "AVRO", "orders.prices", value, None, **node.serializer("reader")) == {"amount": {"currency": {"code": "EUR"}}}
    assert reader.schema(currency)["name"] == "Currency"
    assert node.api("stranger").call("GET", "/subjects/Money/versions/1")[0] == 403
    for path in (f"/schemas/ids/{unreleased}", "/subjects/Currency/versions/2", "/subjects/Currency/versions/latest"):
        assert reader.call("GET", path)[0] == 403, path

    fee = record("Fee", currency="shop.Currency")
    statuses = [writer.try_register("orders.fees-value", fee, references=references("Currency", it))[0] for it in (2, -1, 1)]
    assert statuses == [403, 403, 200]


def test_each_operation_needs_its_permission(node):
    body = {"schema": record("Return")}
    node.api("writer").register("orders.returns-value", body["schema"])
    subject = "/subjects/orders.returns-value"
    allowed = [
        ("GET", f"{subject}/versions/1", None, {"writer", "reader"}),
        ("POST", subject, body, {"writer", "reader"}),
        ("POST", f"{subject}/versions", body, {"writer"}),
        ("PUT", "/config/orders.returns-value", {"compatibility": "FULL"}, set()),
        ("PUT", "/config", {"compatibility": "BACKWARD"}, set()),
        ("PUT", "/mode", {"mode": "READWRITE"}, set()),
        ("DELETE", subject, None, set()),
    ]
    for method, path, body, users in allowed:
        statuses = {user: node.api(user).call(method, path, body)[0] for user in ("stranger", "reader", "writer", "admin")}
        assert statuses == {user: 200 if user in {"admin", *users} else 403 for user in statuses}, (method, path)


def test_no_route_reveals_a_schema_of_another_topic(node):
    secret_id = node.api("admin").register("salaries-value", record("Salary", confidential="long"))
    guid = node.api("admin").get("/subjects/salaries-value/versions/1")["guid"]
    by_id = [f"/schemas/ids/{secret_id}{tail}" for tail in ("", "/schema", "/subjects", "/versions", "?subject=orders-value")]
    writer = node.api("writer")
    for path in [*by_id, f"/schemas/guids/{guid}", "/subjects/salaries-value/versions/latest/schema"]:
        assert writer.call("GET", path)[0] in (403, 404), path
    for path in ("/subjects?deleted=true", "/schemas"):
        assert "salar" not in str(writer.get(path)).lower(), path

    # A reference or an alias must not lend a subject's permissions to another.
    references = [{"name": "shop.Salary", "subject": "salaries-value", "version": 1}]
    assert writer.try_register("orders.paid-value", record("Paid", salary="shop.Salary"), references=references)[0] == 403
    node.api("admin").ok("PUT", "/config/orders.alias-value", {"alias": "salaries-value"})
    assert writer.call("GET", "/subjects/orders.alias-value/versions/1")[0] == 403

    node.admin("acls", "allow", "writer", "producer", "--topic", "salaries")
    assert writer.schema(secret_id)["name"] == "Salary"


@pytest.mark.full
def test_the_nodes_of_a_secured_cluster_write_with_their_own_credentials(tmp_path):
    """The Helm chart's layout: SASL and TLS everywhere, and certificates between the nodes."""
    pem, ca = issue(tmp_path, "node", "/CN=node"), tmp_path / "ca.pem"
    login = jaas("PLAIN", 'username="node" password="s3cret-node" user_node="s3cret-node" user_app="s3cret-app"')
    settings = {
        "listener.security.protocol.map": "CLIENT:SASL_SSL,PLAINTEXT:SASL_SSL,CONTROLLER:SASL_SSL", "inter.broker.listener.name": "PLAINTEXT",
        "ssl.keystore.location": pem, "ssl.truststore.location": ca, "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN", "sasl.mechanism.controller.protocol": "PLAIN",
        **{f"listener.name.{name}.plain.sasl.jaas.config": login for name in ("client", "plaintext", "controller")},
        **{f"listener.name.{name}.ssl.client.auth": "required" for name in ("plaintext", "controller")},
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:node",
    }
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], LONG_TIMEOUTS | settings) as cluster:
        for it in cluster.nodes:
            it.url = f"https://127.0.0.1:{servers.free_port()}"
            listeners = f"CLIENT://127.0.0.1:{servers.free_port()},PLAINTEXT://{it.address},CONTROLLER://{it.controller}"
            it.configure(cluster.settings | {"listeners": listeners, LISTENER: it.url})
        cluster.start().await_voters()

        ids = [basic_api(it.url, ca, "node").register(f"s{it.id}", record(f"R{it.id}")) for it in cluster.nodes]
        for it in cluster.nodes:
            assert [basic_api(it.url, ca, "node").schema(schema_id)["name"] for schema_id in ids] == ["R1", "R2", "R3"]
            assert [basic_api(it.url, ca, user).try_register("s", '"int"')[0] for user in (None, "app")] == [401, 403]


def test_a_client_without_the_required_certificate_learns_why(tmp_path):
    url = f"https://127.0.0.1:{servers.free_port()}"
    stores = {"ssl.keystore.location": issue(tmp_path, "broker", "/CN=broker"), "ssl.truststore.location": tmp_path / "ca.pem"}
    with servers.Ringlog(["--shards", "1"], settings={LISTENER: url, "ssl.client.auth": "required", **stores}):
        client = servers.write_properties(tmp_path / "client", {"schema.registry.url": url, "ssl.truststore.location": tmp_path / "ca.pem"})
        assert "requires a client certificate" in ours("schemas", "list", "--command-config", client, code=3).err
