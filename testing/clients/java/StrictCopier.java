import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Copies the topic "in" to "out" exactly once, and aborts a transaction before each one that it commits. It prints the number of
 * records copied so far, and exits on any error. Usage: StrictCopier BOOTSTRAP
 */
public class StrictCopier {
    public static void main(String[] args) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "group.id", "copier", "transactional.id", "copier",
            "auto.offset.reset", "earliest", "enable.auto.commit", false, "max.poll.records", 10_000);
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        consumer.subscribe(List.of("in"));

        for (int copied = 0; ; ) {
            var records = consumer.poll(Duration.ofSeconds(1));
            if (records.isEmpty()) continue;

            producer.beginTransaction();
            producer.send(new ProducerRecord<>("out", records.iterator().next().partition(), null, "aborted")).get();
            producer.abortTransaction();

            producer.beginTransaction();
            records.forEach(it -> producer.send(new ProducerRecord<>("out", it.partition(), null, it.value())));
            // Most restarts then meet an open transaction.
            Thread.sleep(500);
            producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
            producer.commitTransaction();
            System.out.println(copied += records.count());
        }
    }
}
