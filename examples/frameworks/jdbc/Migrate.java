import java.sql.DriverManager;

/** Takes "install" or "uninstall". DATABASE_URL is a JDBC URL. */
final class Migrate {
    public static void main(String[] arguments) throws Exception {
        try (var connection = DriverManager.getConnection(System.getenv("DATABASE_URL"))) {
            connection.setAutoCommit(false);
            Outbox.runScript(connection, arguments[0]);
            connection.commit();
        }
    }
}
