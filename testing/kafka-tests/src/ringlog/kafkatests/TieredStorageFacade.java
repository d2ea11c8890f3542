package ringlog.kafkatests;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorage;
import org.apache.kafka.server.log.remote.storage.LogSegmentData;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentId;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteStorageException;
import org.apache.kafka.server.log.remote.storage.RemoteStorageManager.IndexType;

/**
 * Repeats each request for an extent as one call to the node's {@code LocalTieredStorage}, whose files and events the tests
 * inspect. An extent stands for a segment, and its footer for the indexes. See {@code kafka/tiering/FORMAT.md}.
 */
final class TieredStorageFacade {
    /** The span of the footer, and the magic number. */
    private static final int TRAILER_BYTES = 24;
    /** The magic number, the version and the count of sections. */
    private static final int FOOTER_HEADER_BYTES = 10;

    private record Extent(RemoteLogSegmentMetadata segment, int footerPosition) {}

    private final Path directory;
    private final Map<Integer, LocalTieredStorage> storages = new HashMap<>();
    /** By key. Only the bucket's thread uses it. */
    private final Map<String, Extent> extents = new HashMap<>();

    TieredStorageFacade(Path directory) {
        this.directory = directory;
    }

    /** All nodes share the files, and each has its own history. */
    synchronized LocalTieredStorage storage(int node) {
        return storages.computeIfAbsent(node, id -> {
            LocalTieredStorage storage = new LocalTieredStorage();
            // Kafka 4.3 reads the first of the ids.
            storage.configure(Map.of(LocalTieredStorage.STORAGE_DIR_CONFIG, directory.toString(), "broker.id", id, "node.id", id));
            return storage;
        });
    }

    void created(int node, String key, byte[] object) throws IOException, RemoteStorageException {
        if (!key.endsWith(".extent")) {
            return;
        }
        Extent extent = parse(node, key, object);
        extents.put(key, extent);

        LocalTieredStorage storage = storage(node);
        int batchesEnd = extent.segment().segmentSizeInBytes();
        byte[] footer = Arrays.copyOfRange(object, extent.footerPosition(), object.length);
        Path batches = Files.write(directory.resolve("batches"), Arrays.copyOf(object, batchesEnd));
        Path producers = Files.write(directory.resolve("producers"), Arrays.copyOfRange(object, batchesEnd, extent.footerPosition()));
        Path index = Files.write(directory.resolve("footer"), footer);
        storage.copyLogSegmentData(extent.segment(),
            new LogSegmentData(batches, index, index, Optional.empty(), producers, ByteBuffer.wrap(footer)));
    }

    void read(int node, String key, int position) throws IOException, RemoteStorageException {
        Extent extent = extents.get(key);
        if (extent == null) {
            return;
        }
        if (position < extent.segment().segmentSizeInBytes()) {
            storage(node).fetchLogSegment(extent.segment(), position).close();
        } else {
            IndexType type = position < extent.footerPosition() ? IndexType.PRODUCER_SNAPSHOT : IndexType.OFFSET;
            storage(node).fetchIndex(extent.segment(), type).close();
        }
    }

    void deleted(int node, String key) throws RemoteStorageException {
        Extent extent = extents.remove(key);
        if (extent != null) {
            storage(node).deleteLogSegmentData(extent.segment());
        }
    }

    /** The key ends in {@code <topic>-<topic id>/<partition>/<base offset>-<leader epoch>-<random>.extent}. */
    private static Extent parse(int node, String key, byte[] object) {
        String[] path = key.split("/");
        String topic = path[1].substring(0, path[1].lastIndexOf('-'));
        int leaderEpoch = Integer.parseInt(path[3].split("-")[1]);

        ByteBuffer bytes = ByteBuffer.wrap(object);
        int footerPosition = (int) bytes.getLong(object.length - TRAILER_BYTES);
        bytes.position(footerPosition + FOOTER_HEADER_BYTES);
        var partition = new TopicIdPartition(new Uuid(bytes.getLong(), bytes.getLong()), bytes.getInt(), topic);
        if (bytes.getLong() != 0) {
            throw new IllegalStateException("the extent does not begin with its batches");
        }
        int batchesEnd = (int) bytes.getLong();
        long startOffset = bytes.getLong();
        long endOffset = bytes.getLong();

        long noTimestamp = -1;
        var segment = new RemoteLogSegmentMetadata(RemoteLogSegmentId.generateNew(partition), startOffset, endOffset - 1,
            noTimestamp, node, noTimestamp, batchesEnd, Map.of(leaderEpoch, startOffset));
        return new Extent(segment, footerPosition);
    }
}
