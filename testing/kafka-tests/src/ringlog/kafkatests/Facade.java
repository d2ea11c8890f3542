package ringlog.kafkatests;

import java.util.HashMap;
import java.util.Map;
import org.mockito.Mockito;
import org.mockito.stubbing.Answer;

/** Builds an object of one of Kafka's server classes on which only the named methods work. */
final class Facade<T> {
    /** An {@code Error}, so that Kafka's retry loops do not swallow it and wait for their timeout. */
    static final class NeedsBrokerJvm extends Error {
        private static final long serialVersionUID = 1;

        NeedsBrokerJvm(String method) {
            super(method);
        }
    }

    interface Action {
        void run() throws Exception;
    }

    private final Class<T> type;
    private final Map<String, Answer<?>> methods = new HashMap<>();

    private Facade(Class<T> type) {
        this.type = type;
        methods.put("toString", call -> "facade of " + type.getSimpleName());
    }

    static <T> Facade<T> of(Class<T> type) {
        return new Facade<>(type);
    }

    /** Implements all overloads of a method. */
    Facade<T> on(String method, Answer<?> answer) {
        methods.put(method, answer);
        return this;
    }

    Facade<T> onVoid(String method, Action action) {
        return on(method, call -> {
            action.run();
            return null;
        });
    }

    T build() {
        return Mockito.mock(type, Mockito.withSettings().stubOnly().defaultAnswer(call -> {
            String name = call.getMethod().getName();
            if (methods.containsKey(name)) {
                return methods.get(name).answer(call);
            }
            // Scala compiles default arguments to methods.
            if (name.contains("$default$")) {
                return call.callRealMethod();
            }
            throw new NeedsBrokerJvm(type.getSimpleName() + "." + name);
        }));
    }
}
