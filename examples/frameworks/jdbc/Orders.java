import java.sql.Connection;
import java.sql.SQLException;

final class Orders {
    private Orders() {}

    /** Returns false for a repeated request, which changes nothing. The request's id is optional. Call it with auto-commit off. */
    static boolean create(Connection connection, long id, String json, String requestId) throws SQLException {
        String key = requestId == null || requestId.isEmpty() ? null : "order.created:" + requestId;
        var savepoint = connection.setSavepoint();
        try (var insert = connection.prepareStatement("INSERT INTO orders (id) VALUES (?)")) {
            insert.setLong(1, id);
            insert.executeUpdate();
            Outbox.enqueue(connection, "order.created", json, id, key);
            return true;
        } catch (Outbox.RepeatedKeyException repeated) {
            connection.rollback(savepoint);
            return false;
        }
    }
}
