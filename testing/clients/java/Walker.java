import java.io.BufferedReader;
import java.io.FileReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/**
 * Clients with their default settings that run while brokers are replaced: ADDRESSES. An idempotent producer counts upwards in the three
 * partitions of "plain", a transactional one in those of "ledger" with aborted records between, and a group of each protocol reads both.
 * For each line of its input it waits until all have gone on, and prints the longest time in which a partition of "plain" acknowledged
 * nothing. At the end of its input it prints what any of them noticed.
 */
public class Walker {
    static final int PARTITIONS = 3;
    static final Queue<String> noticed = new ConcurrentLinkedQueue<>();
    static final AtomicLong sent = new AtomicLong(), committed = new AtomicLong(), longestGap = new AtomicLong();
    static final Map<String, Long> next = new ConcurrentHashMap<>();
    static volatile boolean writes = true, reads = true;
    static String brokers;
    static long pauseMs = 20, timeoutS = 90;
    static final List<String> topics = new ArrayList<>(List.of("plain", "ledger"));
    /** Entries of {@code next} that other readers add. */
    static int otherPlaces = 0;

    interface Work { void run() throws Exception; }

    static Thread thread(String name, Work work) {
        var thread = new Thread(() -> {
            try { work.run(); } catch (Exception error) { noticed.add(name + ": " + error + ", " + error.getCause()); }
        });
        thread.start();
        return thread;
    }

    /** Adds the file that the system property walker.config names, if it is set. */
    static Properties secured(Map<String, Object> config) throws IOException {
        var all = new Properties();
        String file = System.getProperty("walker.config");
        if (file != null) try (var reader = new FileReader(file)) { all.load(reader); }
        all.putAll(config);
        return all;
    }

    static void produce() throws Exception {
        long[] last = new long[PARTITIONS];
        try (var producer = new KafkaProducer<>(secured(Map.of("bootstrap.servers", brokers)), new StringSerializer(), new LongSerializer())) {
            for (; writes; sent.incrementAndGet(), Thread.sleep(pauseMs)) {
                for (int partition = 0; partition < PARTITIONS; partition++) {
                    producer.send(new ProducerRecord<>("plain", partition, null, sent.get()), (told, error) -> {
                        if (error != null) { noticed.add("producer: " + error); return; }
                        long now = System.nanoTime(), before = last[told.partition()];
                        last[told.partition()] = now;
                        if (before != 0) longestGap.accumulateAndGet(now - before, Math::max);
                    });
                }
                // A Kafka that learns of a partition between two batches loses the first (KAFKA-15591).
                if (sent.get() == 0) producer.flush();
            }
        }
    }

    static void transact() throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", brokers, "transactional.id", "walker");
        try (var producer = new KafkaProducer<>(secured(config), new StringSerializer(), new LongSerializer())) {
            producer.initTransactions();
            for (int n = 0; writes; n++, Thread.sleep(10 * pauseMs)) {
                boolean aborts = n % 3 == 2;
                producer.beginTransaction();
                for (int partition = 0; partition < PARTITIONS; partition++) {
                    producer.send(new ProducerRecord<>("ledger", partition, null, aborts ? -1 : committed.get()));
                }
                producer.flush();
                if (aborts) { producer.abortTransaction(); } else { producer.commitTransaction(); committed.incrementAndGet(); }
            }
        }
    }

    static void consume(String protocol) throws IOException {
        Map<String, Object> config = Map.of("bootstrap.servers", brokers, "group.id", protocol, "group.protocol", protocol,
            "isolation.level", "read_committed", "auto.offset.reset", "earliest", "auto.commit.interval.ms", 500);
        try (var consumer = new KafkaConsumer<>(secured(config), new StringDeserializer(), new LongDeserializer())) {
            consumer.subscribe(topics, new ConsumerRebalanceListener() {
                public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}
                public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                    if (reads && !partitions.isEmpty()) noticed.add(protocol + " lost " + partitions);
                }
            });
            while (reads) {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    String place = protocol + " " + record.topic() + "-" + record.partition();
                    long expected = next.getOrDefault(place, 0L);
                    if (record.value() != expected) noticed.add(place + " has " + record.value() + " for " + expected);
                    next.put(place, record.value() + 1);
                }
            }
        }
    }

    static void awaitRead(long plain, long ledger) throws InterruptedException {
        for (long end = System.nanoTime() + timeoutS * 1_000_000_000L; noticed.isEmpty(); Thread.sleep(50)) {
            long there = next.entrySet().stream().filter(it -> it.getValue() >= (it.getKey().contains("plain") ? plain : ledger)).count();
            if (there == 2 * topics.size() * PARTITIONS + otherPlaces) return;
            if (System.nanoTime() > end) noticed.add("they stand at " + next + ", not " + plain + " and " + ledger);
        }
    }

    public static void main(String[] args) throws Exception {
        brokers = args[0];
        var writers = List.of(thread("producer", Walker::produce), thread("transactions", Walker::transact));
        var readers = List.of(thread("classic", () -> consume("classic")), thread("consumer", () -> consume("consumer")));
        var input = new BufferedReader(new InputStreamReader(System.in));
        while (input.readLine() != null) {
            awaitRead(sent.get() + 5, committed.get() + 2);
            System.out.println(longestGap.getAndSet(0) / 1_000_000 + " " + noticed.stream().limit(5).toList());
        }
        writes = false;
        for (var writer : writers) writer.join();
        awaitRead(sent.get(), committed.get());
        reads = false;
        for (var reader : readers) reader.join();
        System.out.println("0 " + noticed.stream().limit(5).toList());
    }
}
