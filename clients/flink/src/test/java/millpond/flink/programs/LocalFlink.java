package millpond.flink.programs;

import java.time.Duration;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.flink.api.common.JobID;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.JobManagerOptions;
import org.apache.flink.configuration.RestOptions;
import org.apache.flink.configuration.TaskManagerOptions;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** A real Flink cluster in this process, on the loopback interface. */
public record LocalFlink(MiniCluster cluster) {
  /** Long enough for a busy machine. */
  public static final Duration DEADLINE = Duration.ofMinutes(4);

  public static LocalFlink start(int taskManagers, int slotsOfEach, Map<String, String> settings)
      throws Exception {
    var loopback = "127.0.0.1";
    var config =
        Configuration.fromMap(settings)
            .set(RestOptions.BIND_ADDRESS, loopback)
            .set(RestOptions.BIND_PORT, "0")
            .set(JobManagerOptions.BIND_HOST, loopback)
            .set(TaskManagerOptions.BIND_HOST, loopback)
            .set(TaskManagerOptions.HOST, loopback);
    var cluster =
        new MiniCluster(
            new MiniClusterConfiguration.Builder()
                .setConfiguration(config)
                .setNumTaskManagers(taskManagers)
                .setNumSlotsPerTaskManager(slotsOfEach)
                .build());
    cluster.start();
    return new LocalFlink(cluster);
  }

  public JobID submit(StreamExecutionEnvironment env) throws Exception {
    return cluster.submitJob(env.getStreamGraph().getJobGraph()).get().getJobID();
  }

  /** Waits for the end of a job, and throws if it has failed. */
  public void finish(JobID job) throws Exception {
    cluster
        .requestJobResult(job)
        .get(DEADLINE.toSeconds(), TimeUnit.SECONDS)
        .toJobExecutionResult(getClass().getClassLoader());
  }

  public void run(StreamExecutionEnvironment env) throws Exception {
    finish(submit(env));
  }
}
