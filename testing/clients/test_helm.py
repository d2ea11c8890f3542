"""The Helm chart: validated against Kubernetes' schemas, and its pods run in network namespaces. The tests play the kubelet's part."""
import base64
import contextlib
import json
import re
import shutil
import ssl
import subprocess

import needs
import pytest
from confluent_kafka import Producer
from containers import PACKAGING, Container, Host
from ours import Running, wait_for
from secured import issue
from traffic import Writer

pytestmark = [pytest.mark.ours, pytest.mark.full, pytest.mark.artifacts]

CHART = PACKAGING / "helm/ringlog"
DOMAIN = "ringlog-headless.shop.svc.cluster.local"
ADMIN = "/etc/ringlog/admin"
TOKEN = "s3cret-of-the-console"
SECURED = {"tls": {"secretName": "certificate"}, "sasl": {"secretName": "passwords", "users": ["admin", "app"]},
           "rack": {"enabled": True, "byNode": {"worker-2": "cellar"}}, "external": {"enabled": True}}
MUTUAL = {"tls": {"secretName": "certificate", "combinedPem": "tls-combined.pem", "clientAuth": "required"}, "antiAffinity": "soft",
          "external": {"enabled": True, "type": "LoadBalancer", "host": "127.0.1.1{id}", "annotations": {"example.com/host": "kafka-{id}"}}}
OPEN = {"replicas": 4, "console": {"tokenSecretName": "console"}, "config": {"log.retention.bytes": 10_000_000_000, "auto.create.topics.enable": False},
        "extraEnv": [{"name": "KAFKA_NUM_PARTITIONS", "value": "2"}], "storage": {"className": "fast"}}
SINGLE = {"replicas": 1, "controllers": 1, "sasl": {"secretName": "passwords", "users": ["admin", "app"]}}
BUCKET = {"tieredStorage": {"url": "s3://history", "endpoint": "http://127.0.0.1:9", "region": "eu-west-1", "secretName": "bucket"}}
KEY_FILE = {"tieredStorage": {"url": "gs://history", "secretName": "bucket"}}
REGISTRY = {"schemaRegistry": {"enabled": True}}
IDENTITY = {"tieredStorage": {"url": "az://history", "credentials": "web-identity"},
            "serviceAccount": {"create": True, "annotations": {"azure.workload.identity/client-id": "id"}}}


def helm(folder, values, *verb, chart=CHART):
    line = [needs.installed("deployment/bin") / "helm", *(verb or ("template", "ringlog")), chart, "--namespace=shop", "--values=-", "--kube-version=1.35.0"]
    return subprocess.run(line, input=json.dumps(values), env={"HOME": folder}, capture_output=True, text=True, check=False)


def render(folder, values):
    """The resources by kind and name."""
    rendered = helm(folder, values)
    assert rendered.returncode == 0, rendered.stderr
    to_json = "import json, sys, yaml; json.dump(list(yaml.safe_load_all(sys.stdin)), sys.stdout)"
    resources = json.loads(subprocess.check_output([needs.installed("kubernetes/bin") / "python", "-c", to_json], input=rendered.stdout, text=True))
    return {(it["kind"], it["metadata"]["name"]): it for it in resources}


def certificate(folder):
    hosts = [f"DNS:*.{DOMAIN}", *(f"IP:{it}" for it in (Host.ADDRESS, "10.0.0.2", "127.0.1.10", "127.0.1.11", "127.0.1.12"))]
    pem = issue(folder, "node", "/CN=node", ",".join(hosts)).read_text()
    split = pem.index("-----BEGIN CERT")
    return {"tls.key": pem[:split], "tls.crt": pem[split:], "tls-combined.pem": pem, "ca.crt": (folder / "ca.pem").read_text()}


