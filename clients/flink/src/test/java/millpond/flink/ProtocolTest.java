package millpond.flink;

import static java.nio.charset.StandardCharsets.UTF_8;
import static millpond.flink.Harness.*;
import static millpond.flink.MillpondOptions.GROUP;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.nats.client.Connection;
import io.nats.client.Message;
import io.nats.client.Nats;
import io.nats.client.Subscription;
import io.nats.client.impl.Headers;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import millpond.flink.MillpondSource.Split;
import millpond.flink.programs.LocalFlink;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Moments that real nodes cannot be made to hit. Here the test answers in their place. */
final class ProtocolTest {
  private static final MillpondConfig CONFIG =
      MillpondConfig.of(NATS, "mock", "c").with(GROUP, "g");
  private static final AtomicInteger MAPPED = new AtomicInteger();

  private Connection connection;
  private Subscription requests;

  @BeforeEach
  void listen() throws Exception {
    connection = Nats.connect(NatsOptions.of(CONFIG).build());
    requests = connection.subscribe("millpond.mock.>");
    connection.flush(LocalFlink.DEADLINE);
  }

  @AfterEach
  void close() throws Exception {
    connection.close();
  }

  private Message next() throws Exception {
    var request = requests.nextMessage(LocalFlink.DEADLINE);
    if (!request.getSubject().endsWith("describe")) return request;
    answer(request, "{'placementGroups':2,'maxMessageBytes':1000000}");
    return next();
  }

  private Map<String, Object> answer(Message request, String json) {
    var headers =
        json.contains("'code'") ? new Headers().put("Nats-Service-Error-Code", "503") : null;
    connection.publish(request.getReplyTo(), headers, json.replace('\'', '"').getBytes(UTF_8));
    return Json.decode(request.getData());
  }

  private Map<String, Object> answerPoll(String key, String cursors, int part, boolean hasMore)
      throws Exception {
    return answer(
        next(),
        "{'token':'t','changes':[{'key':'%s','fields':{},'deleted':true,'version':1}],"
                .formatted(key)
            + "'cursors':{%s},'part':%s,'hasMoreParts':%s,'isCaughtUp':false}"
                .formatted(cursors, part, hasMore));
  }

  @Test
  void aBatchWhoseNodeStopsInTheMiddleIsReadAgainFromTheCursorsBeforeIt() throws Exception {
    var service = new Service(CONFIG);
    var poller =
        new Poller(service, CONFIG, List.of(), List.of(new Split(0, "a0"), new Split(1, "b0")));
    var batch = new FutureTask<>(poller::next);
    Thread.startVirtualThread(batch);
    answerPoll("dropped", "'0':'a1'", 0, true);
    assertEquals(
        Map.of("0", "a1", "1", "b0"), answerPoll("of another node", "", 0, false).get("cursors"));
    var again = answerPoll("first", "", 0, true);
    assertEquals(Map.of("0", "a0", "1", "b0"), again.get("cursors"));
    assertNull(again.get("token"));
    answerPoll("second", "'1':'b2'", 1, false);
    assertEquals(
        List.of("first", "second"), batch.get().changes().stream().map(Change::key).toList());
    assertEquals(Map.of("1", "b2"), batch.get().cursors());
    service.close();
  }

  @Test
  void aSinkHoldsItsTaskBackAndRepeatsARequestUnchanged() throws Exception {
    var count = 3 * WriteSender.MAX_WRITES;
    var env = newJob();
    env.fromSequence(1, count)
        .sinkTo(
            new MillpondSink<>(
                CONFIG,
                (_, writes) -> {
                  MAPPED.incrementAndGet();
                  writes.accept(Write.delete("a"));
                }));
    var job = flink().submit(env);
    var held = next();
    var first = Json.list(Json.decode(held.getData()).get("writes"));
    becomes(first.size() + WriteSender.MAX_WRITES + 1, MAPPED::get, job);
    answer(
        held,
        "{'code':'WRITES_FAILED','message':'','retryable':true,'failures':[{'index':0,'code':'TIMEOUT','message':'','retryable':true}]}");
    assertEquals(first, answer(next(), "{}").get("writes"));
    assertTrue(Json.object(first.getFirst()).containsKey("at"));
    for (var left = count - first.size(); left > 0; ) {
      var request = next();
      assertFalse(hasEnded(job));
      left -= Json.list(answer(request, "{}").get("writes")).size();
    }
    flink().finish(job);
  }

  @Test
  void lookupsThatWaitShareARequest() throws Exception {
    var lookups = new Lookups(CONFIG, List.of());
    var held = new Message[4];
    for (var i = 0; i < held.length; i++) {
      lookups.find(List.of("early" + i));
      held[i] = next();
    }
    var late = IntStream.range(0, 100).mapToObj(i -> lookups.find(List.of("k" + i % 50))).toList();
    answer(held[0], "{'records':[null]}");
    var shared = answer(next(), "{'records':" + Collections.nCopies(50, "{}") + "}");
    assertEquals(IntStream.range(0, 50).mapToObj(i -> "k" + i).toList(), shared.get("keys"));
    assertEquals("k49", late.getLast().get().getFirst().key());
    lookups.close();
  }
}
