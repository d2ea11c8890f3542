"""The compose file and Bitnami's variables, run in network namespaces."""
import json
import shutil
import subprocess

import needs
import pytest
from containers import PACKAGING, Container, Host
from ours import wait_for
from realms import Realm
from secured import issue

pytestmark = [pytest.mark.ours, pytest.mark.artifacts]
TOKEN = "c2VjcmV0+of/the+console=="


@pytest.fixture
def host(tmp_path):
    with Host(tmp_path) as host:
        yield host


def compose(host, *additions, **variables):
    """The containers of the compose file and of these additions, started and healthy."""
    files = [f"--file={PACKAGING / name}" for name in ("compose.yaml", *additions)]
    line = [needs.installed("deployment/bin") / "docker-compose", *files, "config", "--format", "json"]
    services = json.loads(subprocess.check_output(line, env={"HOME": host.folder, **variables}))["services"]
    [build] = (it["build"] for it in services.values() if "build" in it)
    assert (PACKAGING / "Containerfile").samefile(f"{build['context']}/{build['dockerfile']}")
    for name, service in services.items():
        assert service["image"] == host.image.name or not host.image.name.startswith("localhost/")
        # A variable without a value is not passed to the container.
        environment = {key: value for key, value in service["environment"].items() if value is not None}
        node = Container(host, name, environment, {it["target"]: host.volume(it["source"]) for it in service["volumes"]})
        for port in service["ports"]:
            host.publish((port["host_ip"], int(port["published"])), node, port["target"])

    def health(node):
        return node.exec(*services[node.name]["healthcheck"]["test"][1:])

    first, *others = host.containers
    first.start(), wait_for(lambda: first.passes("/livez"))
    assert (health(first).returncode, health(first).stdout) == (1, "starting\n")
    for node in [first, *(it.start() for it in others)]:
        wait_for(lambda node=node: health(node).returncode == 0, every=0.5)
    return host.containers


def test_the_compose_file_serves_the_host_and_survives_a_node(host):
    nodes = compose(host, RINGLOG_CONSOLE_TOKEN=TOKEN)
    assert host.kcat("localhost:9092", "-P", "-t", "orders", stdin="one\n").returncode == 0
    wait_for(lambda: nodes[0].exec("ringlog", "cluster", "status").returncode == 0)
    for index in range(3):
        wait_for(lambda index=index: "\nringlog_brokers 3\n" in host.http(f"http://127.0.0.1:{9404 + index}/metrics").text)
        disks = f"http://127.0.0.1:{9644 + index}/api/disks"
        assert host.http(disks).status == 401
        wait_for(lambda disks=disks: [it["broker"] for it in json.loads(host.http(disks, authorization=f"Bearer {TOKEN}").text)["dirs"]] == [1, 2, 3])

    nodes[0].kill()
    assert host.kcat("localhost:9093", "-P", "-t", "orders", "-Xenable.idempotence=true", stdin="two\n").returncode == 0
    nodes[0].start().ready()
    assert host.kcat("ringlog-1:19092", "-C", "-t", "orders", "-c2").stdout == "one\ntwo\n"


@pytest.mark.full
def test_without_a_token_the_console_stays_inside_its_container(host):
    node = compose(host)[0]
    assert node.passes() and not node.passes("/", 9644) and not node.passes("/subjects", 8081)
    assert "remote.log.storage" not in node.said()


@pytest.mark.full
def test_every_node_of_the_compose_file_serves_the_schema_registry(host):
    compose(host, "compose.registry.yaml")
    assert host.http("http://127.0.0.1:8081/subjects/orders-value/versions", "POST", {"schema": '"int"'}).status == 200
    assert [json.loads(host.http(f"http://127.0.0.1:{port}/subjects").text) for port in (8082, 8083)] == [["orders-value"]] * 2


def test_the_image_accepts_and_makes_kerberos_logins(host, tmp_path):
    """Its root is read-only, so the replay cache must be on the volume."""
    with host.call(lambda: Realm(tmp_path, address=host.ADDRESS)) as realm:
        realm.add("kafka/ringlog")
        client = realm.client(settings={"sasl.jaas.config": realm.jaas("alice", "/mnt/kerberos/alice.keytab")})
        files = {"krb5.conf": realm.config, "client": client, **{f"{it}.keytab": realm.keytab(it) for it in ("kafka", "alice")}}
        secret = host.volume("kerberos", {name: path.read_bytes() for name, path in files.items()})
        variables = {"KAFKA_LISTENERS": "SECURE://:9092", "KAFKA_ADVERTISED_LISTENERS": "SECURE://ringlog:9092",
                     "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "SECURE:SASL_PLAINTEXT", "KRB5_CONFIG": "/mnt/kerberos/krb5.conf",
                     "KAFKA_LISTENER_NAME_SECURE_GSSAPI_SASL_JAAS_CONFIG": realm.jaas("kafka/ringlog", "/mnt/kerberos/kafka.keytab")}
        data = host.volume("data")
        node = Container(host, "ringlog", variables, {"/mnt/kerberos": secret, "/var/lib/ringlog": data}).start()
        node.ready()
        options = ["-b", "ringlog:9092", "--command-config", "/mnt/kerberos/client"]
        produced = node.exec("ringlog", "produce", "t", *options, stdin="one\n")
        assert produced.returncode == 0, produced.stderr
        assert node.exec("ringlog", "consume", "t", "--exit", *options).stdout == "one\n"
        assert realm.issued("TGS_REQ", "alice") >= 2 and list(data.rglob(".kerberos-replay-cache"))


def test_the_registry_flag_serves_beyond_the_container(host):
    node = Container(host, "ringlog", {}, {}, [*host.image.config["Entrypoint"], "--registry"]).start()
    wait_for(lambda: node.passes("/subjects", 8081))


