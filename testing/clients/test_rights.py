"""Every API without a right, with each single one, and with what leads to its next check: Kafka 4.3.1 and Ringlog answer the same."""
import base64
import contextlib
import json
import re
import subprocess

import pytest
import servers
from kafka.record.default_records import DefaultRecordBatchBuilder
from ours import Running, command, ours, wait_for
from secured import jaas

pytestmark = [pytest.mark.ours, pytest.mark.full]

TOPIC, GROUP, CLUSTER, TRANSACTION = 2, 3, 4, 5
ALL, CLUSTER_ACTION = 2, 9
#: A consumer that says it is a broker must have the right of one.
FOLLOWER = 77
OPERATIONS = {TOPIC: [3, 4, 5, 6, 7, 8, 10, 11], GROUP: [3, 6, 8, 10, 11], CLUSTER: [5, 7, 8, 9, 10, 11, 12], TRANSACTION: [4, 8]}
#: What each user has.
RIGHTS = [[], *([(kind, it)] for kind, each in OPERATIONS.items() for it in each), [(GROUP, ALL), (TRANSACTION, ALL)],
          *([(GROUP, ALL), (TRANSACTION, ALL), (TOPIC, it)] for it in (3, 4, 8))]
USERS = [f"u{n:02}" for n in range(len(RIGHTS))]
DENIED = {29, 30, 31, 53, 65}
#: What tells of the broker, or of the time, and not of rights.
OWN = re.compile(r"errorMessage|.*[pP]ort|clusterId|topicId|.*Timestamp(Ms)?|tokenId|hmac|producerId|memberId|leaderEpoch|.*Bytes|logDir|"
                 r"rack|offlineReplicas|eligibleLeaderReplicas|lastKnownElr|throttleTimeMs|sessionId|generationId|protocolName")
SHARE_STATE = [*(f"{verb}_SHARE_GROUP_STATE" for verb in ("INITIALIZE", "READ", "WRITE", "DELETE")), "READ_SHARE_GROUP_STATE_SUMMARY"]
#: Where a request is allowed, these answer with the broker's own state: only that it is allowed is compared.
OF_STATE = {"DESCRIBE_CONFIGS", "CREATE_TOPICS", "DESCRIBE_LOG_DIRS", "DESCRIBE_QUORUM", "LIST_CONFIG_RESOURCES", "DESCRIBE_ACLS",
            "UPDATE_FEATURES", "ALTER_REPLICA_LOG_DIRS", "CONSUMER_GROUP_HEARTBEAT", "WRITE_TXN_MARKERS", *SHARE_STATE}


def batch(transactional):
    builder = DefaultRecordBatchBuilder(2, 0, transactional, *((7, 0, 0) if transactional else (-1, -1, -1)), 1024)
    builder.append(0, None, None, b"v", [])
    return base64.b64encode(builder.build()).decode()


