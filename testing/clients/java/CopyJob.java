import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Ordinary exactly-once jobs, each copying a topic to two partitions of another until it is killed: ADDRESS FROM:TO… */
public class CopyJob {
    public static void main(String[] args) {
        for (String job : List.of(args).subList(1, args.length)) {
            new Thread(() -> copy(args[0], job.split(":")[0], job.split(":")[1])).start();
        }
    }

    static void copy(String address, String from, String to) {
        Map<String, Object> reading = Map.of("bootstrap.servers", address, "group.id", from, "isolation.level", "read_committed",
            "enable.auto.commit", false, "auto.offset.reset", "earliest", "max.poll.records", 5);
        Map<String, Object> writing = Map.of("bootstrap.servers", address, "transactional.id", from);
        try (var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer());
             var producer = new KafkaProducer<>(writing, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            consumer.subscribe(List.of(from));
            for (int round = 0; ; round++) {
                var records = consumer.poll(Duration.ofSeconds(1));
                if (records.isEmpty()) {
                    continue;
                }
                // Some first attempts are aborted.
                for (boolean commits : round % 4 == 0 ? List.of(false, true) : List.of(true)) {
                    producer.beginTransaction();
                    for (var record : records) {
                        producer.send(new ProducerRecord<>(to, 0, null, record.value()));
                        producer.send(new ProducerRecord<>(to, 1, null, record.value()));
                    }
                    producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                    producer.flush();
                    if (commits) {
                        producer.commitTransaction();
                    } else {
                        producer.abortTransaction();
                    }
                }
            }
        }
    }
}
