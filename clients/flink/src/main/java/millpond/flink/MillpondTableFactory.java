package millpond.flink;

import java.util.Set;
import org.apache.flink.configuration.ConfigOption;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.connector.sink.DynamicTableSink;
import org.apache.flink.table.connector.source.DynamicTableSource;
import org.apache.flink.table.factories.DynamicTableSinkFactory;
import org.apache.flink.table.factories.DynamicTableSourceFactory;
import org.apache.flink.table.factories.FactoryUtil;
import org.apache.flink.table.types.logical.RowType;

/** Makes a table with {@code 'connector' = 'millpond'} a source, a lookup table and a sink. */
public final class MillpondTableFactory
    implements DynamicTableSourceFactory, DynamicTableSinkFactory {
  @Override
  public String factoryIdentifier() {
    return "millpond";
  }

  @Override
  public Set<ConfigOption<?>> requiredOptions() {
    return MillpondOptions.REQUIRED;
  }

  @Override
  public Set<ConfigOption<?>> optionalOptions() {
    return MillpondOptions.OPTIONAL;
  }

  @Override
  public DynamicTableSource createDynamicTableSource(Context context) {
    return new TableSource(configOf(context), columnsOf(context));
  }

  @Override
  public DynamicTableSink createDynamicTableSink(Context context) {
    return new TableSink(configOf(context), columnsOf(context));
  }

  private MillpondConfig configOf(Context context) {
    var helper = FactoryUtil.createTableFactoryHelper(this, context);
    helper.validate();
    return new MillpondConfig(Configuration.fromMap(context.getCatalogTable().getOptions()))
        .checked();
  }

  private static Columns columnsOf(Context context) {
    var row = (RowType) context.getPhysicalRowDataType().getLogicalType();
    return Columns.of(row, context.getPrimaryKeyIndexes());
  }
}
