"""ACLs for the groups in an OAuth token. If this breaks, a member is locked out, or evades a DENY through some node or port."""
import contextlib
import json
import subprocess
import time

import needs
import pytest
import servers
from clusters import CLUSTER_ID, Cluster, KafkaNode, Node
from confluent_kafka import KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from ours import ours, wait_for
from registries import LISTENER, Api, record
from secured import Provider, issue, jaas
from test_console_logins import AUTHORIZER, Browser

pytestmark = pytest.mark.ours
#: Nodes and the administrator are anonymous super users on the listeners without SASL.
SUPER_USERS = {**AUTHORIZER, "super.users": "User:ANONYMOUS;Group:root", "min.insync.replicas": 1}
PLAIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_bob="secret";'


class Released(Node):
    def line(self):
        return [needs.installed("released/09e0ba73/ringlog"), *super().line()[1:]]

    def format(self, *options):
        servers.run([self.line()[0], "format", "--cluster-id", CLUSTER_ID, *options, self.file])


class Company:
    """A controller, and a broker with an OAuth listener. `ops` may do everything with the topics `ops-*`."""

    def __init__(self, stack, folder, controller, settings=None):
        self.provider, self.broker, self.oauth = Provider(folder), Node(folder, 1, "broker"), f"127.0.0.1:{servers.free_port()}"
        stack.callback(self.provider.server_close)
        stack.callback(self.provider.shutdown)
        cluster = stack.enter_context(Cluster([controller, self.broker], SUPER_USERS))
        self.broker.configure({
            **cluster.settings, **(settings or {}),
            "listeners": f"PLAINTEXT://{self.broker.address},OAUTH://{self.oauth}", "inter.broker.listener.name": "PLAINTEXT",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OAUTH:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url": self.provider.url,
            "sasl.oauthbearer.expected.audience": "kafka", "sasl.oauthbearer.groups.claim.name": "$.realm_access.roles"})
        cluster.start()
        self.acl("allow", "Group:ops", "all", "--topic", "ops-", "--prefixed")

    def acl(self, *words):
        ours("acls", *words, "-b", self.broker.address)

    def client(self, groups, lifetime_s=900):
        """The settings of alice. Each token has the groups that the list has by then."""
        def token(_):
            expires = int(time.time()) + lifetime_s
            return self.provider.token(realm_access={"roles": groups}, exp=expires), expires
        return {"bootstrap.servers": self.oauth, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "oauth_cb": token, "log_level": 0}

    def create(self, groups, topic):
        """The error of creating a topic, or None."""
        admin = AdminClient(self.client(groups))
        try:
            return admin.create_topics([NewTopic(topic, 1, 1)])[topic].result(60)
        except KafkaException as error:
            return error.args[0]


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


def send(producer, topic):
    """The error code of one record."""
    codes = []
    producer.produce(topic, b"x", on_delivery=lambda error, _: codes.append(error.code() if error else 0))
    assert producer.flush(60) == 0
    return codes[0]


def test_groups_count_at_the_broker_and_the_controller_and_change_with_the_token(stack, tmp_path):
    company = Company(stack, tmp_path, Node(tmp_path, 9, "controller"))
    company.acl("deny", "group:interns", "create,write", "--topic", "*")
    assert "has no name" in ours("acls", "deny", "Group:", "read", "--topic", "*", "-b", company.broker.address, code=2).err
    assert b"Group:interns" in ours("acls", "list", "Group:interns", "-b", company.broker.address).out

    for groups in ([], ["dev"], ["ops", "interns"]):
        assert company.create(groups, "ops-a").code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    assert company.create(["dev", "ops"], "ops-a") is None
    assert company.create(["root", "interns"], "other") is None
    assert send(Producer(company.client(["ops", "interns"])), "ops-a") == KafkaError.TOPIC_AUTHORIZATION_FAILED
    company.broker.says("principal=Group:interns")
    assert "no principal matches" not in company.broker.said()

    groups = ["ops"]
    producer = Producer(company.client(groups, lifetime_s=4))
    assert send(producer, "ops-a") == 0
    groups.append("interns")
    wait_for(lambda: send(producer, "ops-a") == KafkaError.TOPIC_AUTHORIZATION_FAILED)


