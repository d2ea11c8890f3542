package ringlog.kafkatests;

import java.util.Map;
import java.util.regex.Pattern;
import org.apache.kafka.common.message.ApiVersionsResponseData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.test.TestKitNodes;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;

/** A JUnit extension for tests that need not start: Kafka's quarantined ones, and those of an API that is not served. */
public final class Preconditions implements ExecutionCondition, BeforeEachCallback {
    /** Matched against {@code Class#method display-name}. Without the API these tests wait minutes for a timeout. */
    private static final Map<ApiKeys, Pattern> TESTS_BY_API = Map.of(
        ApiKeys.SHARE_GROUP_HEARTBEAT, Pattern.compile("^Share(Consumer|FetchAcknowledge|GroupHeartbeat)"),
        ApiKeys.STREAMS_GROUP_HEARTBEAT, Pattern.compile(String.join("|",
            "^StreamsGroupHeartbeat",
            "^\\w+StreamsGroup(Offset)?Test#",
            "^RebalanceProtocolMigration",
            "(?i:groupProtocol=streams)",
            "STREAMS protocol",
            "(useNewProtocol|streams(Rebalance)?ProtocolEnabled)=true")));

    private static ApiVersionsResponseData served;

    /** Kafka's build leaves {@code @Flaky} tests out of its main suite by a filter. Disabled, they are counted. */
    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        return context.getTags().contains("flaky")
            ? ConditionEvaluationResult.disabled("@Flaky")
            : ConditionEvaluationResult.enabled("not @Flaky");
    }

    @Override
    public void beforeEach(ExtensionContext context) throws Exception {
        if (NodeProcess.BINARY == null) {
            return;
        }
        String test = "%s#%s %s".formatted(Report.shortName(context.getRequiredTestClass().getName()),
            context.getRequiredTestMethod().getName(), context.getDisplayName());
        for (var entry : TESTS_BY_API.entrySet()) {
            if (entry.getValue().matcher(test).find() && served().apiKeys().find(entry.getKey().id) == null) {
                throw new UnsupportedOperationException("the broker does not advertise " + entry.getKey().name);
            }
        }
    }

    /** Asks the binary under test, so that the tests start to run as soon as it serves their API. */
    private static synchronized ApiVersionsResponseData served() throws Exception {
        if (served == null) {
            var nodes = new TestKitNodes.Builder().setCombined(true).setNumBrokerNodes(1).setNumControllerNodes(1).build();
            try (Cluster cluster = new Cluster(new Topology(nodes, Map.of(), Map.of()))) {
                cluster.format();
                cluster.start();
                served = cluster.client(nodes.brokerNodes().firstKey(), Role.BROKER).apiVersions();
            }
        }
        return served;
    }
}
