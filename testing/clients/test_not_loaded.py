"""A node that has not loaded its users, ACLs or keys. If this breaks, clients with valid credentials give up during a restart."""
import base64
import contextlib
import socket
import struct

import pytest
import raw
import servers
from clusters import Cluster, Node
from ours import wait_for
from registries import LISTENER, Api
from secured import Provider, jaas
from watched import address_in, http

pytestmark = pytest.mark.ours
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:node"}


def basic(url, pair):
    return Api(url, authorization=f"Basic {base64.b64encode(pair.encode()).decode()}")


@contextlib.contextmanager
def sasl(port, mechanism):
    with socket.create_connection(("127.0.0.1", port), 30) as sock:
        raw.send(sock, 17, 1, raw.string(mechanism))
        assert raw.response(sock).take("h") == 0
        yield sock


def error_code(sock, key, version, body, flexible=False):
    """Of the response, or None if the node closes the connection instead."""
    raw.send(sock, key, version, body, flexible)
    return raw.response(sock, flexible).take("h") if sock.recv(1, socket.MSG_PEEK) else None


def authenticate(sock, message):
    return error_code(sock, 36, 1, struct.pack(">i", len(message)) + message.encode())


def test_a_node_without_a_quorum_calls_no_user_wrong(tmp_path):
    login = jaas("PLAIN", 'username="node" password="n" user_node="n" user_app="a"')
    settings = AUTHORIZER | {
        "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT", "inter.broker.listener.name": "PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256", "sasl.mechanism.inter.broker.protocol": "PLAIN", "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.plaintext.plain.sasl.jaas.config": login, "listener.name.controller.plain.sasl.jaas.config": login, "min.insync.replicas": 1,
    }
    with Cluster([Node(tmp_path, 1), Node(tmp_path, 2, "controller")], settings) as cluster:
        node, port = cluster[1], servers.free_port()
        node.configure(cluster.settings | {LISTENER: f"127.0.0.1:{port}"})

        def verdicts():
            """Of the registry for an unknown and an unauthorized user, and of the controller listener for the same."""
            found = [basic(f"http://127.0.0.1:{port}", pair).call("GET", "/subjects/s/versions")[0] for pair in ("alice:a", "app:a")]
            with sasl(node.controller_port, "SCRAM-SHA-256") as sock:
                assert authenticate(sock, "n,,n=alice,r=nonce") == 0
                found.append(authenticate(sock, "c=biws,r=nonce,p=AAAA"))
            with sasl(node.controller_port, "PLAIN") as sock:
                assert authenticate(sock, "\0app\0a") == 0
                describe_quorum = b"\x02\x13__cluster_metadata\x02" + bytes(7)
                return [*found, error_code(sock, 55, 0, describe_quorum, flexible=True)]

        node.format()
        node.start()
        wait_for(lambda: servers.is_open(port) and servers.is_open(node.controller_port), servers.START_S)
        assert verdicts() == [503, 503, None, None]

        cluster[2].start()
        node.ready()
        assert verdicts() == [401, 403, 58, 31]


def test_a_token_is_not_wrong_until_its_key_was_looked_for(tmp_path):
    provider, node, url = Provider(tmp_path), Node(tmp_path, 1), f"http://127.0.0.1:{servers.free_port()}"
    settings = {
        "listeners": f"SASL_PLAINTEXT://{node.address}", "sasl.enabled.mechanisms": "OAUTHBEARER", LISTENER: url,
        "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config": jaas("OAUTHBEARER", ""), "sasl.oauthbearer.expected.audience": "kafka",
        "sasl.oauthbearer.jwks.endpoint.url": provider.url, "sasl.oauthbearer.jwks.endpoint.refresh.ms": 1000,
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms": 100,
    }

    def verdicts(token):
        """Of the registry, the console and the broker."""
        registry = Api(url, authorization=f"Bearer {token}").call("GET", "/schemas/types")[0]
        console = http(address_in(node.said(), "console") + "/api/login", "POST", {"token": token}).status
        with sasl(node.port, "OAUTHBEARER") as sock:
            code = authenticate(sock, f"n,,\x01auth=Bearer {token}\x01\x01")
        return registry, console, "closed" if code is None else "responded"

    provider.is_down = True
    with contextlib.ExitStack() as stack:
        stack.callback(provider.server_close)
        stack.callback(provider.shutdown)
        stack.enter_context(node.started(settings))

        # First the node has no keys at all, and then it lacks the provider's new one.
        for following in ("second", "third"):
            token = provider.token()
            assert verdicts(token) == (503, 503, "closed")
            provider.is_down = False
            wait_for(lambda token=token: verdicts(token) == (200, 200, "responded"))
            wait_for(lambda: verdicts(provider.token({"kid": "forged"})) == (401, 403, "responded"))
            provider.is_down = True
            fetches = provider.fetches
            wait_for(lambda fetches=fetches: provider.fetches > fetches)
            provider.rotate(following)
