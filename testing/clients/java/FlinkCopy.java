import java.util.HashMap;
import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** A Flink job that copies the topic "in" to "out" exactly once. Usage: FlinkCopy BOOTSTRAP CHECKPOINT_DIR [CHECKPOINT_TO_RESTORE] */
public class FlinkCopy {
    public static void main(String[] args) throws Exception {
        Map<String, String> settings = new HashMap<>(Map.of(
            "execution.checkpointing.dir", "file://" + args[1],
            "execution.checkpointing.interval", "2 s",
            "execution.checkpointing.min-pause", "1 s",
            "execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION",
            "rest.bind-address", "127.0.0.1",
            "rest.bind-port", "0",
            "jobmanager.bind-host", "127.0.0.1",
            "taskmanager.bind-host", "127.0.0.1",
            // The defaults are too short for a busy machine.
            "heartbeat.timeout", "600000",
            "pekko.ask.timeout", "600 s"));
        if (args.length > 2) settings.put("execution.state-recovery.path", args[2]);

        var source = KafkaSource.<String>builder()
            .setBootstrapServers(args[0])
            .setTopics("in")
            .setGroupId("flink")
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        var serializer = KafkaRecordSerializationSchema.<String>builder()
            .setTopic("out")
            .setKeySerializationSchema(new SimpleStringSchema())
            .setValueSerializationSchema(new SimpleStringSchema())
            .build();
        var sink = KafkaSink.<String>builder()
            .setBootstrapServers(args[0])
            .setRecordSerializer(serializer)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("flink")
            // Flink's default of one hour exceeds the default transaction.max.timeout.ms.
            .setProperty("transaction.timeout.ms", "900000")
            .build();

        var environment = StreamExecutionEnvironment.createLocalEnvironment(2, Configuration.fromMap(settings));
        environment.fromSource(source, WatermarkStrategy.noWatermarks(), "in").uid("in").sinkTo(sink).uid("out");
        environment.execute();
    }
}
