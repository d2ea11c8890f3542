import java.io.*;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/**
 * Counts upwards in every partition with Kafka's producer, whose defaults are idempotence and acks=all.
 *
 * Arguments: servers, topic, partitions, and settings as key=value. Each line of input is answered by one line:
 *   gap     waits until every partition has acknowledged a record that was sent after the command; then the longest time
 *           between two acknowledgements of one partition since the last answer, in milliseconds
 *   finish  stops, reads the topic, and compares it with what was acknowledged; JSON
 */
public class Counting {
    static final int RECORD_BYTES = 200, EVERY_MS = 10;
    /** Longer than delivery.timeout.ms, by which the producer has given up a record. */
    static final Duration PATIENCE = Duration.ofSeconds(130);

    static class Partition {
        final BitSet acknowledged = new BitSet(), read = new BitSet();
        long acknowledgedAtNs = System.nanoTime();
    }

    static final List<Partition> partitions = new ArrayList<>();
    static volatile int next;
    static volatile boolean stops;
    static long gapNs, errors;

    public static void main(String[] args) throws Exception {
        // SLF4J would complain that it has no logger. A failure is told in place of an answer.
        System.setErr(new PrintStream(OutputStream.nullOutputStream()));
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> {
            System.out.println(failure);
            Runtime.getRuntime().halt(1);
        });
        while (partitions.size() < Integer.parseInt(args[2])) partitions.add(new Partition());
        var settings = new Properties();
        settings.put("bootstrap.servers", args[0]);
        for (int n = 3; n < args.length; n++) settings.load(new StringReader(args[n]));
        var sender = new Thread(() -> send(settings, args[1]));
        sender.start();
        var commands = new BufferedReader(new InputStreamReader(System.in));
        while ("gap".equals(commands.readLine())) System.out.println(gapMs());
        stops = true;
        sender.join();
        System.out.println(compare(args[0], args[1]));
    }

    static void send(Properties settings, String topic) {
        var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        while (!stops) {
            int number = next++;
            byte[] value = ByteBuffer.allocate(RECORD_BYTES).putInt(number).array();
            for (int index = 0; index < partitions.size(); index++) {
                var partition = partitions.get(index);
                producer.send(new ProducerRecord<>(topic, index, null, value), (at, error) -> answered(partition, number, error));
            }
            java.util.concurrent.locks.LockSupport.parkNanos(EVERY_MS * 1_000_000L);
        }
        producer.close(PATIENCE);
    }

    static synchronized void answered(Partition partition, int number, Exception error) {
        if (error != null) {
            if (errors++ == 0) new PrintStream(new FileOutputStream(FileDescriptor.err)).println("    first error: " + error);
            return;
        }
        long now = System.nanoTime();
        gapNs = Math.max(gapNs, now - partition.acknowledgedAtNs);
        partition.acknowledgedAtNs = now;
        partition.acknowledged.set(number);
    }

    static synchronized long gapMs() throws InterruptedException {
        long wanted = next, begin = System.nanoTime();
        while (partitions.stream().anyMatch(partition -> partition.acknowledged.length() <= wanted)) {
            checkPatience(begin, "a partition takes no records");
            Counting.class.wait(EVERY_MS);
        }
        long longest = gapNs;
        gapNs = 0;
        return longest / 1_000_000;
    }

    static String compare(String servers, String topic) {
        Map<String, Object> settings = Map.of("bootstrap.servers", servers);
        var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        var all = new ArrayList<TopicPartition>();
        while (all.size() < partitions.size()) all.add(new TopicPartition(topic, all.size()));
        consumer.assign(all);
        consumer.seekToBeginning(all);
        var ends = consumer.endOffsets(all);
        long acknowledged = 0, lost = 0, doubled = 0, reordered = 0, begin = System.nanoTime();
        while (all.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
            checkPatience(begin, "a partition cannot be read to its end");
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                // The record that proved the partition ready is none of ours.
                if (record.value().length != RECORD_BYTES) continue;
                int number = ByteBuffer.wrap(record.value()).getInt();
                var read = partitions.get(record.partition()).read;
                if (read.get(number)) doubled++;
                else if (number < read.length()) reordered++;
                read.set(number);
            }
        }
        for (var partition : partitions) {
            acknowledged += partition.acknowledged.cardinality();
            lost += partition.acknowledged.stream().filter(number -> !partition.read.get(number)).count();
        }
        return String.format(Locale.ROOT, "{\"acknowledged\":%d,\"errors\":%d,\"lost\":%d,\"doubled\":%d,\"reordered\":%d}",
                acknowledged, errors, lost, doubled, reordered);
    }

    static void checkPatience(long beginNs, String complaint) {
        if (System.nanoTime() - beginNs > PATIENCE.toNanos()) throw new IllegalStateException(complaint);
    }
}
