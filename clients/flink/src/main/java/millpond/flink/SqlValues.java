package millpond.flink;

import java.math.BigDecimal;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.format.DateTimeFormatter;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import org.apache.flink.table.data.ArrayData;
import org.apache.flink.table.data.DecimalData;
import org.apache.flink.table.data.GenericArrayData;
import org.apache.flink.table.data.GenericMapData;
import org.apache.flink.table.data.GenericRowData;
import org.apache.flink.table.data.MapData;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.data.StringData;
import org.apache.flink.table.data.TimestampData;
import org.apache.flink.table.types.logical.DecimalType;
import org.apache.flink.table.types.logical.LogicalType;
import org.apache.flink.table.types.logical.LogicalTypeFamily;
import org.apache.flink.table.types.logical.RowType;

/** Converts between the internal values of Flink SQL and the JSON values of fields. */
final class SqlValues {
  private SqlValues() {}

  static boolean isSupported(LogicalType type) {
    var parts = type.getChildren();
    return switch (type.getTypeRoot()) {
      case BOOLEAN,
          TINYINT,
          SMALLINT,
          INTEGER,
          BIGINT,
          FLOAT,
          DOUBLE,
          DECIMAL,
          CHAR,
          VARCHAR,
          BINARY,
          VARBINARY,
          DATE,
          TIMESTAMP_WITHOUT_TIME_ZONE,
          TIMESTAMP_WITH_LOCAL_TIME_ZONE ->
          true;
      case ARRAY, ROW -> parts.stream().allMatch(SqlValues::isSupported);
      case MAP ->
          parts.getFirst().is(LogicalTypeFamily.CHARACTER_STRING) && isSupported(parts.get(1));
      default -> false;
    };
  }

  static Object toJson(RowData row, int index, LogicalType type) {
    if (row.isNullAt(index)) return null;
    return toJson(RowData.createFieldGetter(type, index).getFieldOrNull(row), type);
  }

  private static Object toJson(Object value, LogicalType type) {
    if (value == null) return null;
    var parts = type.getChildren();
    return switch (type.getTypeRoot()) {
      case CHAR, VARCHAR -> value.toString();
      case DECIMAL -> ((DecimalData) value).toBigDecimal();
      case DATE -> LocalDate.ofEpochDay((Integer) value).toString();
      case TIMESTAMP_WITHOUT_TIME_ZONE ->
          DateTimeFormatter.ISO_LOCAL_DATE_TIME.format(((TimestampData) value).toLocalDateTime());
      case TIMESTAMP_WITH_LOCAL_TIME_ZONE -> ((TimestampData) value).toInstant().toString();
      case ARRAY -> listOf((ArrayData) value, parts.getFirst());
      case MAP -> {
        var values = listOf(((MapData) value).valueArray(), parts.get(1)).iterator();
        var members = new LinkedHashMap<>();
        for (var name : listOf(((MapData) value).keyArray(), parts.getFirst())) {
          members.put(name, values.next());
        }
        yield members;
      }
      case ROW -> {
        var members = new LinkedHashMap<>();
        for (var field : ((RowType) type).getFields()) {
          members.put(field.getName(), toJson((RowData) value, members.size(), field.getType()));
        }
        yield members;
      }
      default -> value;
    };
  }

  private static List<Object> listOf(ArrayData array, LogicalType type) {
    var getter = ArrayData.createElementGetter(type);
    var items = new ArrayList<>();
    for (var i = 0; i < array.size(); i++)
      items.add(toJson(getter.getElementOrNull(array, i), type));
    return items;
  }

  /**
   * Converts a JSON value.
   *
   * @throws RuntimeException of any class, if the value has another type or is out of range
   */
  static Object fromJson(Object json, LogicalType type) {
    if (json == null) {
      if (type.isNullable()) return null;
      throw new IllegalArgumentException("the value is null");
    }
    var parts = type.getChildren();
    return switch (type.getTypeRoot()) {
      case BOOLEAN -> Boolean.class.cast(json);
      case TINYINT -> decimalOf(json).byteValueExact();
      case SMALLINT -> decimalOf(json).shortValueExact();
      case INTEGER -> decimalOf(json).intValueExact();
      case BIGINT -> decimalOf(json).longValueExact();
      case FLOAT -> ((Number) json).floatValue();
      case DOUBLE -> ((Number) json).doubleValue();
      case DECIMAL -> {
        var of = (DecimalType) type;
        var decimal = DecimalData.fromBigDecimal(decimalOf(json), of.getPrecision(), of.getScale());
        if (decimal == null) throw new ArithmeticException("it has too many digits");
        yield decimal;
      }
      case CHAR, VARCHAR -> StringData.fromString((String) json);
      case BINARY, VARBINARY -> byte[].class.cast(json);
      case DATE -> Math.toIntExact(LocalDate.parse((String) json).toEpochDay());
      case TIMESTAMP_WITHOUT_TIME_ZONE ->
          TimestampData.fromLocalDateTime(LocalDateTime.parse(((String) json).replace(' ', 'T')));
      case TIMESTAMP_WITH_LOCAL_TIME_ZONE ->
          json instanceof Long millis
              ? TimestampData.fromEpochMillis(millis)
              : TimestampData.fromInstant(Instant.parse((String) json));
      case ARRAY ->
          new GenericArrayData(
              Json.list(json).stream().map(item -> fromJson(item, parts.getFirst())).toArray());
      case MAP -> {
        var members = new HashMap<StringData, Object>();
        Json.object(json)
            .forEach(
                (name, it) -> members.put(StringData.fromString(name), fromJson(it, parts.get(1))));
        yield new GenericMapData(members);
      }
      case ROW ->
          GenericRowData.of(
              ((RowType) type)
                  .getFields().stream()
                      .map(it -> fromJson(Json.object(json).get(it.getName()), it.getType()))
                      .toArray());
      default -> throw new IllegalArgumentException("the type is not supported");
    };
  }

  private static BigDecimal decimalOf(Object json) {
    return json instanceof Long whole
        ? BigDecimal.valueOf(whole)
        : BigDecimal.valueOf((Double) json);
  }
}
