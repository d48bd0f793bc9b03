package millpond.flink;

import static millpond.flink.Harness.*;
import static millpond.flink.MillpondOptions.*;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.ToLongFunction;
import java.util.stream.IntStream;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.util.Collector;
import org.junit.jupiter.api.Test;

final class SourceTest {
  private static DataStream<String> changes(StreamExecutionEnvironment env, MillpondConfig area) {
    var source =
        new MillpondSource<>(
            area,
            Types.STRING,
            it -> it.key() + (it.deleted() ? " gone" : " " + it.record().getLong("n")));
    return env.fromSource(source, WatermarkStrategy.forMonotonousTimestamps(), "changes")
        .uid("changes");
  }

  private static List<String> readAll(MillpondConfig area, int parallelism) throws Exception {
    var env = newJob(parallelism, 0, null);
    var output = collect(changes(env, area.with(BOUNDED, true)));
    flink().run(env);
    return statesIn(output);
  }

  /** A state may come twice. */
  private static List<String> statesIn(List<String> output) {
    return output.stream().distinct().sorted().toList();
  }

  private static Write put(String key, int n) {
    return Write.put(key, Map.of("n", n));
  }

  @Test
  void commitsAtCheckpointsAndRestoresAnOlderOneWithAnotherParallelism() throws Exception {
    var area = areaOf("restore").with(GROUP, "eu.restore");
    write(area, put("a", 1), put("b", 1), put("c", 1));
    var first = newJob(2, 0, null);
    var before = collect(changes(first, area));
    var job = flink().submit(first);
    becomes(List.of("a 1", "b 1", "c 1"), () -> statesIn(before), job);
    var savepoint = stopWithSavepoint(job);

    write(area, put("a", 2), Write.delete("b"), put("d", 1));
    // The second restore finds a group that has committed past the savepoint.
    for (var parallelism : List.of(5, 1)) {
      var env = newJob(parallelism, 0, savepoint);
      var after = collect(changes(env, area));
      var restored = flink().submit(env);
      becomes(List.of("a 2", "b gone", "d 1"), () -> statesIn(after), restored);
      becomes(true, () -> !ask("lag tests eu.restore").equals("0"), restored);
      becomes(
          "0",
          () -> {
            checkpoint(restored);
            return ask("lag tests eu.restore");
          });
      cancel(restored);
    }
  }

  @Test
  void failsIfDeletesWerePurgedSinceItsSavepointUnlessItMayIgnoreThat() throws Exception {
    var area = areaOf("purged");
    write(area, put("a", 1));
    var first = newJob();
    var before = collect(changes(first, area));
    var job = flink().submit(first);
    becomes(List.of("a 1"), () -> statesIn(before), job);
    var savepoint = stopWithSavepoint(job);
    write(area, Write.delete("a"), put("b", 1));
    ask("purge");
    var strict = newJob(1, 0, savepoint);
    collect(changes(strict, area.with(BOUNDED, true)));
    assertFails(() -> flink().run(strict), "DELETES_MISSED");
    var lenient = newJob(1, 0, savepoint);
    var after =
        collect(changes(lenient, area.with(BOUNDED, true).with(IGNORE_MISSED_DELETES, true)));
    flink().run(lenient);
    assertEquals(List.of("b 1"), statesIn(after));
  }

  @Test
  void itAndTheSinkHaveMetrics() throws Exception {
    var area = areaOf("metrics");
    write(area, put("a", 1).at(System.currentTimeMillis() - 3_600_000));
    var env = newJob();
    changes(env, area)
        .sinkTo(
            new MillpondSink<>(
                areaOf("metrics-out"),
                (text, writes) -> {
                  writes.accept(Write.increment("all", "n", 1));
                  writes.accept(put(text, 1));
                }))
        .name("out");
    var job = flink().submit(env);
    becomes("{a 1={n=1}}", () -> recordsOf(areaOf("metrics-out")), job);
    ToLongFunction<String> ofSource = name -> Metrics.valueOf(job, "Source: changes", name);
    ToLongFunction<String> ofSink = name -> Metrics.valueOf(job, "out: Writer", name);
    assertEquals(1, ofSink.applyAsLong("pendingIncrements"));
    checkpoint(job);
    becomes(true, () -> ofSource.applyAsLong("commitsSucceeded") > 0, job);
    cancel(job);
    assertEquals(0, ofSink.applyAsLong("pendingIncrements"));
    assertEquals(1, ofSink.applyAsLong("numRecordsSend"));
    assertTrue(ofSink.applyAsLong("numBytesSend") > 0);
    assertEquals(1, ofSource.applyAsLong("numRecordsIn"));
    assertTrue(ofSource.applyAsLong("numBytesIn") > 0);
    for (var lag : List.of("currentFetchEventTimeLag", "currentEmitEventTimeLag")) {
      assertTrue(ofSource.applyAsLong(lag) >= 3_600_000, lag);
    }
  }

