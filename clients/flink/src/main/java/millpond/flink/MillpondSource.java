package millpond.flink;

import static millpond.flink.MillpondOptions.*;

import java.io.Serial;
import java.io.Serializable;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.connector.source.Boundedness;
import org.apache.flink.api.connector.source.Source;
import org.apache.flink.api.connector.source.SourceReader;
import org.apache.flink.api.connector.source.SourceReaderContext;
import org.apache.flink.api.connector.source.SourceSplit;
import org.apache.flink.api.connector.source.SplitEnumerator;
import org.apache.flink.api.connector.source.SplitEnumeratorContext;
import org.apache.flink.api.java.typeutils.ResultTypeQueryable;
import org.apache.flink.core.io.SimpleVersionedSerializer;

/**
 * Reads the records of a cache that have changed, in their current state. The last state of each
 * key arrives at least once, and never before an older one, also across restores and rescaling.
 *
 * @param <T> what the job makes of a change
 */
public final class MillpondSource<T>
    implements Source<T, MillpondSource.Split, MillpondSource.Unassigned>, ResultTypeQueryable<T> {
  @Serial private static final long serialVersionUID = 1;

  /** Turns a change into an element of the stream, or into null to skip it. */
  @FunctionalInterface
  public interface Mapper<T> extends Serializable {
    T map(Change change) throws Exception;
  }

  /**
   * A placement group, and how far it was read.
   *
   * @param cursor null if the consumer group's commit decides
   */
  public record Split(int group, String cursor) implements SourceSplit {
    static final String EARLIEST = "earliest";

    @Override
    public String splitId() {
      return Integer.toString(group);
    }

    /** A cursor can have megabytes, and Flink logs splits. */
    @Override
    public String toString() {
      return "placement group " + group;
    }

    boolean isRead() {
      return cursor != null && !cursor.equals(EARLIEST);
    }

    Split orEarliest() {
      return cursor == null ? new Split(group, EARLIEST) : this;
    }

    private Map<String, Object> toJson() {
      var json = new HashMap<String, Object>(Map.of("group", group));
      json.put("cursor", cursor);
      return json;
    }

    private static Split fromJson(Object json) {
      var members = Json.object(json);
      return new Split(Json.count(members.get("group")), (String) members.get("cursor"));
    }
  }

  /** The splits that no reader has. The placement groups of a cache never change. */
  public record Unassigned(boolean isDiscovered, List<Split> splits) {}

  private final MillpondConfig config;
  private final TypeInformation<T> type;
  private final Mapper<T> mapper;
  private final String[] fields;

  /**
   * Makes a source. The config needs {@link MillpondOptions#GROUP}.
   *
   * @param fields if there are any, the nodes send only these fields of each record
   */
  public MillpondSource(
      MillpondConfig config, TypeInformation<T> type, Mapper<T> mapper, String... fields) {
    if (!config.has(GROUP) || config.get(GROUP).isEmpty()) {
      throw MillpondConfig.invalid("a source needs source.group, the name of its consumer group");
    }
    this.config = config.checked();
    this.type = type;
    this.mapper = mapper;
    this.fields = fields.clone();
  }

  @Override
  public Boundedness getBoundedness() {
    return config.get(BOUNDED) ? Boundedness.BOUNDED : Boundedness.CONTINUOUS_UNBOUNDED;
  }

  @Override
  public TypeInformation<T> getProducedType() {
    return type;
  }

  @Override
  public SourceReader<T, Split> createReader(SourceReaderContext context) {
    return new ChangeReader<>(context, config, List.of(fields), mapper);
  }

  @Override
  public SplitEnumerator<Split, Unassigned> createEnumerator(
      SplitEnumeratorContext<Split> context) {
    return restoreEnumerator(context, new Unassigned(false, List.of()));
  }

  @Override
  public SplitEnumerator<Split, Unassigned> restoreEnumerator(
      SplitEnumeratorContext<Split> context, Unassigned state) {
    return new GroupEnumerator(context, config, state);
  }

  @Override
  public SimpleVersionedSerializer<Split> getSplitSerializer() {
    return new StateSerializer<>(Split::toJson, Split::fromJson);
  }

  @Override
  public SimpleVersionedSerializer<Unassigned> getEnumeratorCheckpointSerializer() {
    return new StateSerializer<>(
        state ->
            Map.of(
                "isDiscovered", state.isDiscovered(),
                "splits", state.splits().stream().map(Split::toJson).toList()),
        json ->
            new Unassigned(
                (Boolean) json.get("isDiscovered"),
                Json.list(json.get("splits")).stream().map(Split::fromJson).toList()));
  }
}
