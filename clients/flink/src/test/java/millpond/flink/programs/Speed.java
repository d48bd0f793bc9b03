package millpond.flink.programs;

import static millpond.flink.MillpondOptions.BOUNDED;
import static millpond.flink.MillpondOptions.GROUP;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import millpond.flink.MillpondConfig;
import millpond.flink.MillpondLookup;
import millpond.flink.MillpondSource;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.streaming.api.datastream.AsyncDataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;

/** The jobs of bench/flink/flink.ts. It prints what it has measured as one line of JSON. */
public final class Speed {
  private Speed() {}

  private static final AtomicLong READ = new AtomicLong();
  private static final List<Double> LOOKUP_MS = Collections.synchronizedList(new ArrayList<>());
  private static volatile long firstNanos;
  private static volatile long lastNanos;

  /** Reads the whole cache with one subtask. The time runs from its first record to its last. */
  private static double readRate(LocalFlink flink, MillpondConfig cache, int records)
      throws Exception {
    READ.set(0);
    var env = new StreamExecutionEnvironment().setParallelism(1).enableCheckpointing(1000);
    var source = new MillpondSource<>(cache.with(BOUNDED, true), Types.STRING, it -> it.key());
    env.fromSource(source, WatermarkStrategy.noWatermarks(), "Millpond")
        .filter(_ -> {
          var read = READ.incrementAndGet();
          if (read == 1) firstNanos = System.nanoTime();
          if (read == records) lastNanos = System.nanoTime();
          return true;
        })
        .sinkTo(new DiscardingSink<>());
    flink.run(env);
    if (READ.get() != records) throw new IllegalStateException("read " + READ + " of " + records);
    return records * 1e9 / (lastNanos - firstNanos);
  }

  /** A time runs from before the asynchronous operator until the task has the record. */
  private static List<Double> lookupTimes(
      LocalFlink flink, MillpondConfig cache, int records, int lookups, int perSecond)
      throws Exception {
    LOOKUP_MS.clear();
    var env = new StreamExecutionEnvironment().setParallelism(1);
    var clock =
        new DataGeneratorSource<>(
            _ -> System.nanoTime(), lookups, RateLimiterStrategy.perSecond(perSecond), Types.LONG);
    var lookup =
        MillpondLookup.<Long, Long>byKey(
            cache,
            begun -> "sku" + Math.floorMod(Long.hashCode(begun * 0x9E3779B97F4A7C15L), records),
            Types.LONG,
            (begun, found) -> {
              found.orElseThrow();
              LOOKUP_MS.add((System.nanoTime() - begun) / 1e6);
              return begun;
            });
    var times = env.fromSource(clock, WatermarkStrategy.noWatermarks(), "clock");
    AsyncDataStream.unorderedWait(times, lookup, 3, TimeUnit.MINUTES)
        .sinkTo(new DiscardingSink<>());
    flink.run(env);
    // The first third includes the connection, and the compilation of the code on both sides.
    return LOOKUP_MS.subList(lookups / 3, lookups);
  }

  /** Arguments: server, cluster, cache, its records, rounds, lookups, and lookups per second. */
  static void main(String[] args) throws Exception {
    var cache = MillpondConfig.of(args[0], args[1], args[2]);
    var records = Integer.parseInt(args[3]);
    var flink = LocalFlink.start(1, 1, Map.of());
    try {
      var rates = new ArrayList<Double>();
      for (var round = 0; round < Integer.parseInt(args[4]); round++) {
        rates.add(readRate(flink, cache.with(GROUP, "round" + round), records));
      }
      var times =
          lookupTimes(flink, cache, records, Integer.parseInt(args[5]), Integer.parseInt(args[6]));
      IO.println("{\"rates\":%s,\"lookupMs\":%s}".formatted(rates, times));
    } finally {
      flink.cluster().close();
    }
  }
}
