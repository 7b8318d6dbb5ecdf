import io.debezium.engine.ChangeEvent;
import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Json;
import java.util.Map;
import java.util.Objects;
import java.util.Properties;

/**
 * Debezium's embedded engine for a PostgreSQL server of the tests. Arguments: its port, its password, and further
 * settings as KEY=VALUE.
 */
public final class DebeziumEvents {
    public static void main(String[] arguments) {
        Properties properties = new Properties();
        properties.putAll(Map.of(
                "database.hostname", "127.0.0.1",
                "database.port", arguments[0],
                "database.dbname", "postgres",
                "database.user", "postgres",
                "database.password", arguments[1]));
        properties.putAll(Map.of(
                "name", "tests",
                "topic.prefix", "shop",
                "connector.class", "io.debezium.connector.postgresql.PostgresConnector",
                "plugin.name", "pgoutput",
                "offset.storage", "org.apache.kafka.connect.storage.MemoryOffsetBackingStore"));
        for (int index = 2; index < arguments.length; index++) {
            String[] setting = arguments[index].split("=", 2);
            properties.put(setting[0], setting[1]);
        }
        DebeziumEngine.create(Json.class).using(properties).notifying(DebeziumEvents::print).build().run();
    }

    /** Prints two lines: the topic, and the event, which is empty for a tombstone. */
    private static void print(ChangeEvent<String, String> event) {
        System.out.println(event.destination());
        System.out.println(Objects.requireNonNullElse(event.value(), ""));
    }
}