  @Test
  void startsWhereItIsTold() throws Exception {
    var area = areaOf("start");
    write(area, put("a", 1));
    assertEquals(List.of("a 1"), readAll(area.with(START, Start.COMMITTED), 1));
    becomes("0", () -> ask("lag tests start"));
    write(area, put("b", 1));
    assertEquals(List.of("b 1"), readAll(area.with(START, Start.COMMITTED), 1));
    assertEquals(List.of("a 1", "b 1"), readAll(area, 5));
  }

  @Test
  void aStartAtTheLatestWritesHoldsAcrossARestore() throws Exception {
    var area = areaOf("latest").with(START, Start.LATEST);
    write(area, IntStream.range(0, 20).mapToObj(i -> put("old" + i, 1)).toArray(Write[]::new));
    var first = newJob();
    var before = collect(changes(first, area));
    var job = flink().submit(first);
    becomes(
        true,
        () -> {
          write(area, put("new", 1));
          return before.contains("new 1");
        },
        job);
    var savepoint = stopWithSavepoint(job);
    write(area, put("newer", 1));
    var second = newJob(1, 0, savepoint);
    var after = collect(changes(second, area.with(BOUNDED, true)));
    flink().run(second);
    assertEquals(List.of("new 1"), before.stream().distinct().toList());
    assertEquals(List.of("newer 1"), after.stream().filter(it -> !it.equals("new 1")).toList());
  }

  /** Emits each element's timestamp once the watermark has reached the time before it. */
  private static final class AtWatermark extends KeyedProcessFunction<String, String, Long> {
    private static final long serialVersionUID = 1;

    @Override
    public void processElement(String element, Context context, Collector<Long> out) {
      context.timerService().registerEventTimeTimer(context.timestamp() - 1);
    }

    @Override
    public void onTimer(long time, OnTimerContext context, Collector<Long> out) {
      out.collect(time + 1);
    }
  }

  @Test
  void watermarksFollowEventTimesAlthoughASubtaskHasNoSplit() throws Exception {
    var area = areaOf("time");
    var time = 1_700_000_000_123L;
    write(
        area, IntStream.range(0, 64).mapToObj(i -> put("k" + i, 1).at(time)).toArray(Write[]::new));
    var env = newJob(5, 0, null);
    var fired =
        collect(changes(env, area).keyBy(_ -> "all", Types.STRING).process(new AtWatermark()));
    var job = flink().submit(env);
    becomes(List.of(Long.toString(time)), () -> fired, job);
    cancel(job);
  }

  @Test
  void keepsToItsRate() throws Exception {
    var area = areaOf("rate").with(RATE, 50.0);
    write(area, IntStream.range(0, 150).mapToObj(i -> put("k" + i, 1)).toArray(Write[]::new));
    var begun = System.nanoTime();
    assertEquals(150, readAll(area, 2).size());
    // The records of one second may come at once.
    assertTrue(System.nanoTime() - begun >= Duration.ofSeconds(2).toNanos());
  }

  @Test
  void readsBatchesThatExceedAMessage() throws Exception {
    var area = areaOf("large");
    // A control character takes six bytes as JSON.
    var fields = Map.of("n", 1, "text", "\u0001".repeat(70_000));
    write(
        area,
        IntStream.range(0, 6).mapToObj(i -> Write.put("{x}" + i, fields)).toArray(Write[]::new));
    assertEquals(IntStream.range(0, 6).mapToObj(i -> "{x}" + i + " 1").toList(), readAll(area, 1));
    write(area, IntStream.range(0, 6).mapToObj(i -> Write.delete("{x}" + i)).toArray(Write[]::new));
  }

  @Test
  void namesAFieldOfTheWrongTypeAndDoesNotCommitPastIt() throws Exception {
    var area = areaOf("type").with(START, Start.COMMITTED);
    write(area, Write.put("a", Map.of("n", "one")), put("b", 2));
    assertFails(() -> readAll(area, 1), "field n of record \"a\" is a string", "as an integer");
    write(area, put("a", 1));
    assertEquals(List.of("a 1", "b 2"), readAll(area, 1));
  }
}
