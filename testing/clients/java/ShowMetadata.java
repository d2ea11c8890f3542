// Replays a metadata log or snapshot with the classes of Kafka's brokers, and prints nodes of the image as kafka-metadata-shell names
// them: `ShowMetadata FILE PATH…` prints one line for each path, with a directory's children or a file's content.
//
// The shell itself races with its loader thread: it may answer from a part of the file, or hang.

import java.util.TreeSet;
import org.apache.kafka.common.metadata.BeginTransactionRecord;
import org.apache.kafka.common.metadata.EndTransactionRecord;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.image.node.MetadataImageNode;
import org.apache.kafka.image.node.MetadataNode;
import org.apache.kafka.image.node.printer.MetadataNodeRedactionCriteria;
import org.apache.kafka.image.node.printer.NodeStringifier;
import org.apache.kafka.metadata.util.BatchFileReader;

public class ShowMetadata {
    public static void main(String[] args) throws Exception {
        MetadataImage image = MetadataImage.EMPTY;
        try (BatchFileReader reader = new BatchFileReader.Builder().setPath(args[0]).build()) {
            while (reader.hasNext()) {
                var next = reader.next();
                if (next.isControl()) continue;
                MetadataDelta delta = new MetadataDelta.Builder().setImage(image).build();
                for (var record : next.batch().records()) {
                    // Kafka's loader consumes these markers itself. An aborted transaction still fails the replay.
                    var message = record.message();
                    if (!(message instanceof BeginTransactionRecord || message instanceof EndTransactionRecord)) delta.replay(message);
                }
                image = delta.apply(MetadataProvenance.EMPTY);
            }
        }
        for (int i = 1; i < args.length; i++) {
            MetadataNode node = new MetadataImageNode(image);
            for (String name : args[i].split("/")) node = node.child(name);
            NodeStringifier content = new NodeStringifier(MetadataNodeRedactionCriteria.Disabled.INSTANCE);
            node.print(content);
            System.out.println(node.isDirectory() ? String.join(" ", new TreeSet<>(node.childNames())) : content.toString());
        }
    }
}