class Pod(Container):
    def __init__(self, host, resources, secrets, ordinal):
        stateful = resources["StatefulSet", "ringlog"]["spec"]
        name, [self.spec] = f"ringlog-{ordinal}", stateful["template"]["spec"]["containers"]
        self.labels = stateful["template"]["metadata"]["labels"] | {"statefulset.kubernetes.io/pod-name": name}
        self.ports = {it["name"]: it["containerPort"] for it in self.spec["ports"]}
        fields = {"metadata.name": name, "spec.nodeName": f"worker-{ordinal}", "status.hostIP": host.ADDRESS,
                  "metadata.labels['topology.kubernetes.io/zone']": f"zone-{ordinal}"}

        def value(variable):
            match variable:
                case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                    return fields[path]
                case {"valueFrom": {"secretKeyRef": {"name": secret, "key": key}}}:
                    return secrets[secret][key]
            return variable["value"]

        def contents(volume):
            match volume:
                case {"configMap": source}:
                    return resources["ConfigMap", source["name"]]["data"], source["defaultMode"]
                case {"secret": source}:
                    return secrets[source["secretName"]], source["defaultMode"]
            return ()

        declared = [*stateful["template"]["spec"]["volumes"], *(it["metadata"] for it in stateful["volumeClaimTemplates"])]
        self.volumes = {it["name"]: host.volume(f"{name}-{it['name']}", *contents(it)) for it in declared}
        super().__init__(host, f"{name}.{stateful['serviceName']}.shop.svc.cluster.local", {it["name"]: value(it) for it in self.spec["env"]},
                         {it["mountPath"]: self.volumes[it["name"]] for it in self.spec["volumeMounts"]}, self.spec["command"])

    def probe(self, kind):
        request = self.spec[f"{kind}Probe"]["httpGet"]
        return self.passes(request["path"], self.ports[request["port"]])

    def ready(self):
        wait_for(lambda: self.probe("readiness") and self.probe("liveness"))

    def pre_stop(self):
        return Running(self.line(*self.spec["lifecycle"]["preStop"]["exec"]["command"]))

    def admin(self, line):
        done = self.exec(ADMIN, *line.split())
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


@contextlib.contextmanager
def installed(folder, values):
    resources = render(folder, values)
    secrets = {"certificate": certificate(folder), "console": {"token": TOKEN}, "bucket": {"access-key-id": "id", "secret-access-key": "s3cret-key"},
               "passwords": {"node-password": 's3cret "of\\ nodes,$x\n', "client-passwords": "s3cret-admin,s3cret-app"}}
    with Host(folder) as host:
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
        wait_for(lambda: pods[0].exec(ADMIN, "cluster", "status").returncode == 0)
        yield host, pods
        assert not any(text in it.said() for it in pods for text in ("s3cret", "unknown and ignored", "panicked"))


def test_the_chart_archive_renders_like_its_source(tmp_path):
    archive = needs.artifact("ringlog-*.tgz")
    assert helm(tmp_path, SECURED, "lint", "--strict", chart=archive).returncode == 0
    values = SECURED | {"image": {"repository": "example.com/ringlog"}}
    assert helm(tmp_path, values, chart=archive).stdout == helm(tmp_path, values).stdout != ""


def test_the_resources_match_kubernetes_schemas(tmp_path):
    for index, values in enumerate([{}, SECURED, MUTUAL, OPEN, SINGLE, BUCKET, KEY_FILE, IDENTITY, REGISTRY]):
        linted = helm(tmp_path, values, "lint", "--strict")
        assert linted.returncode == 0, linted.stdout
        (tmp_path / f"{index}.yaml").write_text(helm(tmp_path, values).stdout)
    validate = [needs.installed("kubernetes/bin") / "python", needs.installed("kubernetes/bin") / "kubernetes-validate", "--strict"]
    subprocess.run([*validate, *tmp_path.glob("*.yaml")], check=True)

    (tmp_path / "typo.yaml").write_text(helm(tmp_path, {}).stdout.replace("readinessProbe", "readynessProbe"))
    assert subprocess.run([*validate, tmp_path / "typo.yaml"], check=False).returncode != 0


@pytest.mark.parametrize(("values", "message"), [
    ({"replicas": 2}, "at least controllers"),
    ({"controllers": 1}, "at least 3 controllers"),
    ({"controllers": 2}, "/controllers"),
    ({"tls": {"secret": "a"}}, "'secret' not allowed"),
    ({"tls": {"clientAuth": "required"}}, "need tls.secretName"),
    ({"external": {"enabled": True}}, "open to anyone"),
    (SECURED | {"external": {"enabled": True, "type": "LoadBalancer"}}, "external.host with {id}"),
    (SECURED | {"console": {"tokenSecretName": "a"}}, "without SASL"),
    (SINGLE | REGISTRY, "schemaRegistry.enabled needs tls.secretName"),
    ({"config": {"log.dirs": "/tmp"}}, "sets log.dirs itself"),
    ({"config": {"listeners": "A://:1"}}, "sets listeners itself"),
    ({"tieredStorage": {"url": "history"}}, "/tieredStorage/url"),
    ({"tieredStorage": {"region": "eu-west-1"}}, "need tieredStorage.url"),
    ({"tieredStorage": {"url": "file:///bucket"}}, "single pod"),
    ({"tieredStorage": KEY_FILE["tieredStorage"] | {"credentials": "instance"}}, "is for tieredStorage.credentials=static"),
    ({"tieredStorage": IDENTITY["tieredStorage"]}, "needs serviceAccount.create or"),
    ({"serviceAccount": {"annotations": {"a": "b"}}}, "annotations needs serviceAccount.create"),
    (BUCKET | {"config": {"remote.log.storage.url": "s3://other"}}, "sets remote.log.storage.url itself"),
])
def test_bad_values_are_refused(tmp_path, values, message):
    rendered = helm(tmp_path, values)
    assert rendered.returncode != 0 and message in rendered.stderr


