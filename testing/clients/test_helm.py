"""The Helm chart's pods, run in network namespaces. The tests play the kubelet's part."""
import base64
import contextlib
import json
import re
import shutil
import ssl
import time
import types

import needs
import pytest
from buckets import ACCESS_KEY, REGION, SECRET_KEY, Minio
from charts import BACKUP, BUCKET, KERBEROS, MUTUAL, OPEN, REGISTRY, SECURED, SINGLE, helm, render
from confluent_kafka import Producer
from containers import Container, Host, put_files
from ours import Running, wait_for
from realms import Realm
from secured import issue
from traffic import Writer

pytestmark = [pytest.mark.ours, pytest.mark.full, pytest.mark.artifacts]

DOMAIN = "ringlog-headless.shop.svc.cluster.local"
ADMIN = "/etc/ringlog/admin"
TOKEN = "s3cret-of-the-console"
SECURITY = {key: SECURED[key] for key in ("tls", "sasl")}


def certificate(folder):
    hosts = [f"DNS:*.{DOMAIN}", *(f"IP:{it}" for it in (Host.ADDRESS, "10.0.0.2", "127.0.1.10", "127.0.1.11", "127.0.1.12"))]
    pem = issue(folder, "node", "/CN=node", ",".join(hosts)).read_text()
    split = pem.index("-----BEGIN CERT")
    return {"tls.key": pem[:split], "tls.crt": pem[split:], "tls-combined.pem": pem, "ca.crt": (folder / "ca.pem").read_text()}


class Pod(Container):
    def __init__(self, host, resources, secrets, ordinal):
        self.host, self.secrets, self.ordinal = host, secrets, ordinal
        stateful, name = resources["StatefulSet", "ringlog"]["spec"], f"ringlog-{ordinal}"
        self.labels = stateful["template"]["metadata"]["labels"] | {"statefulset.kubernetes.io/pod-name": name}
        declared = [*stateful["template"]["spec"]["volumes"], *(it["metadata"] for it in stateful["volumeClaimTemplates"])]
        self.volumes = {it["name"]: host.volume(f"{name}-{it['name']}") for it in declared}
        self.update(resources)
        self.ports = {it["name"]: it["containerPort"] for it in self.spec["ports"]}
        super().__init__(host, f"{name}.{stateful['serviceName']}.shop.svc.cluster.local", self.environment,
                         {it["mountPath"]: self.volumes[it["name"]] for it in self.spec["volumeMounts"]}, self.spec["command"])

    def update(self, resources):
        """Takes the variables and files of a revision, for the next start. That is a new pod, so its emptyDir is empty."""
        for file in self.volumes["tmp"].iterdir():
            shutil.rmtree(file) if file.is_dir() else file.unlink()
        template = resources["StatefulSet", "ringlog"]["spec"]["template"]
        [self.spec] = template["spec"]["containers"]
        fields = {"metadata.name": f"ringlog-{self.ordinal}", "spec.nodeName": f"worker-{self.ordinal}", "status.hostIP": self.host.ADDRESS,
                  "metadata.labels['topology.kubernetes.io/zone']": f"zone-{self.ordinal}"}
        fields |= {f"metadata.annotations['{key}']": text for key, text in template["metadata"]["annotations"].items()}

        def value(variable):
            match variable:
                case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                    return fields[path]
                case {"valueFrom": {"secretKeyRef": {"name": secret, "key": key}}}:
                    return self.secrets[secret][key]
            return variable["value"]

        def contents(volume):
            match volume:
                case {"projected": {"sources": [{"downwardAPI": own}, {"configMap": shared}], "defaultMode": mode}}:
                    files = {it["path"]: resources["ConfigMap", shared["name"]]["data"][it["key"]] for it in shared["items"]}
                    return files | {it["path"]: fields[it["fieldRef"]["fieldPath"]] for it in own["items"]}, mode
                case {"secret": source}:
                    return self.secrets[source["secretName"]], source["defaultMode"]
            return {}, 0

        self.environment = {it["name"]: value(it) for it in self.spec["env"]}
        for volume in template["spec"]["volumes"]:
            put_files(self.volumes[volume["name"]], *contents(volume))
        return self

    def probe(self, kind):
        request = self.spec[f"{kind}Probe"]["httpGet"]
        return self.passes(request["path"], self.ports[request["port"]])

    def startup_probe(self):
        assert self.process.poll() is None, self.said()[-1000:]
        return self.exec(*self.spec["startupProbe"]["exec"]["command"])

    def ready(self):
        wait_for(lambda: self.startup_probe().returncode == 0, every=0.3)
        wait_for(lambda: self.probe("readiness") and self.probe("liveness"))

    def pre_stop(self):
        return Running(self.line(*self.spec["lifecycle"]["preStop"]["exec"]["command"]))

    def admin(self, line):
        done = self.exec(ADMIN, *line.split())
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


