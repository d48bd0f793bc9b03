package millpond.flink;

import java.io.Serial;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.functions.AsyncLookupFunction;
import org.apache.flink.table.functions.FunctionContext;

/** The lookup of a join: by the key if the join has it, and otherwise by an index. */
public final class TableLookup extends AsyncLookupFunction {
  @Serial private static final long serialVersionUID = 1;

  private final MillpondConfig config;
  private final Columns columns;

  /** The columns that the join compares. */
  private final int[] compared;

  /** The place of the key among them, or -1. */
  private final int keyAt;

  private final int metadata;
  private transient Lookups lookups;

  TableLookup(MillpondConfig config, Columns columns, int[] compared, int metadata) {
    this.config = config;
    this.columns = columns;
    this.compared = compared;
    this.metadata = metadata;
    keyAt = IntStream.of(compared).boxed().toList().indexOf(columns.key());
  }

  @Override
  public void open(FunctionContext context) {
    var fields = IntStream.of(compared).mapToObj(columns::name).toList();
    lookups = new Lookups(config, keyAt < 0 ? fields : List.of());
  }

  @Override
  public CompletableFuture<Collection<RowData>> asyncLookup(RowData given) {
    var values = new ArrayList<>();
    for (var column : compared)
      values.add(SqlValues.toJson(given, values.size(), columns.type(column)));
    return lookups
        .find(keyAt < 0 ? values : values.subList(keyAt, keyAt + 1))
        .thenApply(found ->
            found.stream()
                .filter(columns::hasRow)
                .<RowData>map(record -> columns.rowOf(record, metadata))
                .filter(row -> matches(row, values))
                .toList());
  }

  /** Flink leaves all equalities to the lookup, also those beside the key. */
  private boolean matches(RowData row, List<Object> values) {
    for (var i = 0; i < compared.length; i++) {
      var value = columns.jsonAt(row, compared[i]);
      if (value == null || !value.equals(values.get(i))) return false;
    }
    return true;
  }

  @Override
  public void close() {
    if (lookups != null) lookups.close();
  }
}
