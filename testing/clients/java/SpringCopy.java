import java.util.Map;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.KafkaMessageListenerContainer;
import org.springframework.kafka.listener.MessageListener;
import org.springframework.kafka.transaction.KafkaTransactionManager;

/** A Spring Kafka listener that copies the topic "in" to "out", with a transaction per record. Usage: SpringCopy BOOTSTRAP */
public class SpringCopy {
    public static void main(String[] args) {
        var producers = new DefaultKafkaProducerFactory<>(Map.of("bootstrap.servers", args[0]), new StringSerializer(), new StringSerializer());
        producers.setTransactionIdPrefix("spring-");
        // Aborts a killed predecessor's transaction. The consumer would otherwise wait for it to time out.
        producers.createProducer().close();

        // A static member replaces its predecessor without waiting for the session timeout.
        Map<String, Object> consuming = Map.of("bootstrap.servers", args[0], "group.id", "spring", "group.instance.id", "copier",
            "auto.offset.reset", "earliest", "isolation.level", "read_committed");
        var consumers = new DefaultKafkaConsumerFactory<>(consuming, new StringDeserializer(), new StringDeserializer());

        var template = new KafkaTemplate<>(producers);
        var properties = new ContainerProperties("in");
        properties.setKafkaAwareTransactionManager(new KafkaTransactionManager<>(producers));
        properties.setMessageListener((MessageListener<String, String>) it -> template.send("out", it.partition(), null, it.value()));
        new KafkaMessageListenerContainer<>(consumers, properties).start();
    }
}
