import java.io.FileReader;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/**
 * A producer or consumer at full speed. Arguments: `producer` or `consumer`, a properties file, the topic. Prints 0 once it has
 * metadata, and from then on the bytes of values that were acknowledged or received since its last line. Exits on any error.
 */
public class Client {
    static final AtomicLong bytes = new AtomicLong();

    public static void main(String[] args) throws Exception {
        Properties settings = new Properties();
        settings.load(new FileReader(args[1]));
        if (args[0].equals("producer")) produce(settings, args[2]);
        else consume(settings, args[2]);
    }

    static void produce(Properties settings, String topic) {
        var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        byte[] value = new byte[1000];
        producer.partitionsFor(topic);
        startReporting();
        while (true) {
            producer.send(new ProducerRecord<>(topic, value), (metadata, error) -> {
                if (error != null) {
                    error.printStackTrace();
                    System.exit(1);
                }
                bytes.addAndGet(value.length);
            });
        }
    }

    static void consume(Properties settings, String topic) {
        var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.assign(consumer.partitionsFor(topic).stream().map(it -> new TopicPartition(topic, it.partition())).toList());
        consumer.assignment().forEach(partition -> consumer.seek(partition, 0));
        startReporting();
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) bytes.addAndGet(record.value().length);
        }
    }

    static void startReporting() {
        System.out.println(0);
        new Timer(true).schedule(new TimerTask() {
            public void run() {
                if (bytes.get() > 0) System.out.println(bytes.getAndSet(0));
            }
        }, 0, 10);
    }
}