def test_a_wildcard_stays_one_among_prefixes(stack, tmp_path):
    company = Company(stack, tmp_path, Node(tmp_path, 9, "controller"))
    rule, address = ["Group:interns", "create", "--topic", "*", "--prefixed"], company.broker.address
    company.acl("deny", *rule)
    assert company.create(["ops", "interns"], "ops-a").code() == KafkaError.TOPIC_AUTHORIZATION_FAILED

    ours("kafka-acls", "--bootstrap-server", address, "--add", "--deny-principal", "Group:interns", "--operation", "Create",
         "--topic", "*", "--resource-pattern-type", "prefixed")
    assert b"Removed 2 rules" in ours("acls", "remove", *rule, "-b", address).out


def test_all_oauth_listeners_of_a_node_read_groups_or_it_warns_that_none_does(stack, tmp_path):
    provider, node = Provider(tmp_path), Node(tmp_path, 1)
    stack.callback(provider.server_close)
    stack.callback(provider.shutdown)
    settings = {**SUPER_USERS, "listeners": f"PLAINTEXT://{node.address},A://127.0.0.1:{servers.free_port()},B://127.0.0.1:{servers.free_port()}",
                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,A:SASL_PLAINTEXT,B:SASL_PLAINTEXT", "sasl.enabled.mechanisms": "OAUTHBEARER",
                "sasl.oauthbearer.jwks.endpoint.url": provider.url, "sasl.oauthbearer.expected.audience": "kafka"}
    with node.started(settings):
        ours("acls", "deny", "Group:interns", "read", "--topic", "*", "-b", node.address)
        node.says("its members bypass on listener B")

    node.configure({**settings, "listener.name.a.sasl.oauthbearer.groups.claim.name": "groups"})
    assert "DENY ACLs would apply on A, but not on B" in ours("start", node.file, code=1).err


def test_a_token_with_too_many_groups_is_refused(stack, tmp_path):
    company = Company(stack, tmp_path, Node(tmp_path, 9, "controller"))
    names = [f"g{number}" for number in range(255)]
    assert company.create([*names, "ops"], "ops-a") is None

    errors = []
    producer = Producer({**company.client([*names, "ops", "one-more"]), "error_cb": errors.append})
    wait_for(lambda: producer.poll(0.1) >= 0 and any(it.code() == KafkaError._AUTHENTICATION for it in errors))
    company.broker.says("more than 256 groups")


@pytest.mark.full
@pytest.mark.parametrize("kind", [Released, pytest.param(KafkaNode, marks=pytest.mark.with_kafka)])
def test_a_controller_that_ignores_groups_cannot_bypass_a_deny(stack, tmp_path, kind):
    company = Company(stack, tmp_path, kind(tmp_path, 9, "controller"))
    company.acl("allow", "alice", "create", "--topic", "own-", "--prefixed")
    company.acl("deny", "Group:interns", "create", "--topic", "*")
    company.acl("deny", "Group:ops", "read", "--topic", "own-", "--prefixed")

    assert company.create(["ops"], "own-a") is None
    assert company.create(["ops"], "ops-a").code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    error = company.create(["interns"], "own-b")
    assert error.code() == KafkaError.CLUSTER_AUTHORIZATION_FAILED and "does not support ACLs for groups" in error.str()

    company.acl("allow", "alice", "describe", "--topic", "own-", "--prefixed")
    company.acl("deny", "Group:temps", "delete", "--topic", "*")
    admin = AdminClient({**company.client(["temps"]), "allow.auto.create.topics": True})
    assert admin.list_topics("own-b", 60).topics["own-b"].error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART
    company.broker.says("does not support ACLs for groups")
    assert b"own-b" not in ours("topics", "list", "-b", company.broker.address).out