def test_a_setting_restarts_the_pods_and_scaling_does_not(tmp_path):
    before, scaled, changed = (render(tmp_path, SECURED | it) for it in ({}, {"replicas": 5}, {"config": {"num.partitions": 2}}))
    templates = [it["StatefulSet", "ringlog"]["spec"]["template"] for it in (before, scaled, changed)]
    assert templates[0] == templates[1] != templates[2]
    assert before["PodDisruptionBudget", "ringlog"]["spec"] == {"maxUnavailable": 1, "selector": {"matchLabels": templates[0]["metadata"]["labels"]}}


@pytest.mark.parametrize(("ready", "values", "message"), [
    (5, {"replicas": 6}, None),
    (4, {"replicas": 5}, "a pod is not ready"),
    (5, {"replicas": 4}, "decommission"),
    (4, {"replicas": 4, "skipUpgradeChecks": True}, None),
    (5, {"replicas": 5, "controllers": 5}, "3 controllers over PLAINTEXT"),
    (5, SECURED | {"replicas": 5}, "3 controllers over PLAINTEXT"),
])
def test_an_unsafe_upgrade_is_refused(tmp_path, ready, values, message):
    # Without an API server, a value takes the place of the lookup.
    chart = shutil.copytree(CHART, tmp_path / "chart")
    helpers = chart / "templates/_helpers.tpl"
    helpers.write_text(re.sub(r"lookup .*\)", ".Values.global", helpers.read_text()))
    running = render(tmp_path, {"replicas": 5})["StatefulSet", "ringlog"] | {"status": {"readyReplicas": ready}}

    rendered = helm(tmp_path, values | {"global": running}, chart=chart)
    assert message in rendered.stderr if message else rendered.returncode == 0, rendered.stderr


def test_the_buckets_credentials_reach_the_pods(tmp_path):
    assert not re.search(r"(?i)remote.log|bucket|serviceAccountName|kind: ServiceAccount", helm(tmp_path, {}).stdout)

    resources = render(tmp_path, KEY_FILE)
    pod = resources["StatefulSet", "ringlog"]["spec"]["template"]["spec"]
    assert "\nremote.log.storage.credentials.file=/mnt/bucket/credentials.json\n" in resources["ConfigMap", "ringlog"]["data"]["server.properties"]
    assert (pod["volumes"][-1]["secret"]["secretName"], pod["containers"][0]["volumeMounts"][-1]["mountPath"]) == ("bucket", "/mnt/bucket")
    assert "ACCESS_KEY" not in json.dumps(pod)

    resources = render(tmp_path, IDENTITY)
    template = resources["StatefulSet", "ringlog"]["spec"]["template"]
    assert "\nremote.log.storage.credentials=web-identity\n" in resources["ConfigMap", "ringlog"]["data"]["server.properties"]
    assert (template["spec"]["serviceAccountName"], template["metadata"]["labels"]["azure.workload.identity/use"]) == ("ringlog", "true")
    assert resources["ServiceAccount", "ringlog"]["metadata"]["annotations"] == IDENTITY["serviceAccount"]["annotations"]


def test_a_pod_starts_with_the_buckets_keys_although_the_bucket_is_down(tmp_path):
    with installed(tmp_path, SINGLE | BUCKET) as (_, [pod]):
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


def test_the_schema_registry_is_off_by_default(tmp_path):
    assert "8081" not in helm(tmp_path, {}).stdout
    resources = render(tmp_path, REGISTRY)
    assert "\nschema.registry.listener=:8081\n" in resources["ConfigMap", "ringlog"]["data"]["server.properties"]
    assert [it["port"] for it in resources["Service", "ringlog-registry"]["spec"]["ports"]] == [8081]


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
