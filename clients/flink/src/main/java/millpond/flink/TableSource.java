package millpond.flink;

import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.table.api.DataTypes;
import org.apache.flink.table.api.ValidationException;
import org.apache.flink.table.connector.ChangelogMode;
import org.apache.flink.table.connector.source.DynamicTableSource;
import org.apache.flink.table.connector.source.LookupTableSource;
import org.apache.flink.table.connector.source.ScanTableSource;
import org.apache.flink.table.connector.source.SourceProvider;
import org.apache.flink.table.connector.source.abilities.SupportsReadingMetadata;
import org.apache.flink.table.connector.source.lookup.AsyncLookupFunctionProvider;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.data.TimestampData;
import org.apache.flink.table.types.DataType;
import org.apache.flink.table.types.logical.LogicalType;
import org.apache.flink.table.types.logical.LogicalTypeFamily;
import org.apache.flink.types.RowKind;

/** A table as an upsert source, and as a lookup table. */
final class TableSource implements ScanTableSource, LookupTableSource, SupportsReadingMetadata {
  private final MillpondConfig config;
  private final Columns columns;

  /** 1 if rows end with the event time, or else 0. */
  private int metadata;

  private LogicalType producedType;

  TableSource(MillpondConfig config, Columns columns) {
    this.config = config;
    this.columns = columns;
    producedType = columns.row();
  }

  @Override
  public ChangelogMode getChangelogMode() {
    return ChangelogMode.upsert(true);
  }

  @Override
  public Map<String, DataType> listReadableMetadata() {
    return Map.of(TableSink.EVENT_TIME, DataTypes.TIMESTAMP_LTZ(3));
  }

  @Override
  public void applyReadableMetadata(List<String> keys, DataType produced) {
    metadata = keys.size();
    producedType = produced.getLogicalType();
  }

  @Override
  public ScanRuntimeProvider getScanRuntimeProvider(ScanContext context) {
    TypeInformation<RowData> type = context.createTypeInformation(producedType);
    var fields = columns.values().stream().map(columns::name).toArray(String[]::new);
    return SourceProvider.of(
        new MillpondSource<>(config, type, mapperOf(columns, metadata), fields));
  }

  private static MillpondSource.Mapper<RowData> mapperOf(Columns columns, int metadata) {
    return change -> {
      var exists = !change.deleted() && columns.hasRow(change.record());
      var row =
          exists
              ? columns.rowOf(change.record(), metadata)
              : columns.keyRow(change.key(), metadata);
      row.setRowKind(exists ? RowKind.UPDATE_AFTER : RowKind.DELETE);
      if (metadata > 0)
        row.setField(columns.count(), TimestampData.fromEpochMillis(change.eventTime()));
      return row;
    };
  }

  @Override
  public LookupRuntimeProvider getLookupRuntimeProvider(LookupContext context) {
    for (var path : context.getKeys()) {
      if (path.length > 1 || path[0] >= columns.count() || !isComparable(columns.type(path[0]))) {
        throw new ValidationException(
            "A Millpond table is looked up by columns with strings, numbers, booleans or dates");
      }
    }
    var keys = Stream.of(context.getKeys()).mapToInt(path -> path[0]).toArray();
    if (keys.length == 0) throw new ValidationException("A lookup needs an equality condition");
    return AsyncLookupFunctionProvider.of(new TableLookup(config, columns, keys, metadata));
  }

  private static boolean isComparable(LogicalType type) {
    return !type.isAnyOf(
        LogicalTypeFamily.CONSTRUCTED,
        LogicalTypeFamily.BINARY_STRING,
        LogicalTypeFamily.TIMESTAMP);
  }

  @Override
  public DynamicTableSource copy() {
    var copy = new TableSource(config, columns);
    copy.metadata = metadata;
    copy.producedType = producedType;
    return copy;
  }

  @Override
  public String asSummaryString() {
    return "Millpond " + config;
  }
}
