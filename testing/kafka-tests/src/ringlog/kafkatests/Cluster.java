package ringlog.kafkatests;

import java.io.File;
import java.io.IOException;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.common.KRaftVersion;
import org.apache.kafka.server.common.MetadataVersion;

/** The Ringlog processes of one test. Calling order: format, start, any number of role changes, close. */
public final class Cluster implements AutoCloseable {
    private static final Duration TIMEOUT = Duration.ofSeconds(60);
    private static final long POLL_MS = 25;

    private final Topology topology;
    private final Map<Integer, NodeProcess> processes = new LinkedHashMap<>();

    public Cluster(Topology topology) {
        this.topology = topology;
        topology.ids().forEach(id -> processes.put(id, new NodeProcess(topology, id)));
    }

    public Topology topology() {
        return topology;
    }

    public void format() throws Exception {
        Observations.opened(this);
        for (NodeProcess process : processes.values()) {
            process.format();
        }
    }

    public void start() throws Exception {
        Observations.opened(this);
        for (int id : topology.ids()) {
            processes.get(id).runAs(topology.roles(id));
        }
        for (int id : topology.ids(Role.CONTROLLER)) {
            awaitController(id);
        }
        awaitBrokers();
        awaitKraftVersion();
    }

    /** Waits until every running broker lists every running broker. */
    public void awaitBrokers() throws Exception {
        for (int id : runningBrokers()) {
            await("broker " + id + " to list all brokers", () -> !runs(id, Role.BROKER)
                || client(id, Role.BROKER).metadata(List.of()).brokersById().keySet().containsAll(runningBrokers()));
        }
    }

    public int activeController() throws Exception {
        try (Admin admin = admin(Role.CONTROLLER, Map.of())) {
            return admin.describeMetadataQuorum().quorumInfo().get().leaderId();
        }
    }

    public Admin admin(Role role, Map<String, Object> overrides) {
        Map<String, Object> configs = topology.clientConfigs(role);
        configs.putAll(overrides);
        return Admin.create(configs);
    }

    /** Ends all nodes and keeps their files. */
    public void kill() throws IOException {
        for (NodeProcess process : processes.values()) {
            process.kill();
        }
        topology.bucket().close();
        Observations.closed(this);
    }

    @Override
    public void close() throws IOException {
        kill();
        Utils.delete(new File(topology.nodes().baseDirectory()));
    }

    NodeClient client(int id, Role role) {
        return new NodeClient(topology, id, role);
    }

    boolean runs(int id, Role role) {
        return processes.get(id).roles().contains(role);
    }

    void startRole(int id, Role role) throws Exception {
        Set<Role> roles = new TreeSet<>(processes.get(id).roles());
        if (roles.add(role)) {
            processes.get(id).runAs(roles);
        }
        if (role == Role.BROKER) {
            awaitBrokers();
        } else {
            awaitController(id);
        }
    }

    /** Kafka stops the halves of a combined node separately. Here the process restarts with the remaining role. */
    void stopRole(int id, Role role) throws Exception {
        Set<Role> roles = new TreeSet<>(processes.get(id).roles());
        if (roles.remove(role)) {
            processes.get(id).runAs(roles);
        }
        if (roles.contains(Role.CONTROLLER)) {
            awaitController(id);
        }
    }

    private List<Integer> runningBrokers() {
        return topology.ids().stream().filter(id -> runs(id, Role.BROKER)).toList();
    }

    private void awaitController(int id) throws Exception {
        await("controller " + id, () -> client(id, Role.CONTROLLER).apiVersions().finalizedFeaturesEpoch() >= 0);
    }

    /** Ringlog upgrades a static quorum shortly after its controllers have registered. Tests must not race with that. */
    private void awaitKraftVersion() throws Exception {
        // One test bootstraps with a level that MetadataVersion no longer has. Controllers register from 3.7.
        short level = topology.nodes().bootstrapMetadata().featureLevel(MetadataVersion.FEATURE_NAME);
        if (level < MetadataVersion.IBP_3_7_IV0.featureLevel()) {
            return;
        }
        for (Role role : Role.values()) {
            for (int id : topology.ids(role)) {
                await("kraft.version 1 on node " + id,
                    () -> client(id, role).apiVersions().finalizedFeatures().find(KRaftVersion.FEATURE_NAME) != null);
            }
        }
    }

    /** Polls through connection errors, but gives up as soon as a node has exited. */
    private void await(String what, Callable<Boolean> condition) throws Exception {
        long start = System.nanoTime();
        IOException last = null;
        while (System.nanoTime() - start < TIMEOUT.toNanos()) {
            for (NodeProcess process : processes.values()) {
                process.checkAlive();
            }
            try {
                if (condition.call()) {
                    return;
                }
            } catch (IOException notListening) {
                last = notListening;
            }
            Thread.sleep(POLL_MS);
        }
        throw new IllegalStateException("timed out waiting for " + what, last);
    }
}
