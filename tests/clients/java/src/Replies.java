import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;

/** Reads and prints the replies of both libraries. */
final class Replies {
    private Replies() {}

    static void print(String label, List<?> values) {
        System.out.println(label + " " + values.stream().map(String::valueOf).collect(Collectors.joining(" ")));
    }

    static void printPolicy(String label, Object policy) {
        print(label, List.of(fields(policy).get("limit"), fields(policy).get("window")));
    }

    /** Returns 1 if the decision allows the request, and otherwise 0. */
    static long allowed(Object decision) {
        return (long) ((List<?>) decision).get(0);
    }

    /** A map is a list of names and values, or in Jedis with RESP3 a list of entries. */
    static Map<Object, Object> fields(Object reply) {
        Map<Object, Object> fields = new HashMap<>();
        for (var items = ((List<?>) reply).iterator(); items.hasNext();) {
            Object item = items.next();
            if (item instanceof Map.Entry<?, ?> entry) {
                fields.put(entry.getKey(), entry.getValue());
            } else {
                fields.put(item, items.next());
            }
        }
        return fields;
    }
}
