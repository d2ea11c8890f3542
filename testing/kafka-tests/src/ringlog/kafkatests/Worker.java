package ringlog.kafkatests;

import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.Executors;
import java.util.regex.Pattern;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.Launcher;
import org.junit.platform.launcher.LauncherDiscoveryRequest;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.core.LauncherConfig;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * A long-lived JVM that runs one class for each input line, {@code CLASS [METHOD...]}. Tests run one at a time, because
 * they share static state and capture standard output.
 */
public final class Worker {
    private static final Pattern CLIENT_THREAD =
        Pattern.compile("kafka-(producer|admin|coordinator)|consumer_background|StreamThread");

    private Worker() {}

    public static void main(String[] args) throws IOException, InterruptedException {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        System.setIn(InputStream.nullInputStream());

        // This thread keeps reading, so that it notices in the middle of a test when xtask is gone.
        var executor = Executors.newSingleThreadExecutor(task -> new Thread(task, "Test worker"));
        input.lines().map(line -> List.of(line.split(" "))).forEach(words ->
            executor.execute(() -> run(words.get(0), words.subList(1, words.size()))));

        try {
            cleanUp();
        } finally {
            Runtime.getRuntime().halt(1);
        }
    }

    static Launcher launcher() {
        return LauncherFactory.create(LauncherConfig.builder().enablePostDiscoveryFilterAutoRegistration(false).build());
    }

    /** @param methods empty for all */
    static LauncherDiscoveryRequest request(String className, List<String> methods) {
        PostDiscoveryFilter filter = test -> FilterResult.includedIf(methods.isEmpty()
            || test.getSource().orElse(null) instanceof MethodSource method && methods.contains(method.getMethodName()));
        return LauncherDiscoveryRequestBuilder.request()
            .selectors(DiscoverySelectors.selectClass(className))
            .filters(filter)
            .configurationParameter("junit.jupiter.params.displayname.default", "{argumentsWithNames}")
            .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
            .build();
    }

    /** A test may still be running: the lock keeps it from starting nodes, and the JVM dies before its files go. */
    private static void cleanUp() throws IOException, InterruptedException {
        synchronized (NodeProcess.SPAWN_LOCK) {
            List<ProcessHandle> nodes = ProcessHandle.current().children().toList();
            nodes.forEach(ProcessHandle::destroyForcibly);
            nodes.forEach(node -> node.onExit().join());

            // Started by hand, the JVM has the machine's temporary directory, which must stay.
            File directory = new File(System.getProperty("java.io.tmpdir"));
            if (directory.getName().startsWith("ringlog-kafka-tests-")) {
                String pid = String.valueOf(ProcessHandle.current().pid());
                new ProcessBuilder("sh", "-c", "kill -s KILL $1; rm -rf \"$2\"", "sh", pid, directory.getPath()).start().waitFor();
            }
        }
    }

    private static void run(String className, List<String> methods) {
        try {
            launcher().execute(request(className, methods), new Report(className));
        } catch (RuntimeException | Error error) {
            error.printStackTrace();
            Report.event("broken", Report.shortName(className), error.toString());
        }

        // Leaked clients reconnect for ever, and would reach the clusters of later classes.
        boolean leaked = Thread.getAllStackTraces().keySet().stream()
            .anyMatch(thread -> CLIENT_THREAD.matcher(thread.getName()).find());
        Report.event(leaked ? "retire" : "ready");
    }
}
