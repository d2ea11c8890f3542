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

/** A JUnit extension for tests that need not start: quarantined by Kafka, or unable to run against Ringlog. */
public final class Preconditions implements ExecutionCondition, BeforeEachCallback {
    /** Matched against {@code Class#method display-name}. Without the API these tests wait minutes for a timeout. */
    private static final Map<ApiKeys, Pattern> TESTS_BY_API = Map.of(
        ApiKeys.SHARE_GROUP_HEARTBEAT, Pattern.compile("^Share(?!.*WhenConfigsDisabled)"));

    /** Sends CreateTopics, then waits for the topic to be absent. Over a socket the outcome would be random. */
    private static final String RACES_WITH_CREATE_TOPICS = "ProducerFailureHandlingTest#testCannotSendToInternalTopic ";

    /** Expects a request on an open connection to exceed a timeout of 1 ms. The outcome would be random. */
    private static final String NEEDS_SLOW_RESPONSE =
        "DescribeConsumerGroupTest#testDescribeGroupMembersWithShortInitializationTimeout ";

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
        String test = "%s#%s %s".formatted(Report.shortName(context.getRequiredTestClass().getName()),
            context.getRequiredTestMethod().getName(), context.getDisplayName());
        if (NodeProcess.BINARY != null && test.startsWith(RACES_WITH_CREATE_TOPICS)) {
            throw new Facade.NeedsBrokerJvm("not started: its reads must finish before a concurrent CreateTopics");
        }
        if (NodeProcess.BINARY != null && test.startsWith(NEEDS_SLOW_RESPONSE)) {
            throw new UnsupportedOperationException("not started: the broker must take more than 1 ms to describe a group");
        }
        for (var entry : TESTS_BY_API.entrySet()) {
            if (entry.getValue().matcher(test).find() && isMissing(entry.getKey())) {
                throw new UnsupportedOperationException("the broker does not advertise " + entry.getKey().name);
            }
        }
    }

    private static boolean isMissing(ApiKeys api) throws Exception {
        return NodeProcess.BINARY != null && served().apiKeys().find(api.id) == null;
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
