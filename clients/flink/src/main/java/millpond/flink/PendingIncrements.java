package millpond.flink;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;

/**
 * The increments without an id since the last checkpoint, summed by counter and event time.
 *
 * <p>They get positions, not ids. Flink commits the last checkpoint again when it restores it, and
 * a savepoint can be restored after the nodes have forgotten ids. A position holds for ever. Its
 * source is drawn for each start, because a restored job need not repeat the same increments.
 */
final class PendingIncrements {
  /** Increments with equal slots can be summed. {@code at} is null without an event time. */
  private record Slot(Object field, Object at) {}

  private static final class Sum {
    Write last;
    double total;
  }

  private final String source = "flink " + UUID.randomUUID();
  private final int maxSums;
  private final List<Sum> sums = new ArrayList<>();

  /** By key, the sums that can still grow. */
  private final Map<String, Map<Slot, Sum>> open = new HashMap<>();

  private long offset;

  PendingIncrements(int maxSums) {
    this.maxSums = maxSums;
  }

  int size() {
    return sums.size();
  }

  /**
   * Adds an increment.
   *
   * @param eventTime its time, or null if that is only the time at which the sink got it
   */
  void add(Write increment, Object eventTime) {
    var by = ((Number) increment.member("by")).doubleValue();
    var slots = open.computeIfAbsent(increment.key(), _ -> new HashMap<>());
    var slot = new Slot(increment.member("field"), eventTime);
    var expires = increment.member("ttlMs") != null;
    var sum = expires ? null : slots.get(slot);
    if (sum == null || Math.abs(sum.total + by) > Json.MAX_SAFE_INTEGER) {
      if (sums.size() >= maxSums) {
        // Waiting would not help, because the checkpoint comes behind this record.
        throw new MillpondException(
            "LIMIT_EXCEEDED",
            maxSums
                + " increments wait for a checkpoint. Take checkpoints more often, give the"
                + " increments ids, or raise sink.max-pending-increments");
      }
      sums.add(sum = new Sum());
      if (!expires) slots.put(slot, sum);
    }
    sum.last = increment;
    sum.total += by;
  }

  /**
   * Keeps the earlier increments of a key apart from later ones, so that a delete ends only them.
   */
  void seal(String key) {
    open.remove(key);
  }

  List<Write> takeAll() {
    var writes = new ArrayList<Write>(sums.size());
    for (var sum : sums) writes.add(sum.last.with("by", sum.total).position(source, 0, offset++));
    sums.clear();
    open.clear();
    return writes;
  }
}