@contextlib.contextmanager
def installed(folder, values, status=0, more_secrets=lambda _: {}):
    """Waits until `cluster status` exits with `status`. `more_secrets` is called with the host."""
    resources = render(folder, values)
    secrets = {"certificate": certificate(folder), "console": {"token": TOKEN}, "backup": {"password": "s3cret-backup"},
               "bucket": {"access-key-id": "id", "secret-access-key": "s3cret-key"}, "minio": {"access-key-id": ACCESS_KEY, "secret-access-key": SECRET_KEY},
               "passwords": {"node-password": 's3cret "of\\ nodes,$x\n', "client-passwords": "s3cret-admin,s3cret-app"}}
    with Host(folder) as host:
        secrets |= more_secrets(host)
        pods = [Pod(host, resources, secrets, n) for n in range(resources["StatefulSet", "ringlog"]["spec"]["replicas"])]
        for service in (it["spec"] for (kind, _), it in resources.items() if kind == "Service"):
            selected = [it for it in pods if service["selector"].items() <= it.labels.items()]
            assert selected and all(it["targetPort"] in selected[0].ports for it in service["ports"])
            if "type" in service:
                [pod], [port] = selected, service["ports"]
                address = (host.ADDRESS, port["nodePort"]) if service["type"] == "NodePort" else (f"127.0.1.1{pods.index(pod)}", port["port"])
                host.publish(address, pod, pod.ports[port["targetPort"]])

        for pod in [it.start() for it in pods]:
            pod.ready()
        wait_for(lambda: pods[0].exec(ADMIN, "cluster", "status").returncode == status)
        yield host, pods
        assert not any(text in it.said() for it in pods for text in ("s3cret", "unknown and ignored", "panicked"))


def test_the_chart_archive_renders_like_its_source(tmp_path):
    archive = needs.artifact("ringlog-*.tgz")
    assert helm(tmp_path, SECURED, "lint", "--strict", chart=archive).returncode == 0
    values = SECURED | {"image": {"repository": "example.com/ringlog"}}
    assert helm(tmp_path, values, chart=archive).stdout == helm(tmp_path, values).stdout != ""


def test_a_pod_starts_with_the_buckets_keys_although_the_bucket_is_down(tmp_path):
    with installed(tmp_path, SINGLE | BUCKET, status=1) as (_, [pod]):
        wait_for(lambda: "s3://history at http://127.0.0.1:9" in pod.said())
        pod.admin("topics create orders -c remote.storage.enable=true")


def test_a_fourth_pod_is_a_broker_and_the_console_takes_the_token(tmp_path):
    with installed(tmp_path, OPEN) as (host, pods):
        api, token = f"http://{pods[3].address}:9644/api", {"authorization": f"Bearer {TOKEN}"}
        assert host.http(f"{api}/cluster").status == 401
        assert [it["roles"] for it in json.loads(host.http(f"{api}/cluster", **token).text)["nodes"]] == [["broker", "controller"]] * 3 + [["broker"]]
        configs = {it["name"]: it["value"] for it in json.loads(host.http(f"{api}/configs?kind=broker&name=3", **token).text)["configs"]}
        assert [configs[it] for it in ("log.retention.bytes", "auto.create.topics.enable", "num.partitions", "admin.token")] == ["10000000000", "false", "2", None]


