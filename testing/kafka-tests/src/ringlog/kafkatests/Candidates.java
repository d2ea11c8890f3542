package ringlog.kafkatests;

import java.io.File;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.jar.JarEntry;
import java.util.jar.JarFile;
import net.bytebuddy.jar.asm.ClassReader;
import org.apache.kafka.common.utils.AppInfoParser;
import org.junit.platform.launcher.Launcher;

/**
 * Prints {@code classes.txt}: every class in the test jars that JUnit can run and whose bytecode, or that of a superclass,
 * names one of the fixtures built on {@code KafkaClusterTestKit}.
 */
public final class Candidates {
    /** In the order in which they run. */
    private static final List<String> ARTIFACTS = List.of("kafka_2.13", "kafka-server", "kafka-clients-integration-tests",
        "kafka-tools", "kafka-storage", "kafka-streams-integration-tests");

    private static final List<String> FIXTURES =
        List.of("test/api/ClusterTest", "test/api/ClusterTemplate", "/KafkaClusterTestKit", "/EmbeddedKafkaCluster");

    private Candidates() {}

    /** @param args the directory of the jars */
    public static void main(String[] args) throws IOException {
        Launcher launcher = Worker.launcher();
        for (String artifact : ARTIFACTS) {
            try (JarFile jar = new JarFile(new File(args[0], artifact + "-" + AppInfoParser.getVersion() + "-test.jar"))) {
                for (String file : jar.stream().map(JarEntry::getName).filter(name -> name.endsWith(".class")).sorted().toList()) {
                    String name = file.replace(".class", "").replace('/', '.');
                    // Loading a class without tests, such as a benchmark, may need libraries that are not installed.
                    if (mentions(jar, file, FIXTURES) && mentions(jar, file, List.of("org/junit/", "test/api/Cluster"))
                        && launcher.discover(Worker.request(name, List.of())).containsTests()) {
                        System.out.println(name);
                    }
                }
            }
        }
    }

    private static boolean mentions(JarFile jar, String file, List<String> names) throws IOException {
        JarEntry entry = jar.getJarEntry(file);
        if (entry == null) {
            return false;
        }
        byte[] bytecode = jar.getInputStream(entry).readAllBytes();
        return names.stream().anyMatch(new String(bytecode, StandardCharsets.ISO_8859_1)::contains)
            || mentions(jar, new ClassReader(bytecode).getSuperName() + ".class", names);
    }
}
