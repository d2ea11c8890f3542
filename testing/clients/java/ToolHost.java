// Runs Kafka's own command-line tools, many in one JVM: a tool alone takes a second to start.
//
// In: one line a run, the fields separated by tabs, each in Base64: the class, then its arguments.
// Out: one line a run: the exit code, standard output and standard error in Base64, separated by tabs.

import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.util.Arrays;
import java.util.Base64;
import org.apache.kafka.common.utils.Exit;

public class ToolHost {
    static final class Ended extends Error {
        Ended(int code) {
            super("exit " + code, null, false, false);
        }
    }

    /** With which the tool ended. */
    static Integer ended;

    /** Some tools catch what ends them here, complain and exit again: a process would have been gone, so nobody hears it. */
    static void end(int code) {
        if (ended == null) {
            ended = code;
            System.setOut(new PrintStream(OutputStream.nullOutputStream()));
            System.setErr(System.out);
        }
        throw new Ended(code);
    }

    public static void main(String[] none) throws Exception {
        PrintStream answers = System.out;
        PrintStream console = System.err;
        Exit.setExitProcedure((code, message) -> end(code));
        Exit.setHaltProcedure((code, message) -> end(code));
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null; ) {
            String[] fields = Arrays.stream(line.split("\t", -1)).map(ToolHost::decode).toArray(String[]::new);
            ByteArrayOutputStream out = new ByteArrayOutputStream(), err = new ByteArrayOutputStream();
            System.setOut(new PrintStream(out, true, "UTF-8"));
            System.setErr(new PrintStream(err, true, "UTF-8"));
            int code = run(fields[0], Arrays.copyOfRange(fields, 1, fields.length));
            System.setOut(answers);
            System.setErr(console);
            answers.println(code + "\t" + encode(out) + "\t" + encode(err));
        }
    }

    static int run(String tool, String[] args) throws Exception {
        ended = null;
        try {
            Class.forName(tool).getMethod("main", String[].class).invoke(null, (Object) args);
        } catch (InvocationTargetException thrown) {
            if (ended == null) {
                thrown.getCause().printStackTrace();
                return 1;
            }
        }
        return ended == null ? 0 : ended;
    }

    static String decode(String field) {
        return new String(Base64.getDecoder().decode(field));
    }

    static String encode(ByteArrayOutputStream bytes) {
        return Base64.getEncoder().encodeToString(bytes.toByteArray());
    }
}
