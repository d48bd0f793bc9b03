package millpond.flink;

import static millpond.flink.Harness.*;
import static millpond.flink.MillpondOptions.KEY_PREFIX;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.time.ZoneOffset;
import java.util.List;
import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.table.api.bridge.java.StreamTableEnvironment;
import org.apache.flink.types.Row;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

final class SqlTest {
  private final StreamExecutionEnvironment env = newJob();
  private final StreamTableEnvironment sql = StreamTableEnvironment.create(env);

  @BeforeEach
  void useUtc() {
    sql.getConfig().setLocalTimeZone(ZoneOffset.UTC);
  }

  private void create(String table, MillpondConfig area, String columns, String options) {
    sql.executeSql(
        """
        CREATE TABLE %s (k STRING PRIMARY KEY NOT ENFORCED, %s) WITH (
          'connector' = 'millpond', 'servers' = '%s', 'cluster' = 'shop', 'cache' = 'tests',
          'key-prefix' = '%s', 'source.group' = '%s' %s)\
        """
            .formatted(table, columns, NATS, area.get(KEY_PREFIX), table, options));
  }

  private void insert(String statement) throws Exception {
    sql.createStatementSet().addInsertSql(statement).attachAsDataStream();
    flink().run(env);
  }

  private List<String> start(String query) {
    return collect(sql.toChangelogStream(sql.sqlQuery(query)));
  }

  private List<String> select(String query) throws Exception {
    var rows = start(query);
    flink().run(env);
    return sorted(rows);
  }

  @Test
  void twoJobsFillOneRowThatAThirdFollows() throws Exception {
    var area = areaOf("wide");
    create("wide", area, "price DOUBLE, stock INT", "");
    var rows = start("SELECT * FROM wide");
    var reader = flink().submit(env);
    insert("INSERT INTO wide (k, price) VALUES ('lamp', 2.55)");
    becomes(List.of("+I[lamp, 2.55, null]"), () -> rows, reader);
    insert("INSERT INTO wide (stock, k) VALUES (7, 'lamp')");
    becomes("+U[lamp, 2.55, 7]", rows::getLast, reader);
    assertEquals("{lamp={price=2.55, stock=7}}", recordsOf(area));
    write(
        area,
        Write.put("lamp", Map.of("other", 1)),
        Write.unset("lamp", List.of("price", "stock")));
    becomes("-D[lamp, 2.55, 7]", rows::getLast, reader);
    cancel(reader);
  }

  @Test
  void aDeletedRowTakesOnlyItsOwnColumnsUnlessToldOtherwise() throws Exception {
    var input = areaOf("copy-in");
    var columns = areaOf("copy-columns");
    var records = areaOf("copy-records");
    write(input, Write.put("a", Map.of("n", 1)));
    for (var area : List.of(columns, records)) write(area, Write.put("a", Map.of("other", 2)));
    create("copy_in", input, "n INT", "");
    create("copy_columns", columns, "n INT, other INT", "");
    create("copy_records", records, "n INT", ", 'sink.delete-records' = 'true'");
    sql.createStatementSet()
        .addInsertSql("INSERT INTO copy_columns (k, n) SELECT * FROM copy_in")
        .addInsertSql("INSERT INTO copy_records SELECT * FROM copy_in")
        .attachAsDataStream();
    var job = flink().submit(env);
    for (var area : List.of(columns, records))
      becomes("{a={n=1, other=2}}", () -> recordsOf(area), job);
    write(input, Write.delete("a"));
    becomes("{a={other=2}}", () -> recordsOf(columns), job);
    becomes("{}", () -> recordsOf(records), job);
    cancel(job);
  }

  @Test
  void aRowThatLeavesAFilterIsDeletedAndOneThatStaysIsNot() throws Exception {
    var input = areaOf("filter-in");
    var output = areaOf("filter-out");
    write(input, Write.put("leaves", Map.of("n", 1)), Write.put("stays", Map.of("n", 1)));
    write(output, Write.put("stays", Map.of("other", 2)));
    var type = Types.ROW_NAMED(new String[] {"k", "n"}, Types.STRING, Types.LONG);
    var source =
        new MillpondSource<>(input, type, it -> Row.of(it.key(), it.record().getLong("n")));
    sql.createTemporaryView(
        "events", env.fromSource(source, WatermarkStrategy.noWatermarks(), "in"));
    create("small", output, "n BIGINT", ", 'sink.delete-records' = 'true'");
    sql.createStatementSet()
        .addInsertSql(
            "INSERT INTO small SELECT k, MAX(n) FROM events GROUP BY k HAVING MAX(n) < 10")
        .attachAsDataStream();
    var job = flink().submit(env);
    becomes("{leaves={n=1}, stays={n=1, other=2}}", () -> recordsOf(output), job);
    write(input, Write.put("leaves", Map.of("n", 20)), Write.put("stays", Map.of("n", 2)));
    becomes("{stays={n=2, other=2}}", () -> recordsOf(output), job);
    cancel(job);
  }

