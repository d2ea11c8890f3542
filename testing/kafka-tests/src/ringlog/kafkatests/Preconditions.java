package ringlog.kafkatests;

import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;

/** A JUnit extension for tests that need not start: quarantined by Kafka, or unable to run against Ringlog. */
public final class Preconditions implements ExecutionCondition, BeforeEachCallback {
    /** Sends CreateTopics, then waits for the topic to be absent. Over a socket the outcome would be random. */
    private static final String RACES_WITH_CREATE_TOPICS = "ProducerFailureHandlingTest#testCannotSendToInternalTopic ";

    /** Expects a request on an open connection to exceed a timeout of 1 ms. The outcome would be random. */
    private static final String NEEDS_SLOW_RESPONSE =
        "DescribeConsumerGroupTest#testDescribeGroupMembersWithShortInitializationTimeout ";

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
    }
}
