package millpond.flink;

import java.io.Serial;
import java.io.Serializable;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.java.functions.KeySelector;
import org.apache.flink.api.java.typeutils.ResultTypeQueryable;
import org.apache.flink.streaming.api.functions.async.ResultFuture;
import org.apache.flink.streaming.api.functions.async.RichAsyncFunction;

/**
 * Joins each element with records of a cache, in {@code AsyncDataStream}. Concurrent lookups share
 * requests.
 *
 * @param <I> the elements of the stream
 * @param <O> the joined elements
 */
public final class MillpondLookup<I, O> extends RichAsyncFunction<I, O>
    implements ResultTypeQueryable<O> {
  @Serial private static final long serialVersionUID = 1;

  /** Joins an element with what was found for it. It runs on the thread of the task. */
  @FunctionalInterface
  public interface Joiner<I, F, O> extends Serializable {
    O join(I element, F found) throws Exception;
  }

  private final MillpondConfig config;
  private final String field;
  private final KeySelector<I, ?> selector;
  private final TypeInformation<O> type;
  private final Joiner<I, List<MillpondRecord>, Collection<O>> joiner;
  private transient Lookups lookups;

  private MillpondLookup(
      MillpondConfig config,
      String field,
      KeySelector<I, ?> selector,
      TypeInformation<O> type,
      Joiner<I, List<MillpondRecord>, Collection<O>> joiner) {
    this.config = config.checked();
    this.field = field;
    this.selector = selector;
    this.type = type;
    this.joiner = joiner;
  }

  /** Looks up the record with a key. If the joiner returns null, the element is dropped. */
  public static <I, O> MillpondLookup<I, O> byKey(
      MillpondConfig config,
      KeySelector<I, String> key,
      TypeInformation<O> type,
      Joiner<I, Optional<MillpondRecord>, O> joiner) {
    return new MillpondLookup<>(
        config,
        null,
        key,
        type,
        (element, found) -> {
          var joined = joiner.join(element, found.stream().findAny());
          return joined == null ? List.of() : List.of(joined);
        });
  }

  /** Looks up the records whose indexed field equals a string, a number or a boolean. */
  public static <I, O> MillpondLookup<I, O> byIndex(
      MillpondConfig config,
      String field,
      KeySelector<I, ?> value,
      TypeInformation<O> type,
      Joiner<I, List<MillpondRecord>, Collection<O>> joiner) {
    if (field == null) throw MillpondConfig.invalid("a lookup by index needs a field");
    return new MillpondLookup<>(config, field, value, type, joiner);
  }

  @Override
  public TypeInformation<O> getProducedType() {
    return type;
  }

  @Override
  public void open(OpenContext context) {
    lookups = new Lookups(config, field == null ? List.of() : List.of(field));
  }

  @Override
  public void asyncInvoke(I element, ResultFuture<O> result) throws Exception {
    lookups
        .find(Collections.singletonList(selector.getKey(element)))
        .whenComplete((found, error) -> {
          if (error == null) result.complete(() -> joiner.join(element, found));
          else result.completeExceptionally(error);
        });
  }

  @Override
  public void timeout(I element, ResultFuture<O> result) {
    result.completeExceptionally(lookups.timedOut());
  }

  @Override
  public void close() {
    if (lookups != null) lookups.close();
  }
}
