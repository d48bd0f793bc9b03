package millpond.flink;

import static millpond.flink.Harness.*;
import static millpond.flink.MillpondOptions.MAX_MATCHES;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.streaming.api.datastream.AsyncDataStream;
import org.junit.jupiter.api.Test;

final class LookupTest {
  private static List<String> lookUp(int count, MillpondLookup<Long, String> lookup)
      throws Exception {
    var env = newJob();
    var numbers = env.fromSequence(0, count - 1);
    var output = collect(AsyncDataStream.orderedWait(numbers, lookup, 3, TimeUnit.MINUTES));
    flink().run(env);
    return output;
  }

  @Test
  void findsByKeyAlsoIfABatchExceedsAMessage() throws Exception {
    var area = areaOf("by-key");
    var large = "\u0001".repeat(70_000);
    write(
        area,
        IntStream.range(0, 30)
            .mapToObj(i ->
                Write.put(
                    "k" + i, Map.of("raw", new byte[] {(byte) i}, "text", i > 20 ? large : "")))
            .toArray(Write[]::new));
    var found =
        lookUp(
            32,
            MillpondLookup.byKey(
                area,
                i -> i == 31 ? null : "k" + i,
                Types.STRING,
                (_, it) ->
                    it.map(record -> HexFormat.of().formatHex(record.getBytes("raw")))
                        .orElse("none")));
    assertEquals(
        IntStream.range(0, 32).mapToObj(i -> i < 30 ? "%02x".formatted(i) : "none").toList(),
        found);
    write(area, IntStream.range(0, 30).mapToObj(i -> Write.delete("k" + i)).toArray(Write[]::new));
  }

  private static MillpondLookup<Long, String> byIndex(MillpondConfig area, String field) {
    return MillpondLookup.byIndex(
        area,
        field,
        i -> i,
        Types.STRING,
        (_, found) -> List.of(sorted(found.stream().map(MillpondRecord::key).toList()).toString()));
  }

  @Test
  void findsByIndex() throws Exception {
    var area = areaOf("by-index").with(MAX_MATCHES, 2);
    write(
        area,
        IntStream.range(0, 40)
            .mapToObj(i -> Write.put("k" + i, Map.of("shelf", i / 2)))
            .toArray(Write[]::new));
    write(areaOf("by-other"), Write.put("k", Map.of("shelf", 0)));
    var expected =
        IntStream.range(0, 21)
            .mapToObj(i -> i < 20 ? "[k%d, k%d]".formatted(2 * i, 2 * i + 1) : "[]");
    assertEquals(expected.toList(), lookUp(21, byIndex(area, "shelf")));
    assertFails(() -> lookUp(1, byIndex(area.with(MAX_MATCHES, 1), "shelf")), "lookup.max-matches");
    assertFails(() -> lookUp(1, byIndex(area, "other")), "NOT_INDEXED");
  }
}
