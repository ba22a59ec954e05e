import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.Assert.assertEquals;
import static org.junit.Assert.assertFalse;
import static org.junit.Assert.assertNotNull;
import static org.junit.Assert.assertThrows;
import static org.junit.Assert.assertTrue;
import static org.junit.Assume.assumeTrue;

import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import org.junit.After;
import org.junit.Before;
import org.junit.Test;

public class OutboxTest {
    private static final String JSON = "{\"note\": \"it's \\\"C:\\\\new\\\" 100% :name ? 🦀\"}";
    private Connection connection;

    @Before
    public void begin() throws SQLException {
        connection = DriverManager.getConnection(System.getenv("DATABASE_URL"));
        connection.setAutoCommit(false);
    }

    @After
    public void rollBack() throws SQLException {
        connection.rollback();
        connection.close();
    }

    private List<String> enqueued(long orderId) throws SQLException {
        var events = new ArrayList<String>();
        try (var query = connection.prepareStatement("SELECT event_type, payload FROM outbox WHERE aggregate_id = ? ORDER BY seq")) {
            query.setString(1, Long.toString(orderId));
            var rows = query.executeQuery();
            while (rows.next()) events.add(rows.getString(1) + " " + new String(rows.getBytes(2), UTF_8));
        }
        return events;
    }

    @Test
    public void enqueuesAnEvent() throws SQLException {
        Outbox.enqueue(connection, "order.created", JSON, 7, "request-1");
        connection.commit();
        assertEquals(List.of("order.created " + JSON), enqueued(7));
    }

    @Test
    public void aRollbackEnqueuesNothing() throws SQLException {
        assertNotNull(Outbox.enqueue(connection, "order.created", JSON, 8, null));
        connection.rollback();
        assertEquals(List.of(), enqueued(8));
    }

    @Test
    public void aRepeatedRequestCreatesNoSecondOrder() throws SQLException {
        try (var statement = connection.createStatement()) {
            statement.execute("CREATE TEMPORARY TABLE orders (id bigint PRIMARY KEY)");
            assertTrue(Orders.create(connection, 9, JSON, "request-2"));
            assertFalse(Orders.create(connection, 10, JSON, "request-2"));
            var rows = statement.executeQuery("SELECT count(*), max(id) FROM orders");
            rows.next();
            assertEquals(List.of(1, 9), List.of(rows.getInt(1), rows.getInt(2)));
        }
        assertEquals(List.of("order.created " + JSON), enqueued(9));
        assertEquals(List.of(), enqueued(10));
    }

    @Test
    public void theKeyIsOptionalAndBelongsToOneEvent() throws SQLException {
        try (var statement = connection.createStatement()) {
            statement.execute("CREATE TEMPORARY TABLE orders (id bigint PRIMARY KEY)");
        }
        assertTrue(Orders.create(connection, 11, JSON, null));
        assertTrue(Orders.create(connection, 12, JSON, null));
        assertTrue(Orders.create(connection, 13, JSON, "request-3"));
        Outbox.enqueue(connection, "order.paid", JSON, 13, "request-3");
        Outbox.enqueue(connection, "order.shipped", JSON, 13);
        assertEquals(3, enqueued(13).size());
    }

    @Test
    public void executeUpdateFailsOnPostgres() throws SQLException {
        assumeTrue(connection.getMetaData().getDatabaseProductName().equals("PostgreSQL"));
        try (var statement = connection.prepareStatement("SELECT outbox_enqueue('order.created')")) {
            var error = assertThrows(SQLException.class, statement::executeUpdate);
            assertEquals("A result was returned when none was expected.", error.getMessage());
        }
    }
}
