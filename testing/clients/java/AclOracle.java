import java.net.InetAddress;
import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.internals.PluginMetricsImpl;
import org.apache.kafka.common.network.*;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.security.auth.*;
import org.apache.kafka.metadata.authorizer.*;
import org.apache.kafka.server.authorizer.*;

/** `SEED COUNT`: random rules and questions, with what Kafka's own authorizer decides. kafka/security/src/acl/oracle.rs reads the lines. */
public class AclOracle {
    static Random random;

    @SafeVarargs
    static <T> T any(T... all) {
        return all[random.nextInt(all.length)];
    }

    static String name() {
        return any("a", "ab", "abc", "b", "*", "a*", "hard");
    }

    static ResourceType type() {
        return any(ResourceType.TOPIC, ResourceType.TOPIC, ResourceType.TOPIC, ResourceType.GROUP);
    }

    static AclOperation operation(int least) {
        return AclOperation.fromCode((byte) (int) any(least, least, 3, 4, 4, 5, 6, 7, 8, 8, 10, 11));
    }

    public static void main(String[] args) throws Exception {
        random = new Random(Long.parseLong(args[0]));
        var authorizers = List.of(new StandardAuthorizer(), new StandardAuthorizer());
        for (int open = 0; open < 2; open++) {
            authorizers.get(open).configure(Map.of("super.users", "User:s", "allow.everyone.if.no.acl.found", "" + (open == 1)));
            authorizers.get(open).withPluginMetrics(new PluginMetricsImpl(new Metrics(), Map.of()));
            authorizers.get(open).completeInitialLoad();
        }
        for (int left = Integer.parseInt(args[1]); left > 0; left--) {
            int open = random.nextInt(2);
            var line = new StringBuilder().append(open);
            var rules = new HashMap<Uuid, StandardAcl>();
            for (int n = random.nextInt(9); n > 0; n--) {
                var it = new StandardAcl(type(), name(), any(PatternType.LITERAL, PatternType.PREFIXED), any("User:u", "User:u", "User:v", "User:*"),
                    any("*", "*", "10.0.0.1", "10.0.0.2"), operation(2), any(AclPermissionType.ALLOW, AclPermissionType.ALLOW, AclPermissionType.DENY));
                if (rules.containsValue(it)) continue;
                rules.put(new Uuid(7, n), it);
                line.append(";R " + it.resourceType().code() + " " + it.resourceName() + " " + it.principal() + " " + it.host() + " "
                    + it.operation().code() + " " + it.patternType().code() + " " + it.permissionType().code());
            }
            var authorizer = authorizers.get(open);
            authorizer.loadSnapshot(rules);
            for (int n = 0; n < 6; n++) {
                String user = any("u", "u", "u", "u", "u", "v", "w", "s"), host = any("10.0.0.1", "10.0.0.2"), name = name();
                var asker = new RequestContext(new RequestHeader(ApiKeys.FETCH, (short) 12, "", 0), "", InetAddress.getByName(host),
                    new KafkaPrincipal("User", user), new ListenerName("L"), SecurityProtocol.SSL, ClientInformation.EMPTY, false);
                var type = type();
                var operation = operation(4);
                var action = new Action(operation, new ResourcePattern(type, name, PatternType.LITERAL), 1, false, false);
                boolean may = authorizer.authorize(asker, List.of(action)).get(0) == AuthorizationResult.ALLOWED;
                boolean any = authorizer.authorizeByResourceType(asker, operation, type) == AuthorizationResult.ALLOWED;
                line.append(";Q " + type.code() + " " + name + " User:" + user + " " + host + " " + operation.code() + " " + (may ? 1 : 0) + " " + (any ? 1 : 0));
            }
            System.out.println(line);
        }
    }
}
