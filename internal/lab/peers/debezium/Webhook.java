import io.debezium.engine.ChangeEvent;
import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.DebeziumEngine.RecordCommitter;
import io.debezium.engine.format.SimpleString;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.HttpURLConnection;
import java.net.URI;
import java.net.URL;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;

/** Runs Debezium's engine, and posts a topic's events in no order. Arguments: the settings' file, the topic, a URL. */
public record Webhook(String topic, URL receiver, Executor callers)
        implements DebeziumEngine.ChangeConsumer<ChangeEvent<String, String>> {
    /** As many as a lane of weir makes to a quick receiver. */
    private static final int CALLS_IN_FLIGHT = 32;

    public static void main(String[] arguments) throws IOException {
        System.setProperty("http.maxConnections", Integer.toString(CALLS_IN_FLIGHT));
        var settings = new Properties();
        try (var file = Files.newBufferedReader(Path.of(arguments[0]))) {
            settings.load(file);
        }
        var receiver = URI.create(arguments[2]).toURL();
        var webhook = new Webhook(arguments[1], receiver, Executors.newFixedThreadPool(CALLS_IN_FLIGHT));
        DebeziumEngine.create(SimpleString.class).using(settings).notifying(webhook).build().run();
        System.exit(1); // the engine only returns after an error, which it has logged
    }

    /** The offset advances only once the receiver has the whole batch, so that a crash loses nothing. */
    @Override
    public void handleBatch(List<ChangeEvent<String, String>> batch, RecordCommitter<ChangeEvent<String, String>> offsets)
            throws InterruptedException {
        batch.stream()
                .filter(event -> topic.equals(event.destination()))
                .map(event -> CompletableFuture.runAsync(() -> post(event.value()), callers))
                .toList()
                .forEach(CompletableFuture::join);
        for (var event : batch) {
            offsets.markProcessed(event);
        }
        offsets.markBatchFinished();
    }

    private void post(String payload) {
        try {
            var request = (HttpURLConnection) receiver.openConnection();
            request.setRequestProperty("Content-Type", "application/json");
            request.setDoOutput(true);
            try (var body = request.getOutputStream()) {
                body.write(payload.getBytes(StandardCharsets.UTF_8));
            }
            request.getInputStream().close(); // throws if the status is an error
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}
