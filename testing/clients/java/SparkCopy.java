import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.Trigger;

/** Two streaming queries that copy the topic "in" to the topic "out" and to text files. Usage: SparkCopy BOOTSTRAP CHECKPOINT_DIR OUTPUT_DIR */
public class SparkCopy {
    public static void main(String[] args) throws Exception {
        var spark = SparkSession.builder()
            .master("local[2]")
            .config("spark.log.level", "WARN")
            .config("spark.ui.enabled", false)
            .config("spark.driver.host", "127.0.0.1")
            .config("spark.sql.streaming.checkpointLocation", args[1])
            .getOrCreate();
        var values = spark.readStream().format("kafka")
            .option("kafka.bootstrap.servers", args[0])
            .option("subscribe", "in")
            .option("startingOffsets", "earliest")
            .load()
            .selectExpr("CAST(value AS STRING)");

        // Without a trigger, an idle query lists offsets every 10 ms.
        var trigger = Trigger.ProcessingTime("1 second");
        values.writeStream().queryName("files").trigger(trigger).format("text").start(args[2]);
        values.selectExpr("value AS key", "value").writeStream().queryName("topic").trigger(trigger).format("kafka")
            .option("kafka.bootstrap.servers", args[0])
            .option("topic", "out")
            .start();
        try {
            spark.streams().awaitAnyTermination();
        } finally {
            spark.stop();
        }
    }
}
