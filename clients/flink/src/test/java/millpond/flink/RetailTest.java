package millpond.flink;

import static millpond.flink.Harness.*;
import static millpond.flink.MillpondOptions.*;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.SourceSplit;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiter;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.connector.datagen.source.GeneratorFunction;
import org.apache.flink.streaming.api.datastream.AsyncDataStream;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.Order;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestMethodOrder;

/**
 * One job joins retail sales with their regions, and writes them into the cache "sales". A second
 * one follows its items, and keeps a copy and a total in the cache "report". Meanwhile NATS, task
 * managers and nodes are killed, shards split, and the jobs rescaled. flink.long.ts knows the right
 * result.
 */
@TestMethodOrder(MethodOrderer.OrderAnnotation.class)
final class RetailTest {
  private static final MillpondConfig SALES = MillpondConfig.of(NATS, "shop", "sales");
  private static final MillpondConfig REPORT = MillpondConfig.of(NATS, "shop", "report");

  /** The test lets the first job take so many events. A replayed one takes a permit again. */
  private static final Semaphore PERMITS = new Semaphore(0);

  private static final AtomicInteger TAKEN = new AtomicInteger();
  private static final AtomicInteger REPORTED = new AtomicInteger();
  private static final Set<String> DELISTED = ConcurrentHashMap.newKeySet();
  private static final List<String> WENT_BACK = new CopyOnWriteArrayList<>();
  private static volatile List<MillpondRecord> events;
  private static JobID[] jobs;

  /** An item without sales is deleted. {@code moreUnits} is the change since its last state. */
  public record Item(String sku, long sales, long units, double price, long moreUnits) {}

  public record Joined(int index, String region) {}

  private static void writesOf(Joined joined, Consumer<Write> writes) {
    TAKEN.incrementAndGet();
    var event = events.get(joined.index());
    var item = "item " + event.key();
    var time = event.getLong("time");
    if (event.fields().containsKey("delisted")) {
      writes.accept(Write.delete(item).at(time));
      return;
    }
    var latest = Map.of("price", event.getDouble("price"), "region", joined.region());
    writes.accept(Write.put(item, latest).at(time).position("sales", 0, event.getLong("order")));
    writes.accept(
        Write.increment(item, "units", event.getLong("units")).at(time).id("" + joined.index()));
    writes.accept(Write.increment(item, "sales", 1).at(time));
    writes.accept(
        Write.increment(
            "country " + event.getString("country"), "revenue", event.getLong("thousandths")));
  }

  private static final class Gate<S extends SourceSplit> implements RateLimiter<S> {
    @Override
    public CompletionStage<Void> acquire(int count) {
      return PERMITS.tryAcquire(count)
          ? CompletableFuture.completedFuture(null)
          : CompletableFuture.runAsync(
              () -> PERMITS.acquireUninterruptibly(count), Thread::startVirtualThread);
    }
  }

  private static JobID ingest(int parallelism, String savepoint) throws Exception {
    var env = newJob(parallelism, 10, savepoint);
    GeneratorFunction<Long, Long> index = i -> i;
    var source = new DataGeneratorSource<>(index, events.size(), _ -> new Gate<>(), Types.LONG);
    var indexes = env.fromSource(source, WatermarkStrategy.noWatermarks(), "events").uid("events");
    var regions =
        MillpondLookup.<Long, Joined>byKey(
            SALES.with(KEY_PREFIX, "region "),
            i -> events.get(i.intValue()).getString("country"),
            TypeInformation.of(Joined.class),
            (i, found) ->
                new Joined(i.intValue(), found.map(it -> it.getString("name")).orElse(null)));
    AsyncDataStream.unorderedWait(indexes, regions, 3, TimeUnit.MINUTES, 1000)
        .uid("regions")
        .sinkTo(new MillpondSink<>(SALES, RetailTest::writesOf))
        .uid("sales");
    return flink().submit(env);
  }

  private static Item itemOf(Change change) {
    var record = change.record();
    var price = record.getDouble("price");
    return new Item(
        change.key(),
        (Long) record.fields().getOrDefault("sales", 0L),
        (Long) record.fields().getOrDefault("units", 0L),
        price == null ? 0 : price,
        0);
  }

  /** Compares each state of an item with the last one in Flink's checkpointed state. */
  private static final class Differences extends RichMapFunction<Item, Item> {
    private static final long serialVersionUID = 1;
    private transient ValueState<Item> last;

    @Override
    public void open(OpenContext context) {
      last = getRuntimeContext().getState(new ValueStateDescriptor<>("last", Item.class));
    }

    @Override
    public Item map(Item it) throws Exception {
      var before = last.value();
      if (before != null && it.sales() < before.sales() && !DELISTED.contains(it.sku())) {
        WENT_BACK.add(before + " before " + it);
      }
      last.update(it);
      var more = it.units() - (before == null ? 0 : before.units());
      return new Item(it.sku(), it.sales(), it.units(), it.price(), more);
    }
  }

