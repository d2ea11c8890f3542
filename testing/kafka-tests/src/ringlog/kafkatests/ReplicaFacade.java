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
import kafka.log.LogManager;
import kafka.server.ReplicaManager;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.metadata.Replicas;
import org.apache.kafka.server.HostedPartition;
import org.apache.kafka.storage.internals.checkpoint.PartitionMetadataFile;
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
            .on("logManager", call -> logManager())
            .on("localLog", call -> currentLog(call.getArgument(0)))
            .on("onlinePartition", call -> OptionConverters.toScala(partition(call.getArgument(0))))
            .on("getPartition", call -> partition(call.getArgument(0))
                .<Object>map(HostedPartition.Online::new)
                .orElseGet(HostedPartition.None::new))
            .build();
    }

    LogManager logManager() {
        return Facade.of(LogManager.class)
            .on("liveLogDirs", call -> CollectionConverters.asScala(logDirs()).toSeq())
            .on("getLog", call -> {
                boolean isFuture = call.getArgument(1);
                return isFuture ? futureLog(call.getArgument(0)) : currentLog(call.getArgument(0));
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
        return directory.isPresent() || isAssigned(name) ? Option.apply(log(directory)) : Option.empty();
    }

    private Option<UnifiedLog> futureLog(TopicPartition name) {
        Optional<File> directory = directory(name, "\\..*-future");
        return directory.isPresent() ? Option.apply(log(directory)) : Option.empty();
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

    private static UnifiedLog log(Optional<File> directory) {
        Callable<File> existing = () -> directory.orElseThrow(() -> new IOException("the partition has no directory"));
        return Facade.of(UnifiedLog.class)
            .on("dir", call -> existing.call())
            .on("parentDir", call -> existing.call().getParent())
            .on("partitionMetadataFile", call ->
                Optional.of(new PartitionMetadataFile(PartitionMetadataFile.newFile(existing.call()), null)))
            .on("logEndOffset", call -> directory.isEmpty() ? 0L : new LogFiles(directory.get().toPath()).endOffset())
            .build();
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
