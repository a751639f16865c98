import java.sql.*;

/** Connects to each JDBC URL in the arguments, and prints one line for each: what it has read, or the SQLSTATE. */
public class JdbcClient {
  public static void main(String[] urls) {
    for (String url : urls) {
      try (Connection connection = DriverManager.getConnection(url)) {
        System.out.println(roundTrip(connection) + " " + cancel(connection));
      } catch (SQLException error) {
        System.out.println(error.getSQLState());
      }
    }
  }

  /** Ten rows are more than the driver's threshold for a named statement, and than the fetch size. */
  static String roundTrip(Connection connection) throws SQLException {
    connection.createStatement().execute("create table if not exists jdbc (n int primary key, s text)");
    connection.setAutoCommit(false);
    PreparedStatement insert = connection.prepareStatement("insert into jdbc values (?, ?)");
    for (int n = 0; n < 10; n++) {
      insert.setInt(1, n);
      insert.setString(2, "\u00e9" + n);
      insert.addBatch();
    }
    insert.executeBatch();
    PreparedStatement select = connection.prepareStatement("select n, s from jdbc");
    select.setFetchSize(3);
    int intact = 0;
    for (ResultSet row = select.executeQuery(); row.next(); ) {
      if (row.getString(2).equals("\u00e9" + row.getInt(1))) intact++;
    }
    connection.rollback();
    connection.setAutoCommit(true);
    return intact + " rows";
  }

  /** The driver sends its cancel request on a second connection, in plaintext. */
  static String cancel(Connection connection) throws SQLException {
    Statement statement = connection.createStatement();
    statement.setQueryTimeout(1);
    try {
      statement.execute("select pg_sleep(60)");
      return "not canceled";
    } catch (SQLException error) {
      return error.getSQLState();
    }
  }
}
