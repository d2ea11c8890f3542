package ringlog.kafkatests;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Path;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorage;

/** The bucket of one cluster, in place of the remote storage plug-in that its test configures. */
final class Bucket implements AutoCloseable {
    private final Path directory;
    private final TieredStorageFacade facade;
    /** Null until a node needs it. */
    private S3Server server;

    Bucket(Path directory) {
        this.directory = directory;
        facade = new TieredStorageFacade(directory);
    }

    /** Adds the bucket if the node enables tiered storage. Only {@code LocalTieredStorage} needs the requests to be observed. */
    void configure(int id, Properties node) {
        if (!Boolean.parseBoolean(node.getProperty("remote.log.storage.system.enable"))) {
            return;
        }
        boolean isObserved = LocalTieredStorage.class.getName().equals(node.get("remote.log.storage.manager.class.name"));
        node.putAll(isObserved ? server().nodeProperties(id) : Map.of("remote.log.storage.url", "file://" + directory));

        // Kafka deletes remote segments at once, and Ringlog after this delay.
        node.putIfAbsent("log.segment.delete.delay.ms", "0");
    }

    LocalTieredStorage storage(int id) {
        return facade.storage(id);
    }

    @Override
    public synchronized void close() {
        if (server != null) {
            server.close();
        }
    }

    private synchronized S3Server server() {
        if (server == null) {
            try {
                server = new S3Server(facade);
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        }
        return server;
    }
}
