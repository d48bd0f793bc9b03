package millpond.flink;

import static millpond.flink.Harness.*;
import static millpond.flink.MillpondOptions.*;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.math.BigDecimal;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.typeinfo.Types;
import org.junit.jupiter.api.Test;

final class SinkTest {
  private static volatile List<Write> script;
  private static final AtomicInteger COUNTED = new AtomicInteger();

  /** Runs a job that makes these writes. */
  private static void sink(MillpondConfig area, Write... writes) throws Exception {
    script = List.of(writes);
    var env = newJob();
    env.fromSequence(0, writes.length - 1)
        .sinkTo(new MillpondSink<>(area, (i, out) -> out.accept(script.get(i.intValue()))));
    flink().run(env);
  }

  @Test
  void makesEachKindOfWrite() throws Exception {
    var area = areaOf("kinds").with(ACK, "1");
    var time = Instant.parse("2024-05-01T09:00:00Z");
    sink(
        area,
        Write.put("a", Map.of("dropped", 1)),
        Write.replace("a", Map.of("unset", 1, "odd", List.of(Map.of("$bytes", "x"), 0.1f, 1e30))),
        Write.unset("a", List.of("unset")),
        Write.put("b", Map.of("price", new BigDecimal("2.55"))).at(time.plusNanos(1000)),
        Write.put("b", Map.of("price", 1)).at(time),
        Write.put("b", Map.of("tie", 2)).at(time).position("log", 0, 2),
        Write.put("b", Map.of("tie", 1)).at(time).position("log", 0, 1),
        Write.put("b", Map.of("expired", 1)).at(time).ttl(Duration.ofDays(1)),
        Write.sequenced("c", Map.of("stock", 9), 2),
        Write.sequenced("c", Map.of("stock", 1), 1),
        Write.addToSet("c", "tags", List.of("x", "y")),
        Write.removeFromSet("c", "tags", List.of("x")),
        Write.raiseTo("c", "most", 7),
        Write.lowerTo("c", "least", 3),
        Write.increment("c", "units", 2).id("once"),
        Write.increment("c", "units", 2).id("once"),
        Write.put("d", Map.of("n", 1)),
        Write.delete("d"));
    // Only one replica has acknowledged them.
    becomes(
        "{a={odd=[{$bytes=x}, 0.1, 1.0E30]}, b={price=2.55, tie=2}, "
            + "c={least=3, most=7, stock=9, tags=[y], units=2}}",
        () -> recordsOf(area));
  }

  @Test
  void aDeleteEndsOnlyTheIncrementsBeforeItAlthoughTheyAreAppliedLater() throws Exception {
    var area = areaOf("order");
    sink(
        area,
        Write.increment("a", "n", 100),
        Write.increment("b", "n", 100),
        Write.delete("a"),
        Write.delete("b"),
        Write.increment("a", "n", 1),
        Write.increment("a", "n", 2));
    assertEquals("{a={n=3}}", recordsOf(area));
  }

  @Test
  void incrementsWithoutIdsWaitForACheckpointThatCanBeRestoredAgainAndAgain() throws Exception {
    var input = areaOf("counted-in");
    var output = areaOf("counted-out");
    write(input, Write.put("a", Map.of("n", 1)), Write.put("b", Map.of("n", 2)));
    String savepoint = null;
    for (var parallelism : List.of(2, 1, 3)) {
      var env = newJob(parallelism, 0, savepoint);
      var source = new MillpondSource<>(input, Types.LONG, it -> it.record().getLong("n"));
      env.fromSource(source, WatermarkStrategy.noWatermarks(), "in")
          .uid("in")
          .sinkTo(
              new MillpondSink<>(
                  output,
                  (n, writes) -> {
                    writes.accept(Write.increment("sum", "n", n));
                    COUNTED.incrementAndGet();
                  }))
          .uid("out");
      var job = flink().submit(env);
      if (savepoint == null) {
        becomes(2, COUNTED::get, job);
        assertEquals("{}", recordsOf(output));
        savepoint = stopWithSavepoint(job);
      } else {
        checkpoint(job);
        cancel(job);
      }
      assertEquals("{sum={n=3}}", recordsOf(output));
    }
  }

  @Test
  void aRefusedWriteFailsTheJobUnlessItMayBeSkipped() throws Exception {
    var area = areaOf("refused");
    write(area, Write.put("a", Map.of("n", "text")));
    var refusal = new String[] {"FIELD_KIND", "the increment of record \"refused a\" was refused"};
    assertFails(() -> sink(area, Write.increment("a", "n", 1).id("x")), refusal);
    assertFails(() -> sink(area, Write.increment("a", "n", 1)), refusal);
    var huge = Write.put("huge", Map.of("text", "x".repeat(2_000_000)));
    assertFails(() -> sink(area, huge), "LIMIT_EXCEEDED", "refused huge", "max_payload");
    sink(
        area.with(SKIP_REFUSED, true),
        huge,
        Write.increment("a", "n", 1),
        Write.increment("b", "n", 1));
    assertEquals("{a={n=text}, b={n=1}}", recordsOf(area));
  }

  @Test
  void refusesValuesThatWouldNotReadBack() {
    for (var value :
        List.of(
            Long.MAX_VALUE,
            Double.NaN,
            new BigDecimal("0.12345678901234567890"),
            Instant.EPOCH,
            Map.of(1, 2))) {
      var write = Write.put("a", Map.of("fine", 1, "wrong", value));
      assertFails(() -> write.encode(""), "VALUE_REFUSED: put of record \"a\", field wrong");
    }
  }

  @Test
  void boundsTheIncrementsThatWait() throws Exception {
    var area = areaOf("bound").with(MAX_PENDING_INCREMENTS, 1);
    var ofA = Write.increment("a", "n", 1);
    assertFails(() -> sink(area, ofA, Write.increment("b", "n", 1)), "sink.max-pending-increments");
    sink(area, ofA, ofA, ofA);
    assertEquals("{a={n=3}}", recordsOf(area));
  }
}
