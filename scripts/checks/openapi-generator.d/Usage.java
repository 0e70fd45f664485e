import java.io.File;
import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import org.openapitools.client.ApiClient;
import org.openapitools.client.api.DefaultApi;
import org.openapitools.client.model.BatchMessage;
import org.openapitools.client.model.BatchRequest;
import org.openapitools.client.model.MessageIds;
import org.openapitools.client.model.MessageList;
import org.openapitools.client.model.ReceivedMessage;
import org.openapitools.client.model.Settled;

/** Uses the generated Java client against the node that URL and TOKEN name. */
final class Usage {
  /** Passes arguments by name, so that a route's new optional parameter needs no change here. */
  private static Object call(DefaultApi api, String name, Map<String, ?> named) throws ReflectiveOperationException {
    var overloads = Arrays.stream(DefaultApi.class.getMethods()).filter(method -> method.getName().equals(name));
    var shortest = overloads.min(Comparator.comparingInt(Method::getParameterCount)).orElseThrow();
    var arguments = Arrays.stream(shortest.getParameters()).map(parameter -> named.get(parameter.getName()));
    return shortest.invoke(api, arguments.toArray());
  }

  private static void expect(Object expected, Object found) {
    if (!expected.equals(found)) {
      throw new AssertionError("expected " + expected + ", but found " + found);
    }
  }

  public static void main(String[] arguments) throws ReflectiveOperationException {
    var client = new ApiClient();
    client.setBasePath(System.getenv("URL"));
    client.setBearerToken(System.getenv("TOKEN"));
    var api = new DefaultApi(client);

    call(api, "sendMessage", Map.of("to", "self", "wait", "60s", "body", new File("body")));
    var batch = new BatchRequest().addMessagesItem(new BatchMessage().text("3 valves"));
    call(api, "sendBatch", Map.of("to", "self", "wait", "60s", "batchRequest", batch));

    var messages = ((MessageList) call(api, "receive", Map.of("max", 10, "wait", "60s"))).getMessages();
    expect(List.of("2 pumps", "3 valves"), messages.stream().map(ReceivedMessage::getText).toList());
    var ids = new MessageIds().ids(messages.stream().map(ReceivedMessage::getId).toList());
    for (var name : List.of("extendLeases", "ack")) {
      expect(2, ((Settled) call(api, name, Map.of("messageIds", ids))).getSettled().intValue());
    }
  }
}