def test_a_single_pod_with_sasl_serves_a_group(tmp_path):
    with installed(tmp_path, SINGLE) as (host, [pod]):
        admin = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "admin", "sasl.password": "s3cret-admin"}
        assert host.kcat(f"{pod.name}:9092", "-P", "-t", "orders", settings=admin, stdin="one\n").returncode == 0
        assert host.kcat(f"{pod.name}:9092", "-G", "billing", "-c1", "-obeginning", "orders", settings=admin).stdout == "one\n"
        assert not pod.passes("/", 9644), "passwords would cross the network in the clear"


def test_a_pod_accepts_kerberos_but_not_under_a_super_users_name(tmp_path, monkeypatch):
    with contextlib.ExitStack() as stack:
        realm = None

        def start_realm(host):
            nonlocal realm
            realm = stack.enter_context(host.call(lambda: Realm(tmp_path)))
            realm.add(f"kafka/ringlog-0.{DOMAIN}"), realm.add("admin")
            return {"realm": {"krb5.conf": realm.config.read_text(), "keytab": realm.keytab("kafka").read_bytes()}}

        host, [pod] = stack.enter_context(installed(tmp_path, KERBEROS, more_secrets=start_realm))
        for name, value in realm.environment.items():
            monkeypatch.setenv(name, value)
        needs.sasl_module("gssapiv2", "libsasl2-modules-gssapi-mit")
        pod.admin("topics create orders"), pod.admin("acls allow alice all --topic orders")

        def kcat(user, *words, stdin=""):
            host.call(lambda: realm.kinit(user))
            settings = {"security.protocol": "SASL_SSL", "ssl.ca.location": tmp_path / "ca.pem", "sasl.kerberos.min.time.before.relogin": 0}
            return host.kcat(f"{pod.name}:9092", *words, "-t", "orders", settings=settings, stdin=stdin)

        assert kcat("alice", "-P", stdin="one\n").returncode == 0
        assert kcat("alice", "-C", "-e").stdout == "one\n"
        assert "invalid credentials" in kcat("admin", "-L").stderr


def test_mtls_through_load_balancers_and_a_renewed_certificate(tmp_path):
    with installed(tmp_path, MUTUAL) as (host, pods):
        (pods[0].volumes["tls"] / "tls-combined.pem").write_text(certificate(tmp_path)["tls-combined.pem"])
        wait_for(lambda: "EXTERNAL has new certificates" in pods[0].said())

        own, anonymous = issue(tmp_path, "app", "/CN=app"), {"security.protocol": "SSL", "ssl.ca.location": tmp_path / "ca.pem"}
        app = anonymous | {"ssl.key.location": own, "ssl.certificate.location": own}
        assert "broker 2 at 127.0.1.12:9095" in host.kcat("127.0.1.10:9095", "-L", "-m60", settings=app).stdout
        assert host.kcat("127.0.1.10:9095", "-P", "-t", "orders", settings=app, stdin="one\n").returncode == 0
        assert host.kcat("127.0.1.10:9095", "-L", settings=anonymous).returncode != 0


def secured_client(folder, user):
    return {"security.protocol": "SASL_SSL", "ssl.ca.location": str(folder / "ca.pem"), "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": user, "sasl.password": f"s3cret-{user}"}


