import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;

final class Outbox {
    private Outbox() {}

    static final class RepeatedKeyException extends SQLException {}

    /** Runs "install" or "uninstall". */
    static void runScript(Connection connection, String name) throws IOException, SQLException {
        try (var statement = connection.createStatement()) {
            for (String sql : Files.readString(Path.of("db/outbox", name + ".sql")).split("\n\n")) {
                if (!sql.startsWith("DELIMITER")) statement.execute(sql);
            }
        }
    }

    /** Returns the message's id. Call it with auto-commit off, and roll back if it throws. */
    static String enqueue(Connection connection, String eventType, String json, long orderId) throws SQLException {
        return enqueue(connection, eventType, json, orderId, null);
    }

    /** The same with an idempotency key, which identifies this event. Null means none. */
    static String enqueue(Connection connection, String eventType, String json, long orderId, String key) throws SQLException {
        String verb = connection.getMetaData().getDatabaseProductName().equals("PostgreSQL") ? "SELECT" : "CALL";
        String sql = verb + " outbox_enqueue(?, ?, 'order', ?, NULL, 'application/json', ?, NULL)";
        try (var statement = connection.prepareStatement(sql)) {
            statement.setString(1, eventType);
            statement.setString(2, json);
            statement.setLong(3, orderId);
            statement.setString(4, key);
            try (var result = statement.executeQuery()) {
                result.next();
                String id = result.getString(1);
                if (id == null) throw new RepeatedKeyException();
                return id;
            }
        }
    }
}
