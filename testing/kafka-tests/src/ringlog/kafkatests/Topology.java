package ringlog.kafkatests;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.util.Collection;
import java.util.EnumSet;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.test.JaasUtils;
import org.apache.kafka.common.test.TestKitNode;
import org.apache.kafka.common.test.TestKitNodes;

/** The cluster that a test asked for, as ports, {@code server.properties} and options of {@code ringlog format}. */
public final class Topology {
    private static final int FIRST_PORT = Integer.getInteger("ringlog.ports.first");
    private static final int PORT_COUNT = Integer.getInteger("ringlog.ports.count");
    private static final AtomicInteger NEXT_PORT = new AtomicInteger();

    private final TestKitNodes nodes;
    private final Map<String, Object> configs;
    /** Directory ids by node id; empty for a static quorum. */
    private final Map<Integer, Uuid> initialVoters;
    private final Bucket bucket;
    private final Map<Role, Map<Integer, Integer>> ports =
        Map.of(Role.BROKER, new TreeMap<>(), Role.CONTROLLER, new TreeMap<>());

    public Topology(TestKitNodes nodes, Map<String, Object> configs, Map<Integer, Uuid> initialVoters) {
        this.nodes = nodes;
        this.configs = configs;
        this.initialVoters = initialVoters;
        bucket = new Bucket(Path.of(nodes.baseDirectory(), "bucket"));
        nodes.brokerNodes().keySet().forEach(id -> ports.get(Role.BROKER).put(id, freePort()));
        nodes.controllerNodes().keySet().forEach(id -> ports.get(Role.CONTROLLER).put(id, freePort()));
    }

    public TestKitNodes nodes() {
        return nodes;
    }

    /** All node ids, controllers first. */
    public List<Integer> ids() {
        return Stream.concat(ids(Role.CONTROLLER).stream(), ids(Role.BROKER).stream()).distinct().toList();
    }

    public String bootstrap(Role role) {
        return join(ids(role), id -> address(id, role));
    }

    Bucket bucket() {
        return bucket;
    }

    Set<Integer> ids(Role role) {
        return ports.get(role).keySet();
    }

    Set<Role> roles(int id) {
        Set<Role> roles = EnumSet.allOf(Role.class);
        roles.removeIf(role -> !ids(role).contains(id));
        return roles;
    }

    int port(int id, Role role) {
        return ports.get(role).get(id);
    }

    String listener(Role role) {
        return (role == Role.BROKER ? nodes.brokerListenerName() : nodes.controllerListenerName()).value();
    }

    TestKitNode node(int id) {
        return nodes.controllerNodes().getOrDefault(id, nodes.brokerNodes().get(id));
    }

    /** The settings of a node that runs with the given roles. What the test sets overrides the harness. */
    Properties properties(int id, Set<Role> roles) {
        Properties properties = new Properties();
        properties.put("node.id", String.valueOf(id));
        properties.put("process.roles", join(roles, role -> role.name().toLowerCase(Locale.ROOT)));
        properties.put("listeners", join(roles, role -> listener(role) + "://" + address(id, role)));
        properties.put("inter.broker.listener.name", listener(Role.BROKER));
        properties.put("controller.listener.names", listener(Role.CONTROLLER));
        properties.put("listener.security.protocol.map",
            join(List.of(Role.values()), role -> listener(role) + ":" + protocol(role)));
        if (initialVoters.isEmpty()) {
            properties.put("controller.quorum.voters", join(ids(Role.CONTROLLER), this::voter));
        } else {
            properties.put("controller.quorum.bootstrap.servers", bootstrap(Role.CONTROLLER));
        }

        // These two default to fixed ports.
        properties.put("admin.listener", "");
        properties.put("metrics.listener", "");

        // Kafka's behavior, which the tests are written for, where Ringlog has another default.
        properties.put("broker.session.timeout.ms", "9000");
        properties.put("controller.quorum.fetch.timeout.ms", "2000");
        properties.put("group.consumer.reconciliation.heartbeat.interval.ms", String.valueOf(Integer.MAX_VALUE));
        properties.put("offsets.topic.delete.enable", "true");

        // Kafka's kit sets this too, and a test of dynamic configuration depends on it.
        properties.put("log.cleaner.dedupe.buffer.size", "2097152");

        if (roles.stream().anyMatch(role -> protocol(role) == SecurityProtocol.SASL_PLAINTEXT)) {
            properties.putAll(saslProperties());
        }
        configs.forEach((key, value) -> properties.put(key, text(value)));
        // As in Kafka's kit. The tiered storage tests set one value for all nodes.
        properties.put("log.dirs", String.join(",", node(id).logDataDirectories()));
        properties.putAll(node(id).propertyOverrides());
        if (roles.contains(Role.BROKER)) {
            properties.remove("controller.quorum.auto.join.enable");
        }
        bucket.configure(id, properties);

        // Kafka's kit binds sockets in advance and gives them to listeners with port 0.
        for (Role role : roles) {
            String prefix = listener(role) + "://localhost:";
            properties.put("listeners", properties.getProperty("listeners").replace(prefix + 0, prefix + port(id, role)));
        }
        return properties;
    }