def test_secrets_racks_and_node_ports_take_effect(tmp_path):
    with installed(tmp_path, SECURED) as (host, pods):
        assert [it["rack"] for it in json.loads(pods[0].admin("cluster status -o json"))["nodes"]] == ["zone-0", "zone-1", "cellar"]
        server, app = f"{host.ADDRESS}:31090", secured_client(tmp_path, "app")
        listed = host.kcat(server, "-L", "-m60", "-t", "orders", settings=app).stdout
        assert f"broker 2 at {host.ADDRESS}:31092" in listed and "authorization failed" in listed

        api, trust = f"https://{pods[0].address}:9644/api", ssl.create_default_context(cafile=tmp_path / "ca.pem")
        token = json.loads(host.http(f"{api}/login", "POST", {"user": "admin", "password": "s3cret-admin"}, trust).text)["token"]
        users = json.loads(host.http(f"{api}/users", context=trust, authorization=f"Bearer {token}").text)["users"]
        assert [it["name"] for it in users] == ["admin", "app", "ringlog-node"]

        pods[0].stop()
        pods[0].environment["ZONE"] = ""
        assert pods[0].start().process.wait(60) != 0 and "add worker-0 to rack.byNode" in pods[0].said()


def test_the_schema_registry_has_the_clusters_certificate_and_users(tmp_path):
    with installed(tmp_path, SECURED | REGISTRY) as (host, pods):
        trust = ssl.create_default_context(cafile=tmp_path / "ca.pem")

        def register(user, password):
            basic = base64.b64encode(f"{user}:{password}".encode()).decode()
            url = f"https://{pods[0].address}:8081/subjects/orders-value/versions"
            return host.http(url, "POST", {"schema": '"int"'}, trust, authorization=f"Basic {basic}").status

        assert [register("admin", "wrong"), register("app", "s3cret-app"), register("admin", "s3cret-admin")] == [401, 403, 200]


def test_a_rolling_restart_waits_until_it_is_safe_and_loses_nothing(tmp_path):
    with installed(tmp_path, SECURED) as (host, pods):
        pods[0].admin("topics create orders -p 3"), pods[0].admin("topics create unreplicated -p 3 -r 1")
        server, admin = f"{host.ADDRESS}:31090", secured_client(tmp_path, "admin")
        producer = host.call(lambda: Producer({"bootstrap.servers": server, "enable.idempotence": True, "log_level": 0, "reconnect.backoff.max.ms": 200, **admin}))
        writer = Writer(producer, "orders", 3, pause_s=0.02)
        try:
            for pod in reversed(pods):
                goal = len(writer.acked) + 30
                wait_for(lambda goal=goal: len(writer.acked) > goal)
                hook = pod.pre_stop()
                assert hook.wait() == 0, hook.errors
                pod.stop(), pod.start().ready()

            pods[2].stop()
            assert pods[1].exec("/etc/ringlog/pre-stop", "1").returncode == 1, "the other two are needed"
            assert pods[2].pre_stop().wait() == 0, "a pod without a broker does not wait"
            hook = pods[1].pre_stop()
            pods[2].start()
            assert hook.wait() == 0, hook.errors
        finally:
            writer.running = False

        writer.finish(90)
        assert len(writer.acked) == writer.count
        read = host.kcat(server, "-C", "-t", "orders", f"-c{writer.count}", settings=admin).stdout
        assert sorted(map(int, read.split())) == list(range(writer.count))


def produce(pod, text):
    done = pod.exec(ADMIN, "produce", "orders", stdin=text)
    assert done.returncode == 0, done.stderr


def voters(pod):
    status = json.loads(pod.exec(ADMIN, "cluster", "status", "-o", "json").stdout or "{}")
    return [it["id"] for it in status.get("nodes", []) if it["quorum"] in ("leader", "voter")]


def await_restore_point(pod):
    now = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime())

    def is_newer():
        point = re.search(r"complete up to (\S{19})", pod.exec(ADMIN, "restore", "--dry-run").stdout)
        return point and point[1] > now

    wait_for(is_newer, seconds=180, every=1)


