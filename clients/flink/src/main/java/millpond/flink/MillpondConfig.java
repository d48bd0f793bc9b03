package millpond.flink;

import static millpond.flink.MillpondOptions.*;

import java.io.Serial;
import java.io.Serializable;
import java.util.List;
import java.util.stream.Stream;
import org.apache.flink.configuration.ConfigOption;
import org.apache.flink.configuration.Configuration;

/** A cache, how to reach it, and the {@link MillpondOptions} of its connectors. It is immutable. */
public final class MillpondConfig implements Serializable {
  @Serial private static final long serialVersionUID = 1;

  private final Configuration options;

  MillpondConfig(Configuration options) {
    this.options = options;
  }

  /** Names a cache. Separate the URLs of several NATS servers with commas. */
  public static MillpondConfig of(String servers, String cluster, String cache) {
    return new MillpondConfig(new Configuration())
        .with(SERVERS, servers)
        .with(CLUSTER, cluster)
        .with(CACHE, cache);
  }

  /** Returns a copy that has this option. */
  public <T> MillpondConfig with(ConfigOption<T> option, T value) {
    if (value == null) throw invalid(option.key() + " must not be null");
    return new MillpondConfig(new Configuration(options).set(option, value));
  }

  <T> T get(ConfigOption<T> option) {
    return options.get(option);
  }

  boolean has(ConfigOption<?> option) {
    return options.contains(option);
  }

  /** Finds mistakes while the job is built. Files are read later, on the machines that run it. */
  MillpondConfig checked() {
    // These become parts of subjects, in which other characters have a meaning.
    for (var name : List.of(CLUSTER, CACHE, NAME)) {
      if (!get(name).matches("[\\w-]+")) {
        throw invalid(name.key() + " must be letters, digits, '-' and '_', got " + get(name));
      }
    }
    if (get(SERVERS).isBlank()) throw invalid("servers must name a NATS server");
    if (get(SERVERS).contains("@")) {
      throw invalid("servers must not contain a login, because it is logged. Use the nats options");
    }
    if (count(PASSWORD, PASSWORD_FILE) != count(USER)) {
      throw invalid("nats.user needs either nats.password or nats.password-file, and they need it");
    }
    // A token may accompany a creds file, for auth callout.
    if (count(USER, TOKEN, TOKEN_FILE, NKEY_FILE) > 1 || count(USER, NKEY_FILE, CREDS_FILE) > 1) {
      throw invalid("the nats options give several logins. Keep one");
    }
    if (has(TLS_CERT_FILE) != has(TLS_KEY_FILE)) {
      throw invalid("tls.cert-file and tls.key-file need each other");
    }
    if (!get(ACK).matches("in-sync|majority|all|[1-9]\\d?")) {
      throw invalid("sink.ack must be in-sync, majority, all or a number, got " + get(ACK));
    }
    if (has(RATE) && !(get(RATE) > 0 && Double.isFinite(get(RATE)))) {
      throw invalid(RATE.key() + " must be above 0, got " + get(RATE));
    }
    checkCount(BATCH_SIZE, 10_000);
    checkCount(MAX_PENDING_INCREMENTS, Integer.MAX_VALUE);
    checkCount(MAX_MATCHES, Integer.MAX_VALUE);
    return this;
  }

  private long count(ConfigOption<?>... some) {
    return Stream.of(some).filter(this::has).count();
  }

  private void checkCount(ConfigOption<Integer> option, int most) {
    if (get(option) < 1 || get(option) > most) {
      throw invalid("%s must be from 1 to %d, got %d".formatted(option.key(), most, get(option)));
    }
  }

  static MillpondException invalid(String problem) {
    return new MillpondException("CONFIG_INVALID", problem);
  }

  /** Names the cache, and shows no secret. */
  @Override
  public String toString() {
    return "cache %s of cluster %s".formatted(get(CACHE), get(CLUSTER));
  }
}
