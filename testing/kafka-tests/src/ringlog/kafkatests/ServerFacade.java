package ringlog.kafkatests;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.OptionalInt;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import kafka.server.KafkaApis;
import kafka.server.KafkaConfig;
import kafka.server.SharedServer;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.controller.QuorumController;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.image.publisher.ControllerRegistrationsPublisher;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.metadata.LeaderRecoveryState;
import org.apache.kafka.raft.KafkaRaftClient;
import org.apache.kafka.raft.LeaderAndEpoch;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.raft.RaftLog;
import org.apache.kafka.server.BrokerLifecycleManager;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.log.remote.storage.RemoteLogManager;
import org.apache.kafka.snapshot.FileRawSnapshotReader;
import scala.Option;

/**
 * A Ringlog node as Kafka's {@code BrokerServer} and {@code ControllerServer}. Tests mostly use these to wait for
 * metadata and to restart nodes. State comes from the node's responses or files; partitions are in {@link ReplicaFacade}.
 */
public final class ServerFacade {
    private final Cluster cluster;
    private final Topology topology;
    private final int id;
    private final NodeClient broker;
    private final LogFiles metadataLog;
    private final ReplicaFacade replicas;
    private KafkaConfig config;

    public ServerFacade(Cluster cluster, int id) {
        this.cluster = cluster;
        this.id = id;
        topology = cluster.topology();
        broker = cluster.client(id, Role.BROKER);
        metadataLog = new LogFiles(Path.of(topology.node(id).metadataDirectory(), "__cluster_metadata-0"));
        replicas = new ReplicaFacade(cluster, id, metadataLog);
    }

    public BrokerServer broker() {
        return server(BrokerServer.class, Role.BROKER)
            .on("boundPort", call -> topology.port(id, Role.BROKER))
            .on("isShutdown", call -> !cluster.runs(id, Role.BROKER))
            // A Kafka broker stays in SHUTTING_DOWN after it has stopped.
            .on("brokerState", call -> cluster.runs(id, Role.BROKER) ? BrokerState.RUNNING : BrokerState.SHUTTING_DOWN)
            .on("metadataCache", call -> metadataCache())
            .on("replicaManager", call -> replicas.replicaManager())
            .on("logManager", call -> replicas.logManager(call.getMethod().getReturnType()))
            .on("remoteLogManagerOpt", call -> remoteLogManager())
            .on("dataPlaneRequestProcessor", call -> requestProcessor())
            .on("groupCoordinator", call -> groupCoordinator())
            .on("lifecycleManager", call -> Facade.of(BrokerLifecycleManager.class)
                .on("brokerEpoch", inner -> metadataLog.metadataImage().cluster().broker(id).epoch())
                .build())
            .build();
    }

    public ControllerServer controller() {
        return server(ControllerServer.class, Role.CONTROLLER)
            .on("controller", call -> quorumController())
            .on("registrationsPublisher", call -> Facade.of(ControllerRegistrationsPublisher.class)
                .on("controllers", inner -> metadataLog.metadataImage().cluster().controllers())
                .build())
            .build();
    }

    public KafkaRaftManager<?> raftManager() {
        return Facade.of(KafkaRaftManager.class)
            .onVoid("shutdown", () -> cluster.stopRole(id, Role.CONTROLLER))
            .on("raftLog", call -> Facade.of(RaftLog.class)
                .on("endOffset", inner -> new LogOffsetMetadata(metadataLog.endOffset()))
                .on("latestSnapshotId", inner -> metadataLog.latestSnapshotId())
                .on("latestSnapshot", inner -> metadataLog.latestSnapshotId()
                    .map(snapshot -> FileRawSnapshotReader.open(metadataLog.directory(), snapshot)))
                .build())
            .on("client", call -> Facade.of(KafkaRaftClient.class).on("leaderAndEpoch", inner -> quorumLeader()).build())
            .build();
    }

    private <T> Facade<T> server(Class<T> type, Role role) {
        return Facade.of(type)
            .onVoid("startup", () -> cluster.startRole(id, role))
            .onVoid("shutdown", () -> cluster.stopRole(id, role))
            // Shutdown is synchronous.
            .onVoid("awaitShutdown", () -> {})
            .on("config", call -> config())
            .on("clusterId", call -> topology.nodes().clusterId())
            .on("raftManager", call -> raftManager())
            .on("sharedServer", call -> sharedServer())
            .on("authorizerPlugin", call -> authorizer(role))
            .on("socketServer", call -> Facade.of(SocketServer.class)
                .on("boundPort", inner -> topology.port(id, role))
                .on("config", inner -> config())
                .build());
    }

    /** The static configuration only. */
    private synchronized KafkaConfig config() {
        if (config == null) {
            config = new KafkaConfig(topology.properties(id, topology.roles(id)), false);
        }
        return config;
    }

    private SharedServer sharedServer() {
        return Facade.of(SharedServer.class)
            .on("controllerConfig", call -> config())
            .on("raftManager", call -> raftManager())
            .on("loader", call -> Facade.of(MetadataLoader.class).on("lastAppliedOffset", inner -> appliedOffset()).build())
            .build();
    }

