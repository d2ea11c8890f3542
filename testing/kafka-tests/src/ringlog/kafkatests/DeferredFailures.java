package ringlog.kafkatests;

import java.lang.reflect.Method;
import java.util.List;
import net.bytebuddy.ByteBuddy;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.dynamic.loading.ClassReloadingStrategy;
import net.bytebuddy.matcher.ElementMatchers;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.InvocationInterceptor;
import org.junit.jupiter.api.extension.ReflectiveInvocationContext;
import org.mockito.internal.PremainAttach;

/**
 * A JUnit extension that lets a tiered storage test go on after a check of Kafka's own layout has failed, and throws that
 * error at the test's end. Any other failure takes precedence, so a test that is listed for such a check has passed all else.
 */
public final class DeferredFailures implements BeforeAllCallback, InvocationInterceptor {
    /** A method, and the text of its error. None of them checks records or offsets after that error. */
    private record Check(String shortClassName, String method, String text) {
        String className() {
            return "org.apache.kafka.tiered.storage." + shortClassName;
        }
    }

    private static final List<Check> CHECKS = List.of(
        new Check("actions.ConsumeAction", "doExecute", " requests count from broker "),
        new Check("actions.DeleteTopicAction", "doExecute", "eventType=DELETE_SEGMENT"),
        new Check("actions.ExpectUserTopicMappedToMetadataPartitionsAction", "doExecute", "UnknownTopicOrPartitionException"),
        new Check("utils.BrokerLocalStorage", "waitForEarliestLocalOffset", "No log file found"));

    private static boolean isInstalled;
    private static Throwable firstError;

    @Override
    public void beforeAll(ExtensionContext context) throws ClassNotFoundException {
        if (isInstalled || NodeProcess.BINARY == null || !context.getRequiredTestClass().getName().startsWith(Report.TIERED)) {
            return;
        }
        for (Check check : CHECKS) {
            Class<?> type = Class.forName(check.className());
            new ByteBuddy().redefine(type)
                .visit(Advice.to(DeferredFailures.class).on(ElementMatchers.named(check.method())))
                .make()
                .load(type.getClassLoader(), ClassReloadingStrategy.of(PremainAttach.getInstrumentation()));
        }
        isInstalled = true;
    }

    @Override
    public void interceptTestTemplateMethod(Invocation<Void> test, ReflectiveInvocationContext<Method> method,
        ExtensionContext context) throws Throwable {
        firstError = null;
        test.proceed();
        if (firstError != null) {
            throw firstError;
        }
    }

    /** Public, because {@link #afterCheck} is copied into Kafka's classes. */
    public static boolean defer(String className, Throwable error) {
        if (CHECKS.stream().noneMatch(check -> check.className().equals(className) && error.toString().contains(check.text()))) {
            return false;
        }
        if (firstError == null) {
            firstError = error;
        } else {
            firstError.addSuppressed(error);
        }
        return true;
    }

    @Advice.OnMethodExit(onThrowable = Throwable.class)
    static void afterCheck(@Advice.Origin("#t") String className, @Advice.Thrown(readOnly = false) Throwable error) {
        if (error != null && defer(className, error)) {
            error = null;
        }
    }
}
