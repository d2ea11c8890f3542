import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.processor.api.ContextualProcessor;
import org.apache.kafka.streams.processor.api.Record;
import org.apache.kafka.streams.state.*;

/**
 * Walker with two more readers of "plain": ADDRESSES STATE_DIRECTORY. A share group must get every record, and none again after a
 * confirmed accept. A streams group numbers the records into "plain-counted" exactly once, which Walker's consumers verify.
 */
public class GroupWalker extends Walker {
    static void share() {
        Map<Integer, BitSet> delivered = new HashMap<>();
        Set<String> accepted = new HashSet<>();
        Map<String, Object> config = Map.of("bootstrap.servers", brokers, "group.id", "share");
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new LongDeserializer())) {
            consumer.setAcknowledgementCommitCallback((offsets, error) -> {
                if (error == null) offsets.forEach((at, all) -> all.forEach(offset -> accepted.add(at.partition() + "@" + offset)));
            });
            consumer.subscribe(List.of("plain"));

            while (reads) {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    String place = record.partition() + "@" + record.offset();
                    if (accepted.contains(place)) noticed.add("share: " + place + " returned after its accept");

                    BitSet values = delivered.computeIfAbsent(record.partition(), it -> new BitSet());
                    values.set(record.value().intValue());
                    next.put("share plain-" + record.partition(), (long) values.nextClearBit(0));
                }
                java.util.concurrent.locks.LockSupport.parkNanos(200_000_000);
            }
        }
    }

    static class Counter extends ContextualProcessor<String, Long, Integer, Long> {
        public void process(Record<String, Long> record) {
            KeyValueStore<Integer, Long> counts = context().getStateStore("counts");
            int partition = context().taskId().partition();
            long count = Objects.requireNonNullElse(counts.get(partition), 0L);
            counts.put(partition, count + 1);
            context().forward(record.withKey(partition).withValue(count));
        }
    }

    static KafkaStreams streams(String stateDirectory) {
        var topology = new Topology()
            .addSource("in", new StringDeserializer(), new LongDeserializer(), "plain")
            .addProcessor("count", Counter::new, "in")
            .addStateStore(Stores.keyValueStoreBuilder(Stores.inMemoryKeyValueStore("counts"), Serdes.Integer(), Serdes.Long()), "count")
            .addSink("out", "plain-counted", new IntegerSerializer(), new LongSerializer(),
                (topic, key, value, partitions) -> Optional.of(Set.of(key)), "count");
        var streams = new KafkaStreams(topology, new StreamsConfig(Map.of("bootstrap.servers", brokers, "application.id", "streams",
            "group.protocol", "streams", "processing.guarantee", "exactly_once_v2", "replication.factor", 3, "commit.interval.ms", 2000,
            "transaction.timeout.ms", 60_000, "state.dir", stateDirectory)));
        streams.setUncaughtExceptionHandler(error -> {
            noticed.add(("streams: " + error + ", " + error.getCause()).replace('\n', ' '));
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        return streams;
    }

    public static void main(String[] args) throws Exception {
        brokers = args[0];
        topics.add("plain-counted");
        otherPlaces = PARTITIONS;
        // Three Kafka brokers and seven clients share the machine.
        pauseMs = 250;
        timeoutS = 300;

        thread("share", GroupWalker::share);
        try (var streams = streams(args[1])) {
            streams.start();
            Walker.main(args);
        }
    }
}