  @Test
  void eachTypeAndTheEventTimeReadBack() throws Exception {
    create(
        "typed",
        areaOf("typed"),
        """
        b BOOLEAN, ti TINYINT, si SMALLINT, bi BIGINT, f FLOAT, d DECIMAL(10, 2), bin BYTES, dt DATE,
        ts TIMESTAMP(3), lt TIMESTAMP_LTZ(3), a ARRAY<INT>, m MAP<STRING, INT>, r ROW<x STRING, y INT>,
        nothing STRING, t TIMESTAMP_LTZ(3) METADATA FROM 'event-time'\
        """,
        ", 'source.bounded' = 'true'");
    insert(
        """
        INSERT INTO typed VALUES ('k', true, CAST(1 AS TINYINT), CAST(2 AS SMALLINT), 9007199254740991,
          CAST(0.1 AS FLOAT), 2.50, x'0102', DATE '2024-05-01', TIMESTAMP '2024-05-01 09:00:00',
          TO_TIMESTAMP_LTZ(1700000000001, 3), ARRAY[1, CAST(NULL AS INT)], MAP['n', 1], ROW('x', 2),
          CAST(NULL AS STRING), TO_TIMESTAMP_LTZ(1700000000123, 3))\
        """);
    assertEquals(
        List.of(
            "+I[k, true, 1, 2, 9007199254740991, 0.1, 2.50, [1, 2], 2024-05-01, 2024-05-01T09:00, "
                + "2023-11-14T22:13:20.001Z, [1, null], {n=1}, +I[x, 2], null, 2023-11-14T22:13:20.123Z]"),
        select("SELECT * FROM typed"));
  }

  @Test
  void countersAddUpWithAndWithoutIds() throws Exception {
    var area = areaOf("sums");
    create(
        "sums",
        area,
        "units INT, name STRING, sale STRING METADATA FROM 'id'",
        ", 'sink.counters' = 'units'");
    insert(
        "INSERT INTO sums VALUES ('a', 1, 'x', 's1'), ('a', 1, 'x', 's1'), ('a', 10, 'y', 's2')");
    insert("INSERT INTO sums (k, units) VALUES ('a', 100), ('a', 100)");
    assertEquals("{a={name=y, units=211}}", recordsOf(area));
  }

  @Test
  void joinsByKeyAndByIndex() throws Exception {
    var area = areaOf("items");
    write(
        area,
        Write.put("a", Map.of("shelf", 701)),
        Write.put("b", Map.of("shelf", 701)),
        Write.put("c", Map.of("shelf", 702)));
    create("items", area, "shelf INT", "");
    sql.executeSql(
        "CREATE VIEW wanted AS SELECT *, PROCTIME() AS now FROM (VALUES ('a', 701), ('c', 701), ('z', 9)) AS t(k, shelf)");
    var join = "SELECT w.k, i.k FROM wanted w LEFT JOIN items FOR SYSTEM_TIME AS OF w.now i ON ";
    assertEquals(List.of("+I[a, a]", "+I[c, c]", "+I[z, null]"), select(join + "w.k = i.k"));
    assertEquals(
        List.of("+I[a, a]", "+I[c, null]", "+I[z, null]"),
        select(join + "w.k = i.k AND w.shelf = i.shelf"));
    assertEquals(
        List.of("+I[a, a]", "+I[a, b]", "+I[c, a]", "+I[c, b]", "+I[z, null]"),
        select(join + "w.shelf = i.shelf"));
  }

  @Test
  void errorsNameTheirCauseAndNoSecret() throws Exception {
    var area = areaOf("wrong");
    write(area, Write.put("a", Map.of("n", 1.5)));
    create("wrong", area, "n INT", ", 'source.bounded' = 'true'");
    assertFails(
        () -> select("SELECT * FROM wrong"),
        "field n of record \"a\" is a floating-point number, and cannot be read as INT");
    create(
        "odd",
        area,
        "n TIME",
        ", 'nats.user' = 'u', 'nats.password' = 'sesame', 'nats.token' = 'sesame'");
    assertFalse(
        assertFails(() -> sql.explainSql("SELECT * FROM odd"), "several logins")
            .contains("sesame"));
    create("timed", area, "n TIME", "");
    assertFails(() -> sql.explainSql("SELECT * FROM timed"), "cannot store column n of type TIME");
    create("counts", area, "n INT", ", 'sink.counters' = 'n'");
    assertFails(
        () -> sql.explainSql("INSERT INTO counts SELECT * FROM wrong"),
        "doesn't support consuming update");
  }

  @Test
  void theStatementsOfTheManualCanBePlanned() throws Exception {
    var planned = 0;
    for (var statement : Files.readString(FOLDER.resolve("manual.sql")).split(";\\s*\n")) {
      if (statement.contains("CREATE ")) sql.executeSql(statement);
      else if (sql.explainSql(statement).contains("offers")) planned++;
    }
    assertTrue(planned >= 3);
  }
}
