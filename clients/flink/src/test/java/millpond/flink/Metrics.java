package millpond.flink;

import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.flink.api.common.JobID;
import org.apache.flink.metrics.Counter;
import org.apache.flink.metrics.Gauge;
import org.apache.flink.metrics.Metric;
import org.apache.flink.metrics.MetricConfig;
import org.apache.flink.metrics.MetricGroup;
import org.apache.flink.metrics.reporter.MetricReporter;
import org.apache.flink.metrics.reporter.MetricReporterFactory;

/** A reporter that lets tests read the metrics of jobs whose parallelism is 1. */
public final class Metrics implements MetricReporter, MetricReporterFactory {
  private static final Map<String, Metric> ALL = new ConcurrentHashMap<>();

  static long valueOf(JobID job, String operator, String name) {
    var metric = ALL.get(job + " " + operator + " " + name);
    return metric instanceof Counter counter
        ? counter.getCount()
        : ((Number) ((Gauge<?>) metric).getValue()).longValue();
  }

  @Override
  public MetricReporter createMetricReporter(Properties properties) {
    return this;
  }

  @Override
  public void notifyOfAddedMetric(Metric metric, String name, MetricGroup group) {
    var scope = group.getAllVariables();
    ALL.put(scope.get("<job_id>") + " " + scope.get("<operator_name>") + " " + name, metric);
  }

  @Override
  public void notifyOfRemovedMetric(Metric metric, String name, MetricGroup group) {
    // Tests read them after the end of the job.
  }

  @Override
  public void open(MetricConfig config) {}

  @Override
  public void close() {}
}
