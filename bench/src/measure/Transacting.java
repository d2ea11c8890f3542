import java.lang.management.ManagementFactory;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.LongAdder;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Transactions by Kafka's own clients with their default settings. Arguments: bootstrap, seconds of warm-up, seconds that count, and one of
 * `producers N`, `seen` and `streams FOLDER`. Prints `begin` after the warm-up, and at the end one line of JSON.
 */
public final class Transacting {
    private static final int RECORDS = 10, PARTITIONS = 3, WORDS_A_LINE = 10, LINES = 2_000_000;
    private static final LongAdder DONE = new LongAdder();
    private static final List<Long> LATENCIES = Collections.synchronizedList(new ArrayList<>());
    private static String bootstrap;

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        bootstrap = args[0];
        int threads = args[3].equals("producers") ? Integer.parseInt(args[4]) : args[3].equals("seen") ? 1 : 0;
        for (int n = 0; n < threads; n++) {
            String id = "bench-" + n;
            new Thread(() -> transact(id, args[3].equals("producers"))).start();
            // Beside all producers the JIT compiler would get next to nothing of the one core.
            if (n == 1) Thread.sleep(1_000 * Long.parseLong(args[1]));
        }
        if (args[3].equals("seen")) new Thread(Transacting::read).start();
        if (args[3].equals("streams")) countWords(args[4]);
        for (int waited = 0; DONE.sum() == 0; waited++) {
            if (waited > 1_200) throw new IllegalStateException("nothing is done after two minutes");
            Thread.sleep(100);
        }
        Thread.sleep((threads > 2 ? 250 : 1_000) * Long.parseLong(args[1]));
        System.out.println("begin");
        LATENCIES.clear();
        long done = DONE.sum(), begin = System.nanoTime(), cpu = cpu();
        Thread.sleep(1_000 * Long.parseLong(args[2]));
        double seconds = (System.nanoTime() - begin) / 1e9, busy = (cpu() - cpu) / 1e9 / seconds;
        done = DONE.sum() - done;
        if (threads == 0 && DONE.sum() >= (long) LINES * WORDS_A_LINE) throw new IllegalStateException("the lines have run out: measure for less time");
        Long[] sorted = LATENCIES.toArray(new Long[0]);
        Arrays.sort(sorted);
        String latencies = sorted.length == 0 ? "" : ", \"p50_us\": " + sorted[sorted.length / 2] / 1_000 + ", \"p99_us\": " + sorted[(int) (sorted.length * 0.99)] / 1_000;
        System.out.printf(Locale.ROOT, "{\"seconds\": %f, \"generator_busy\": %f, \"%s_per_s\": %f%s}%n", seconds, busy, threads == 0 ? "records" : "transactions", done / seconds, latencies);
        Runtime.getRuntime().halt(0);
    }

    /** One transaction right after the other. Each record has the time at which its transaction began. */
    private static void transact(String id, boolean counts) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "transactional.id", id);
        var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        producer.initTransactions();
        while (true) {
            long begin = System.nanoTime();
            byte[] value = ByteBuffer.allocate(100).putLong(begin).array();
            producer.beginTransaction();
            for (int n = 0; n < RECORDS; n++) producer.send(new ProducerRecord<>("in", n % PARTITIONS, null, value));
            // Without it the client now and then sends EndTxn before the records (docs/topics.md).
            producer.flush();
            producer.commitTransaction();
            if (counts) count(begin);
        }
    }

    /** A transaction is seen when the last of its records is. */
    private static void read() {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "isolation.level", "read_committed", "auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.assign(java.util.stream.IntStream.range(0, PARTITIONS).mapToObj(n -> new TopicPartition("in", n)).toList());
        Map<Long, Integer> seen = new HashMap<>();
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                long begin = ByteBuffer.wrap(record.value()).getLong();
                if (seen.merge(begin, 1, Integer::sum) == RECORDS) {
                    seen.remove(begin);
                    count(begin);
                }
            }
        }
    }

    /** Writes all lines first. What counts is a word that has come through the repartition topic, and so was committed there. */
    private static void countWords(String folder) {
        try (var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", bootstrap), new StringSerializer(), new StringSerializer())) {
            Random random = new Random(1);
            for (int line = 0; line < LINES; line++) {
                StringJoiner words = new StringJoiner(" ");
                for (int n = 0; n < WORDS_A_LINE; n++) words.add("word" + random.nextInt(10_000));
                producer.send(new ProducerRecord<>("in", line % PARTITIONS, null, words.toString()));
            }
        }
        Properties settings = new Properties();
        settings.putAll(Map.of("bootstrap.servers", bootstrap, "application.id", "bench", "state.dir", folder, "processing.guarantee", "exactly_once_v2",
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("in")
            .flatMapValues(line -> Arrays.asList(line.split(" ")))
            .selectKey((key, word) -> word)
            .repartition()
            .peek((word, same) -> DONE.increment())
            .groupByKey()
            .count()
            .toStream()
            .to("out", Produced.with(Serdes.String(), Serdes.Long()));
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(error -> {
            fail(error);
            return null;
        });
        streams.start();
    }

    private static void count(long begin) {
        LATENCIES.add(System.nanoTime() - begin);
        DONE.increment();
    }

    private static long cpu() {
        return ((com.sun.management.OperatingSystemMXBean) ManagementFactory.getOperatingSystemMXBean()).getProcessCpuTime();
    }

    private static void fail(Throwable error) {
        System.err.println(error);
        Runtime.getRuntime().halt(1);
    }
}
