import java.io.OutputStream;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java client runs the roles that counters.py describes. */
public record Counter(String name, String role, String topic, Map<String, Object> config) {
    private static final String PADDING = " " + "x".repeat(400);
    private static volatile boolean ends;

    public static void main(String[] args) throws Exception {
        for (String spec : List.of(args).subList(1, args.length)) {
            String[] fields = spec.split(":");
            var config = new HashMap<String, Object>(Map.of("bootstrap.servers", args[0], "client.id", fields[3]));
            new Thread(new Counter(fields[0], fields[1], fields[2], config)::run).start();
        }
        System.in.transferTo(OutputStream.nullOutputStream());
        ends = true;
    }

    private void run() {
        try {
            switch (role) {
                case "consumer" -> consume();
                case "share" -> share();
                default -> produce(role.equals("transactional"));
            }
        } catch (Exception error) {
            fail(error);
        }
    }

    private void produce(boolean isTransactional) throws InterruptedException {
        if (isTransactional) {
            config.putAll(Map.of("transactional.id", name, "transaction.timeout.ms", 300_000));
        }
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        if (isTransactional) {
            producer.initTransactions();
        }

        int n = 0;
        for (; !ends; n++) {
            if (!isTransactional) {
                send(producer, n);
            } else {
                if (n % 3 == 0) {
                    producer.beginTransaction();
                    send(producer, -1);
                    producer.flush();
                    producer.abortTransaction();
                }
                producer.beginTransaction();
                send(producer, n);
                producer.commitTransaction();
            }
            Thread.sleep(100);
        }
        producer.flush();
        System.out.println("finished " + name + " " + n);
    }

    private void send(KafkaProducer<String, String> producer, int n) {
        for (int partition = 0; partition < 3; partition++) {
            producer.send(new ProducerRecord<>(topic, partition, name + "-" + n % 5, name + " " + n + PADDING), (_, error) -> {
                if (error != null) {
                    fail(error);
                }
                System.out.println("written " + name + " " + n);
            });
        }
    }

    private void consume() {
        config.putAll(Map.of("isolation.level", "read_committed", "auto.offset.reset", "earliest"));
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.assign(IntStream.range(0, 3).mapToObj(index -> new TopicPartition(topic, index)).toList());
        while (true) {
            print(consumer.poll(Duration.ofSeconds(1)));
        }
    }

    private void share() {
        config.put("group.id", name);
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) {
            print(consumer.poll(Duration.ofSeconds(1)));
        }
    }

    private void print(ConsumerRecords<String, String> records) {
        records.forEach(it -> System.out.println("consumed " + name + " " + it.partition() + " " + it.offset() + " " + it.value().replace(PADDING, "")));
    }

    private void fail(Exception error) {
        System.out.println("failed " + name);
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
