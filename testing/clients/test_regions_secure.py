"""The manual's recipe for regions with TLS, SASL and ACLs. Each missing permission is reported, and a rejection never causes a failover."""
import json

import pytest
import servers
from ours import command, ours, serving, wait_for

pytestmark = [pytest.mark.ours, pytest.mark.full]
LOGIN = 'org.apache.kafka.common.security.scram.ScramLoginModule required username="link" password="secret";'


class SecureRegion:
    def __init__(self, folder):
        self.folder, self.address, self.admin = folder, f"127.0.0.1:{servers.free_port(2)}", folder / "client.properties"

    def running(self, *options):
        return serving(command("cluster", "start", "--secure", "--nodes", 1, "--data-dir", self.folder, "--listen", self.address,
                               *servers.HTTP_OVERRIDES, *options))

    def run(self, *words, **options):
        return ours(*words, "--bootstrap-server", self.address, "--command-config", self.admin, **options)

    def add_user(self):
        self.run("kafka-configs", "--alter", "--user", "link", "--add-config", "SCRAM-SHA-512=[password=secret]")

    def allow(self, rule):
        self.run("kafka-acls", "--add", "--allow-principal", "User:link", *rule.split())

    def reports(self, text):
        wait_for(lambda: (ran := self.run("region", "status", code=None)).code == 1 and text in ran.out.decode())


def test_a_link_with_its_own_user_and_the_least_permissions(tmp_path):
    east, west = SecureRegion(tmp_path / "east"), SecureRegion(tmp_path / "west")
    with east.running(), west.running():
        (tmp_path / "both.pem").write_text("".join((it.folder / "ca.pem").read_text() for it in (east, west)))
    link = ["--override", f"listener.name.sasl_ssl.ssl.truststore.location={tmp_path / 'both.pem'}", "--override", f"region.sasl.jaas.config={LOGIN}"]
    # Only the nodes reach the primary.
    blind = ["--from", f"127.0.0.1:{servers.free_port()}"]
    grants = [("CLUSTER_ACTION and DESCRIBE_CONFIGS", "--cluster --operation ClusterAction --operation DescribeConfigs --operation AlterConfigs"),
              ("the topic t of the other region is not copied", "--topic * --operation Describe --operation DescribeConfigs"),
              ("DESCRIBE on the other region's cluster", "--cluster --operation Describe"),
              ('group "g" are not copied', "--group * --transactional-id * --operation Describe")]

    with east.running(*link), west.running(*link):
        east.run("produce", "t", stdin=b"1\n")
        east.run("kafka-consumer-groups", "--group", "g", "--topic", "t", "--reset-offsets", "--to-latest", "--execute")
        assert b"SASL authentication failed" in west.run("region", "add", "--from", east.address, "--from-config", east.admin, code=1).out
        assert "rejects this command" in west.run("region", "promote", "--force", code=1).err
        assert "its brokers reject them" in west.run("region", "promote", "--force", *blind, code=1).err

        east.add_user(), west.add_user()
        for index, (problem, rule) in enumerate(grants):
            west.reports(problem)
            if index == 1:
                assert "its brokers reject them" in west.run("region", "failover", *blind, code=1).err
                assert problem in west.run("region", "switchover", "--from-config", east.admin, code=1).err
            east.allow(rule), west.allow(rule)
        wait_for(lambda: west.run("region", "status", code=None).code == 0)
        wait_for(lambda: json.loads(east.run("region", "status", "-o", "json").out)["replication"])

        hide = ("--deny-principal", "User:link", "--topic", "__transaction_state", "--operation", "Describe")
        east.run("kafka-acls", "--add", *hide)
        ours("kafka-transactions", "--bootstrap-server", east.address, "--command-config", east.admin, "describe", "--transactional-id", "first", code=None)
        west.reports("a failover may tear transactions: this region needs DESCRIBE")
        east.run("kafka-acls", "--remove", "--force", *hide)
        wait_for(lambda: west.run("region", "status", code=None).code == 0)

        assert b"the other region follows this one" in west.run("region", "switchover", "--from-config", east.admin).out
        west.run("produce", "t", stdin=b"2\n")
        assert west.run("consume", "t", "--group", "g", "--exit").out == b"2\n"
        wait_for(lambda: sorted(east.run("consume", "t", "--exit").out.split()) == [b"1", b"2"])


def test_a_replicated_user_logs_in_after_a_switchover(tmp_path):
    east, west = SecureRegion(tmp_path / "east"), SecureRegion(tmp_path / "west")
    with east.running(), west.running():
        (tmp_path / "both.pem").write_text("".join((it.folder / "ca.pem").read_text() for it in (east, west)))
    settings = [f"listener.name.sasl_ssl.ssl.truststore.location={tmp_path / 'both.pem'}", f"region.sasl.jaas.config={LOGIN}",
                "region.replicate=acls,users,quotas"]
    options = [word for setting in settings for word in ("--override", setting)]

    with east.running(*options), west.running(*options):
        for region in (east, west):
            region.add_user()
            region.allow("--cluster --operation ClusterAction --operation DescribeConfigs --operation AlterConfigs --operation Describe")
            region.allow("--topic * --operation Describe --operation DescribeConfigs")
            region.allow("--group * --transactional-id * --operation Describe")
        east.run("produce", "t", stdin=b"1\n")
        west.run("region", "add", "--from", east.address, "--from-config", east.admin)
        east.run("kafka-configs", "--alter", "--user", "app", "--add-config", "SCRAM-SHA-512=[password=app-secret]")
        east.run("acls", "allow", "app", "read", "--topic", "t")
        wait_for(lambda: b"User:app" in west.run("kafka-acls", "--list").out)

        # Each region's administrator still has its own password.
        west.run("region", "switchover", "--from-config", east.admin)
        app = west.folder / "app.properties"
        login = LOGIN.replace('"link"', '"app"').replace('"secret"', '"app-secret"')
        app.write_text(f"{west.admin.read_text()}\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={login}\n")
        assert ours("consume", "t", "--exit", "-b", west.address, "--command-config", app).out == b"1\n"
