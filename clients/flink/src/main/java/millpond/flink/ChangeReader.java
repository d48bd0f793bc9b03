package millpond.flink;

import static millpond.flink.MillpondOptions.BOUNDED;
import static millpond.flink.MillpondOptions.GROUP;
import static millpond.flink.MillpondOptions.START;

import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.NavigableMap;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import millpond.flink.MillpondOptions.Start;
import millpond.flink.MillpondSource.Split;
import org.apache.flink.api.connector.source.ReaderOutput;
import org.apache.flink.api.connector.source.SourceReader;
import org.apache.flink.api.connector.source.SourceReaderContext;
import org.apache.flink.core.io.InputStatus;
import org.apache.flink.metrics.groups.SourceReaderMetricGroup;

/**
 * One subtask of a source. It starts to read once it has all its splits, and polls for one batch
 * while it emits the one before.
 *
 * <p>A batch is emitted in one step, so no checkpoint falls within it. A checkpoint with half a
 * batch would have records that its cursors do not cover. After a restore, a replica that lags
 * could then deliver older states of them.
 */
final class ChangeReader<T> implements SourceReader<T, Split> {
  /** Checkpoints that never complete must not pile up. A later one commits in their place. */
  private static final int MAX_OPEN_CHECKPOINTS = 16;

  private final MillpondConfig config;
  private final List<String> fields;
  private final MillpondSource.Mapper<T> mapper;
  private final SourceReaderMetricGroup metrics;
  private final Service service;
  private final CursorCommits commits;
  private final ExecutorService threads = Executors.newVirtualThreadPerTaskExecutor();

  /** By split id, as of the last emitted batch. */
  private final Map<String, Split> splits = new TreeMap<>();

  private final NavigableMap<Long, List<Split>> checkpoints = new TreeMap<>();
  private CompletableFuture<Poller.Batch> next = new CompletableFuture<>();
  private Poller poller;
  private boolean hasAllSplits;
  private boolean isOutputPrepared;
  private volatile long fetchLagMs = -1;

  ChangeReader(
      SourceReaderContext context,
      MillpondConfig config,
      List<String> fields,
      MillpondSource.Mapper<T> mapper) {
    this.config = config;
    this.fields = fields;
    this.mapper = mapper;
    metrics = context.metricGroup();
    service = new Service(config);
    commits = new CursorCommits(service, config.get(GROUP), metrics, threads);
  }

  @Override
  public void start() {
    metrics.gauge("currentFetchEventTimeLag", () -> fetchLagMs);
  }

  @Override
  public void addSplits(List<Split> added) {
    for (var split : added) splits.put(split.splitId(), split);
  }

  @Override
  public void notifyNoMoreSplits() {
    if (hasAllSplits) return;
    hasAllSplits = true;
    if (splits.isEmpty()) next.complete(null);
    else fetchInto(next);
  }

  private void fetchInto(CompletableFuture<Poller.Batch> result) {
    var start = poller == null ? List.copyOf(splits.values()) : null;
    threads.execute(() -> {
      try {
        if (start != null) poller = new Poller(service, config, fields, start);
        var batch = poller.next();
        if (!batch.changes().isEmpty()) {
          fetchLagMs = System.currentTimeMillis() - batch.changes().getLast().eventTime();
        }
        result.complete(batch);
      } catch (Throwable error) {
        result.completeExceptionally(error);
      }
    });
  }

  @Override
  public CompletableFuture<Void> isAvailable() {
    return next.handle((_, _) -> null);
  }

  @Override
  public InputStatus pollNext(ReaderOutput<T> output) throws Exception {
    if (!next.isDone()) return InputStatus.NOTHING_AVAILABLE;
    var batch = take();
    var isLast = config.get(BOUNDED) && (batch == null || batch.isCaughtUp());
    if (batch == null) {
      // There are more subtasks than placement groups. This one must not hold watermarks back.
      output.markIdle();
      return isLast ? InputStatus.END_OF_INPUT : InputStatus.NOTHING_AVAILABLE;
    }
    if (!isLast) fetchInto(next);
    if (!isOutputPrepared) {
      // A change does not name its placement group, so watermarks are per subtask.
      splits.keySet().forEach(output::releaseOutputForSplit);
      isOutputPrepared = true;
    }
    emit(batch, output);
    return isLast ? InputStatus.END_OF_INPUT : InputStatus.NOTHING_AVAILABLE;
  }

  private Poller.Batch take() throws Exception {
    try {
      return next.get();
    } catch (ExecutionException error) {
      throw error.getCause() instanceof Exception cause ? cause : error;
    } finally {
      next = new CompletableFuture<>();
    }
  }

  private void emit(Poller.Batch batch, ReaderOutput<T> output) throws Exception {
    metrics.getIOMetricGroup().getNumBytesInCounter().inc(batch.bytes());
    metrics.getIOMetricGroup().getNumRecordsInCounter().inc(batch.changes().size());
    for (var change : batch.changes()) {
      T element;
      try {
        element = mapper.map(change);
      } catch (Exception error) {
        metrics.getNumRecordsInErrorsCounter().inc();
        throw error;
      }
      if (element != null) output.collect(element, change.eventTime());
    }
    batch
        .cursors()
        .forEach((id, cursor) -> splits.put(id, new Split(Integer.parseInt(id), cursor)));
  }

  @Override
  public List<Split> snapshotState(long checkpoint) {
    // By the time of a restore the group may have committed later checkpoints, so a split without
    // a cursor has to start with all records. But Flink takes a checkpoint as soon as a job runs,
    // and a restore of that one should still skip the records before `latest`.
    var isBeforeLatest =
        config.get(START) == Start.LATEST
            && splits.values().stream().allMatch(split -> split.cursor() == null);
    var state = splits.values().stream().map(it -> isBeforeLatest ? it : it.orEarliest()).toList();
    checkpoints.put(checkpoint, state);
    if (checkpoints.size() > MAX_OPEN_CHECKPOINTS) checkpoints.pollFirstEntry();
    return state;
  }

  @Override
  public void notifyCheckpointComplete(long checkpoint) {
    var complete = checkpoints.headMap(checkpoint, true);
    if (!complete.isEmpty()) commits.add(complete.lastEntry().getValue());
    complete.clear();
  }

  @Override
  public void pauseOrResumeSplits(Collection<String> toPause, Collection<String> toResume) {
    // Splits have no watermarks of their own. Flink aligns watermarks by pausing the whole subtask.
  }

  @Override
  public void close() {
    commits.awaitBriefly();
    threads.shutdownNow();
    service.close();
  }
}
