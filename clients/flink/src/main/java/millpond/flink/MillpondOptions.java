package millpond.flink;

import static org.apache.flink.configuration.ConfigOptions.key;

import java.time.Duration;
import java.util.List;
import java.util.Set;
import org.apache.flink.configuration.ConfigOption;

/**
 * The options of {@link MillpondConfig}, which are also those of a table. The name of each secret
 * contains "password" or "token", because Flink hides the values of such options.
 */
public final class MillpondOptions {
  private MillpondOptions() {}

  /** The URLs of the NATS servers, separated by commas. */
  public static final ConfigOption<String> SERVERS = text("servers");

  public static final ConfigOption<String> CLUSTER = text("cluster");
  public static final ConfigOption<String> CACHE = text("cache");

  /** Only keys with this prefix are read. The job sees and gives keys without it. */
  public static final ConfigOption<String> KEY_PREFIX =
      key("key-prefix").stringType().defaultValue("");

  /** How long a call is retried before the task fails. */
  public static final ConfigOption<Duration> RETRY_TIMEOUT =
      key("retry-timeout").durationType().defaultValue(Duration.ofMinutes(2));

  /** The name that the NATS permissions were made for. Replies arrive on a subject with it. */
  public static final ConfigOption<String> NAME = key("name").stringType().defaultValue("flink");

  public static final ConfigOption<String> USER = text("nats.user");
  public static final ConfigOption<String> PASSWORD = text("nats.password");
  public static final ConfigOption<String> PASSWORD_FILE = text("nats.password-file");
  public static final ConfigOption<String> TOKEN = text("nats.token");
  public static final ConfigOption<String> TOKEN_FILE = text("nats.token-file");
  public static final ConfigOption<String> NKEY_FILE = text("nats.nkey-file");
  public static final ConfigOption<String> CREDS_FILE = text("nats.creds-file");
  public static final ConfigOption<String> TLS_CA_FILE = text("tls.ca-file");
  public static final ConfigOption<String> TLS_CERT_FILE = text("tls.cert-file");

  /** The key of the client certificate, as unencrypted PKCS #8 in PEM. */
  public static final ConfigOption<String> TLS_KEY_FILE = text("tls.key-file");

  public static final ConfigOption<Boolean> TLS_HANDSHAKE_FIRST = flag("tls.handshake-first");

  /** The consumer group of a source. No other job or consumer may use it. */
  public static final ConfigOption<String> GROUP = text("source.group");

  /** Where a source starts if it has no checkpoint. */
  public static final ConfigOption<Start> START =
      key("source.start").enumType(Start.class).defaultValue(Start.EARLIEST);

  /** Whether a source ends once it has caught up. */
  public static final ConfigOption<Boolean> BOUNDED = flag("source.bounded");

  /** Records per second, for all subtasks of a source together. */
  public static final ConfigOption<Double> RATE =
      key("source.rate-per-second").doubleType().noDefaultValue();

  /** The most records that a source emits without a checkpoint between them, up to 10,000. */
  public static final ConfigOption<Integer> BATCH_SIZE =
      key("source.batch-size").intType().defaultValue(1000);

  /** Whether a source goes on if deletes were purged before it had read them. */
  public static final ConfigOption<Boolean> IGNORE_MISSED_DELETES =
      flag("source.ignore-missed-deletes");

  /** The write concern: in-sync, majority, all, or a number of replicas. */
  public static final ConfigOption<String> ACK =
      key("sink.ack").stringType().defaultValue("in-sync");

  /** The most increments without an id that a subtask holds until the next checkpoint. */
  public static final ConfigOption<Integer> MAX_PENDING_INCREMENTS =
      key("sink.max-pending-increments").intType().defaultValue(250_000);

  /** Whether a write that the nodes refuse is logged and dropped, instead of failing the task. */
  public static final ConfigOption<Boolean> SKIP_REFUSED = flag("sink.skip-refused");

  /** The most records that one lookup by index may find. */
  public static final ConfigOption<Integer> MAX_MATCHES =
      key("lookup.max-matches").intType().defaultValue(10_000);

  /** For tables: the columns whose values are added to counters. */
  static final ConfigOption<List<String>> COUNTERS =
      key("sink.counters").stringType().asList().defaultValues();

  /** For tables: whether a deleted row deletes the whole record, and not only its columns. */
  static final ConfigOption<Boolean> DELETE_RECORDS = flag("sink.delete-records");

  static final Set<ConfigOption<?>> REQUIRED = Set.of(SERVERS, CLUSTER, CACHE);

  static final Set<ConfigOption<?>> OPTIONAL =
      Set.of(
          KEY_PREFIX,
          RETRY_TIMEOUT,
          NAME,
          USER,
          PASSWORD,
          PASSWORD_FILE,
          TOKEN,
          TOKEN_FILE,
          NKEY_FILE,
          CREDS_FILE,
          TLS_CA_FILE,
          TLS_CERT_FILE,
          TLS_KEY_FILE,
          TLS_HANDSHAKE_FIRST,
          GROUP,
          START,
          BOUNDED,
          RATE,
          BATCH_SIZE,
          IGNORE_MISSED_DELETES,
          ACK,
          MAX_PENDING_INCREMENTS,
          SKIP_REFUSED,
          MAX_MATCHES,
          COUNTERS,
          DELETE_RECORDS);

  /** Where a source starts if it has no checkpoint. */
  public enum Start {
    /** With all records, whatever the group has committed. */
    EARLIEST,
    /** At the group's commit. A new group starts with all records. */
    COMMITTED,
    /** At the group's commit. A new group starts with the writes from now on. */
    LATEST
  }

  private static ConfigOption<String> text(String name) {
    return key(name).stringType().noDefaultValue();
  }

  private static ConfigOption<Boolean> flag(String name) {
    return key(name).booleanType().defaultValue(false);
  }
}
