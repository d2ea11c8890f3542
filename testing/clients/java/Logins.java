import java.io.FileReader;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** `TOPIC FILE…`: with the properties of each file writes a record and reads it back; with SCRAM then once more by a delegation token. */
public class Logins {
    static void roundTrip(Properties all, String topic) throws Exception {
        try (var producer = new KafkaProducer<>(all, new StringSerializer(), new StringSerializer());
             var consumer = new KafkaConsumer<>(all, new StringDeserializer(), new StringDeserializer())) {
            String value = UUID.randomUUID().toString().repeat(3000);
            var at = new TopicPartition(topic, 0);
            consumer.assign(List.of(at));
            consumer.seek(at, producer.send(new ProducerRecord<>(topic, 0, null, value)).get().offset());
            if (!consumer.poll(Duration.ofSeconds(30)).iterator().next().value().equals(value)) throw new AssertionError("another record");
        }
    }

    public static void main(String[] args) throws Exception {
        for (String file : Arrays.copyOfRange(args, 1, args.length)) {
            var all = new Properties();
            all.load(new FileReader(file));
            all.put("fetch.max.wait.ms", "10");
            System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", all.getProperty("sasl.oauthbearer.token.endpoint.url", ""));
            roundTrip(all, args[0]);
            if (all.getProperty("sasl.mechanism", "").startsWith("SCRAM")) {
                try (var admin = Admin.create(all)) {
                    var token = admin.createDelegationToken().delegationToken().get();
                    admin.renewDelegationToken(token.hmac()).expiryTimestamp().get();
                    all.put("sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required tokenauth=true username=\""
                        + token.tokenInfo().tokenId() + "\" password=\"" + token.hmacAsBase64String() + "\";");
                    roundTrip(all, args[0]);
                    admin.expireDelegationToken(token.hmac()).expiryTimestamp().get();
                    if (!admin.describeDelegationToken().delegationTokens().get().isEmpty()) throw new AssertionError("the token stays");
                }
            }
            System.out.println("ok");
        }
    }
}
