package ringlog.kafkatests;

import java.io.File;
import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import kafka.cluster.Partition;
import kafka.log.LogManager;
import kafka.server.ReplicaManager;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.server.HostedPartition;
import org.apache.kafka.storage.internals.log.ProducerStateManagerConfig;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;
import scala.jdk.javaapi.CollectionConverters;
import scala.jdk.javaapi.OptionConverters;

/** The partitions of a Ringlog broker as Kafka's {@code ReplicaManager} and {@code LogManager}, read-only. */
record ReplicaFacade(Cluster cluster, int id) {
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
                return isFuture ? log(call.getArgument(0), "\\..*-future") : currentLog(call.getArgument(0));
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
                .on("leaderLogIfLocal", call -> state.leaderId.equals(Optional.of(id)) ? currentLog(name) : Option.empty())
                .build());
    }

    private Option<UnifiedLog> currentLog(TopicPartition name) {
        return log(name, "");
    }

    private Option<UnifiedLog> log(TopicPartition name, String suffixPattern) {
        Pattern pattern = Pattern.compile(Pattern.quote(name.toString()) + suffixPattern);
        return OptionConverters.toScala(logDirs().stream()
            .flatMap(logDir -> Stream.of(logDir.listFiles()))
            .filter(directory -> pattern.matcher(directory.getName()).matches())
            .findAny()
            .map(directory -> Facade.of(UnifiedLog.class)
                .on("dir", call -> directory)
                .on("parentDir", call -> directory.getParent())
                .on("logEndOffset", call -> new LogFiles(directory.toPath()).endOffset())
                .build()));
    }

    private List<File> logDirs() {
        return cluster.topology().node(id).logDataDirectories().stream().map(File::new).filter(File::isDirectory).toList();
    }

    private NodeClient client() {
        return cluster.client(id, Role.BROKER);
    }
}
