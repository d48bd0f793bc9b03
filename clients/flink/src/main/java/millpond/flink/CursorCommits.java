package millpond.flink;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import millpond.flink.MillpondSource.Split;
import org.apache.flink.metrics.Counter;
import org.apache.flink.metrics.MetricGroup;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Commits the cursors of completed checkpoints to the consumer group, in the background. The nodes
 * need them to measure the lag and to purge tombstones. A restore does not, so a failure is only
 * logged and counted.
 */
final class CursorCommits {
  private static final Logger LOG = LoggerFactory.getLogger(CursorCommits.class);

  private final Service service;
  private final String operation;
  private final Executor threads;
  private final Counter succeeded;
  private final Counter failed;

  /** Only the newest checkpoint waits, because it covers the earlier ones. */
  private final AtomicReference<List<Split>> waiting = new AtomicReference<>();

  private CompletableFuture<Void> last = CompletableFuture.completedFuture(null);
  private List<Split> committed = List.of();

  CursorCommits(Service service, String group, MetricGroup metrics, Executor threads) {
    this.service = service;
    this.threads = threads;
    operation = "commit." + Service.tokenOf(group);
    succeeded = metrics.counter("commitsSucceeded");
    failed = metrics.counter("commitsFailed");
  }

  void add(List<Split> splits) {
    if (waiting.getAndSet(splits) == null) last = last.thenRunAsync(this::commitWaiting, threads);
  }

  private void commitWaiting() {
    var splits = waiting.getAndSet(null);
    var cursors = new HashMap<String, String>();
    for (var split : splits) {
      var isNew = split.isRead() && !committed.contains(split);
      if (isNew) cursors.put(split.splitId(), split.cursor());
    }
    if (cursors.isEmpty()) return;
    try {
      // They fit into a message, because each poll has them all.
      service.call(operation, Map.of("cursors", cursors), Service.WRITE_TIMEOUT);
      committed = splits;
      succeeded.inc();
    } catch (InterruptedException _) {
      Thread.currentThread().interrupt();
    } catch (RuntimeException error) {
      failed.inc();
      LOG.warn("The next checkpoint commits again: {}", error.getMessage());
    }
  }

  /**
   * Lets the commit of a job's last checkpoint arrive, without delaying a cancellation for long.
   */
  void awaitBriefly() {
    last.copy().completeOnTimeout(null, 3, TimeUnit.SECONDS).join();
  }
}
