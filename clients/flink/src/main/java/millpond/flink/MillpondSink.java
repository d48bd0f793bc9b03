package millpond.flink;

import java.io.Serial;
import java.io.Serializable;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import org.apache.flink.api.connector.sink2.Committer;
import org.apache.flink.api.connector.sink2.CommitterInitContext;
import org.apache.flink.api.connector.sink2.Sink;
import org.apache.flink.api.connector.sink2.SinkWriter;
import org.apache.flink.api.connector.sink2.SupportsCommitter;
import org.apache.flink.api.connector.sink2.WriterInitContext;
import org.apache.flink.core.io.SimpleVersionedSerializer;

/**
 * Writes to a cache. A checkpoint completes only when the writes before it are acknowledged. Each
 * increment counts once, even if the job is restored.
 *
 * @param <T> the elements of the stream
 */
public final class MillpondSink<T> implements Sink<T>, SupportsCommitter<MillpondSink.Increments> {
  @Serial private static final long serialVersionUID = 1;

  /** Turns an element into any number of writes. */
  @FunctionalInterface
  public interface Mapper<T> extends Serializable {
    void map(T element, Consumer<Write> writes);
  }

  /** Encoded increments in a checkpoint. Each has a position, so it can be sent again. */
  public record Increments(List<byte[]> writes) {}

  private final MillpondConfig config;
  private final Mapper<T> mapper;

  public MillpondSink(MillpondConfig config, Mapper<T> mapper) {
    this.config = config.checked();
    this.mapper = mapper;
  }

  @Override
  public SinkWriter<T> createWriter(WriterInitContext context) {
    return new BatchWriter<>(context, config, mapper);
  }

  @Override
  public Committer<Increments> createCommitter(CommitterInitContext context) {
    var sender = new WriteSender(config);
    var skipped = context.metricGroup().counter("skippedIncrements");
    return new Committer<>() {
      @Override
      public void commit(Collection<CommitRequest<Increments>> requests)
          throws InterruptedException {
        for (var request : requests) skipped.inc(sender.send(request.getCommittable().writes()));
      }

      @Override
      public void close() {
        sender.close();
      }
    };
  }

  @Override
  public SimpleVersionedSerializer<Increments> getCommittableSerializer() {
    return new StateSerializer<>(
        increments -> Map.of("writes", increments.writes().stream().map(Json::decode).toList()),
        json -> new Increments(Json.list(json.get("writes")).stream().map(Json::encode).toList()));
  }
}
