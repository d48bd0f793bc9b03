package millpond.flink;

import static millpond.flink.MillpondOptions.KEY_PREFIX;
import static millpond.flink.MillpondOptions.MAX_PENDING_INCREMENTS;

import java.io.IOException;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.SequencedMap;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.Gatherers;
import millpond.flink.MillpondSink.Increments;
import org.apache.flink.api.common.operators.MailboxExecutor;
import org.apache.flink.api.common.operators.ProcessingTimeService;
import org.apache.flink.api.connector.sink2.CommittingSinkWriter;
import org.apache.flink.api.connector.sink2.WriterInitContext;
import org.apache.flink.metrics.groups.SinkWriterMetricGroup;

/**
 * One subtask of a sink. One batch is on its way, and the writes that come meanwhile form the next.
 * So a single write leaves at once, and writes take effect in order. A full batch blocks the task.
 *
 * <p>A write without an event time gets the current time here. If the nodes chose it, an attempt
 * that timed out could arrive late, and overwrite the writes that followed it.
 *
 * <p>A retraction waits for the other half of its update. Otherwise each update would remove its
 * row for a moment, and with {@code sink.delete-records} the fields of other writers for good.
 */
final class BatchWriter<T> implements CommittingSinkWriter<T, Increments> {
  private static final int MAX_WAITING_BYTES = 4 << 20;

  /** The halves of an update can be a network buffer apart, which Flink sends after 100 ms. */
  private static final long RETRACTION_WAIT_MS = 1000;

  private record Retraction(byte[] write, long dueAt) {}

  /** The last time given to a write in this process, in microseconds. */
  private static final AtomicLong CLOCK = new AtomicLong();

  private final MillpondSink.Mapper<T> mapper;
  private final String keyPrefix;
  private final WriteSender sender;
  private final PendingIncrements increments;
  private final SinkWriterMetricGroup metrics;
  private final MailboxExecutor mailbox;
  private final Thread thread;
  private final ProcessingTimeService timers;
  private final List<Write> mapped = new ArrayList<>();

  /** By key, the oldest first. */
  private final SequencedMap<String, Retraction> retractions = new LinkedHashMap<>();

  private boolean hasTimer;

  // Guarded by this object.
  private List<byte[]> waiting = new ArrayList<>();
  private int waitingBytes;
  private boolean isSending;
  private Throwable failure;

  private volatile long sendMs;

  BatchWriter(WriterInitContext context, MillpondConfig config, MillpondSink.Mapper<T> mapper) {
    this.mapper = mapper;
    keyPrefix = config.get(KEY_PREFIX);
    sender = new WriteSender(config);
    increments = new PendingIncrements(config.get(MAX_PENDING_INCREMENTS));
    mailbox = context.getMailboxExecutor();
    timers = context.getProcessingTimeService();
    metrics = context.metricGroup();
    metrics.setCurrentSendTimeGauge(() -> sendMs);
    metrics.gauge("pendingIncrements", increments::size);
    thread = Thread.ofVirtual().name("millpond-sink").start(this::sendAll);
  }

  @Override
  public void write(T element, Context context) throws IOException, InterruptedException {
    mapped.clear();
    mapper.map(element, mapped::add);
    for (var write : mapped) {
      var eventTime = write.member("at");
      var dated = eventTime == null ? write.atMicros(nextMicros()) : write;
      // An increment that cannot be encoded must fail here too, before a checkpoint has it.
      var encoded = dated.encode(keyPrefix);
      if (write.clears()) increments.seal(write.key());
      retractions.remove(write.key());
      if (write.isRetraction()) hold(write.key(), encoded);
      else if (write.needsId()) increments.add(dated, eventTime);
      else enqueue(encoded);
    }
  }

  private void hold(String key, byte[] write) throws IOException, InterruptedException {
    var dueAt = timers.getCurrentProcessingTime() + RETRACTION_WAIT_MS;
    retractions.put(key, new Retraction(write, dueAt));
    if (retractions.size() > WriteSender.MAX_WRITES) releaseOldest();
    if (!hasTimer) timers.registerTimer(dueAt, this::releaseDue);
    hasTimer = true;
  }

  private void releaseDue(long time) throws IOException, InterruptedException {
    while (!retractions.isEmpty() && oldestDueAt() <= time) releaseOldest();
    hasTimer = !retractions.isEmpty();
    if (hasTimer) timers.registerTimer(oldestDueAt(), this::releaseDue);
  }

  private long oldestDueAt() {
    return retractions.firstEntry().getValue().dueAt();
  }

  private void releaseOldest() throws IOException, InterruptedException {
    enqueue(retractions.pollFirstEntry().getValue().write());
  }

  private static long nextMicros() {
    var now = Instant.now();
    var micros = now.getEpochSecond() * 1_000_000 + now.getNano() / 1000;
    return CLOCK.updateAndGet(last -> Math.max(last + 1, micros));
  }

  private synchronized void enqueue(byte[] write) throws IOException, InterruptedException {
    while (failure == null
        && (waiting.size() >= WriteSender.MAX_WRITES || waitingBytes >= MAX_WAITING_BYTES)) wait();
    throwFailure();
    waiting.add(write);
    waitingBytes += write.length;
    if (!isSending) notifyAll();
  }

  @Override
  public synchronized void flush(boolean endOfInput) throws IOException, InterruptedException {
    while (!retractions.isEmpty()) releaseOldest();
    while (failure == null && (isSending || !waiting.isEmpty())) wait();
    throwFailure();
  }

  private synchronized void throwFailure() throws IOException {
    if (failure instanceof RuntimeException error) throw error;
    if (failure != null) throw new IOException(failure);
  }

  private void sendAll() {
    try {
      for (; ; ) {
        var batch = takeBatch();
        var begun = System.nanoTime();
        var skipped = sender.send(batch);
        sendMs = (System.nanoTime() - begun) / 1_000_000;
        metrics.getNumRecordsSendCounter().inc(batch.size() - skipped);
        metrics.getNumRecordsSendErrorsCounter().inc(skipped);
        metrics.getNumBytesSendCounter().inc(batch.stream().mapToLong(it -> it.length).sum());
      }
    } catch (InterruptedException _) {
      // The task has ended.
    } catch (Throwable error) {
      synchronized (this) {
        failure = error;
        notifyAll();
      }
      // The task may be idle, and would not notice until its next record or checkpoint.
      mailbox.execute(this::throwFailure, "Fail the Millpond sink");
    }
  }

  private synchronized List<byte[]> takeBatch() throws InterruptedException {
    isSending = false;
    notifyAll();
    while (waiting.isEmpty()) wait();
    var batch = waiting;
    waiting = new ArrayList<>();
    waitingBytes = 0;
    isSending = true;
    notifyAll();
    return batch;
  }

  @Override
  public Collection<Increments> prepareCommit() {
    return increments.takeAll().stream()
        .map(write -> write.encode(keyPrefix))
        .gather(Gatherers.windowFixed(WriteSender.MAX_WRITES))
        .map(Increments::new)
        .toList();
  }

  @Override
  public void close() {
    thread.interrupt();
    sender.close();
  }
}
