import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Asks for what is not there, and prints how long it took to be told so, and how: ADDRESS TOPIC. */
public class Unserved {
    interface Attempt {
        void run() throws Exception;
    }

    static void attempt(String name, Attempt attempt) {
        long begin = System.nanoTime();
        String outcome = "nothing was said";
        try {
            attempt.run();
        } catch (Exception error) {
            outcome = error.getClass().getSimpleName() + " " + error.getMessage();
        }
        System.out.println(name + " " + (System.nanoTime() - begin) / 1_000_000 + " " + outcome.replace('\n', ' '));
    }

    public static void main(String[] args) {
        attempt("share", () -> {
            Map<String, Object> config = Map.of("bootstrap.servers", args[0], "group.id", "share");
            try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of(args[1]));
                for (int round = 0; round < 30; round++) {
                    consumer.poll(Duration.ofSeconds(1));
                }
            }
        });
    }
}
