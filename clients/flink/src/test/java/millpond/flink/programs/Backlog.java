package millpond.flink.programs;

import static millpond.flink.MillpondOptions.BATCH_SIZE;
import static millpond.flink.MillpondOptions.GROUP;

import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.stream.IntStream;
import millpond.flink.MillpondConfig;
import millpond.flink.MillpondSink;
import millpond.flink.MillpondSource;
import millpond.flink.Write;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;

/**
 * A fast job writes each update to a Kafka topic and to Millpond. Two equally slow jobs read one
 * each. Every second this prints what waits for them, and the age of the update that they last
 * took. examples/flink/run.ts starts the servers and draws the result.
 */
public final class Backlog {
  private Backlog() {}

  private static final int KEYS = 1000;
  private static final int UPDATES_PER_SECOND = 1000;
  private static final int WORK_MS = 4;

  public record Update(int key, long number, long time) {
    String toText() {
      return key + " " + number + " " + time;
    }

    static Update ofText(String text) {
      var words = text.split(" ");
      return new Update(
          Integer.parseInt(words[0]), Long.parseLong(words[1]), Long.parseLong(words[2]));
    }
  }

  /** How far a job has come. All jobs run in this process, so they can share it. */
  private enum Progress {
    FAST,
    KAFKA,
    MILLPOND;

    final AtomicLong count = new AtomicLong();
    final AtomicLongArray numberByKey = new AtomicLongArray(KEYS);
    volatile long ageMs;

    Update note(Update update) {
      count.incrementAndGet();
      numberByKey.set(update.key(), update.number());
      ageMs = System.currentTimeMillis() - update.time();
      return update;
    }
  }

  private static StreamExecutionEnvironment fastJob(String brokers, MillpondConfig cache) {
    var env = newJob();
    var generator =
        new DataGeneratorSource<>(
            i ->
                Progress.FAST.note(new Update((int) (i % KEYS), i + 1, System.currentTimeMillis())),
            Long.MAX_VALUE,
            RateLimiterStrategy.perSecond(UPDATES_PER_SECOND),
            TypeInformation.of(Update.class));
    var updates = env.fromSource(generator, WatermarkStrategy.noWatermarks(), "updates");
    updates.sinkTo(
        new MillpondSink<>(
            cache,
            (update, writes) ->
                writes.accept(
                    Write.put(Integer.toString(update.key()), Map.of("number", update.number()))
                        .at(update.time()))));
    updates
        .map(Update::toText, Types.STRING)
        .sinkTo(
            KafkaSink.<String>builder()
                .setBootstrapServers(brokers)
                .setRecordSerializer(
                    KafkaRecordSerializationSchema.<String>builder()
                        .setTopic("updates")
                        .setValueSerializationSchema(new SimpleStringSchema())
                        .build())
                .build());
    return env;
  }

  private static StreamExecutionEnvironment kafkaJob(String brokers) {
    var source =
        KafkaSource.<String>builder()
            .setBootstrapServers(brokers)
            .setTopics("updates")
            .setGroupId("slow")
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
    var texts = newJob().fromSource(source, WatermarkStrategy.noWatermarks(), "Kafka");
    return slowly(texts.map(Update::ofText), Progress.KAFKA);
  }

  private static StreamExecutionEnvironment millpondJob(MillpondConfig cache) {
    var source =
        new MillpondSource<>(
            cache.with(GROUP, "slow").with(BATCH_SIZE, 100),
            TypeInformation.of(Update.class),
            change ->
                new Update(
                    Integer.parseInt(change.key()),
                    change.record().getLong("number"),
                    change.eventTime()));
    var updates = newJob().fromSource(source, WatermarkStrategy.noWatermarks(), "Millpond");
    return slowly(updates, Progress.MILLPOND);
  }

  private static StreamExecutionEnvironment slowly(DataStream<Update> updates, Progress progress) {
    updates
        .map(update -> {
          Thread.sleep(WORK_MS);
          return progress.note(update);
        })
        .sinkTo(new DiscardingSink<>());
    return updates.getExecutionEnvironment();
  }

  private static StreamExecutionEnvironment newJob() {
    return new StreamExecutionEnvironment().setParallelism(1).enableCheckpointing(10_000);
  }

  /** Arguments: the NATS server, the cluster, the cache, the Kafka broker, and the seconds. */
  static void main(String[] args) throws Exception {
    var cache = MillpondConfig.of(args[0], args[1], args[2]);
    var flink = LocalFlink.start(1, 3, Map.of());
    try {
      var jobs =
          List.of(
              flink.submit(kafkaJob(args[3])),
              flink.submit(millpondJob(cache)),
              flink.submit(fastJob(args[3], cache)));
      while (Progress.KAFKA.count.get() == 0 || Progress.MILLPOND.count.get() == 0) {
        pause(flink, jobs, 100);
      }
      var begun = System.nanoTime();
      for (var seconds = 0.0; seconds < Integer.parseInt(args[4]); ) {
        seconds = (System.nanoTime() - begun) / 1e9;
        IO.println(sample(seconds));
        pause(flink, jobs, 1000);
      }
    } finally {
      flink.cluster().close();
    }
  }

  private static void pause(LocalFlink flink, List<JobID> jobs, int millis) throws Exception {
    Thread.sleep(millis);
    for (var job : jobs) {
      var failure = flink.cluster().getExecutionGraph(job).get().getFailureInfo();
      if (failure != null) throw failure.getException();
    }
  }

  /** Kafka's reader has to take every update, and Millpond's each key that has a newer one. */
  private static String sample(double seconds) {
    var inKafka = Progress.FAST.count.get() - Progress.KAFKA.count.get();
    var inMillpond =
        IntStream.range(0, KEYS)
            .filter(
                key -> Progress.MILLPOND.numberByKey.get(key) < Progress.FAST.numberByKey.get(key))
            .count();
    return """
    {"seconds":%s,"kafka":{"backlog":%s,"ageMs":%s},"millpond":{"backlog":%s,"ageMs":%s}}\
    """
        .formatted(seconds, inKafka, Progress.KAFKA.ageMs, inMillpond, Progress.MILLPOND.ageMs);
  }
}