@pytest.mark.parametrize("security", [{}, SECURITY], ids=["open", "secured"])
def test_one_pod_becomes_three_and_three_controllers_five(tmp_path, security):
    with installed(tmp_path, security | {"replicas": 1, "controllers": 1}) as (host, pods):
        pods[0].admin("topics create orders"), produce(pods[0], "1\n")

        def add(resources, count):
            added = [Pod(host, resources, pods[0].secrets, n) for n in range(len(pods), count)]
            for pod in [it.start() for it in added]:
                wait_for(lambda pod=pod: pod.probe("liveness"))
            pods.extend(added)

        # As in an upgrade, the new pods run before the first one restarts.
        three = render(tmp_path, security)
        add(three, 3)
        pods[0].stop(), pods[0].update(three).start()
        wait_for(lambda: all(it.probe("readiness") for it in pods) and voters(pods[0]) == [0, 1, 2])
        pods[0].admin("topics set-replication-factor orders 3"), produce(pods[2], "3\n")

        # One of the new controllers has been a broker.
        add(render(tmp_path, security | {"replicas": 4}), 4), pods[3].ready()
        five = render(tmp_path, security | {"replicas": 5, "controllers": 5})
        add(five, 5), pods[4].ready()
        for pod in reversed(pods[:4]):
            pod.stop(), pod.update(five).start().ready()
        wait_for(lambda: voters(pods[0]) == [0, 1, 2, 3, 4])

        # Two of the first three controllers are no longer a majority.
        pods[0].kill(), pods[1].kill()
        wait_for(lambda: pods[4].exec(ADMIN, "topics", "create", "later", "--if-not-exists").returncode == 0)
        assert pods[4].admin("consume orders --offset start --exit") == "1\n3\n"


def test_a_pod_joins_and_leaves_twice_with_the_same_volume(tmp_path):
    with installed(tmp_path, {}) as (host, pods):
        pods[0].admin("topics create orders -p 4")
        # The pods' volumes are on this machine's disk, however full that is.
        pods[0].admin("configs set broker default balancer.disk.high.percent=100 balancer.disk.low.percent=100")
        fourth = Pod(host, render(tmp_path, {"replicas": 4}), pods[0].secrets, 3)
        for count in (1, 2):
            fourth.start().ready()
            if count > 1:
                pods[0].admin("cluster recommission 3")
            pods[0].admin("cluster rebalance")
            # A partition gets its directory with its first record.
            for index in range(4):
                assert pods[0].exec(ADMIN, "produce", "orders", "-p", str(index), stdin=f"{count}\n").returncode == 0
            assert len(list(fourth.volumes["data"].glob("data/orders-?"))) == 3
            pods[0].admin("cluster decommission 3")
            hook = fourth.pre_stop()
            assert hook.wait() == 0, hook.errors
            fourth.stop()
            wait_for(lambda: pods[0].exec(ADMIN, "cluster", "status").returncode == 0)
        assert sorted(pods[0].admin("consume orders --offset start --exit").split()) == ["1"] * 4 + ["2"] * 4


def test_a_release_is_restored_twice_with_the_pods_own_settings(tmp_path):
    values = BACKUP | SECURITY | {"config": {"remote.log.backup.interval.ms": 1000}}
    values["tieredStorage"] = {"url": "s3://bucket-0", "endpoint": f"http://{Host.ADDRESS}:9000", "region": REGION, "secretName": "minio"}
    with installed(tmp_path, SECURITY) as (host, pods), host.call(lambda: Minio(tmp_path)) as minio:
        host.call(minio.new_bucket)
        host.publish((host.ADDRESS, 9000), types.SimpleNamespace(address="127.0.0.1"), int(minio.address.partition(":")[2]))
        pods[0].admin("topics create orders")
        for pod in reversed(pods):
            pod.stop(), pod.update(render(tmp_path, values)).start().ready()

        for count in (1, 2):
            pods[0].admin("kafka-features upgrade --feature ringlog.version=3")
            produce(pods[0], f"{count}\n")
            await_restore_point(pods[0])

            resources = render(tmp_path, values | {"clusterId": f"{count:020}AA"})
            for pod in pods:
                pod.kill(), shutil.rmtree(pod.volumes["data"] / "data")
            for pod in [it.update(resources).start() for it in pods]:
                pod.ready()
            pods[0].admin("restore"), pods[0].admin("cluster recover --finish")
            assert pods[0].admin("consume orders --offset start --exit").split() == ["1", "2"][:count]
