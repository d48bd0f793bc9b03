package millpond.flink;

import static millpond.flink.MillpondOptions.KEY_PREFIX;
import static millpond.flink.MillpondOptions.MAX_MATCHES;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.SequencedMap;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/**
 * Finds records by their key, or by the values of some fields. A lookup leaves at once if fewer
 * than {@link #MAX_REQUESTS} requests are on their way. Otherwise it shares the next one with all
 * that wait. Flink's capacity for asynchronous calls bounds how many those are.
 */
final class Lookups {
  private static final int MAX_REQUESTS = 4;
  private static final int MAX_BATCH = 1000;

  /** Errors that a single lookup or the size of a batch can cause. */
  private static final Set<String> OF_A_PART =
      Set.of("LIMIT_EXCEEDED", "VALUE_REFUSED", "QUERY_REFUSED");

  private record Lookup(List<Object> values, CompletableFuture<List<MillpondRecord>> result) {}

  private final Service service;
  private final List<String> fields;
  private final String keyPrefix;
  private final int maxMatches;
  private final ExecutorService threads = Executors.newVirtualThreadPerTaskExecutor();

  // Guarded by this object. Equal lookups share a result only until their request leaves.
  private final SequencedMap<List<Object>, Lookup> waiting = new LinkedHashMap<>();
  private int requests;

  /** Looks up by these fields, or by key if there are none. */
  Lookups(MillpondConfig config, List<String> fields) {
    this.fields = fields;
    service = new Service(config);
    keyPrefix = config.get(KEY_PREFIX);
    maxMatches = config.get(MAX_MATCHES);
  }

  /** Takes the key, or a value for each field. Null matches nothing, as in SQL. */
  CompletableFuture<List<MillpondRecord>> find(List<?> values) {
    var isEmptyKey = fields.isEmpty() && keyPrefix.isEmpty() && "".equals(values.getFirst());
    if (isEmptyKey || values.stream().anyMatch(Objects::isNull)) {
      return CompletableFuture.completedFuture(List.of());
    }
    var wanted = values.stream().map(Lookups::comparable).toList();
    synchronized (this) {
      var lookup = waiting.computeIfAbsent(wanted, it -> new Lookup(it, new CompletableFuture<>()));
      if (requests < MAX_REQUESTS) {
        requests++;
        threads.execute(this::serve);
      }
      return lookup.result();
    }
  }

  /** Returns a number as Millpond has it, so that 2, 2L and 2.0 are equal. */
  private static Object comparable(Object value) {
    if (!(value instanceof Number)) return value;
    return Double.parseDouble(new String(Json.encode(value))) + 0.0;
  }

  private void serve() {
    for (var batch = takeBatch(); !batch.isEmpty(); batch = takeBatch()) answer(batch);
  }

  private synchronized List<Lookup> takeBatch() {
    var batch = new ArrayList<Lookup>();
    while (!waiting.isEmpty() && batch.size() < MAX_BATCH) {
      batch.add(waiting.pollFirstEntry().getValue());
    }
    if (batch.isEmpty()) requests--;
    return batch;
  }

  private void answer(List<Lookup> batch) {
    try {
      var found = fields.isEmpty() ? getMany(batch) : query(batch);
      for (var lookup : batch) lookup.result().complete(List.copyOf(found.get(lookup.values())));
    } catch (Throwable error) {
      if (batch.size() > 1
          && error instanceof MillpondException it
          && OF_A_PART.contains(it.code())) {
        answer(batch.subList(0, batch.size() / 2));
        answer(batch.subList(batch.size() / 2, batch.size()));
      } else {
        for (var lookup : batch) lookup.result().completeExceptionally(error);
      }
    }
  }

  private Map<List<Object>, List<MillpondRecord>> getMany(List<Lookup> batch)
      throws InterruptedException {
    var keys = batch.stream().map(it -> keyPrefix + it.values().getFirst()).toList();
    var reply = service.call("getMany", Map.of("keys", keys), Service.READ_TIMEOUT);
    var records = Json.list(reply.body().get("records")).iterator();
    var found = new HashMap<List<Object>, List<MillpondRecord>>();
    for (var lookup : batch) {
      var key = (String) lookup.values().getFirst();
      var record = Json.object(records.next());
      found.put(
          lookup.values(), record == null ? List.of() : List.of(new MillpondRecord(key, record)));
    }
    return found;
  }

  /** Asks for each field's values of the whole batch, and sorts the records by their own. */
  private Map<List<Object>, List<MillpondRecord>> query(List<Lookup> batch)
      throws InterruptedException {
    var found = new HashMap<List<Object>, List<MillpondRecord>>();
    for (var lookup : batch) found.put(lookup.values(), new ArrayList<>());
    var where = new HashMap<String, Object>();
    for (var i = 0; i < fields.size(); i++) {
      var place = i;
      var values = batch.stream().map(it -> it.values().get(place)).distinct().toList();
      where.put(fields.get(i), Map.of("in", values));
    }
    var request = new HashMap<String, Object>(Map.of("where", where));
    var matches = 0;
    do {
      var page = service.call("query", request, Service.WRITE_TIMEOUT).body();
      for (var json : Json.list(page.get("records"))) {
        var key = (String) Json.object(json).get("key");
        var record = Json.object(Json.object(json).get("fields"));
        var list = found.get(fields.stream().map(record::get).map(Lookups::comparable).toList());
        if (list == null || !key.startsWith(keyPrefix)) continue;
        if (++matches > maxMatches) {
          throw new MillpondException(
              "LIMIT_EXCEEDED",
              "a lookup by %s finds more than %d records. Raise lookup.max-matches"
                  .formatted(String.join(" and ", fields), maxMatches));
        }
        list.add(new MillpondRecord(key.substring(keyPrefix.length()), record));
      }
      request.put("after", page.get("next"));
    } while (request.get("after") != null);
    return found;
  }

  /** The error for a lookup that Flink no longer waits for. */
  MillpondException timedOut() {
    var cause = service.lastFailure();
    if (cause != null) return cause.within("a lookup was still being retried at its timeout");
    return new MillpondException("TIMEOUT", "a lookup got no answer in time", true, null);
  }

  void close() {
    threads.shutdownNow();
    service.close();
  }
}
