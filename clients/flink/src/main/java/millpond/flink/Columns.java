package millpond.flink;

import java.io.Serializable;
import java.util.List;
import java.util.stream.IntStream;
import org.apache.flink.table.api.ValidationException;
import org.apache.flink.table.data.GenericRowData;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.data.StringData;
import org.apache.flink.table.types.logical.LogicalType;
import org.apache.flink.table.types.logical.LogicalTypeFamily;
import org.apache.flink.table.types.logical.RowType;

/**
 * The physical columns of a table. One is the key of the record, and the others are its fields.
 *
 * <p>Several tables can share a record, and each deletes only its own fields. So a table has a row
 * for a record only while that has one of the table's fields.
 */
record Columns(RowType row, int key) implements Serializable {
  static Columns of(RowType row, int[] primaryKey) {
    if (primaryKey.length != 1
        || !row.getTypeAt(primaryKey[0]).is(LogicalTypeFamily.CHARACTER_STRING)) {
      throw new ValidationException(
          "A Millpond table needs a PRIMARY KEY of one STRING column, which is the key of the record");
    }
    for (var column : row.getFields()) {
      if (!SqlValues.isSupported(column.getType())) {
        throw new ValidationException(
            "Millpond cannot store column %s of type %s. Cast it"
                .formatted(column.getName(), column.getType().asSummaryString()));
      }
    }
    return new Columns(row, primaryKey[0]);
  }

  int count() {
    return row.getFieldCount();
  }

  String name(int column) {
    return row.getFields().get(column).getName();
  }

  LogicalType type(int column) {
    return row.getTypeAt(column);
  }

  /** All columns but the key. */
  List<Integer> values() {
    return IntStream.range(0, count()).filter(it -> it != key).boxed().toList();
  }

  Object jsonAt(RowData data, int column) {
    return SqlValues.toJson(data, column, type(column));
  }

  boolean hasRow(MillpondRecord record) {
    for (var column = 0; column < count(); column++) {
      if (column != key && record.fields().containsKey(name(column))) return true;
    }
    return count() == 1;
  }

  /** Returns a row with only the key, and room for metadata behind the columns. */
  GenericRowData keyRow(String recordKey, int metadata) {
    var data = new GenericRowData(count() + metadata);
    data.setField(key, StringData.fromString(recordKey));
    return data;
  }

  GenericRowData rowOf(MillpondRecord record, int metadata) {
    var data = keyRow(record.key(), metadata);
    for (var column = 0; column < count(); column++) {
      if (column == key) continue;
      try {
        data.setField(column, SqlValues.fromJson(record.fields().get(name(column)), type(column)));
      } catch (RuntimeException error) {
        throw record.wrongType(name(column), type(column).asSummaryString(), error);
      }
    }
    return data;
  }
}
