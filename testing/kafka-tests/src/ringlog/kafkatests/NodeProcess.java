package ringlog.kafkatests;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.common.test.TestKitNode;
import org.apache.kafka.metadata.util.BatchFileWriter;

/** One Ringlog node across its restarts: its properties file, its log and its process. */
final class NodeProcess {
    /** Null when the tests run against Kafka. */
    static final String BINARY = System.getProperty("ringlog.binary");
    static final Object SPAWN_LOCK = new Object();

    private static final int SHUTDOWN_SECONDS_MAX = 60;
    /** Java reports death by a signal as this plus the signal's number. */
    private static final int SIGNAL_EXIT_BASE = 128;

    private final Topology topology;
    private final int id;
    private final Path propertiesFile;
    private final Path logFile;
    private volatile Process process;
    /** Empty exactly when the node is meant to be stopped. */
    private volatile Set<Role> roles = Set.of();

    NodeProcess(Topology topology, int id) {
        this.topology = topology;
        this.id = id;
        propertiesFile = Path.of(topology.nodes().baseDirectory(), id + ".properties");
        logFile = Path.of(topology.nodes().baseDirectory(), id + ".log");
    }

    Set<Role> roles() {
        return roles;
    }

    void format() throws IOException, InterruptedException {
        if (spawn("format", topology.roles(id), topology.formatOptions(id)).waitFor() != 0) {
            throw new IllegalStateException("node " + id + " was not formatted: " + log());
        }

        // Tests know the directory id in advance, and `ringlog format` has no option for it.
        TestKitNode node = topology.node(id);
        Path identity = Path.of(node.metadataDirectory(), "meta.properties");
        String directoryId = "directory.id=" + node.metadataDirectoryId();
        Files.writeString(identity, Files.readString(identity).replaceFirst("directory\\.id=.*", directoryId));

        // The first controller takes the feature levels from this file, as after Kafka's own format.
        try (var writer = BatchFileWriter.open(Path.of(node.metadataDirectory(), "bootstrap.checkpoint"))) {
            writer.append(topology.nodes().bootstrapMetadata().records());
        }
    }

    /** Shuts the process down cleanly, then starts it with the new roles, if there are any. */
    synchronized void runAs(Set<Role> newRoles) throws IOException, InterruptedException {
        if (!roles.isEmpty()) {
            roles = Set.of();
            process.destroy();
            if (!process.waitFor(SHUTDOWN_SECONDS_MAX, TimeUnit.SECONDS)) {
                process.destroyForcibly().waitFor();
                Observations.crash("node " + id + " ignored SIGTERM for " + SHUTDOWN_SECONDS_MAX + " s");
            }
        }
        if (!newRoles.isEmpty()) {
            process = spawn("start", newRoles, List.of("--shards", "1"));
            roles = newRoles;
        }
    }

    void checkAlive() throws IOException {
        if (hasExited()) {
            throw new IllegalStateException("node " + id + " exited with " + process.exitValue() + ": " + log());
        }
    }

    /** Ends the process and hands its log to the report. Works in an interrupted thread, as after a timeout. */
    synchronized void kill() throws IOException {
        if (hasExited() && process.exitValue() > SIGNAL_EXIT_BASE) {
            Observations.crash("node " + id + " died of signal " + (process.exitValue() - SIGNAL_EXIT_BASE));
        }
        roles = Set.of();
        if (process != null) {
            process.destroyForcibly();
            while (process.isAlive()) {
                LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(2));
            }
        }

        String log = log();
        log.lines().filter(line -> line.contains("panicked")).forEach(Observations::crash);
        Observations.log("--- log of node " + id + "\n" + log);
    }

    private boolean hasExited() {
        return !roles.isEmpty() && !process.isAlive();
    }

    private String log() throws IOException {
        return Files.exists(logFile) ? new String(Files.readAllBytes(logFile), StandardCharsets.UTF_8) : "";
    }

    private Process spawn(String subcommand, Set<Role> withRoles, List<String> options) throws IOException {
        Files.createDirectories(propertiesFile.getParent());
        try (var writer = Files.newBufferedWriter(propertiesFile)) {
            topology.properties(id, withRoles).store(writer, null);
        }

        List<String> command = new ArrayList<>(List.of(BINARY, subcommand, propertiesFile.toString()));
        command.addAll(options);
        synchronized (SPAWN_LOCK) {
            return new ProcessBuilder(command)
                .redirectErrorStream(true)
                .redirectOutput(ProcessBuilder.Redirect.appendTo(logFile.toFile()))
                .start();
        }
    }
}
