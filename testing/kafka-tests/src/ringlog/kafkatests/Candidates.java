package ringlog.kafkatests;

import java.io.File;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.jar.JarEntry;
import java.util.jar.JarFile;
import net.bytebuddy.jar.asm.ClassReader;
import org.junit.platform.launcher.Launcher;

/**
 * Prints for {@code classes.txt} every class in some test jars that JUnit can run and whose bytecode, or that of a superclass,
 * names one of the fixtures built on {@code KafkaClusterTestKit}.
 */
public final class Candidates {
    private static final List<String> FIXTURES =
        List.of("test/api/ClusterTest", "test/api/ClusterTemplate", "/KafkaClusterTestKit", "/EmbeddedKafkaCluster");

    private Candidates() {}

    /** @param args the directory of the jars, a prefix of the class names, and the artifacts */
    public static void main(String[] args) throws IOException {
        Launcher launcher = Worker.launcher();
        for (String artifact : List.of(args).subList(2, args.length)) {
            File[] jars = new File(args[0]).listFiles((directory, name) -> name.matches(artifact + "-[\\d.]+-test\\.jar"));
            try (JarFile jar = new JarFile(jars[0])) {
                for (String file : jar.stream().map(JarEntry::getName).filter(name -> name.endsWith(".class")).sorted().toList()) {
                    String name = file.replace(".class", "").replace('/', '.');
                    // Loading a class without tests, such as a benchmark, may need libraries that are not installed.
                    if (name.startsWith(args[1]) && mentions(jar, file, FIXTURES)
                        && mentions(jar, file, List.of("org/junit/", "test/api/Cluster"))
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
