package ringlog.kafkatests;

import java.io.File;
import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import kafka.cluster.Partition;
import kafka.server.ReplicaManager;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.metadata.Replicas;
import org.apache.kafka.server.HostedPartition;
import org.apache.kafka.storage.internals.checkpoint.PartitionMetadataFile;
import org.apache.kafka.storage.internals.epoch.LeaderEpochFileCache;
import org.apache.kafka.storage.internals.log.EpochEntry;
import org.apache.kafka.storage.internals.log.LogConfig;
import org.apache.kafka.storage.internals.log.ProducerStateManagerConfig;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;
import scala.jdk.javaapi.CollectionConverters;
import scala.jdk.javaapi.OptionConverters;

/** The partitions of a Ringlog broker as Kafka's {@code ReplicaManager} and {@code LogManager}, read-only. */
record ReplicaFacade(Cluster cluster, int id, LogFiles metadataLog) {
    ReplicaManager replicaManager() {
        return Facade.of(ReplicaManager.class)
            .on("localBrokerId", call -> id)
            .on("logManager", call -> logManager(call.getMethod().getReturnType()))
            .on("localLog", call -> currentLog(call.getArgument(0)))
            .on("onlinePartition", call -> OptionConverters.toScala(partition(call.getArgument(0))))
            .on("getPartition", call -> partition(call.getArgument(0))
                .<Object>map(HostedPartition.Online::new)
                .orElseGet(HostedPartition.None::new))
            .build();
    }

    /** @param type a Scala class in Kafka 4.3, and a Java class in 4.4 */
    <T> T logManager(Class<T> type) {
        boolean isScala = type.getName().startsWith("kafka.");
        return Facade.of(type)
            .on("liveLogDirs", call -> isScala ? CollectionConverters.asScala(logDirs()).toSeq() : logDirs())
            .on("getLog", call -> {
                boolean isFuture = call.getArguments().length > 1 && call.<Boolean>getArgument(1);
                Option<UnifiedLog> log = isFuture ? futureLog(call.getArgument(0)) : currentLog(call.getArgument(0));
                return isScala ? log : OptionConverters.toJava(log);
            })
            .on("producerStateManagerConfig", call -> {
                Map<String, String> configs = client().configs();
                return new ProducerStateManagerConfig(Integer.parseInt(configs.get("producer.id.expiration.ms")),
                    Boolean.parseBoolean(configs.get("transaction.partition.verification.enable")));
            })
            .build();
    }

    private Optional<Partition> partition(TopicPartition name) throws IOException {
        if (!cluster.runs(id, Role.BROKER)) {
            return Optional.empty();
        }
        return client().partition(name)
            .filter(state -> state.replicaIds.contains(id))
            .map(state -> Facade.of(Partition.class)
                .on("leaderIdIfLocal", call -> OptionConverters.toScala(state.leaderId.filter(leader -> leader == id)))
                .on("leaderLogIfLocal", call -> state.leaderId.equals(Optional.of(id)) ? currentLog(name) : Option.empty())
                .build());
    }

    /** Ringlog creates a partition's directory at the first write, so an assigned replica counts as an empty log. */
    private Option<UnifiedLog> currentLog(TopicPartition name) throws IOException {
        Optional<File> directory = directory(name, "");
        return directory.isPresent() || isAssigned(name) ? Option.apply(log(name, directory)) : Option.empty();
    }

    private Option<UnifiedLog> futureLog(TopicPartition name) {
        Optional<File> directory = directory(name, "\\..*-future");
        return directory.isPresent() ? Option.apply(log(name, directory)) : Option.empty();
    }

    private boolean isAssigned(TopicPartition name) throws IOException {
        if (cluster.runs(id, Role.BROKER)) {
            return partition(name).isPresent();
        }
        return Optional.ofNullable(metadataLog.metadataImage().topics().getTopic(name.topic()))
            .map(topic -> topic.partitions().get(name.partition()))
            .filter(partition -> Replicas.contains(partition.replicas, id))
            .isPresent();
    }

    private UnifiedLog log(TopicPartition name, Optional<File> directory) {
        Callable<File> existing = () -> directory.orElseThrow(() -> new IOException("the partition has no directory"));
        return Facade.of(UnifiedLog.class)
            .on("dir", call -> existing.call())
            .on("parentDir", call -> existing.call().getParent())
            .on("partitionMetadataFile", call ->
                Optional.of(new PartitionMetadataFile(PartitionMetadataFile.newFile(existing.call()), null)))
            .on("logEndOffset", call -> directory.isEmpty() ? 0L : new LogFiles(directory.get().toPath()).endOffset())
            .on("logStartOffset", call -> client().listOffset(name, ListOffsetsRequest.EARLIEST_TIMESTAMP).offset())
            .on("localLogStartOffset", call -> client().listOffset(name, ListOffsetsRequest.EARLIEST_LOCAL_TIMESTAMP).offset())
            .on("leaderEpochCache", call -> Facade.of(LeaderEpochFileCache.class).on("earliestEntry", inner -> earliestEpoch(name)).build())
            .on("config", call -> new LogConfig(client().configs(ConfigResource.Type.TOPIC, name.topic())))
            .build();
    }

    private Optional<EpochEntry> earliestEpoch(TopicPartition name) throws IOException {
        var earliest = client().listOffset(name, ListOffsetsRequest.EARLIEST_TIMESTAMP);
        return earliest.leaderEpoch() < 0 ? Optional.empty() : Optional.of(new EpochEntry(earliest.leaderEpoch(), earliest.offset()));
    }

    private Optional<File> directory(TopicPartition name, String suffixPattern) {
        Pattern pattern = Pattern.compile(Pattern.quote(name.toString()) + suffixPattern);
        return logDirs().stream()
            .flatMap(logDir -> Stream.of(logDir.listFiles()))
            .filter(directory -> pattern.matcher(directory.getName()).matches())
            .findAny();
    }

    private List<File> logDirs() {
        return cluster.topology().node(id).logDataDirectories().stream().map(File::new).filter(File::isDirectory).toList();
    }

    private NodeClient client() {
        return cluster.client(id, Role.BROKER);
    }
}