def requests(user):
    """All about the user's own topic, group and transactional id, which have its name, and a topic that is not there."""
    names, zero = [user, f"{user}-none"], {"partitionIndex": 0}
    group, producer = {"groupId": user}, {"transactionalId": user, "producerId": 7_000_000, "producerEpoch": 0}
    configs = [{"resourceType": kind, "resourceName": name} for kind, name in [(2, user), (32, user), (4, "")]]
    rule = {"resourceType": TOPIC, "resourceName": "other", "resourcePatternType": 3, "principal": "User:x", "host": "*", "operation": 3, "permissionType": 3}
    rules = {"resourceTypeFilter": GROUP, "resourceNameFilter": "none", "patternTypeFilter": 1, "principalFilter": None, "hostFilter": None,
             "operation": 1, "permissionType": 1}

    def topics(key, partitions, name="name"):
        return [{name: it, key: partitions} for it in names]

    fetched = topics("partitions", [{"partition": 0, "partitionMaxBytes": 1000}], "topic")
    return [
        ("FETCH", 12, {"topics": fetched}),
        ("FETCH", 12, {"replicaId": FOLLOWER, "topics": fetched}),
        ("LIST_OFFSETS", 8, {"replicaId": -1, "topics": topics("partitions", [{**zero, "timestamp": -1}])}),
        ("PRODUCE", 11, {"acks": 1, "timeoutMs": 9000, "topicData": topics("partitionData", [{"index": 0, "records": batch(False)}])}),
        ("METADATA", 10, {"topics": [{"name": it} for it in names], "allowAutoTopicCreation": False, "includeTopicAuthorizedOperations": True,
                          "includeClusterAuthorizedOperations": True}),
        ("METADATA", 12, {"topics": None, "allowAutoTopicCreation": False}),
        ("DESCRIBE_TOPIC_PARTITIONS", 0, {"topics": [{"name": it} for it in names]}),
        ("DESCRIBE_TOPIC_PARTITIONS", 0, {}),
        ("OFFSET_FETCH", 7, {**group, "topics": topics("partitionIndexes", [0])}),
        ("OFFSET_FETCH", 9, {"groups": [{**group, "topics": None}]}),
        ("OFFSET_COMMIT", 9, {**group, "topics": topics("partitions", [zero])}),
        ("FIND_COORDINATOR", 4, {"keyType": 0, "coordinatorKeys": [user, "other"]}),
        ("FIND_COORDINATOR", 4, {"keyType": 1, "coordinatorKeys": [user, "other"]}),
        ("JOIN_GROUP", 9, {**group, "sessionTimeoutMs": 1, "protocolType": "consumer"}),
        ("HEARTBEAT", 4, {**group, "memberId": "m"}),
        ("LEAVE_GROUP", 2, {**group, "memberId": "m"}),
        ("SYNC_GROUP", 4, {**group, "memberId": "m"}),
        ("DESCRIBE_GROUPS", 5, {"groups": [user], "includeAuthorizedOperations": True}),
        ("LIST_GROUPS", 5, {}),
        ("CONSUMER_GROUP_DESCRIBE", 1, {"groupIds": [user]}),
        ("CONSUMER_GROUP_HEARTBEAT", 1, {**group, "memberId": "m", "memberEpoch": 5, "subscribedTopicNames": [user]}),
        ("SHARE_GROUP_HEARTBEAT", 1, {**group, "memberId": "m", "memberEpoch": 5, "subscribedTopicNames": [user]}),
        ("SHARE_GROUP_DESCRIBE", 1, {"groupIds": [user]}),
        ("DESCRIBE_SHARE_GROUP_OFFSETS", 1, {"groups": [{**group, "topics": topics("partitions", [0], "topicName")[1:]}]}),
        ("ALTER_SHARE_GROUP_OFFSETS", 0, {"groupId": f"{user}-share", "topics": topics("partitions", [zero], "topicName")[1:]}),
        ("DELETE_SHARE_GROUP_OFFSETS", 0, {**group, "topics": [{"topicName": user}]}),
        ("FIND_COORDINATOR", 6, {"keyType": 2, "coordinatorKeys": ["malformed"]}),
        *((api, 0, {**group, "topics": [{"partitions": [{"partition": 0}]}]}) for api in SHARE_STATE),
        ("STREAMS_GROUP_HEARTBEAT", 0, {**group, "memberId": "m", "memberEpoch": 5}),
        ("STREAMS_GROUP_DESCRIBE", 0, {"groupIds": [user]}),
        ("OFFSET_DELETE", 0, {**group, "topics": topics("partitions", [zero])}),
        ("DELETE_GROUPS", 2, {"groupsNames": [f"{user}-none"]}),
        ("CREATE_TOPICS", 7, {"topics": [{"name": it, "numPartitions": 1, "replicationFactor": 1} for it in names], "validateOnly": True}),
        ("CREATE_PARTITIONS", 3, {"topics": [{"name": it, "count": 2, "assignments": None} for it in names], "validateOnly": True, "timeoutMs": 9000}),
        ("DELETE_TOPICS", 5, {"topicNames": [f"{user}-none", f"{user}-spare"], "timeoutMs": 9000}),
        ("DELETE_RECORDS", 2, {"topics": topics("partitions", [zero]), "timeoutMs": 9000}),
        ("OFFSET_FOR_LEADER_EPOCH", 4, {"topics": topics("partitions", [{"partition": 0, "leaderEpoch": 9}], "topic")}),
        ("DESCRIBE_PRODUCERS", 0, {"topics": topics("partitionIndexes", [0])}),
        ("INIT_PRODUCER_ID", 4, {"transactionalId": None}),
        ("INIT_PRODUCER_ID", 4, {"transactionalId": user, "transactionTimeoutMs": -1}),
        ("ADD_PARTITIONS_TO_TXN", 3, {**{f"v3AndBelow{key}": it for key, it in producer.items()}, "v3AndBelowTopics": topics("partitions", [0])}),
        ("ADD_PARTITIONS_TO_TXN", 4, {"transactions": [{**producer, "verifyOnly": True, "topics": topics("partitions", [0])[:1]}]}),
        ("ADD_OFFSETS_TO_TXN", 3, {**producer, **group}),
        ("END_TXN", 3, producer),
        ("TXN_OFFSET_COMMIT", 3, {**producer, **group, "topics": topics("partitions", [zero])[1:]}),
        ("PRODUCE", 11, {"transactionalId": user, "acks": -1, "topicData": topics("partitionData", [{"index": 0, "records": batch(True)}])[1:]}),
        ("WRITE_TXN_MARKERS", 1, {"markers": [{"topics": topics("partitionIndexes", [0])[1:]}]}),
        ("DESCRIBE_TRANSACTIONS", 0, {"transactionalIds": [user]}),
        ("LIST_TRANSACTIONS", 1, {}),
        ("DESCRIBE_CONFIGS", 4, {"resources": [{**it, "configurationKeys": ["none"]} for it in configs]}),
        ("ALTER_CONFIGS", 2, {"resources": [*configs[:2], {**configs[2], "configs": [{"name": "min.insync.replicas", "value": "1"}]}], "validateOnly": True}),
        ("INCREMENTAL_ALTER_CONFIGS", 1, {"resources": configs, "validateOnly": True}),
        ("DESCRIBE_ACLS", 3, rules),
        ("CREATE_ACLS", 3, {"creations": [rule]}),
        ("DELETE_ACLS", 3, {"filters": [rules]}),
        ("ALTER_REPLICA_LOG_DIRS", 2, {"dirs": [{"path": "/none", "topics": topics("partitions", [0])}]}),
        ("DESCRIBE_LOG_DIRS", 4, {}),
        ("ELECT_LEADERS", 2, {"topicPartitions": topics("partitions", [0], "topic")}),
        ("ALTER_PARTITION_REASSIGNMENTS", 0, {"topics": topics("partitions", [zero])}),
        ("LIST_PARTITION_REASSIGNMENTS", 0, {}),
        ("DESCRIBE_CLIENT_QUOTAS", 1, {}),
        ("ALTER_CLIENT_QUOTAS", 1, {"entries": [{"entity": [{"entityType": "user", "entityName": "x"}], "ops": [{"key": "producer_byte_rate", "value": 0.5}]}]}),
        ("DESCRIBE_USER_SCRAM_CREDENTIALS", 0, {"users": [{"name": "x"}]}),
        ("ALTER_USER_SCRAM_CREDENTIALS", 0, {"deletions": [{"name": "x", "mechanism": 1}]}),
        ("DESCRIBE_QUORUM", 1, {"topics": [{"topicName": "__cluster_metadata", "partitions": [zero]}]}),
        ("UPDATE_FEATURES", 1, {"featureUpdates": [{"feature": "transaction.version", "maxVersionLevel": 2}], "validateOnly": True}),
        ("DESCRIBE_CLUSTER", 1, {"includeClusterAuthorizedOperations": True}),
        ("UNREGISTER_BROKER", 0, {"brokerId": 77}),
        ("LIST_CONFIG_RESOURCES", 1, {"resourceTypes": [16]}),
        ("CREATE_DELEGATION_TOKEN", 3, {"ownerPrincipalType": "User", "ownerPrincipalName": "x"}),
        ("CREATE_DELEGATION_TOKEN", 3, {"ownerPrincipalType": None, "ownerPrincipalName": None}),
        ("RENEW_DELEGATION_TOKEN", 2, {"hmac": "AAAA"}),
        ("EXPIRE_DELEGATION_TOKEN", 2, {"hmac": "AAAA"}),
        ("DESCRIBE_DELEGATION_TOKEN", 3, {"owners": [{"principalType": "User", "principalName": "u00"}]}),
    ]


