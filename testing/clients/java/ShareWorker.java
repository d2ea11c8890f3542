import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Three members of a share group, until killed. Arguments: servers, group, topic. A record's value says how to acknowledge it.
 * Prints "delivered PARTITION OFFSET COUNT" for each record, and "confirmed PARTITION OFFSET" once its acknowledgement has succeeded.
 */
public class ShareWorker {
    public static void main(String[] args) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        for (String mode : List.of("batch_optimized", "record_limit", "record_limit")) {
            new Thread(() -> work(args[0], args[1], args[2], mode)).start();
        }
    }

    private static void work(String servers, String group, String topic, String mode) {
        Map<String, Object> config = Map.of("bootstrap.servers", servers, "group.id", group, "max.poll.records", 20,
            "share.acknowledgement.mode", "explicit", "share.acquire.mode", mode, "fetch.max.wait.ms", 50);
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.setAcknowledgementCommitCallback((offsets, error) -> {
            if (error == null) {
                offsets.forEach((at, all) -> all.forEach(offset -> System.out.println("confirmed " + at.partition() + " " + offset)));
            }
        });
        consumer.subscribe(List.of(topic));

        while (true) {
            for (var record : consumer.poll(Duration.ofMillis(200))) {
                System.out.println("delivered " + record.partition() + " " + record.offset() + " " + record.deliveryCount().get());
                consumer.acknowledge(record, AcknowledgeType.valueOf(record.value()));
            }
        }
    }
}
