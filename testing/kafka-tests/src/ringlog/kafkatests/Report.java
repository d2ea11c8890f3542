package ringlog.kafkatests;

import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.common.utils.Utils;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.TestPlan;

/** Prints a line for each test of one class: {@code @@ STATUS<tab>TEST<tab>MESSAGE}. xtask judges them. */
final class Report implements TestExecutionListener {
    /** The package whose classes are those of Kafka 4.4. */
    static final String TIERED = "org.apache.kafka.tiered.storage.integration.";

    /** Tests replace {@code System.out}. */
    private static final PrintStream OUT = new PrintStream(new FileOutputStream(FileDescriptor.out));

    /** Keeps a line within one atomic write to the pipe, which it shares with the tests' logging. */
    private static final int MESSAGE_LENGTH_MAX = 1500;

    /** The parts of a {@code @ClusterTest}'s display name that do not tell its variants apart. */
    private static final Pattern NOISE = Pattern.compile("^\\w+ \\[\\d+] Type=Raft-|, ?MetadataVersion=.*");

    private final String className;
    private final Map<String, Integer> occurrences = new HashMap<>();
    private final Map<TestIdentifier, Set<Cluster>> openAtStart = new HashMap<>();
    private TestPlan plan;
    private long startNanos;
    private boolean anyFailed;

    Report(String className) {
        this.className = className;
    }

    /** Tiered storage tests keep a part of their package, because some have the names of other classes. */
    static String shortName(String className) {
        return className.substring(className.startsWith(TIERED) ? "org.apache.kafka.".length() : className.lastIndexOf('.') + 1);
    }

    static void event(String... fields) {
        String line = Stream.of(fields).map(field -> field.replaceAll("[^!-~]+", " ")).collect(Collectors.joining("\t"));
        OUT.writeBytes(("\n@@ " + line + "\n").getBytes(StandardCharsets.US_ASCII));
    }

    @Override
    public void testPlanExecutionStarted(TestPlan testPlan) {
        plan = testPlan;
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        openAtStart.put(test, Observations.openClusters());
        startNanos = System.nanoTime();
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        if (plan.getChildren(test).isEmpty()) {
            event("disabled", name(test), reason);
        }
        plan.getChildren(test).forEach(child -> executionSkipped(child, reason));
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        closeLeakedClusters(test);
        Observations.Snapshot observed = Observations.drain();
        Throwable error = result.getThrowable().orElse(null);
        anyFailed |= error != null;

        // A cluster that the tests of a class share closes after the last of them.
        if (error != null || !observed.crashes().isEmpty() || (anyFailed && test.isContainer())) {
            observed.logs().forEach(OUT::println);
            result.getThrowable().ifPresent(thrown -> thrown.printStackTrace(OUT));
        }

        if (!observed.crashes().isEmpty()) {
            event("broken", name(test), observed.crashes().get(0));
        } else if (error != null) {
            // This includes aborted tests: an assumption can fail because of the broker.
            event("failed", name(test), describe(error));
        } else if (test.isTest()) {
            String status = observed.usedCluster() || NodeProcess.BINARY == null ? "passed" : "unit";
            event(status, name(test), TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - startNanos) + " ms");
        }
    }

    /** Kafka's fixture does not stop a cluster when its start or a {@code @BeforeEach} method fails. */
    private void closeLeakedClusters(TestIdentifier test) {
        Set<Cluster> leaked = Observations.openClusters();
        leaked.removeAll(openAtStart.remove(test));
        leaked.forEach(cluster -> Utils.closeQuietly(cluster, "leaked cluster"));
    }

    /** {@code Class#method[variant]}. JUnit's invocation index is left out, because it varies between runs. */
    private String name(TestIdentifier test) {
        String name = shortName(className);
        if (test.getSource().orElse(null) instanceof MethodSource method) {
            name += "#" + method.getMethodName();
        }
        if (test.getUniqueIdObject().getLastSegment().getType().equals("test-template-invocation")) {
            name += "[" + NOISE.matcher(test.getDisplayName()).replaceAll("") + "]";
        }
        int occurrence = occurrences.merge(name, 1, Integer::sum);
        return occurrence == 1 ? name : name + "[" + occurrence + "]";
    }

    private String describe(Throwable error) {
        String outerClass = className.split("\\$")[0];
        StringBuilder text = new StringBuilder();
        Stream.of(error.getStackTrace())
            .filter(frame -> frame.getClassName().startsWith(outerClass))
            .findFirst()
            .ifPresent(frame -> text.append("line ").append(frame.getLineNumber()).append(": "));
        for (Throwable cause = error; cause != null && text.length() < MESSAGE_LENGTH_MAX; cause = cause.getCause()) {
            text.append(cause == error ? "" : " <- ");
            text.append(cause.getClass().getSimpleName()).append(": ").append(cause.getMessage());
        }
        return text.substring(0, Math.min(text.length(), MESSAGE_LENGTH_MAX));
    }
}