@pytest.mark.full
def test_the_compose_file_passes_on_a_bucket(host):
    # Nothing listens at the endpoint, which must not keep a node from starting.
    bucket = {"URL": "s3://history", "ENDPOINT": "http://127.0.0.1:9", "REGION": "eu-west-1", "ACCESS_KEY_ID": "id", "SECRET_ACCESS_KEY": "s3cret"}
    for node in compose(host, **{f"KAFKA_REMOTE_LOG_STORAGE_{name}": value for name, value in bucket.items()}):
        wait_for(lambda node=node: "s3://history at http://127.0.0.1:9" in node.said())
        assert "s3cret" not in node.said()


@pytest.mark.full
def test_bitnamis_variables_form_a_secured_cluster_that_survives_a_lost_disk(host, tmp_path):
    names, password = [f"kafka-{n}" for n in range(3)], 'a"b\\c${d}'
    pem = issue(tmp_path, "node", "/CN=node", ",".join(f"DNS:{it}" for it in names)).read_text()
    split = pem.index("-----BEGIN CERT")
    stores = {"kafka.keystore.key": pem[:split], "kafka.keystore.pem": pem[split:], "kafka.truststore.pem": (tmp_path / "ca.pem").read_text()}
    mounts = {"/opt/bitnami/kafka/config/certs": host.volume("certs", stores), "/run/secrets": host.volume("secrets", {"clients": f"first,{password}\n"})}
    shared = {
        "KAFKA_CFG_PROCESS_ROLES": "controller,broker", "KAFKA_CLUSTER_ID": "abcdefghijklmnopqrstuv", "KAFKA_TLS_TYPE": "PEM",
        "KAFKA_CFG_LISTENERS": "SASL_SSL://:9092,CONTROLLER://:9093", "KAFKA_CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:SASL_PLAINTEXT,SASL_SSL:SASL_SSL", "KAFKA_CFG_INTER_BROKER_LISTENER_NAME": "SASL_SSL",
        "KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": ",".join(f"{it}:9093" for it in names),
        "KAFKA_INITIAL_CONTROLLERS": ",".join(f"{n}@{it}:9093:{n}bcdefghijklmnopqrstuA" for n, it in enumerate(names)),
        "KAFKA_CLIENT_USERS": "alice,bob@example", "KAFKA_CLIENT_PASSWORDS_FILE": "/run/secrets/clients", "KAFKA_CLIENT_LISTENER_NAME": "SASL_SSL",
        "KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL": "PLAIN", "KAFKA_CONTROLLER_USER": "controller", "KAFKA_CONTROLLER_PASSWORD": "s3cret-c",
        "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "SCRAM-SHA-256", "KAFKA_INTER_BROKER_USER": "broker", "KAFKA_INTER_BROKER_PASSWORD": "s3cret-b",
        "KAFKA_CREATE_TOPICS": "orders:1:3", "KAFKA_CFG_AUTO_CREATE_TOPICS_ENABLE": "false", "KAFKA_CFG_MIN_INSYNC_REPLICAS": 3,
    }
    disks = [host.volume(name) for name in names]
    nodes = [Container(host, name, shared | {"KAFKA_CFG_NODE_ID": n, "KAFKA_CFG_ADVERTISED_LISTENERS": f"SASL_SSL://{name}:9092"},
                       mounts | {"/bitnami/kafka": disks[n]}) for n, name in enumerate(names)]
    for node in [it.start() for it in nodes]:
        node.ready()
    wait_for(lambda: any("created topic orders" in it.said() for it in nodes))

    bob = {"security.protocol": "SASL_SSL", "ssl.ca.location": tmp_path / "ca.pem", "sasl.mechanism": "PLAIN", "sasl.username": "bob@example", "sasl.password": password}
    mechanisms = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]
    for mechanism in mechanisms:
        written = host.kcat("kafka-0:9092", "-P", "-t", "orders", settings=bob | {"sasl.mechanism": mechanism, "enable.idempotence": True}, stdin=f"{mechanism}\n")
        assert written.returncode == 0, written.stderr
    assert "Authentication failed" in host.kcat("kafka-0:9092", "-L", settings=bob | {"sasl.username": "user", "sasl.password": "bitnami"}).stderr

    wait_for(lambda: "node 0 votes with" in nodes[0].said())
    nodes[0].kill(), shutil.rmtree(disks[0] / "data"), nodes[0].start()
    wait_for(lambda: nodes[0].passes("/readyz/in-sync") and nodes[0].said().count("node 0 votes with") == 2)
    assert host.kcat("kafka-0:9092", "-C", "-t", "orders", "-c3", settings=bob).stdout.split() == mechanisms
    assert not any(text in it.said() for it in nodes for text in ("s3cret", "unknown and ignored"))
    assert "on port 9404 without authentication" in nodes[0].said()


@pytest.mark.full
def test_a_single_initial_controller_takes_brokers(host):
    shared = {"KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": "kafka-0:9093", "KAFKA_INITIAL_CONTROLLERS": "0@kafka-0:9093:abcdefghijklmnopqrstuA",
              "KAFKA_CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER"}
    for n, (roles, more) in enumerate([("broker,controller", ",CONTROLLER://:9093"), ("broker", "")]):
        own = {"KAFKA_CFG_NODE_ID": n, "KAFKA_CFG_PROCESS_ROLES": roles, "KAFKA_CFG_LISTENERS": f"PLAINTEXT://kafka-{n}:9092{more}"}
        Container(host, f"kafka-{n}", shared | own, {"/bitnami/kafka": host.volume(f"data-{n}")}).start().ready()
    assert "2 brokers" in host.kcat("kafka-1:9092", "-L", "-m60").stdout
