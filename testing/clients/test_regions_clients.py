"""Group settings follow to a second region, and ACLs, users and quotas can. A switchover names what still differs."""
import contextlib

import pytest
import servers
from ours import ours, wait_for
from secured import Provider, jaas
from test_regions import Region, regions

pytestmark = pytest.mark.ours
#: The tests and the nodes are all anonymous.
AUTHORIZED = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}


def run(region, text, code=0):
    return ours(*text.split(), "--bootstrap-server", region.all, code=code)


def alter(region, entity, change, code=0):
    return run(region, f"kafka-configs --alter {entity} {change}", code)


def described(region, entity):
    return run(region, f"kafka-configs --describe {entity}", None).out.decode()


def group(name):
    return f"--entity-type groups --entity-name {name}"


def test_group_settings_follow_and_the_followers_own_groups_keep_theirs(tmp_path):
    with regions(tmp_path, 1, 1, **{"group.consumer.max.session.timeout.ms": 900_000}) as (first, second):
        alter(first, group("workers"), "--add-config share.isolation.level=read_committed")
        alter(second, group("local"), "--add-config share.auto.offset.reset=earliest")
        second.region("add", "--from", first.all)
        wait_for(lambda: "read_committed" in described(second, group("workers")))

        alter(first, group("workers"), "--delete-config share.isolation.level")
        alter(first, group("slow"), "--add-config consumer.session.timeout.ms=800000")
        wait_for(lambda: b'the settings of group "slow" do not follow' in second.region("status", code=None).out)
        wait_for(lambda: "read_committed" not in described(second, group("workers")))
        assert "earliest" in described(second, group("local"))


def test_a_groups_last_setting_is_removed_although_the_follower_was_down(tmp_path):
    with regions(tmp_path, 1, 1) as (first, second):
        alter(first, group("workers"), "--add-config share.isolation.level=read_committed")
        alter(second, group("local"), "--add-config share.auto.offset.reset=earliest")
        second.region("add", "--from", first.all)
        wait_for(lambda: "read_committed" in described(second, group("workers")))

        second[1].kill()
        alter(first, group("workers"), "--delete-config share.isolation.level")
        second.start()
        wait_for(lambda: "read_committed" not in described(second, group("workers")))
        assert "earliest" in described(second, group("local"))


def test_acls_users_and_quotas_follow_if_both_regions_agree(tmp_path):
    everything = {**AUTHORIZED, "region.replicate": "acls,users,quotas", "region.local.principals": "User:ops"}
    with Region(tmp_path, "first", 1, **AUTHORIZED) as first, Region(tmp_path, "second", 1, **everything) as second:
        alter(first.start(), "--user alice", "--add-config SCRAM-SHA-512=[password=secret]")
        alter(first, "--user alice", "--add-config producer_byte_rate=12345")
        run(first, "acls allow alice read --topic orders")
        for user in ("stale", "ops", "link"):
            alter(second.start(), f"--user {user}", "--add-config SCRAM-SHA-256=[password=secret]")
            run(second, f"acls allow {user} {'cluster-action' if user == 'link' else 'describe'} --cluster")

        def state():
            return described(second, "--entity-type users") + run(second, "kafka-acls --list").out.decode()

        second.region("add", "--from", first.all)
        wait_for(lambda: b"users do not follow: both regions must" in second.region("status", code=None).out)
        assert "alice" not in state() and "stale" in state()

        first[1].stop()
        first[1].configure({**first.settings, **everything})
        first.start()
        wait_for(lambda: all(text in state() for text in ("SCRAM-SHA-512", "12345", "User:alice")) and "stale" not in state())
        assert all(f"User:{user}" in state() and f"'{user}'" in state() for user in ("ops", "link"))
        assert "make the change there" in run(second, "acls allow bob read --topic orders", 1).err
        run(second, "acls allow ops read --topic orders")

        run(first, "kafka-acls --remove --force --allow-principal User:alice --operation Read --topic orders")
        alter(first, "--user alice", "--delete-config SCRAM-SHA-512")
        alter(first, "--user alice", "--delete-config producer_byte_rate")
        wait_for(lambda: "alice" not in state())
        wait_for(lambda: second.region("status", code=None).code == 0)


