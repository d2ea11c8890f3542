"""What the Helm chart renders: valid by Kubernetes' schemas, with each value in its place, and nothing for bad values."""
import json
import re
import subprocess

import needs
import pytest
from charts import BACKUP, BUCKET, CHART, EXTRAS, IDENTITY, KERBEROS, KEY_FILE, MUTUAL, OPEN, REGISTRY, SECURED, SINGLE, helm, render, settings

pytestmark = pytest.mark.ours


def test_the_resources_match_kubernetes_schemas(tmp_path):
    for index, values in enumerate([{}, SECURED, MUTUAL, OPEN, SINGLE, BUCKET, KEY_FILE, IDENTITY, REGISTRY, BACKUP, KERBEROS, EXTRAS]):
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
    ({"kerberos": KERBEROS["kerberos"]}, "kerberos.secretName needs sasl.secretName"),
    (SINGLE | {"kerberos": KERBEROS["kerberos"]}, "kerberos.secretName needs tls.secretName"),
    ({"config": {"log.dirs": "/tmp"}}, "sets log.dirs itself"),
    ({"config": {"listeners": "A://:1"}}, "sets listeners itself"),
    ({"tieredStorage": {"url": "history"}}, "/tieredStorage/url"),
    ({"tieredStorage": {"region": "eu-west-1"}}, "need tieredStorage.url"),
    ({"tieredStorage": {"url": "file:///bucket"}}, "single pod"),
    ({"tieredStorage": KEY_FILE["tieredStorage"] | {"credentials": "instance"}}, "is for tieredStorage.credentials=static"),
    ({"tieredStorage": IDENTITY["tieredStorage"]}, "needs serviceAccount.create or"),
    ({"serviceAccount": {"annotations": {"a": "b"}}}, "annotations needs serviceAccount.create"),
    (BUCKET | {"config": {"remote.log.storage.url": "s3://other"}}, "sets remote.log.storage.url itself"),
    ({"backup": BACKUP["backup"]}, "backup.enabled needs tieredStorage.url"),
    (BUCKET | {"backup": {"enabled": True}}, "and backup.secretName"),
    (BUCKET | {"zones": {"windowMs": 100}}, "need rack.enabled and tieredStorage.url"),
    ({"zones": {"windowMs": 5}}, "/zones/windowMs"),
    ({"zones": {"subnets": {"a": ["10.0.0.0"]}}}, "/zones/subnets/a/0"),
    ({"podLabels": {"app.kubernetes.io/name": "kafka"}}, "sets the label app.kubernetes.io/name itself"),
    ({"sidecars": [{"name": "agent"}]}, "/sidecars/0"),
    ({"decommissioned": [2]}, "cluster recommission 2"),
    ({"skipCheck": {"readiness": True}}, "/skipCheck/readiness"),
])
def test_bad_values_are_refused(tmp_path, values, message):
    rendered = helm(tmp_path, values)
    assert rendered.returncode != 0 and message in rendered.stderr


@pytest.mark.parametrize(("config", "value"), [({}, "false"), ({"remote.log.backup.enable": True}, "true")])
def test_the_backup_is_off_unless_config_enables_it_as_in_release_0_4(tmp_path, config, value):
    lines = settings(render(tmp_path, BUCKET | {"config": config})).splitlines()
    assert [it for it in lines if it.startswith("remote.log.backup.enable=")] == [f"remote.log.backup.enable={value}"]


def test_the_zones_values_become_settings(tmp_path):
    zones = {"subnets": {"a": ["10.0.0.0/20", "2001:db8::/32"], "b": ["10.0.16.0/20"]}, "windowMs": 100}
    lines = settings(render(tmp_path, BUCKET | {"rack": {"enabled": True}, "zones": zones})).splitlines()
    assert {"client.rack.subnets=a=10.0.0.0/20,a=2001:db8::/32,b=10.0.16.0/20", "replication.bucket.window.ms=100"} <= set(lines)
    assert not re.search(r"client\.rack|replication\.bucket", settings(render(tmp_path, BUCKET)))


def test_a_setting_restarts_the_pods_and_scaling_does_not(tmp_path):
    before, scaled, changed = (render(tmp_path, SECURED | it) for it in ({}, {"replicas": 5}, {"config": {"num.partitions": 2}}))
    templates = [it["StatefulSet", "ringlog"]["spec"]["template"] for it in (before, scaled, changed)]
    assert templates[0] == templates[1] != templates[2]
    assert before["PodDisruptionBudget", "ringlog"]["spec"] == {"maxUnavailable": 1, "selector": {"matchLabels": templates[0]["metadata"]["labels"]}}