def plain(answer):
    """Without what is the broker's own, and with lists in order."""
    if isinstance(answer, dict):
        return {key: plain(value) for key, value in answer.items() if not OWN.fullmatch(key)}
    return sorted(map(plain, answer), key=json.dumps) if isinstance(answer, list) else answer


def codes(answer):
    return [int(code) for code in re.findall(r'[eE]rrorCode": (-?\d+)', json.dumps(answer))]


@pytest.fixture(scope="module")
def both(tmp_path_factory):
    """Kafka and Ringlog with the same file, a way to ask them, and the properties of a super user."""
    folder, ports = tmp_path_factory.mktemp("rights"), [servers.free_port(), servers.free_port()]
    users = " ".join(f'user_{it}="{it}"' for it in ["admin", *USERS])
    servers.write_properties(folder / "admin", {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN",
                                                "sasl.jaas.config": jaas("PLAIN", 'username="admin" password="admin"')})

    def settings(port):
        controller = servers.free_port()
        return {"listeners": f"SASL_PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}", "controller.quorum.voters": f"1@127.0.0.1:{controller}",
                "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms": "PLAIN",
                "security.inter.broker.protocol": "SASL_PLAINTEXT", "sasl.mechanism.inter.broker.protocol": "PLAIN",
                "listener.name.sasl_plaintext.plain.sasl.jaas.config": jaas("PLAIN", f'username="admin" password="admin" {users}'),
                "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:admin;User:ANONYMOUS",
                "delegation.token.secret.key": "key", "offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}

    with contextlib.ExitStack() as stack:
        stack.enter_context(servers.Kafka(settings(ports[0]), port=ports[0]))
        stack.enter_context(servers.Ringlog(["--shards", "2"], port=ports[1], settings=settings(ports[1])))
        line = servers.java_program("Wire")
        wire = stack.enter_context(subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))

        def ask(*call):
            print(json.dumps(call), file=wire.stdin, flush=True)
            return json.loads(wire.stdout.readline())

        yield ports, ask, folder / "admin"