    /** No API exposes this offset. The stored log counts as applied once the broker serves the same leader epochs. */
    private long appliedOffset() throws IOException {
        MetadataImage image = metadataLog.metadataImage();
        Map<TopicPartition, Integer> stored = new HashMap<>();
        image.topics().topicsByName().forEach((name, topic) -> topic.partitions()
            .forEach((index, partition) -> stored.put(new TopicPartition(name, index), partition.leaderEpoch)));

        Map<TopicPartition, Integer> served = broker.metadata(null).topicMetadata().stream()
            .flatMap(topic -> topic.partitionMetadata().stream())
            .collect(Collectors.toMap(partition -> partition.topicPartition, partition -> partition.leaderEpoch.orElse(-1)));
        return stored.equals(served) ? image.offset() : -1;
    }

    private KRaftMetadataCache metadataCache() {
        if (!cluster.runs(id, Role.BROKER)) {
            return lastMetadataCache();
        }
        return Facade.of(KRaftMetadataCache.class)
            .on("currentImage", call -> metadataLog.metadataImage())
            .on("hasAliveBroker", call -> broker.metadata(List.of()).brokersById().containsKey(call.getArgument(0)))
            .on("getAliveBrokerNodes", call -> List.copyOf(broker.metadata(List.of()).brokers()))
            .on("numPartitions", call -> broker.topic(call.getArgument(0)).map(topic -> topic.partitionMetadata().size()))
            .on("getLeaderAndIsr", call -> broker.partition(new TopicPartition(call.getArgument(0), call.getArgument(1)))
                .map(ServerFacade::leaderAndIsr))
            .build();
    }

    /** A stopped Kafka broker keeps its cache. */
    private KRaftMetadataCache lastMetadataCache() {
        KRaftMetadataCache cache = new KRaftMetadataCache(id, () -> {
            throw new Facade.NeedsBrokerJvm("KafkaRaftClient.kraftVersion");
        });
        try {
            cache.setImage(metadataLog.metadataImage());
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        return cache;
    }

    private static LeaderAndIsr leaderAndIsr(MetadataResponse.PartitionMetadata partition) {
        int unknownPartitionEpoch = -1;
        return new LeaderAndIsr(partition.leaderId.orElse(-1), partition.leaderEpoch.orElse(-1),
            partition.inSyncReplicaIds, LeaderRecoveryState.RECOVERED, unknownPartitionEpoch);
    }

    private KafkaApis requestProcessor() {
        return Facade.of(KafkaApis.class)
            .on("brokerId", call -> id)
            .on("isConsumerGroupProtocolEnabled", call ->
                // From what the test configured: tests loop over the result, so a broker that lost the protocol would
                // otherwise pass them.
                config().getList("group.coordinator.rebalance.protocols").contains("consumer")
                    && topology.nodes().bootstrapMetadata().featureLevel("group.version") > 0)
            .build();
    }

    /** Tests create {@code __consumer_offsets} themselves, with these settings. */
    private GroupCoordinator groupCoordinator() {
        Properties configs = new Properties();
        configs.put("cleanup.policy", "compact");
        configs.put("compression.type", "producer");
        configs.put("segment.bytes", config().getInt("offsets.topic.segment.bytes").toString());
        return Facade.of(GroupCoordinator.class).on("groupMetadataTopicConfigs", call -> configs).build();
    }

    private Option<RemoteLogManager> remoteLogManager() throws IOException {
        if (broker.configs().get("remote.log.storage.url") == null) {
            return Option.empty();
        }
        return Option.apply(Facade.of(RemoteLogManager.class).on("storageManager", call -> topology.bucket().storage(id)).build());
    }

    private Option<?> authorizer(Role role) {
        if (config().getString("authorizer.class.name").isEmpty()) {
            return Option.empty();
        }
        Authorizer authorizer = Facade.of(Authorizer.class)
            .on("acls", call -> cluster.client(id, role).acls(call.getArgument(0)))
            .build();
        return Option.apply(Plugin.wrapInstance(authorizer, null, "authorizer.class.name"));
    }

    private Controller quorumController() {
        return Facade.of(QuorumController.class)
            .on("nodeId", call -> id)
            .on("isActive", call -> cluster.activeController() == id)
            .on("curClaimEpoch", call -> cluster.activeController() == id ? quorumLeader().epoch() : -1)
            .on("findAllTopicIds", call ->
                CompletableFuture.completedFuture(new HashMap<>(metadataLog.metadataImage().topics().topicNameToIdView())))
            .on("waitForReadyBrokers", call -> {
                cluster.awaitBrokers();
                return CompletableFuture.completedFuture(null);
            })
            .build();
    }

    private LeaderAndEpoch quorumLeader() throws Exception {
        try (Admin admin = cluster.admin(Role.CONTROLLER, Map.of())) {
            var quorum = admin.describeMetadataQuorum().quorumInfo().get();
            return new LeaderAndEpoch(OptionalInt.of(quorum.leaderId()), (int) quorum.leaderEpoch());
        }
    }
}