  private static void reportOf(Item item, Consumer<Write> writes) {
    REPORTED.incrementAndGet();
    writes.accept(Write.increment("total", "units", item.moreUnits()));
    writes.accept(
        item.sales() == 0
            ? Write.delete(item.sku())
            : Write.put(item.sku(), Map.of("sales", item.sales(), "price", item.price())));
  }

  private static JobID report(int parallelism, String savepoint) throws Exception {
    var env = newJob(parallelism, 10, savepoint);
    var type = TypeInformation.of(Item.class);
    var source =
        new MillpondSource<>(
            SALES.with(KEY_PREFIX, "item ").with(GROUP, "report"), type, RetailTest::itemOf);
    env.fromSource(source, WatermarkStrategy.noWatermarks(), "items")
        .uid("items")
        .keyBy(Item::sku)
        .map(new Differences())
        .uid("differences")
        .sinkTo(new MillpondSink<>(REPORT, RetailTest::reportOf))
        .uid("report");
    return flink().submit(env);
  }

  /** Lets one in so many events through, and waits until both jobs have worked on them. */
  private static void advance(int oneIn) throws Exception {
    var part = events.size() / oneIn;
    var taken = TAKEN.get();
    var reported = REPORTED.get();
    PERMITS.release(part);
    // The readers of earlier runs still wait, and take a permit each.
    becomes(true, () -> TAKEN.get() >= taken + part - 32 && REPORTED.get() > reported, jobs);
  }

  /** Without this, a kill could take the only replica in sync, and the jobs would wait for it. */
  private static void awaitReplicas() throws Exception {
    becomes("true", () -> ask("are-in-sync"));
  }

  /** How often the tasks of a job were restarted. */
  private static Set<Integer> attemptsOf(JobID job) throws Exception {
    var attempts = new HashSet<Integer>();
    for (var task : flink().cluster().getExecutionGraph(job).get().getAllExecutionVertices()) {
      attempts.add(task.getCurrentExecutionAttempt().getAttemptNumber());
    }
    return attempts;
  }

  @Test
  @Order(1)
  void twoJobsStart() throws Exception {
    events =
        Json.list(Json.decode(Files.readAllBytes(FOLDER.resolve("events.json"))).get("events"))
            .stream()
            .map(Json::object)
            .map(fields -> new MillpondRecord((String) fields.get("sku"), fields))
            .toList();
    events.stream()
        .filter(it -> it.fields().containsKey("delisted"))
        .forEach(it -> DELISTED.add(it.key()));
    jobs = new JobID[] {ingest(2, null), report(2, null)};
    advance(16);
    for (var job : jobs) checkpoint(job);
  }

  @Test
  @Order(2)
  void theyOutlastARestartOfNats() throws Exception {
    PERMITS.release(events.size() / 32);
    ask("restart-nats");
    advance(32);
    for (var job : jobs) {
      checkpoint(job);
      assertEquals(Set.of(0), attemptsOf(job));
    }
  }

  @Test
  @Order(3)
  void theirTaskManagersAreKilled() throws Exception {
    // Both jobs have done work since their checkpoints, which they have to repeat.
    advance(8);
    var cluster = flink().cluster();
    for (var index = 0; index < 2; index++) cluster.startTaskManager();
    for (var index = 0; index < 2; index++) cluster.terminateTaskManager(index).get();
    for (var job : jobs) becomes(false, () -> attemptsOf(job).contains(0), jobs);
  }

  @Test
  @Order(4)
  void aNodeIsKilled() throws Exception {
    awaitReplicas();
    PERMITS.release(events.size() / 8);
    ask("kill b");
    advance(8);
    for (var job : jobs) checkpoint(job);
    ask("start b");
  }

  @Test
  @Order(5)
  void theyAreRestoredWithAnotherParallelismAfterASplit() throws Exception {
    advance(8);
    var savepoints = List.of(stopWithSavepoint(jobs[1]), stopWithSavepoint(jobs[0]));
    ask("split 16");
    jobs[0] = ingest(3, savepoints.get(1));
    jobs[1] = report(3, savepoints.get(0));
    advance(8);
    for (var job : jobs) checkpoint(job);
  }

  @Test
  @Order(6)
  void shardsSplitWhileTheyRunAndAnotherNodeIsKilled() throws Exception {
    awaitReplicas();
    ask("split 32");
    assertTrue(TAKEN.get() < events.size());
    PERMITS.release(10 * events.size());
    ask("kill a");
    flink().finish(jobs[0]);
  }

  @Test
  @Order(7)
  void theyReachTheResultAndNoItemHasGoneBack() throws Exception {
    becomes(
        "true",
        () -> {
          checkpoint(jobs[1]);
          return ask("is-exact");
        });
    assertEquals(List.of(), WENT_BACK);
    cancel(jobs[1]);
    ask("start a");
    awaitReplicas();
  }
}