def prepare(ask, port):
    def done(*call):
        return wait_for(lambda: not any(codes(ask(port, "admin", *call))), seconds=60)

    names = [*USERS, *(f"{user}-spare" for user in USERS)]
    done("CREATE_TOPICS", 7, {"topics": [{"name": it, "numPartitions": 1, "replicationFactor": 1} for it in names], "timeoutMs": 30_000})
    done("CREATE_ACLS", 3, {"creations": [
        {"resourceType": kind, "resourceName": "kafka-cluster" if kind == CLUSTER else user, "resourcePatternType": 3 if kind == CLUSTER else 4,
         "principal": f"User:{user}", "host": "*", "operation": operation, "permissionType": 3}
        for user, rights in zip(USERS, RIGHTS, strict=True) for kind, operation in rights]})
    # Kafka's broker applies ACLs after it has responded. The coordinators' topics follow them in the metadata log, so this waits for both.
    for kind in (0, 1):
        done("FIND_COORDINATOR", 4, {"keyType": kind, "coordinatorKeys": ["any"]})
    done("INIT_PRODUCER_ID", 4, {"transactionalId": f"{USERS[-1]}-known", "transactionTimeoutMs": 60_000})
    for user in USERS:
        done("OFFSET_COMMIT", 9, {"groupId": user, "topics": [{"name": user, "partitions": [{"partitionIndex": 0, "committedOffset": 5}]}]})


def test_every_api_with_every_single_right(both):
    ports, ask, _ = both
    for port in ports:
        prepare(ask, port)
    different, denied = [], set()
    for at, (api, version, body) in enumerate(requests("")):
        for user, rights in zip(USERS, RIGHTS, strict=True):
            theirs, mine = (plain(ask(port, user, *requests(user)[at])) for port in ports)
            denied |= {api} if DENIED & set(codes(theirs)) else set()
            if body.get("replicaId") == FOLLOWER and (CLUSTER, CLUSTER_ACTION) in rights:
                continue  # A node that is alone has no followers.
            if api in OF_STATE or body.get("replicaId") == FOLLOWER:
                theirs, mine = (sorted(code for code in codes(it) if code in DENIED) for it in (theirs, mine))
            if theirs != mine:
                different.append(f"{api} {version} with {rights}:\n  Kafka   {theirs}\n  Ringlog {mine}")
                break
    assert not different, "\n".join(different)
    rules = {"resourceTypeFilter": TOPIC, "resourceNameFilter": "refused", "patternTypeFilter": 1, "operation": 1, "permissionType": 1}
    refused = {"resourceType": TOPIC, "resourceName": "refused", "resourcePatternType": 3, "principal": "User:x", "host": "*", "operation": 3, "permissionType": 3}
    assert codes(ask(ports[1], USERS[0], "CREATE_ACLS", 3, {"creations": [refused]})) == [31]
    assert not ask(ports[1], "admin", "DESCRIBE_ACLS", 3, rules | {"principalFilter": None, "hostFilter": None})["resources"]
    assert len(denied) > 45, "the requests reach Kafka's checks"