def test_only_a_single_pod_gets_new_clients_while_it_is_unready(tmp_path):
    assert [render(tmp_path, it)["Service", "ringlog"]["spec"].get("publishNotReadyAddresses") for it in (SINGLE, {})] == [True, None]


def test_the_buckets_credentials_reach_the_pods(tmp_path):
    assert not re.search(r"(?i)remote.log|/mnt/bucket|name: bucket|serviceAccountName|kind: ServiceAccount", helm(tmp_path, {}).stdout)

    resources = render(tmp_path, KEY_FILE)
    pod = resources["StatefulSet", "ringlog"]["spec"]["template"]["spec"]
    assert "\nremote.log.storage.credentials.file=/mnt/bucket/credentials.json\n" in settings(resources)
    assert (pod["volumes"][-1]["secret"]["secretName"], pod["containers"][0]["volumeMounts"][-1]["mountPath"]) == ("bucket", "/mnt/bucket")
    assert "ACCESS_KEY" not in json.dumps(pod)

    resources = render(tmp_path, IDENTITY)
    template = resources["StatefulSet", "ringlog"]["spec"]["template"]
    assert "\nremote.log.storage.credentials=web-identity\n" in settings(resources)
    assert (template["spec"]["serviceAccountName"], template["metadata"]["labels"]["azure.workload.identity/use"]) == ("ringlog", "true")
    assert resources["ServiceAccount", "ringlog"]["metadata"]["annotations"] == IDENTITY["serviceAccount"]["annotations"]

    resources = render(tmp_path, {"tieredStorage": {"url": "s3://history", "credentials": "container"}})
    assert "\nremote.log.storage.credentials=container\n" in settings(resources)


def test_the_schema_registry_is_off_by_default(tmp_path):
    assert "8081" not in helm(tmp_path, {}).stdout
    resources = render(tmp_path, REGISTRY)
    assert "\nschema.registry.listener=:8081\n" in settings(resources)
    assert [it["port"] for it in resources["Service", "ringlog-registry"]["spec"]["ports"]] == [8081]
    assert render(tmp_path, REGISTRY | {"replicas": 1, "controllers": 1})["Service", "ringlog-registry"]["spec"]["publishNotReadyAddresses"]


def test_the_backup_gets_its_password_from_a_secret_and_tiers_no_topic(tmp_path):
    resources = render(tmp_path, BACKUP)
    assert set(settings(resources).split()) - set(settings(render(tmp_path, BUCKET)).split()) == {"remote.log.backup.enable=true"}
    [broker] = resources["StatefulSet", "ringlog"]["spec"]["template"]["spec"]["containers"]
    assert {"name": "KAFKA_REMOTE_LOG_BACKUP_PASSWORD", "valueFrom": {"secretKeyRef": {"name": "backup", "key": "password"}}} in broker["env"]


def test_extra_volumes_containers_and_labels_leave_the_immutable_fields_alone(tmp_path):
    resources, plain = render(tmp_path, EXTRAS), render(tmp_path, {})["StatefulSet", "ringlog"]["spec"]
    stateful = resources["StatefulSet", "ringlog"]["spec"]
    assert all(stateful[it] == plain[it] for it in ("selector", "volumeClaimTemplates"))
    assert all(it["metadata"]["labels"]["team"] == "shop" for it in resources.values())
    assert stateful["template"]["metadata"]["labels"] == plain["template"]["metadata"]["labels"] | {"team": "shop", "tier": "log"}

    pod = stateful["template"]["spec"]
    broker, *sidecars = pod["containers"]
    found = [pod["initContainers"], sidecars, pod["volumes"][-1:], broker["volumeMounts"][-1:]]
    assert found == [EXTRAS[it] for it in ("initContainers", "sidecars", "extraVolumes", "extraVolumeMounts")]


def test_the_claim_template_has_the_fields_that_the_api_server_adds(tmp_path):
    [claim] = render(tmp_path, {})["StatefulSet", "ringlog"]["spec"]["volumeClaimTemplates"]
    assert (claim["apiVersion"], claim["kind"]) == ("v1", "PersistentVolumeClaim")


def test_the_scripts_pass_shellcheck():
    subprocess.run([needs.installed("deployment/bin") / "shellcheck", *CHART.glob("scripts/*")], check=True)
