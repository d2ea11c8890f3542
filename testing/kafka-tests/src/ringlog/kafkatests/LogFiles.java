package ringlog.kafkatests;

import java.io.BufferedInputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.common.record.internal.Records;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.metadata.MetadataRecordSerde;
import org.apache.kafka.server.common.OffsetAndEpoch;
import org.apache.kafka.snapshot.SnapshotPath;
import org.apache.kafka.snapshot.Snapshots;

/** Reads a partition directory of a running node with Kafka's own decoders. */
record LogFiles(Path directory) {
    long endOffset() throws IOException {
        List<RecordBatch> batches = batches();
        return batches.isEmpty() ? 0 : batches.get(batches.size() - 1).nextOffset();
    }

    Optional<OffsetAndEpoch> latestSnapshotId() throws IOException {
        try (Stream<Path> files = Files.list(directory)) {
            return files.filter(file -> file.toString().endsWith(".checkpoint"))
                .max(Path::compareTo)
                .flatMap(Snapshots::parse)
                .map(SnapshotPath::snapshotId);
        }
    }

    /** Replays a metadata log, including records that the node has stored but not yet applied. */
    MetadataImage metadataImage() throws IOException {
        MetadataDelta delta = new MetadataDelta.Builder().setImage(MetadataImage.EMPTY).build();
        MetadataProvenance provenance = MetadataProvenance.EMPTY;
        for (RecordBatch batch : batches()) {
            if (batch.baseOffset() != provenance.lastContainedOffset() + 1) {
                throw new IllegalStateException(directory + " lacks the records before offset " + batch.baseOffset());
            }
            if (!batch.isControlBatch()) {
                for (var record : batch) {
                    var value = new ByteBufferAccessor(record.value());
                    delta.replay(MetadataRecordSerde.INSTANCE.read(value, record.valueSize()).message());
                }
            }
            provenance = new MetadataProvenance(batch.lastOffset(), batch.partitionLeaderEpoch(), batch.maxTimestamp(), true);
        }
        return delta.apply(provenance);
    }

    private List<RecordBatch> batches() throws IOException {
        List<RecordBatch> batches = new ArrayList<>();
        try (Stream<Path> files = Files.list(directory)) {
            for (Path segment : files.filter(file -> file.toString().endsWith(".log")).sorted().toList()) {
                readSegment(segment, batches);
            }
        }
        return batches;
    }

    /** The active segment may end in preallocated zeros, or in a batch that is being written. */
    private static void readSegment(Path segment, List<RecordBatch> batches) throws IOException {
        try (var input = new BufferedInputStream(Files.newInputStream(segment))) {
            while (true) {
                byte[] header = input.readNBytes(Records.LOG_OVERHEAD);
                int size = header.length < Records.LOG_OVERHEAD ? 0 : ByteBuffer.wrap(header).getInt(Records.SIZE_OFFSET);
                if (size <= 0) {
                    return;
                }
                ByteBuffer bytes = ByteBuffer.allocate(header.length + size).put(header).put(input.readNBytes(size));
                RecordBatch batch = MemoryRecords.readableRecords(bytes.flip()).firstBatch();
                if (batch == null || !batch.isValid()) {
                    return;
                }
                batches.add(batch);
            }
        }
    }
}