@pytest.mark.full
def test_kafkas_tools_manage_and_obey_acls_for_groups(stack, tmp_path):
    company = Company(stack, tmp_path, Node(tmp_path, 9, "controller"))
    servers.java("org.apache.kafka.tools.AclCommand", "--bootstrap-server", company.broker.address, "--add", "--topic", "shared",
                 "--allow-principal", "Group:dev", "--deny-principal", "Group:interns", "--operation", "Create")
    client = servers.write_properties(tmp_path / "client", {
        "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "sasl.jaas.config": jaas("OAUTHBEARER", ""),
        "sasl.oauthbearer.token.endpoint.url": f"file:{tmp_path}/token",
        "sasl.login.callback.handler.class": "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler"})

    def create(groups):
        (tmp_path / "token").write_text(company.provider.token(realm_access={"roles": groups}))
        java, *line = servers.java_command(servers.TOOLS["topics"], "--bootstrap-server", company.oauth, "--command-config", client,
                                           "--create", "--topic", "shared")
        line = [java, f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:{tmp_path}/token", *line]
        return subprocess.run(line, capture_output=True, text=True, timeout=120, check=False).stdout

    assert "Authorization failed" in create(["dev", "interns"])
    assert "Created topic shared" in create(["dev"])


def test_groups_count_in_the_registry_and_the_console(stack, tmp_path):
    provider, node, url = Provider(tmp_path), Node(tmp_path, 1), f"http://127.0.0.1:{servers.free_port()}"
    stack.callback(provider.server_close)
    stack.callback(provider.shutdown)
    stack.enter_context(node.started({
        **AUTHORIZER, "super.users": "Group:root", LISTENER: url,
        "listeners": f"SASL_SSL://{node.address}",
        "ssl.keystore.location": issue(tmp_path, "node", "/CN=node"), "admin.listener": "https://127.0.0.1:0",
        "sasl.enabled.mechanisms": "OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url": provider.url,
        "sasl.oauthbearer.expected.audience": "kafka", "listener.name.sasl_ssl.oauthbearer.sasl.oauthbearer.groups.claim.name": "groups"}))

    def browser(groups):
        browser = Browser(node)
        wait_for(lambda: browser.log_in(token=provider.token(groups=groups)) == 200)
        return browser

    def registry(groups):
        return Api(url, authorization=f"Bearer {provider.token(groups=groups)}")

    root = browser("root")
    for principal, permission in [("Group:ops", "ALLOW"), ("Group:interns", "DENY")]:
        acl = {"resource": "TOPIC", "name": "orders", "pattern": "LITERAL", "principal": principal, "host": "*", "operation": "ALL", "permission": permission}
        assert root.call("create-acl", acl)[0] == 200

    schema = {"schema": record("Order", id="string")}
    for groups, status in [(["ops", "interns"], 403), ([], 403), (["ops"], 200)]:
        assert browser(groups).call("create-topic", {"name": "orders"})[0] == status
        assert registry(groups).call("POST", "/subjects/orders-value/versions", schema)[0] == status
    for groups, is_allowed in [(["ops"], True), (["ops", "interns"], False), ([], False)]:
        assert browser(groups).topics() == ["orders"] * is_allowed
        assert registry(groups).get("/subjects") == ["orders-value"] * is_allowed
        assert ("orders-value" in json.dumps(browser(groups).call("subjects"))) == is_allowed

    assert "bypass on listener" not in node.said()
    assert registry([7]).call("GET", "/subjects")[0] == 401
    assert Browser(node).log_in(token=provider.token(groups=[7])) == 403
    assert Api(url, authorization=f"Bearer {provider.token()}").call("GET", "/subjects")[0] == 401

    file = servers.write_properties(tmp_path / "client", {"bearer.auth.token": provider.token()})
    said = ours("schemas", "list", "--registry-url", url, "--command-config", file, code=4).err
    assert "the token lacks the claim" in said and "bearer.auth.token=TOKEN" not in said


def test_no_other_listener_vouches_for_a_token_without_its_groups(stack, tmp_path):
    provider, node, url = Provider(tmp_path), Node(tmp_path, 1), f"http://127.0.0.1:{servers.free_port()}"
    stack.callback(provider.server_close)
    stack.callback(provider.shutdown)
    store = issue(tmp_path, "node", "/CN=node")
    stack.enter_context(node.started({
        **AUTHORIZER, "super.users": "User:root", LISTENER: url,
        "listeners": f"SASL_SSL://{node.address},SASL_PLAINTEXT://127.0.0.1:{servers.free_port()},SSL://127.0.0.1:{servers.free_port()}",
        "ssl.keystore.location": store, "ssl.truststore.location": store, "listener.name.ssl.ssl.client.auth": "required",
        "sasl.enabled.mechanisms": "OAUTHBEARER,PLAIN", "sasl.oauthbearer.jwks.endpoint.url": provider.url,
        "listener.name.sasl_ssl.plain.sasl.jaas.config": PLAIN, "listener.name.sasl_plaintext.plain.sasl.jaas.config": PLAIN,
        "sasl.oauthbearer.expected.audience": "kafka", "listener.name.sasl_ssl.sasl.oauthbearer.groups.claim.name": "groups",
        "listener.name.sasl_plaintext.sasl.oauthbearer.groups.claim.name": "roles",
        "listener.name.sasl_plaintext.sasl.oauthbearer.groups.claim.required": "false"}))

    def status(**claims):
        return Api(url, authorization=f"Bearer {provider.token(**claims)}").call("GET", "/subjects")[0]

    wait_for(lambda: status(groups=["ops"]) == 200)
    assert status(groups=[7]) == status() == 401

    # A node's token has no groups, and a super user needs none.
    assert status(sub="root") == 200
