package millpond.flink;

import java.io.IOException;
import java.util.Map;
import java.util.function.Function;
import org.apache.flink.core.io.SimpleVersionedSerializer;

/** Stores state in checkpoints as JSON. Later releases must read what any version has stored. */
record StateSerializer<T>(
    Function<T, Map<String, ?>> toJson, Function<Map<String, Object>, T> fromJson)
    implements SimpleVersionedSerializer<T> {
  @Override
  public int getVersion() {
    return 1;
  }

  @Override
  public byte[] serialize(T state) {
    return Json.encode(toJson.apply(state));
  }

  @Override
  public T deserialize(int version, byte[] stored) throws IOException {
    if (version != getVersion()) {
      throw new IOException("the checkpoint is from a newer Millpond connector. Upgrade this one");
    }
    return fromJson.apply(Json.decode(stored));
  }
}
