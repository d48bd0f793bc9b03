package millpond.flink;

import static millpond.flink.MillpondOptions.*;

import io.nats.client.AuthenticationException;
import io.nats.client.Connection;
import io.nats.client.ErrorListener;
import io.nats.client.JetStreamStatusException;
import io.nats.client.Message;
import io.nats.client.Nats;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.ReentrantLock;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Requests to the NATS service of one cache. Calls block, and several threads may make them.
 *
 * <p>Every request of this library is safe to repeat, so a call is retried even if it may have
 * taken effect. The connection is made by the first attempt that needs it, and again once it is
 * lost.
 */
final class Service {
  private static final Logger LOG = LoggerFactory.getLogger(Service.class);

  /** A node gives a read 3 seconds, a commit 5 and a write 8. The rest is for its verdict. */
  static final Duration READ_TIMEOUT = Duration.ofSeconds(6);

  static final Duration WRITE_TIMEOUT = Duration.ofSeconds(11);

  record Layout(int placementGroups, int maxMessageBytes) {}

  /** The answer of a node. The body of an error has its code and message. */
  record Reply(Map<String, Object> body, int bytes, boolean isError) {
    Reply orThrow() {
      if (isError) throw errorOf(body);
      return this;
    }
  }

  interface Attempt<T> {
    T run() throws InterruptedException;
  }

  private final MillpondConfig config;
  private final String prefix;
  private final ReentrantLock connecting = new ReentrantLock();
  private volatile Link link;
  private volatile Layout layout;
  private volatile MillpondException lastFailure;
  private volatile boolean isClosed;

  Service(MillpondConfig config) {
    this.config = config;
    prefix = "millpond.%s.v1.%s.".formatted(config.get(CLUSTER), config.get(CACHE));
  }

  /** The name of a consumer group as the last token of a subject. */
  static String tokenOf(String group) {
    var token = new StringBuilder();
    for (var b : group.getBytes(StandardCharsets.UTF_8)) {
      var isPlain = b > 0 && (Character.isLetterOrDigit(b) || b == '-' || b == '_');
      token.append(isPlain ? Character.toString(b) : "%%%02X".formatted(b));
    }
    return token.toString();
  }

  static MillpondException errorOf(Map<String, Object> error) {
    var code = (String) error.get("code");
    // A closing node calls a write that it may have applied not retryable. Ours can be repeated.
    var isRetryable = (Boolean) error.get("retryable") || code.equals("UNAVAILABLE");
    return new MillpondException(code, (String) error.get("message"), isRetryable, null);
  }

  Layout layout() throws InterruptedException {
    if (layout == null) {
      var reply = call("describe", Map.of(), READ_TIMEOUT).body();
      layout =
          new Layout(
              Json.count(reply.get("placementGroups")), Json.count(reply.get("maxMessageBytes")));
    }
    return layout;
  }

  /** The error that a call is retrying after, or null. */
  MillpondException lastFailure() {
    return lastFailure;
  }

  Reply call(String operation, Map<String, ?> request, Duration timeout)
      throws InterruptedException {
    var body = Json.encode(request);
    return retrying(operation, () -> request(operation, body, timeout).orThrow());
  }

  <T> T retrying(String operation, Attempt<T> attempt) throws InterruptedException {
    var begun = System.nanoTime();
    for (var failures = 0; ; failures++) {
      try {
        var result = attempt.run();
        lastFailure = null;
        return result;
      } catch (MillpondException error) {
        var context = operation + " on " + config;
        if (!error.isRetryable()) throw error.within(context);
        var spent = Duration.ofNanos(System.nanoTime() - begun);
        if (spent.compareTo(config.get(RETRY_TIMEOUT)) >= 0) {
          throw error.within("%s kept failing for %d s".formatted(context, spent.toSeconds()));
        }
        lastFailure = error;
        if (failures % 10 == 0) LOG.warn("Retrying {}: {}", context, error.getMessage());
      }
      var backoffMs = 50L << Math.min(failures, 5);
      Thread.sleep(backoffMs + ThreadLocalRandom.current().nextLong(backoffMs / 2));
    }
  }

