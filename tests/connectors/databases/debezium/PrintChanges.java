import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Json;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.Properties;

/** Runs Debezium, and prints the value of each message as a line, until standard input ends. */
final class PrintChanges {
    private PrintChanges() {}

    /** Each argument is a setting, as name=value. */
    static void main(String[] arguments) throws IOException {
        var settings = new Properties();
        for (var argument : arguments) {
            var parts = argument.split("=", 2);
            settings.setProperty(parts[0], parts[1]);
        }
        try (var engine = DebeziumEngine.create(Json.class)
                .using(settings)
                .notifying(event ->
                        System.out.writeBytes((event.value() + "\n").getBytes(StandardCharsets.UTF_8)))
                .using((succeeded, message, _) -> {
                    if (!succeeded) {
                        System.err.println(message);
                        System.exit(1);
                    }
                })
                .build()) {
            Thread.ofPlatform().start(engine);
            System.in.readAllBytes();
        }
    }
}
