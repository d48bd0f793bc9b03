package millpond.flink;

import static millpond.flink.MillpondOptions.GROUP;
import static millpond.flink.MillpondOptions.KEY_PREFIX;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import millpond.flink.programs.LocalFlink;
import org.apache.flink.api.common.JobID;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.RestartStrategyOptions;
import org.apache.flink.configuration.StateRecoveryOptions;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;
import org.apache.flink.util.ExceptionUtils;
import org.junit.jupiter.api.function.Executable;

/**
 * What the tests share: one Flink cluster, and the servers of tests/clients/flink.long.ts. That
 * program starts this one, passes its settings as system properties, and answers its requests.
 */
final class Harness {
  private Harness() {}

  static final String NATS = System.getProperty("nats");
  static final Path FOLDER = Path.of(System.getProperty("folder"));

  private static final BufferedReader ANSWERS =
      new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
  private static final Map<String, List<String>> OUTPUTS = new ConcurrentHashMap<>();
  private static LocalFlink flink;

  static LocalFlink flink() throws Exception {
    var reporter = Map.of("metrics.reporter.tests.factory.class", Metrics.class.getName());
    if (flink == null) flink = LocalFlink.start(2, 4, reporter);
    return flink;
  }

  /** Has the program that runs the servers do something, and waits for its answer. */
  static String ask(String request) throws Exception {
    IO.println("\nrequest: " + request);
    return Objects.requireNonNull(ANSWERS.readLine());
  }

  /** The keys and the consumer group of one test. */
  static MillpondConfig areaOf(String name) {
    return MillpondConfig.of(NATS, "shop", "tests").with(KEY_PREFIX, name + " ").with(GROUP, name);
  }

  static void write(MillpondConfig area, Write... writes) throws Exception {
    var sender = new WriteSender(area);
    try {
      sender.send(List.of(writes).stream().map(it -> it.encode(area.get(KEY_PREFIX))).toList());
    } finally {
      sender.close();
    }
  }

  /** The records of a test, as the library for Node.js reads them, with sorted names. */
  static String recordsOf(MillpondConfig area) throws Exception {
    var json = ask("records " + area.get(KEY_PREFIX)).getBytes(StandardCharsets.UTF_8);
    var records = new TreeMap<>(Json.decode(json));
    records.replaceAll((_, fields) -> new TreeMap<>(Json.object(fields)));
    return records.toString();
  }

  /** A job whose checkpoints the test triggers, so that it knows what they contain. */
  static StreamExecutionEnvironment newJob(int parallelism, int restarts, String savepoint) {
    var config =
        new Configuration()
            .set(CheckpointingOptions.CHECKPOINTING_INTERVAL, Duration.ofDays(10_000))
            .set(CheckpointingOptions.MIN_PAUSE_BETWEEN_CHECKPOINTS, Duration.ofDays(1000))
            .set(CheckpointingOptions.PAUSE_SOURCES_UNTIL_FIRST_CHECKPOINT, false)
            .set(
                CheckpointingOptions.CHECKPOINTS_DIRECTORY,
                FOLDER.resolve("state").toUri().toString())
            .set(RestartStrategyOptions.RESTART_STRATEGY, "fixed-delay")
            .set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_ATTEMPTS, restarts)
            .set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_DELAY, Duration.ofMillis(100));
    if (savepoint != null) config.set(StateRecoveryOptions.SAVEPOINT_PATH, savepoint);
    return new StreamExecutionEnvironment(config).setParallelism(parallelism);
  }

  static StreamExecutionEnvironment newJob() {
    return newJob(1, 0, null);
  }

  /** Returns a list that gets the elements of the stream, as text. */
  static List<String> collect(DataStream<?> stream) {
    var name = Integer.toString(OUTPUTS.size());
    OUTPUTS.put(name, new CopyOnWriteArrayList<>());
    stream.filter(it -> OUTPUTS.get(name).add(it.toString())).sinkTo(new DiscardingSink<>());
    return OUTPUTS.get(name);
  }

  static List<String> sorted(List<String> texts) {
    return texts.stream().sorted().toList();
  }

  static void checkpoint(JobID job) throws Exception {
    onceRunning(job, () -> flink().cluster().triggerCheckpoint(job).get());
  }

  static String stopWithSavepoint(JobID job) throws Exception {
    var folder = FOLDER.resolve("savepoints").toUri().toString();
    return onceRunning(
        job,
        () ->
            flink()
                .cluster()
                .stopWithSavepoint(job, folder, false, SavepointFormatType.CANONICAL)
                .get());
  }

  /** Flink refuses a checkpoint while tasks start or restart. */
  private static String onceRunning(JobID job, Callable<String> call) throws Exception {
    for (var until = Instant.now().plus(LocalFlink.DEADLINE); ; Thread.sleep(100)) {
      try {
        return call.call();
      } catch (ExecutionException error) {
        if (hasEnded(job) || Instant.now().isAfter(until)) throw error;
      }
    }
  }

  /** Throws if the job has failed. */
  static boolean hasEnded(JobID job) throws Exception {
    if (!flink().cluster().getJobStatus(job).get().isGloballyTerminalState()) return false;
    flink().finish(job);
    return true;
  }

  static void cancel(JobID job) throws Exception {
    flink().cluster().cancelJob(job).get();
    flink().cluster().requestJobResult(job).get();
  }

  /** Waits for a value. It gives up early if one of the jobs has failed. */
  static <T> void becomes(T expected, Callable<T> read, JobID... jobs) throws Exception {
    for (var until = Instant.now().plus(LocalFlink.DEADLINE); ; Thread.sleep(50)) {
      var value = read.call();
      if (expected.equals(value)) return;
      if (Instant.now().isAfter(until)) assertEquals(expected, value);
      for (var job : jobs) hasEnded(job);
    }
  }

  /** Asserts that the call fails with all these words among its causes, and returns the trace. */
  static String assertFails(Executable call, String... words) {
    var trace = ExceptionUtils.stringifyException(assertThrows(Exception.class, call));
    for (var word : words) assertTrue(trace.contains(word), () -> word + " is not in " + trace);
    return trace;
  }
}
