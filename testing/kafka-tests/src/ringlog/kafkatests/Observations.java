package ringlog.kafkatests;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/**
 * What clusters tell the report. Exceptions cannot carry it, because Kafka's fixtures close a cluster quietly. The state
 * is static because a worker runs one test at a time.
 */
final class Observations {
    private static final List<String> CRASHES = new ArrayList<>();
    private static final List<String> LOGS = new ArrayList<>();
    private static final Set<Cluster> OPEN = new HashSet<>();

    /** @param usedCluster whether a cluster was open at any time since the previous snapshot */
    record Snapshot(List<String> crashes, List<String> logs, boolean usedCluster) {}

    private Observations() {}

    static synchronized void crash(String description) {
        CRASHES.add(description);
    }

    static synchronized void log(String text) {
        LOGS.add(text);
    }

    static synchronized void opened(Cluster cluster) {
        OPEN.add(cluster);
    }

    static synchronized void closed(Cluster cluster) {
        OPEN.remove(cluster);
    }

    static synchronized Set<Cluster> openClusters() {
        return new HashSet<>(OPEN);
    }

    static synchronized Snapshot drain() {
        Snapshot snapshot = new Snapshot(List.copyOf(CRASHES), List.copyOf(LOGS), !OPEN.isEmpty() || !LOGS.isEmpty());
        CRASHES.clear();
        LOGS.clear();
        return snapshot;
    }
}
