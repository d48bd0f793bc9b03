package millpond.flink;

import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * One write to a record, as the call of Millpond with the same name makes it. It is immutable.
 *
 * <p>A value is null, a Boolean, a finite number, a String, a byte[], or a Collection or Map of
 * these. Numbers are stored as doubles, so one that would be rounded is refused.
 */
public final class Write {
  private final String op;
  private final String key;

  /** The other members of the request. */
  private final Map<String, Object> members;

  private final boolean isRetraction;

  private Write(String op, String key, Map<String, Object> members) {
    this(op, key, members, false);
  }

  private Write(String op, String key, Map<String, Object> members, boolean isRetraction) {
    if (key == null) throw new MillpondException("VALUE_REFUSED", "the key of a write is null");
    this.op = op;
    this.key = key;
    this.members = members;
    this.isRetraction = isRetraction;
  }

  /** Sets these fields, and keeps the others. */
  public static Write put(String key, Map<String, ?> fields) {
    return new Write("put", key, Map.of("fields", fields));
  }

  /** Sets the whole record. */
  public static Write replace(String key, Map<String, ?> fields) {
    return new Write("replace", key, Map.of("fields", fields));
  }

  /** Sets sequenced fields. The value with the greatest sequence number wins, whatever its time. */
  public static Write sequenced(String key, Map<String, ?> fields, long sequence) {
    var patch = new HashMap<String, Object>();
    fields.forEach((name, value) -> {
      var field = new HashMap<String, Object>(Map.of("sequence", sequence));
      field.put("value", value);
      patch.put(name, field);
    });
    return new Write("patch", key, Map.of("fields", patch));
  }

  public static Write unset(String key, Collection<String> fields) {
    return new Write("unset", key, Map.of("names", List.copyOf(fields)));
  }

  public static Write delete(String key) {
    return new Write("delete", key, Map.of());
  }

  /**
   * Adds to a counter. With an {@link #id} or a {@link #position} it is sent at once. Without, it
   * is applied when the next checkpoint completes. Either way a restore does not count it twice.
   */
  public static Write increment(String key, String field, Number by) {
    return new Write("increment", key, Map.of("field", field, "by", by));
  }

  /** Adds strings, numbers or booleans to a set. */
  public static Write addToSet(String key, String field, Collection<?> elements) {
    return new Write("addToSet", key, Map.of("field", field, "elements", elements));
  }

  public static Write removeFromSet(String key, String field, Collection<?> elements) {
    return new Write("removeFromSet", key, Map.of("field", field, "elements", elements));
  }

  public static Write raiseTo(String key, String field, Number value) {
    return new Write("raiseTo", key, Map.of("field", field, "value", value));
  }

  public static Write lowerTo(String key, String field, Number value) {
    return new Write("lowerTo", key, Map.of("field", field, "value", value));
  }

  /** Gives it an event time, in milliseconds since 1970. Default: when the sink gets it. */
  public Write at(long epochMillis) {
    return with("at", epochMillis);
  }

  /** Gives it an event time, to the microsecond. */
  public Write at(Instant time) {
    var micros = time.truncatedTo(ChronoUnit.MICROS).getNano() / 1000;
    return atMicros(time.getEpochSecond() * 1_000_000 + micros);
  }

  Write atMicros(long micros) {
    return with("at", micros / 1000.0);
  }

  /** Lets the fields or the increment expire this long after the event time. */
  public Write ttl(Duration ttl) {
    return onlyFor("ttl", "put", "replace", "increment").with("ttlMs", ttl.toMillis());
  }

  /** Identifies an increment. Those of a counter that have the same id count once. */
  public Write id(String id) {
    return onlyFor("id", "increment").with("id", id);
  }

  /**
   * Says where the event stands in its log. That identifies an increment, and orders equal times.
   */
  public Write position(String source, int partition, long offset) {
    return onlyFor("position", "put", "unset", "delete", "increment")
        .with("position", Map.of("source", source, "partition", partition, "offset", offset));
  }

  private Write onlyFor(String option, String... ops) {
    if (List.of(ops).contains(op)) return this;
    throw new IllegalArgumentException(option + " is only for " + String.join(", ", ops));
  }

  Write with(String name, Object value) {
    if (value == null)
      throw new MillpondException("VALUE_REFUSED", this + ": " + name + " is null");
    var more = new HashMap<>(members);
    more.put(name, value);
    return new Write(op, key, more, isRetraction);
  }

  /** Marks it as the first half of an update, which the next write of its key makes needless. */
  Write asRetraction() {
    return new Write(op, key, members, true);
  }

  boolean isRetraction() {
    return isRetraction;
  }

  String key() {
    return key;
  }

  Object member(String name) {
    return members.get(name);
  }

  /** Whether a replay would count it again. */
  boolean needsId() {
    return op.equals("increment") && member("id") == null && member("position") == null;
  }

  /** Whether it can end the earlier increments of a counter. */
  boolean clears() {
    return op.equals("delete") || op.equals("unset") || op.equals("replace");
  }

  /** Returns it as an item of the operation {@code write}. */
  byte[] encode(String keyPrefix) {
    var item = new LinkedHashMap<String, Object>();
    item.put("op", op);
    item.put("key", keyPrefix + key);
    item.putAll(members);
    try {
      return Json.encode(item);
    } catch (MillpondException error) {
      throw error.within(this + culprit());
    }
  }

  /** Names the field that cannot be encoded. */
  private String culprit() {
    if (!(member("fields") instanceof Map<?, ?> fields)) return "";
    for (var field : fields.entrySet()) {
      try {
        Json.encode(field.getValue());
      } catch (MillpondException _) {
        return ", field " + field.getKey();
      }
    }
    return "";
  }

  @Override
  public String toString() {
    return "%s of record \"%s\"".formatted(op, key);
  }
}
