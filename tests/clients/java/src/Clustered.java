import java.io.IOException;
import java.util.List;
import java.util.stream.IntStream;

/** The requests that both cluster clients make. */
interface Clustered {
    /** Sends RL.ALLOW for two requests per hour, and returns the reply. */
    Object allow(String key);

    /** Does the same for each key, in one pipeline. */
    List<?> allowAll(List<String> keys);

    Object check(String client);

    /** Takes the program's arguments: a host, a port, and optionally "failover". */
    default void run(String[] args) throws IOException, InterruptedException {
        if (args.length > 2 && args[2].equals("failover")) {
            reachAllNodes();
            System.out.println("ready");
            System.in.read(); // the test writes a line after draining or killing a node
            reachAllNodes();
            System.out.println("again");
            return;
        }
        for (int i = 0; i < 3; i++) {
            printAllowed("allow", keys("user:", 30).stream().map(this::allow).toList());
        }
        printAllowed("pipeline", allowAll(keys("pipeline:", 30)));
        printAllowed("check", keys("client:", 5).stream().map(this::check).toList());
    }

    private void reachAllNodes() throws InterruptedException {
        while (true) {
            try {
                keys("failover:java:", 30).forEach(this::allow);
                return;
            } catch (RuntimeException e) {
                e.printStackTrace();
                Thread.sleep(50);
            }
        }
    }

    private static List<String> keys(String prefix, int count) {
        return IntStream.range(0, count).mapToObj(i -> prefix + i).toList();
    }

    private static void printAllowed(String label, List<?> decisions) {
        System.out.println(label + " " + decisions.stream().mapToLong(Replies::allowed).sum());
    }
}
