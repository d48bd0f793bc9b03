package millpond.flink;

import java.util.Collections;
import java.util.List;
import java.util.Map;

/**
 * A record of a cache. Its values are null, Boolean, Long, Double, String, byte[], List and Map.
 * Millpond has one type of number, so 2.0 reads as a Long: use the getters for numbers.
 *
 * <p>A getter returns null if the field is absent or null. If the field has another type, it throws
 * a {@link MillpondException} that names the key and the field.
 */
public record MillpondRecord(String key, Map<String, Object> fields) {
  public MillpondRecord {
    fields = Collections.unmodifiableMap(fields);
  }

  public String getString(String field) {
    return get(field, String.class, "a string");
  }

  public Boolean getBoolean(String field) {
    return get(field, Boolean.class, "a boolean");
  }

  public Long getLong(String field) {
    return get(field, Long.class, "an integer");
  }

  public Double getDouble(String field) {
    var number = get(field, Number.class, "a number");
    return number == null ? null : number.doubleValue();
  }

  public byte[] getBytes(String field) {
    return get(field, byte[].class, "bytes");
  }

  /** Returns an array, or the elements of a set. */
  public List<?> getList(String field) {
    return get(field, List.class, "an array");
  }

  private <T> T get(String field, Class<T> type, String wanted) {
    var value = fields.get(field);
    if (value == null || type.isInstance(value)) return type.cast(value);
    throw wrongType(field, wanted, null);
  }

  MillpondException wrongType(String field, String wanted, Throwable cause) {
    var detail =
        "field %s of record \"%s\" is %s, and cannot be read as %s"
            .formatted(field, key, Json.typeOf(fields.get(field)), wanted);
    return new MillpondException("VALUE_REFUSED", detail, false, cause);
  }
}
