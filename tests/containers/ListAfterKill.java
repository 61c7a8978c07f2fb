import java.util.Arrays;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;

/** ListAfterKill SERVERS COMMAND...: the command kills one of three brokers. */
class ListAfterKill {
    public static void main(String[] arguments) throws Exception {
        try (var admin = Admin.create(Map.of("bootstrap.servers", arguments[0]))) {
            admin.listGroups().all().get();
            admin.listTransactions().all().get();
            new ProcessBuilder(Arrays.copyOfRange(arguments, 1, arguments.length)).inheritIO().start().waitFor();
            // Each survivor must know of the fencing, and one request reaches only one of them.
            int brokers = 3;
            for (int agreeing = 0; agreeing < 20; agreeing = brokers < 3 ? agreeing + 1 : 0) {
                brokers = admin.describeCluster().nodes().get().size();
            }
            var groups = admin.listGroups().all();
            var transactions = admin.listTransactions().all();
            System.out.printf(
                "%d brokers, %d groups, %d transactions%n", brokers, groups.get().size(), transactions.get().size());
        }
    }
}
