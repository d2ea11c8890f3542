package org.apache.kafka.common.test;

import java.io.IOException;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import kafka.raft.KafkaRaftManager;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.controller.Controller;
import ringlog.kafkatests.Cluster;
import ringlog.kafkatests.Role;
import ringlog.kafkatests.ServerFacade;
import ringlog.kafkatests.Topology;

/**
 * Shadows Kafka's class of the same name, on which {@code @ClusterTest} and Streams' {@code EmbeddedKafkaCluster} are
 * built. The tests are compiled against Kafka's class, so the public signatures must stay as they are.
 */
public class KafkaClusterTestKit implements AutoCloseable {
    public static class Builder {
        private final TestKitNodes nodes;
        private final Map<String, Object> configs = new HashMap<>();
        private Map<Integer, Uuid> initialVoters = Map.of();
        private boolean deleteOnClose = true;

        public Builder(TestKitNodes nodes) {
            this.nodes = nodes;
        }

        public Builder setConfigProp(String key, Object value) {
            configs.put(key, value);
            return this;
        }

        public Builder setStandalone(boolean standalone) {
            if (!standalone) {
                return this;
            }
            TestKitNode first = nodes.controllerNodes().values().iterator().next();
            return setInitialVoterSet(Map.of(first.id(), first.metadataDirectoryId()));
        }

        public Builder setInitialVoterSet(Map<Integer, Uuid> voters) {
            initialVoters = voters;
            return this;
        }

        public Builder setDeleteOnClose(boolean delete) {
            deleteOnClose = delete;
            return this;
        }

        public KafkaClusterTestKit build() {
            return new KafkaClusterTestKit(this);
        }
    }

    private static final long THREAD_EXIT_MS_MAX = 1000;

    private final Cluster cluster;
    private final boolean deleteOnClose;
    private final Set<Thread> earlierThreads = Thread.getAllStackTraces().keySet();
    private final Map<Integer, BrokerServer> brokers = new TreeMap<>();
    private final Map<Integer, ControllerServer> controllers = new TreeMap<>();
    private final Map<Integer, ServerFacade> facades = new TreeMap<>();

    /** Never receives a fault: the worker reports crashed nodes, whether or not a test looks here. */
    private final MockFaultHandler faults = new MockFaultHandler("ringlog");

    private KafkaClusterTestKit(Builder builder) {
        cluster = new Cluster(new Topology(builder.nodes, builder.configs, builder.initialVoters));
        deleteOnClose = builder.deleteOnClose;
        cluster.topology().ids().forEach(id -> facades.put(id, new ServerFacade(cluster, id)));
        nodes().brokerNodes().keySet().forEach(id -> brokers.put(id, facades.get(id).broker()));
        nodes().controllerNodes().keySet().forEach(id -> controllers.put(id, facades.get(id).controller()));
    }

    public void format() throws Exception {
        cluster.format();
    }

    public void startup() throws Exception {
        cluster.start();
    }

    public void waitForReadyBrokers() throws Exception {
        cluster.awaitBrokers();
    }

    public Controller waitForActiveController() throws Exception {
        return controllers.get(cluster.activeController()).controller();
    }

    public Admin admin() {
        return admin(Map.of());
    }

    public Admin admin(Map<String, Object> configs) {
        return admin(configs, false);
    }

    public Admin admin(Map<String, Object> configs, boolean usingBootstrapControllers) {
        return cluster.admin(usingBootstrapControllers ? Role.CONTROLLER : Role.BROKER, configs);
    }

    public String bootstrapServers() {
        return cluster.topology().bootstrap(Role.BROKER);
    }

    public String bootstrapControllers() {
        return cluster.topology().bootstrap(Role.CONTROLLER);
    }

    public Map<Integer, BrokerServer> brokers() {
        return brokers;
    }

    public Map<Integer, ControllerServer> controllers() {
        return controllers;
    }

    public Map<Integer, KafkaRaftManager<?>> raftManagers() {
        Map<Integer, KafkaRaftManager<?>> managers = new TreeMap<>();
        facades.forEach((id, facade) -> managers.put(id, facade.raftManager()));
        return managers;
    }

    public TestKitNodes nodes() {
        return cluster.topology().nodes();
    }

    public MockFaultHandler fatalFaultHandler() {
        return faults;
    }

    public MockFaultHandler nonFatalFaultHandler() {
        return faults;
    }

    @Override
    public void close() throws IOException, InterruptedException {
        if (deleteOnClose) {
            cluster.close();
        } else {
            cluster.kill();
        }

        // An executor, and the timer of the bucket's server, stop just before their threads exit. Kafka's thread leak check
        // comes next, and relies on a slow broker shutdown to cover that gap.
        for (Thread thread : Thread.getAllStackTraces().keySet()) {
            if (thread.getName().matches("pool-.*|idle-timeout-task") && !earlierThreads.contains(thread)) {
                thread.join(THREAD_EXIT_MS_MAX);
            }
        }
    }
}
