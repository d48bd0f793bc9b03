package millpond.flink;

import static millpond.flink.MillpondOptions.START;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import millpond.flink.MillpondOptions.Start;
import millpond.flink.MillpondSource.Split;
import millpond.flink.MillpondSource.Unassigned;
import org.apache.flink.api.connector.source.SplitEnumerator;
import org.apache.flink.api.connector.source.SplitEnumeratorContext;
import org.apache.flink.api.connector.source.SplitsAssignment;

/**
 * Deals the placement groups out once. From then on they are in the state of the readers, which
 * Flink redistributes when the parallelism changes.
 */
final class GroupEnumerator implements SplitEnumerator<Split, Unassigned> {
  private final SplitEnumeratorContext<Split> context;
  private final MillpondConfig config;
  private final Service service;
  private final List<Split> unassigned;
  private boolean isDiscovered;

  GroupEnumerator(SplitEnumeratorContext<Split> context, MillpondConfig config, Unassigned state) {
    this.context = context;
    this.config = config;
    service = new Service(config);
    unassigned = new ArrayList<>(state.splits());
    isDiscovered = state.isDiscovered();
  }

  @Override
  public void start() {
    context.metricGroup().setUnassignedSplitsGauge(() -> (long) unassigned.size());
    if (!isDiscovered) context.callAsync(service::layout, this::discover);
  }

  private void discover(Service.Layout layout, Throwable error) {
    service.close();
    if (error instanceof RuntimeException failure) throw failure;
    if (error != null) throw new IllegalStateException("cannot describe " + config, error);
    var cursor = config.get(START) == Start.EARLIEST ? Split.EARLIEST : null;
    IntStream.range(0, layout.placementGroups())
        .forEach(group -> unassigned.add(new Split(group, cursor)));
    isDiscovered = true;
    context.registeredReaders().keySet().forEach(this::addReader);
  }

  @Override
  public void addReader(int subtask) {
    if (!isDiscovered) return;
    var share =
        unassigned.stream()
            .filter(split -> split.group() % context.currentParallelism() == subtask)
            .toList();
    unassigned.removeAll(share);
    if (!share.isEmpty()) context.assignSplits(new SplitsAssignment<>(Map.of(subtask, share)));
    context.signalNoMoreSplits(subtask);
  }

  @Override
  public void addSplitsBack(List<Split> splits, int subtask) {
    unassigned.addAll(splits);
  }

  @Override
  public void handleSplitRequest(int subtask, String host) {
    // Readers do not ask.
  }

  @Override
  public Unassigned snapshotState(long checkpoint) {
    return new Unassigned(isDiscovered, List.copyOf(unassigned));
  }

  @Override
  public void close() {
    service.close();
  }
}
