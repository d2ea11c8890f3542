import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.*;

/**
 * Keyed JSON events of 400 bytes at a fixed rate, and consumer groups of one member that read them. The clients have Kafka's defaults,
 * such as acks=all, idempotence, linger.ms=5 and automatic commits, except that the producers compress with lz4.
 *
 * Arguments: servers, topic, producers, groups. Each line of input sets the total rate in records per second, and gets one line of JSON
 * with the figures since the line before. Latency counts from a record's scheduled time. The program ends with its input.
 */
public class Traffic {
    static final int RECORD_BYTES = 400, KEYS = 100_000;
    static final String BEFORE_TIME = "{\"time\":";
    static final String[] WORDS = "order cart payment shipped refund search login view click stock price coupon address review".split(" ");
    static final long START_NS = System.nanoTime();

    /** Latencies in steps of 10 µs. The last step also counts all longer ones. */
    static class Latencies {
        static final int STEP_NS = 10_000;
        final int[] counts = new int[200_000];
        long total, maxNs;

        synchronized void add(long dueNs) {
            long latencyNs = nowNs() - dueNs;
            counts[(int) Math.min(latencyNs / STEP_NS, counts.length - 1)]++;
            total++;
            maxNs = Math.max(maxNs, latencyNs);
        }

        synchronized String take() {
            int median = 0;
            for (long seen = counts[0]; 2 * seen < total; seen += counts[median]) median++;
            var json = String.format(Locale.ROOT, "{\"count\":%d,\"median_ms\":%.2f,\"max_ms\":%.2f}", total, median * (STEP_NS / 1e6), maxNs / 1e6);
            Arrays.fill(counts, 0);
            total = maxNs = 0;
            return json;
        }
    }

    static final Latencies acknowledged = new Latencies(), delivered = new Latencies();
    static volatile int rate;

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> fail(failure));
        new Thread(() -> produce(args[0], args[1], Integer.parseInt(args[2]))).start();
        for (int number = 0; number < Integer.parseInt(args[3]); number++) {
            String group = "group-" + number;
            new Thread(() -> consume(args[0], args[1], group)).start();
        }

        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            rate = Integer.parseInt(line);
            System.out.println("{\"acknowledged\":" + acknowledged.take() + ",\"delivered\":" + delivered.take() + "}");
        }
        Runtime.getRuntime().halt(0);
    }

    static void produce(String servers, String topic, int count) {
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "compression.type", "lz4");
        var producers = new ArrayList<KafkaProducer<String, byte[]>>();
        while (producers.size() < count) producers.add(new KafkaProducer<>(settings, new StringSerializer(), new ByteArraySerializer()));
        producers.forEach(producer -> producer.partitionsFor(topic));
        while (rate == 0) LockSupport.parkNanos(1_000_000);

        var random = new Random(1);
        for (long nextNs = nowNs(); ; nextNs += 1_000_000_000L / rate) {
            long dueNs = nextNs;
            while (nowNs() < dueNs) LockSupport.parkNanos(dueNs - nowNs());
            String key = "user-" + random.nextInt(KEYS);
            producers.get(random.nextInt(count)).send(new ProducerRecord<>(topic, key, event(dueNs, key, random)), (metadata, failure) -> {
                if (failure != null) fail(failure);
                acknowledged.add(dueNs);
            });
        }
    }

    static byte[] event(long dueNs, String key, Random random) {
        var json = new StringBuilder(BEFORE_TIME).append(dueNs).append(",\"user\":\"").append(key).append("\",\"steps\":[");
        while (json.length() < RECORD_BYTES - 20) {
            json.append("{\"action\":\"").append(WORDS[random.nextInt(WORDS.length)]).append("\",\"item\":").append(random.nextInt(1_000_000)).append("},");
        }
        json.setCharAt(json.length() - 1, ']');
        return json.append('}').toString().getBytes(StandardCharsets.UTF_8);
    }

    static void consume(String servers, String topic, String group) {
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "group.id", group, "auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                delivered.add(Long.parseLong(record.value(), BEFORE_TIME.length(), record.value().indexOf(','), 10));
            }
        }
    }

    static long nowNs() {
        return System.nanoTime() - START_NS;
    }

    /** A record that is given up invalidates the run. */
    static void fail(Throwable failure) {
        failure.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
