package millpond.flink;

import static millpond.flink.MillpondOptions.COUNTERS;
import static millpond.flink.MillpondOptions.DELETE_RECORDS;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.stream.Stream;
import org.apache.flink.table.api.DataTypes;
import org.apache.flink.table.api.ValidationException;
import org.apache.flink.table.connector.ChangelogMode;
import org.apache.flink.table.connector.sink.DynamicTableSink;
import org.apache.flink.table.connector.sink.SinkV2Provider;
import org.apache.flink.table.connector.sink.abilities.SupportsTargetColumnWriting;
import org.apache.flink.table.connector.sink.abilities.SupportsWritingMetadata;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.types.DataType;
import org.apache.flink.table.types.logical.LogicalTypeFamily;
import org.apache.flink.types.RowKind;

/** A table as an upsert sink. It writes and deletes only the columns that the INSERT names. */
final class TableSink
    implements DynamicTableSink, SupportsTargetColumnWriting, SupportsWritingMetadata {
  static final String EVENT_TIME = "event-time";
  private static final String ID = "id";

  private final MillpondConfig config;
  private final Columns columns;
  private List<Integer> written;
  private List<String> metadata = List.of();

  TableSink(MillpondConfig config, Columns columns) {
    this.config = config;
    this.columns = columns;
    written = columns.values();
    for (var name : config.get(COUNTERS)) {
      var column = columns.row().getFieldIndex(name);
      if (column < 0 || !columns.type(column).is(LogicalTypeFamily.NUMERIC)) {
        throw new ValidationException("sink.counters has " + name + ", which is no numeric column");
      }
    }
  }

  @Override
  public boolean applyTargetColumns(int[][] paths) {
    if (Stream.of(paths).anyMatch(path -> path.length > 1)) {
      throw new ValidationException("Millpond writes a ROW column as a whole. Name the column");
    }
    var named = Stream.of(paths).map(path -> path[0]).toList();
    written = columns.values().stream().filter(named::contains).toList();
    return true;
  }

  @Override
  public Map<String, DataType> listWritableMetadata() {
    var types = new LinkedHashMap<String, DataType>();
    types.put(EVENT_TIME, DataTypes.TIMESTAMP_LTZ(6));
    types.put(ID, DataTypes.STRING());
    return types;
  }

  @Override
  public void applyWritableMetadata(List<String> keys, DataType consumed) {
    metadata = List.copyOf(keys);
  }

  private List<Integer> columnsThatCount(boolean counts) {
    var counters = config.get(COUNTERS);
    return written.stream().filter(it -> counters.contains(columns.name(it)) == counts).toList();
  }

  @Override
  public ChangelogMode getChangelogMode(ChangelogMode requested) {
    // An updated row would be added to the counters again.
    if (!columnsThatCount(true).isEmpty() || requested.containsOnly(RowKind.INSERT)) {
      return ChangelogMode.insertOnly();
    }
    // A delete needs the event time of its row, or it would hide the later rows of a replay.
    return ChangelogMode.upsert(!metadata.contains(EVENT_TIME));
  }

  @Override
  public SinkRuntimeProvider getSinkRuntimeProvider(Context context) {
    if (written.isEmpty()) throw new ValidationException("Write a column besides the key");
    var mapper =
        new RowMapper(
            columns,
            columnsThatCount(false),
            columnsThatCount(true),
            placeOf(EVENT_TIME),
            placeOf(ID),
            config.get(DELETE_RECORDS));
    return SinkV2Provider.of(new MillpondSink<>(config, mapper));
  }

  private int placeOf(String key) {
    return metadata.contains(key) ? columns.count() + metadata.indexOf(key) : -1;
  }

  /** The places of metadata are -1 if the rows lack it. */
  private record RowMapper(
      Columns columns,
      List<Integer> registers,
      List<Integer> counters,
      int timeAt,
      int idAt,
      boolean deletesRecords)
      implements MillpondSink.Mapper<RowData> {
    @Override
    public void map(RowData row, Consumer<Write> undated) {
      var key = (String) columns.jsonAt(row, columns.key());
      Consumer<Write> writes =
          has(row, timeAt)
              ? write -> undated.accept(write.at(row.getTimestamp(timeAt, 6).toInstant()))
              : undated;
      // Behind a filter, Flink sends UPDATE_BEFORE even to an upsert sink. It is all that comes of
      // a row that no longer matches.
      var kind = row.getRowKind();
      if (kind == RowKind.DELETE || kind == RowKind.UPDATE_BEFORE) {
        var names = registers.stream().map(columns::name).toList();
        var removal = deletesRecords ? Write.delete(key) : Write.unset(key, names);
        writes.accept(kind == RowKind.DELETE ? removal : removal.asRetraction());
        return;
      }
      var fields = new LinkedHashMap<String, Object>();
      for (var column : registers) fields.put(columns.name(column), columns.jsonAt(row, column));
      if (!fields.isEmpty()) writes.accept(Write.put(key, fields));
      for (var column : counters) {
        if (!(columns.jsonAt(row, column) instanceof Number by)) continue;
        var increment = Write.increment(key, columns.name(column), by);
        writes.accept(has(row, idAt) ? increment.id(row.getString(idAt).toString()) : increment);
      }
    }

    private static boolean has(RowData row, int place) {
      return place >= 0 && !row.isNullAt(place);
    }
  }

  @Override
  public DynamicTableSink copy() {
    var copy = new TableSink(config, columns);
    copy.written = written;
    copy.metadata = metadata;
    return copy;
  }

  @Override
  public String asSummaryString() {
    return "Millpond " + config;
  }
}