  /** Makes one attempt. It throws only if no node has answered. */
  Reply request(String operation, byte[] body, Duration timeout) throws InterruptedException {
    var message = connected().request(prefix + operation, body, timeout);
    var isError =
        message.hasHeaders() && message.getHeaders().containsKey("Nats-Service-Error-Code");
    return new Reply(Json.decode(message.getData()), message.getData().length, isError);
  }

  private Link connected() throws InterruptedException {
    connecting.lockInterruptibly();
    try {
      if (isClosed) throw new InterruptedException("the connector is closed");
      if (link == null || link.connection.getStatus() != Connection.Status.CONNECTED) {
        if (link != null) link.connection.close();
        link = new Link(config, link == null);
        if (isClosed) link.connection.close(); // `close` may have seen the link before this one
      }
      return link;
    } finally {
      connecting.unlock();
    }
  }

  /** Works on an interrupted thread too, which a cancelled task has. */
  void close() {
    isClosed = true;
    var wasInterrupted = Thread.interrupted();
    try {
      if (link != null) link.connection.close();
    } catch (InterruptedException _) {
      wasInterrupted = true;
    }
    if (wasInterrupted) Thread.currentThread().interrupt();
  }

  /** One connection. NATS reports a denied subject on it, and leaves the request unanswered. */
  private static final class Link implements ErrorListener {
    private final Set<CompletableFuture<Message>> waiting = ConcurrentHashMap.newKeySet();
    private final Connection connection;
    private volatile MillpondException denial;
    private volatile String problem;

    /** A refused login is final at first. Later, a secret may be in the middle of its rotation. */
    Link(MillpondConfig config, boolean isFirst) throws InterruptedException {
      try {
        connection = Nats.connect(NatsOptions.of(config).errorListener(this).build());
      } catch (AuthenticationException error) {
        var detail = "NATS refused the login. Check the nats options";
        throw new MillpondException("CONNECTION", detail, !isFirst, error);
      } catch (IOException error) {
        var detail =
            "cannot connect to NATS at %s (%s)"
                .formatted(config.get(SERVERS), problem == null ? error.getMessage() : problem);
        throw new MillpondException("CONNECTION", detail, true, error);
      }
    }

    @Override
    public void errorOccurred(Connection ignored, String error) {
      problem = error;
      if (!error.startsWith("Permissions Violation")) return;
      denial =
          new MillpondException(
              "PERMISSION_DENIED",
              error + ". Check the permissions, and that the option name is their name");
      waiting.forEach(reply -> reply.cancel(false));
    }

    @Override
    public void exceptionOccurred(Connection ignored, Exception error) {
      problem = error.toString();
    }

    Message request(String subject, byte[] body, Duration timeout) throws InterruptedException {
      if (body.length > connection.getMaxPayload() && connection.getMaxPayload() > 0) {
        throw new MillpondException(
            "LIMIT_EXCEEDED",
            "a request of %d bytes does not fit into a NATS message. Raise max_payload"
                .formatted(body.length));
      }
      CompletableFuture<Message> reply = null;
      try {
        reply = connection.requestWithTimeout(subject, body, timeout);
        waiting.add(reply);
        if (denial != null) throw denial;
        return reply.get(timeout.toNanos(), TimeUnit.NANOSECONDS);
      } catch (ExecutionException error) {
        throw failureOf(error.getCause(), subject);
      } catch (TimeoutException | IllegalStateException error) {
        throw failureOf(error, subject);
      } finally {
        if (reply != null) waiting.remove(reply);
      }
    }

    private MillpondException failureOf(Throwable error, String subject) {
      if (denial != null) return denial;
      if (error instanceof CancellationException && error.getCause() != null) {
        return failureOf(error.getCause(), subject);
      }
      return switch (error) {
        case JetStreamStatusException _ ->
            new MillpondException(
                "UNAVAILABLE",
                "no node serves " + subject + ". Check the names, and that the nodes are running",
                true,
                null);
        case TimeoutException _ ->
            new MillpondException("TIMEOUT", "no node answered " + subject, true, null);
        default ->
            new MillpondException("CONNECTION", "the connection to NATS was lost", true, error);
      };
    }
  }
}
