package millpond.flink;

import static millpond.flink.Harness.*;
import static millpond.flink.MillpondOptions.*;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.nio.file.Files;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.streaming.api.datastream.AsyncDataStream;
import org.junit.jupiter.api.Test;

final class ConnectionTest {
  private static final String SECRET = System.getProperty("secret");

  private static int describe(MillpondConfig config) throws Exception {
    var service = new Service(config.checked());
    try {
      return service.layout().placementGroups();
    } finally {
      service.close();
    }
  }

  private static MillpondConfig once(String servers, String cache) {
    return MillpondConfig.of(servers, "shop", cache).with(RETRY_TIMEOUT, Duration.ZERO);
  }

  private static String file(String name) {
    return FOLDER.resolve(name).toString();
  }

  @Test
  void eachConnectorNamesAClusterThatCannotBeReached() {
    var gone = once(System.getProperty("brokenNats"), "tests").with(GROUP, "g");
    var source = newJob();
    collect(
        source.fromSource(
            new MillpondSource<>(gone, Types.STRING, Change::key),
            WatermarkStrategy.noWatermarks(),
            "in"));
    assertFails(
        () -> flink().run(source), "CONNECTION", "cannot connect to NATS at " + gone.get(SERVERS));

    var sink = newJob();
    sink.fromData("a")
        .sinkTo(
            new MillpondSink<>(
                once(NATS, "typo"), (key, writes) -> writes.accept(Write.delete(key))));
    assertFails(() -> flink().run(sink), "UNAVAILABLE", "no node serves millpond.shop.v1.typo.");

    var join = newJob();
    var patient = gone.with(RETRY_TIMEOUT, Duration.ofHours(1));
    var lookup =
        MillpondLookup.<String, String>byKey(patient, key -> key, Types.STRING, (key, _) -> key);
    collect(AsyncDataStream.orderedWait(join.fromData("a"), lookup, 3, TimeUnit.SECONDS));
    assertFails(() -> flink().run(join), "still being retried", "cannot connect to NATS");
  }

  @Test
  void logsInAndKeepsToItsPermissions() throws Exception {
    var user = areaOf("login").with(NAME, "reader").with(USER, "reader");
    Files.writeString(FOLDER.resolve("password"), SECRET + "\n");
    assertEquals(4, describe(user.with(PASSWORD, SECRET)));
    assertEquals(4, describe(user.with(PASSWORD_FILE, file("password"))));
    assertEquals(4, describe(areaOf("login").with(NKEY_FILE, file("nkey"))));
    // No node uses this server, so only a client that has got in learns that.
    var ofJwts = once(System.getProperty("jwtNats"), "tests");
    assertFails(() -> describe(ofJwts.with(CREDS_FILE, file("creds"))), "no node serves");
    var traces =
        List.of(
            assertFails(() -> describe(user.with(PASSWORD, SECRET + "!")), "refused the login"),
            assertFails(
                () -> describe(user.with(PASSWORD_FILE, file("none"))),
                "nats.password-file cannot be read"),
            assertFails(
                () -> describe(user.with(PASSWORD, SECRET).with(NAME, "other")),
                "PERMISSION_DENIED",
                "_INBOX_mp.shop.other"),
            assertFails(
                () -> write(user.with(PASSWORD, SECRET), Write.put("a", Map.of("n", 1))),
                "PERMISSION_DENIED",
                "tests.write"),
            assertFails(
                () -> describe(once("nats://u:" + SECRET + "@127.0.0.1", "tests")),
                "must not contain a login"));
    for (var trace : traces) assertFalse(trace.contains(SECRET), trace);
    assertFalse(user.with(PASSWORD, SECRET).toString().contains(SECRET));
  }

  @Test
  void checksTheServerByTlsAndPresentsItsOwnCertificate() {
    var address = System.getProperty("tlsNats");
    var ca = System.getProperty("caFile");
    for (var host : List.of("127.0.0.1", "localhost", "stranger.test")) {
      var client =
          once("tls://" + host + address.substring(address.lastIndexOf(':')), "tests")
              .with(TOKEN, SECRET)
              .with(TLS_CERT_FILE, System.getProperty("certFile"))
              .with(TLS_KEY_FILE, System.getProperty("keyFile"));
      var outcome = host.equals("stranger.test") ? "No subject alternative" : "no node serves";
      assertFails(() -> describe(client.with(TLS_CA_FILE, ca)), outcome);
      assertFails(() -> describe(client), "cannot connect", "certification path");
    }
    assertFails(() -> describe(once(NATS, "tests").with(TLS_CA_FILE, ca)), "cannot connect", "SSL");
  }

  @Test
  void refusesOptionsThatCannotWork() {
    var area = areaOf("options");
    Map.of(
            "cache must be letters", area.with(CACHE, "a.>"),
            "nats.user needs", area.with(USER, "u"),
            "several logins", area.with(TOKEN, "t").with(NKEY_FILE, "f"),
            "need each other", area.with(TLS_KEY_FILE, "f"),
            "sink.ack must be", area.with(ACK, "buffered"),
            "must be above 0", area.with(RATE, 0.0),
            "from 1 to 10000", area.with(BATCH_SIZE, 0),
            "needs source.group", area.with(GROUP, ""))
        .forEach((words, config) ->
            assertFails(() -> new MillpondSource<>(config, Types.STRING, Change::key), words));
  }
}
