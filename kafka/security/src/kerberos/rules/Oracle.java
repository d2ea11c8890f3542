import java.io.*;
import java.nio.charset.StandardCharsets;
import java.util.*;
import org.apache.kafka.common.security.kerberos.*;

/** For each line `PRINCIPAL<tab>RULE<tab>RULE…`, prints `invalid`, `refused`, or `=` and the user name. The default realm is HOME. */
public class Oracle {
    static String verdict(List<String> fields) {
        KerberosShortNamer namer;
        try {
            namer = KerberosShortNamer.fromUnparsedRules("HOME", fields.subList(1, fields.size()));
        } catch (IllegalArgumentException e) {
            return "invalid";
        }
        try {
            return "=" + namer.shortName(KerberosName.parse(fields.getFirst()));
        } catch (IOException | RuntimeException e) {
            return "refused";
        }
    }

    public static void main(String[] args) throws IOException {
        var lines = new String(System.in.readAllBytes(), StandardCharsets.UTF_8).lines();
        var verdicts = lines.map(line -> verdict(List.of(line.split("\t", -1)))).toList();
        System.out.write(String.join("\n", verdicts).getBytes(StandardCharsets.UTF_8));
        System.out.flush();
    }
}
