import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringSerializer;

/** The transactions that transactors.py describes: ADDRESS TOPIC COUNT ID… */
public class Transactions {
    @SuppressWarnings("removal")
    public static void main(String[] args) {
        for (int at = 3; at < args.length; at++) {
            String id = args[at];
            Map<String, Object> config = Map.of("bootstrap.servers", args[0], "transactional.id", id);
            try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
                producer.initTransactions();
                for (int n = 0; n < Integer.parseInt(args[2]); n++) {
                    producer.beginTransaction();
                    for (int partition = 0; partition < 3; partition++) {
                        producer.send(new ProducerRecord<>(args[1], partition, null, id + " " + n));
                    }
                    producer.sendOffsetsToTransaction(Map.of(new TopicPartition(args[1], 0), new OffsetAndMetadata(n)), new ConsumerGroupMetadata(id));
                    producer.flush();
                    if (n % 3 == 2) {
                        producer.abortTransaction();
                    } else {
                        producer.commitTransaction();
                    }
                }
            }
        }
    }
}
