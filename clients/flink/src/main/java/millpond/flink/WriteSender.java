package millpond.flink;

import static java.nio.charset.StandardCharsets.UTF_8;
import static millpond.flink.MillpondOptions.ACK;
import static millpond.flink.MillpondOptions.SKIP_REFUSED;

import java.io.ByteArrayOutputStream;
import java.util.ArrayList;
import java.util.List;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Sends encoded writes in order, in as few requests as the limits allow. Each write has a time and
 * each increment an id, so a request that partly failed is simply repeated as a whole.
 */
final class WriteSender {
  private static final Logger LOG = LoggerFactory.getLogger(WriteSender.class);

  /** The limit of the operation {@code write}. */
  static final int MAX_WRITES = 4096;

  private static final byte[] TAIL = "]}".getBytes(UTF_8);

  private final Service service;
  private final byte[] head;
  private final boolean skipsRefused;

  WriteSender(MillpondConfig config) {
    service = new Service(config);
    var ack = config.get(ACK).matches("\\d+") ? config.get(ACK) : '"' + config.get(ACK) + '"';
    head = ("{\"ack\":" + ack + ",\"writes\":[").getBytes(UTF_8);
    skipsRefused = config.get(SKIP_REFUSED);
  }

  /** Returns, once all writes are acknowledged or skipped, how many were skipped. */
  int send(List<byte[]> writes) throws InterruptedException {
    var maxBytes = service.layout().maxMessageBytes();
    var skipped = 0;
    for (var start = 0; start < writes.size(); ) {
      var end = start;
      var bytes = head.length + TAIL.length;
      while (end < writes.size()
          && end - start < MAX_WRITES
          && (bytes += writes.get(end).length + 1) <= maxBytes) end++;
      if (end == start) {
        var detail = "it does not fit into a message. Raise max_payload, or write less at a time";
        skip(writes.get(end++), new MillpondException("LIMIT_EXCEEDED", detail));
        skipped++;
      } else {
        var some = writes.subList(start, end);
        skipped += service.retrying("writing", () -> attempt(some));
      }
      start = end;
    }
    return skipped;
  }

  private int attempt(List<byte[]> writes) throws InterruptedException {
    var body = new ByteArrayOutputStream();
    body.writeBytes(head);
    for (var write : writes) {
      if (body.size() > head.length) body.write(',');
      body.writeBytes(write);
    }
    body.writeBytes(TAIL);
    var reply = service.request("write", body.toByteArray(), Service.WRITE_TIMEOUT);
    if (!reply.isError()) return 0;
    if (!(reply.body().get("failures") instanceof List<?> failures)) {
      throw Service.errorOf(reply.body());
    }
    var refused = new ArrayList<Runnable>();
    MillpondException passing = null;
    for (var json : failures) {
      var write = writes.get(Json.count(Json.object(json).get("index")));
      var error = Service.errorOf(Json.object(json));
      if (error.isRetryable()) passing = error;
      else if (skipsRefused) refused.add(() -> skip(write, error));
      else throw naming(write, error);
    }
    if (passing != null) throw passing;
    refused.forEach(Runnable::run);
    return refused.size();
  }

  private void skip(byte[] write, MillpondException error) {
    if (!skipsRefused) throw naming(write, error);
    LOG.warn("Skipped a write: {}", naming(write, error).getMessage());
  }

  private static MillpondException naming(byte[] write, MillpondException error) {
    var item = Json.decode(write);
    return error.within(
        "the %s of record \"%s\" was refused".formatted(item.get("op"), item.get("key")));
  }

  void close() {
    service.close();
  }
}