def test_a_controller_does_nothing_for_a_user_without_rights_and_forgets_its_first_user(both, tmp_path):
    _, ask, _ = both
    port, file = servers.free_port(), tmp_path / "controller"
    servers.write_properties(file, {
        "process.roles": "controller", "node.id": 1, "controller.quorum.voters": f"1@127.0.0.1:{port}", "controller.listener.names": "C",
        "listeners": f"C://127.0.0.1:{port}", "listener.security.protocol.map": "C:SASL_PLAINTEXT", "log.dirs": tmp_path / "data",
        "sasl.enabled.mechanisms": "PLAIN", "sasl.mechanism.controller.protocol": "PLAIN", "super.users": "User:node",
        "listener.name.c.plain.sasl.jaas.config": jaas("PLAIN", 'username="node" password="node" user_node="node" user_bob="bob"'),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"})
    ours("kafka-storage", "format", "-c", file, "-t", "Ringlog_client_suite_A", "--add-scram", "SCRAM-SHA-256=[name=first,password=p]")
    with Running(command(file, *servers.HTTP_OVERRIDES)) as controller:
        wait_for(lambda: not (tmp_path / "data" / ".ringlog" / "first-users").exists())
        wait_for(lambda: any("ready" in it for it in controller.lines + controller.errors))
        of_nodes = [it for it in ask(port, "bob", "API_VERSIONS", 0, {})["apiKeys"] if it["apiKey"] in {1, 52, 53, 54, 56, 58, 59, 62, 63, 67, 70, 73, 80, 81, 82}]
        answers = {it["apiKey"]: ask(port, "bob", it["apiKey"], it["maxVersion"], {}) for it in of_nodes}
        assert len(answers) >= 12 and all(31 in codes(it) for it in answers.values()), answers

        level = {"resources": [{"resourceType": 8, "resourceName": "1", "configs": [{"name": "broker", "configOperation": 0, "value": "WARN"}]}]}
        assert codes(ask(port, "bob", "INCREMENTAL_ALTER_CONFIGS", 1, level)) == [31]
        acl = {"resourceType": CLUSTER, "resourceName": "kafka-cluster", "resourcePatternType": 3, "principal": "User:bob", "host": "*",
               "operation": CLUSTER_ACTION, "permissionType": 3}
        assert codes(ask(port, "node", "CREATE_ACLS", 3, {"creations": [acl]})) == [0]
        wait_for(lambda: codes(ask(port, "bob", "INCREMENTAL_ALTER_CONFIGS", 1, level)) == [0])


def test_the_tools_print_what_kafkas_print(both):
    ports, _, admin = both
    acls, configs = "org.apache.kafka.tools.AclCommand", "kafka.admin.ConfigCommand"
    for tool, line in [
        (acls, "--add --allow-principal User:p --producer --idempotent --topic cli --transactional-id cli"),
        (acls, "--list --topic cli"),
        (acls, "--add --allow-principal User:p --consumer --topic cli --group cli"),
        (acls, "--add --deny-principal User:q --deny-host 10.0.0.1 --operation DescribeConfigs --topic cl --resource-pattern-type prefixed"),
        (acls, "--list --topic cli --resource-pattern-type match"),
        (acls, "--remove --force --allow-principal User:p --operation Write --topic cli"),
        (acls, "--remove --force --group cli"),
        (acls, "--list --principal User:p"),
        (configs, "--alter --entity-type users --entity-name p --add-config SCRAM-SHA-256=[iterations=8192,password=x]"),
        (configs, "--alter --user p --add-config producer_byte_rate=20000000"),
        (configs, "--alter --entity-type users --entity-default --entity-type clients --entity-name c --add-config request_percentage=900.5"),
        (configs, "--alter --ip 10.0.0.1 --add-config connection_creation_rate=10"),
        (configs, "--describe --entity-type users"),
        (configs, "--describe --entity-type users --entity-type clients"),
        (configs, "--describe --entity-type ips"),
    ]:
        theirs, mine = (["--bootstrap-server", f"127.0.0.1:{port}", "--command-config", admin, *line.split()] for port in ports)
        said = sorted(ours("kafka-acls" if tool == acls else "kafka-configs", *mine).out.decode().replace("\n \t", "\n\t").split("\n"))

        def kafkas(tool=tool, theirs=theirs):
            return sorted(servers.hosted(tool, *theirs).out.replace("\n \t", "\n\t").split("\n"))

        # Kafka's broker hears of a change after it has answered.
        if "--list" in line or "--describe" in line:
            with contextlib.suppress(AssertionError):
                wait_for(lambda said=said, kafkas=kafkas: kafkas() == said, seconds=60)
        assert kafkas() == said, line