    List<String> formatOptions(int id) {
        String clusterId = "--cluster-id=" + nodes.clusterId();
        if (initialVoters.containsKey(id)) {
            String voters = join(initialVoters.keySet(), other -> voter(other) + ":" + initialVoters.get(other));
            return List.of(clusterId, "--initial-controllers=" + voters);
        }
        return initialVoters.isEmpty() ? List.of(clusterId) : List.of(clusterId, "--no-initial-controllers");
    }

    SecurityProtocol protocol(Role role) {
        // TestKitNodes has no TLS, so tests that want it override the map.
        if (text(configs.get("listener.security.protocol.map")).contains(listener(role) + ":SSL")) {
            return SecurityProtocol.SSL;
        }
        return role == Role.BROKER ? nodes.brokerListenerProtocol() : nodes.controllerListenerProtocol();
    }

    /** What a super user needs to connect to the listener of a role. */
    Map<String, Object> clientConfigs(Role role) {
        Map<String, Object> client = new HashMap<>(configs);
        client.keySet().removeIf(key -> !key.startsWith("ssl.truststore."));
        client.put(role == Role.BROKER ? "bootstrap.servers" : "bootstrap.controllers", bootstrap(role));
        client.put("security.protocol", protocol(role).name);
        if (protocol(role) == SecurityProtocol.SASL_PLAINTEXT) {
            client.put("sasl.mechanism", "PLAIN");
            client.put("sasl.jaas.config", adminLogin() + ";");
        }
        return client;
    }

    private Map<String, String> saslProperties() {
        Map<String, String> properties = new HashMap<>(Map.of(
            "sasl.enabled.mechanisms", "PLAIN",
            "sasl.mechanism.inter.broker.protocol", "PLAIN",
            "sasl.mechanism.controller.protocol", "PLAIN",
            "authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users", "User:" + JaasUtils.KAFKA_PLAIN_ADMIN));
        String users = " user_%s=\"%s\" user_%s=\"%s\";".formatted(
            JaasUtils.KAFKA_PLAIN_ADMIN, JaasUtils.KAFKA_PLAIN_ADMIN_PASSWORD,
            JaasUtils.KAFKA_PLAIN_USER1, JaasUtils.KAFKA_PLAIN_USER1_PASSWORD);
        for (Role role : Role.values()) {
            String prefix = new ListenerName(listener(role)).saslMechanismConfigPrefix("PLAIN");
            properties.put(prefix + "sasl.jaas.config", adminLogin() + users);
        }
        return properties;
    }

    private static String adminLogin() {
        return "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"%s\" password=\"%s\""
            .formatted(JaasUtils.KAFKA_PLAIN_ADMIN, JaasUtils.KAFKA_PLAIN_ADMIN_PASSWORD);
    }

    private String voter(int id) {
        return id + "@" + address(id, Role.CONTROLLER);
    }

    private String address(int id, Role role) {
        return "localhost:" + port(id, role);
    }

    private static String text(Object value) {
        if (value instanceof Password password) {
            return password.value();
        }
        return value instanceof Collection<?> list ? join(list, String::valueOf) : String.valueOf(value);
    }

    private static <T> String join(Collection<T> items, Function<T, String> format) {
        return items.stream().map(format).collect(Collectors.joining(","));
    }

    /** Rotates through the worker's ports, so that a client leaked by one test does not reach the next cluster. */
    private static int freePort() {
        IOException last = null;
        for (int attempt = 0; attempt < PORT_COUNT; attempt++) {
            int port = FIRST_PORT + NEXT_PORT.getAndIncrement() % PORT_COUNT;
            try (ServerSocket socket = new ServerSocket(port, 1, InetAddress.getLoopbackAddress())) {
                return socket.getLocalPort();
            } catch (IOException taken) {
                last = taken;
            }
        }
        throw new UncheckedIOException("no free port from " + FIRST_PORT, last);
    }
}
