package millpond.flink;

import static millpond.flink.MillpondOptions.*;

import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import millpond.flink.MillpondSource.Split;

/**
 * Polls some placement groups with the caller's cursors, and joins the replies into whole batches.
 *
 * <p>Each poll carries the cursors. So if the node that serves it dies, or the reader is slow for
 * longer than a lease, any node continues exactly there.
 */
final class Poller {
  /**
   * Changes, and the cursors that cover them.
   *
   * @param cursors by split id, for the placement groups that have advanced
   */
  record Batch(List<Change> changes, Map<String, String> cursors, long bytes, boolean isCaughtUp) {}

  private final Service service;
  private final String operation;
  private final String keyPrefix;
  private final Map<String, Object> request = new HashMap<>();
  private final Map<String, String> cursors = new HashMap<>();

  Poller(Service service, MillpondConfig config, List<String> fields, Collection<Split> splits)
      throws InterruptedException {
    this.service = service;
    operation = "poll." + Service.tokenOf(config.get(GROUP));
    keyPrefix = config.get(KEY_PREFIX);
    for (var split : splits) {
      if (split.cursor() != null) cursors.put(split.splitId(), split.cursor());
    }
    var filter = new HashMap<String, Object>();
    if (!keyPrefix.isEmpty()) filter.put("prefix", keyPrefix);
    if (!fields.isEmpty()) filter.put("fields", fields);
    if (!filter.isEmpty()) request.put("filter", filter);
    request.put("placementGroups", splits.stream().map(Split::group).toList());
    request.put("batchSize", config.get(BATCH_SIZE));
    request.put("handlesResets", config.get(IGNORE_MISSED_DELETES));
    if (config.get(START) == Start.LATEST) request.put("from", "latest");
    if (config.has(RATE)) {
      var share = (double) splits.size() / service.layout().placementGroups();
      request.put("ratePerSecond", config.get(RATE) * share);
    }
  }

  /** Waits for about a second at most while the nodes answer, so the batch may be empty. */
  Batch next() throws InterruptedException {
    return service.retrying("reading", this::pollParts);
  }

  private Batch pollParts() throws InterruptedException {
    var changes = new ArrayList<Change>();
    var moved = new HashMap<String, String>();
    var bytes = 0L;
    // The token is kept only with a whole batch. After a failure, the poll starts at the cursors.
    var token = request.remove("token");
    for (var part = 0; ; part++) {
      var reply = poll(token, moved);
      var body = reply.body();
      if (Json.count(body.get("part")) != part) {
        var detail = "the node that served this source has stopped in the middle of a batch";
        throw new MillpondException("UNAVAILABLE", detail, true, null);
      }
      token = body.get("token");
      bytes += reply.bytes();
      for (var change : Json.list(body.get("changes"))) changes.add(changeOf(Json.object(change)));
      Json.object(body.get("cursors")).forEach((id, cursor) -> moved.put(id, (String) cursor));
      if (!(Boolean) body.get("hasMoreParts")) {
        request.put("token", token);
        cursors.putAll(moved);
        return new Batch(changes, moved, bytes, (Boolean) body.get("isCaughtUp"));
      }
    }
  }

  private Service.Reply poll(Object token, Map<String, String> moved) throws InterruptedException {
    var all = new HashMap<>(cursors);
    all.putAll(moved);
    var poll = new HashMap<>(request);
    poll.put("token", token);
    poll.put("cursors", all);
    var body = Json.encode(poll);
    if (body.length > service.layout().maxMessageBytes()) {
      throw new MillpondException(
          "LIMIT_EXCEEDED",
          "the cursors of this subtask do not fit into a message. Raise the parallelism of the"
              + " source, or max_payload of the NATS servers");
    }
    return service.request(operation, body, Service.READ_TIMEOUT).orThrow();
  }

  private Change changeOf(Map<String, Object> json) {
    var key = ((String) json.get("key")).substring(keyPrefix.length());
    return new Change(
        new MillpondRecord(key, Json.object(json.get("fields"))),
        (Boolean) json.get("deleted"),
        (Long) json.get("version"));
  }
}