@pytest.mark.full
def test_a_group_that_the_nodes_may_be_in_keeps_all_on_the_cluster_until_local_principals_are_listed(tmp_path):
    with contextlib.ExitStack() as stack:
        provider = stack.enter_context(Provider(tmp_path))
        stack.callback(provider.shutdown)
        (tmp_path / "token").write_text(provider.token(sub="node", groups=["nodes"]))
        first, second = (stack.enter_context(Region(tmp_path, name, 1)) for name in ("first", "second"))
        ports = {region: servers.free_port() for region in (first, second)}

        def start(region, settings):
            node = region[1]
            node.kill()
            node.configure({
                **region.settings, **AUTHORIZED, "region.replicate": "acls", "inter.broker.transport": "tcp", "inter.broker.listener.name": "OAUTH",
                "listeners": f"PLAINTEXT://{node.address},OAUTH://127.0.0.1:{ports[region]},CONTROLLER://{node.controller}",
                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OAUTH:SASL_PLAINTEXT",
                "sasl.enabled.mechanisms": "OAUTHBEARER", "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER",
                "listener.name.oauth.oauthbearer.sasl.jaas.config": jaas("OAUTHBEARER", ""), "sasl.oauthbearer.token.endpoint.url": f"file:{tmp_path}/token",
                "sasl.oauthbearer.jwks.endpoint.url": provider.url, "sasl.oauthbearer.expected.audience": "kafka",
                "sasl.oauthbearer.groups.claim.name": "groups", **settings})
            region.start()

        def acls():
            return run(second, "acls list").out.decode()

        start(first, {"super.users": "User:ANONYMOUS;User:node"}), start(second, {})
        run(first, "acls deny Group:ops read --topic secret")
        for name in ("nodes", "ops"):
            run(second, f"acls allow Group:{name} all --cluster")
        client = servers.write_properties(tmp_path / "client", {
            "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url": f"file:{tmp_path}/token"})
        second.region("add", "--from", f"127.0.0.1:{ports[first]}", "--from-config", client)
        wait_for(lambda: "secret" in acls())
        assert "Group:nodes" in acls()
        wait_for(lambda: b"Group:nodes keeps ALL on the cluster" in second.region("status", code=None).out)

        start(second, {"region.local.principals": "Group:nodes"})
        wait_for(lambda: acls().count("Group:ops") == 1)
        assert "Group:nodes" in acls() and "secret" in acls()
        wait_for(lambda: second.region("status", code=None).code == 0)


@pytest.mark.full
def test_a_switchover_names_what_still_differs(tmp_path):
    with Region(tmp_path, "first", 1, **AUTHORIZED) as first, Region(tmp_path, "second", 1) as second:
        alter(first.start(), "--user alice", "--add-config SCRAM-SHA-512=[password=secret]")
        run(first, "acls allow alice read --topic orders")
        run(first, "configs set broker default message.max.bytes=2000000")
        for region, rate in ((first, 1000), (second.start(), 2000)):
            alter(region, "--user alice", f"--add-config producer_byte_rate={rate}")
            alter(region, "--user bob", f"--add-config SCRAM-SHA-256=[password=secret{rate}]")
        alter(second, group("local"), "--add-config share.auto.offset.reset=earliest")
        alter(first, group("workers"), "--add-config share.isolation.level=read_committed")
        second.region("add", "--from", first.all)
        wait_for(lambda: "read_committed" in described(second, group("workers")))

        notices = second.region("switchover").err
        for text in ['only this region has group "local": setting share.auto.offset.reset=earliest',
                     "only the other region has ACL ALLOW User:alice READ on LITERAL TOPIC orders from *",
                     "only the other region has user alice with SCRAM-SHA-512",
                     "passwords were set separately in each region, and may differ: bob\n",
                     "user alice: quota producer_byte_rate is 2000 here and 1000 there",
                     "only the other region has broker default message.max.bytes=2000000"]:
            assert text in notices
        assert "workers" not in notices and "could not be compared" not in notices


@pytest.mark.full
def test_a_topic_that_is_being_moved_keeps_its_replication_factor_in_the_follower(tmp_path):
    with regions(tmp_path, 2, 2, **{"min.insync.replicas": 1}) as (first, second):
        first.create("t", 1, -1, replica_assignment=[[1]])
        assert first.write("t", [bytes(10_000)] * 400, 0, **{"batch.num.messages": 2}) == []
        first[1].reassign("t", [2], "--throttle", 1)
        wait_for(lambda: len(first.partitions("t")[0].replicas) == 2)

        second.region("add", "--from", first.all)
        assert len(wait_for(lambda: second.partitions("t"))[0].replicas) == 1
        assert len(first.partitions("t")[0].replicas) == 2
