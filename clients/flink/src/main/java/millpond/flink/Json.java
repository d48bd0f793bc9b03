package millpond.flink;

import java.io.ByteArrayOutputStream;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import tools.jackson.core.JacksonException;
import tools.jackson.core.JsonGenerator;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.core.ObjectReadContext;
import tools.jackson.core.ObjectWriteContext;
import tools.jackson.core.StreamReadConstraints;
import tools.jackson.core.json.JsonFactory;

/**
 * The JSON of Millpond's API as plain Java values: null, Boolean, Long, Double, String, byte[],
 * List and Map. A value that would not read back as it was written is refused.
 */
final class Json {
  private Json() {}

  static final long MAX_SAFE_INTEGER = (1L << 53) - 1;

  private static final String BYTES = "$bytes";
  private static final Pattern LIKE_BYTES = Pattern.compile("\\$+bytes");

  /** Names within values are the user's data, and only the size of a message bounds them. */
  private static final JsonFactory FACTORY =
      JsonFactory.builder()
          .streamReadConstraints(
              StreamReadConstraints.builder().maxNameLength(Integer.MAX_VALUE).build())
          .build();

  static byte[] encode(Object value) {
    var bytes = new ByteArrayOutputStream(256);
    try (var out = FACTORY.createGenerator(ObjectWriteContext.empty(), bytes)) {
      write(out, value);
    } catch (JacksonException error) {
      throw refused(error.getOriginalMessage());
    }
    return bytes.toByteArray();
  }

  private static void write(JsonGenerator out, Object value) {
    switch (value) {
      case null -> out.writeNull();
      case String text -> out.writeString(text);
      case Boolean flag -> out.writeBoolean(flag);
      case Byte _, Short _, Integer _ -> out.writeNumber(((Number) value).intValue());
      case Long number when number >= -MAX_SAFE_INTEGER && number <= MAX_SAFE_INTEGER ->
          out.writeNumber(number.longValue());
      case Double number when Double.isFinite(number) -> out.writeNumber(number.doubleValue());
      case Float number when Float.isFinite(number) -> out.writeNumber(number.floatValue());
      case BigDecimal number when isExactAsDouble(number) -> out.writeNumber(number.doubleValue());
      case Number number ->
          throw refused("the number " + number + " cannot be stored exactly. Write it as a string");
      case byte[] bytes -> {
        out.writeStartObject();
        out.writeStringProperty(BYTES, Base64.getEncoder().encodeToString(bytes));
        out.writeEndObject();
      }
      case Collection<?> items -> {
        out.writeStartArray();
        for (var item : items) write(out, item);
        out.writeEndArray();
      }
      case Map<?, ?> members -> {
        out.writeStartObject();
        for (var member : members.entrySet()) {
          if (!(member.getKey() instanceof String name)) {
            throw refused("a name must be a string, got " + member.getKey());
          }
          out.writeName(members.size() == 1 && isLikeBytes(name) ? "$" + name : name);
          write(out, member.getValue());
        }
        out.writeEndObject();
      }
      default -> throw refused("a " + value.getClass().getName() + " cannot be stored. Convert it");
    }
  }

  private static boolean isExactAsDouble(BigDecimal number) {
    var near = number.doubleValue();
    return Double.isFinite(near) && BigDecimal.valueOf(near).compareTo(number) == 0;
  }

  private static boolean isLikeBytes(String name) {
    return name.startsWith("$") && LIKE_BYTES.matcher(name).matches();
  }

  private static MillpondException refused(String problem) {
    return new MillpondException("VALUE_REFUSED", problem);
  }

  static Map<String, Object> decode(byte[] json) {
    try (var in = FACTORY.createParser(ObjectReadContext.empty(), json)) {
      return object(read(in, in.nextToken()));
    }
  }

  private static Object read(JsonParser in, JsonToken token) {
    return switch (token) {
      case VALUE_STRING -> in.getString();
      case VALUE_NUMBER_INT -> in.getLongValue();
      case VALUE_NUMBER_FLOAT -> in.getDoubleValue();
      case VALUE_TRUE, VALUE_FALSE -> in.getBooleanValue();
      case START_ARRAY -> {
        var items = new ArrayList<>();
        while (in.nextToken() != JsonToken.END_ARRAY) items.add(read(in, in.currentToken()));
        yield items;
      }
      case START_OBJECT -> readObject(in);
      default -> null;
    };
  }

  private static Object readObject(JsonParser in) {
    var members = new LinkedHashMap<String, Object>();
    for (var name = in.nextName(); name != null; name = in.nextName()) {
      members.put(name, read(in, in.nextToken()));
    }
    if (members.size() != 1 || !isLikeBytes(members.firstEntry().getKey())) return members;
    var only = members.pollFirstEntry();
    if (only.getKey().equals(BYTES)) return Base64.getDecoder().decode((String) only.getValue());
    members.put(only.getKey().substring(1), only.getValue());
    return members;
  }

  @SuppressWarnings("unchecked") // The names of a decoded object are strings.
  static Map<String, Object> object(Object decoded) {
    return (Map<String, Object>) decoded;
  }

  static List<?> list(Object decoded) {
    return (List<?>) decoded;
  }

  static int count(Object decoded) {
    return Math.toIntExact((Long) decoded);
  }

  /** Names the type of a decoded value. An error shows no value, which may be confidential. */
  static String typeOf(Object decoded) {
    return switch (decoded) {
      case null -> "null";
      case String _ -> "a string";
      case Boolean _ -> "a boolean";
      case Long _ -> "an integer";
      case Number _ -> "a floating-point number";
      case byte[] _ -> "bytes";
      case List<?> _ -> "an array";
      default -> "an object";
    };
  }
}
