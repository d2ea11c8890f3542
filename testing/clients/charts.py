"""Renders the Helm chart without a cluster, and has values that cover its features."""
import json
import subprocess

import needs
import servers

CHART = servers.ROOT / "packaging/helm/ringlog"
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
BACKUP = BUCKET | {"backup": {"enabled": True, "secretName": "backup"}}
KERBEROS = SINGLE | {"tls": {"secretName": "certificate"}, "kerberos": {"secretName": "realm"}}
EXTRAS = {"commonLabels": {"team": "shop"}, "podLabels": {"tier": "log"}, "extraVolumes": [{"name": "keytab", "secret": {"secretName": "kerberos"}}],
          "extraVolumeMounts": [{"name": "keytab", "mountPath": "/mnt/kerberos"}], "initContainers": [{"name": "prepare", "image": "tools"}],
          "sidecars": [{"name": "agent", "image": "agent"}]}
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


def settings(resources):
    """The pods' server.properties."""
    return resources["StatefulSet", "ringlog"]["spec"]["template"]["metadata"]["annotations"]["ringlog/server.properties"]
