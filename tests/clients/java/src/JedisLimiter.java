import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import redis.clients.jedis.CommandArguments;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.Response;
import redis.clients.jedis.util.SafeEncoder;

/** Takes a host, the comma-separated ports of one server or of all nodes, and optionally 2 for RESP2. */
final class JedisLimiter {
    public static void main(String[] args) throws InterruptedException {
        var config = DefaultJedisClientConfig.builder().timeoutMillis(2000);
        if (args.length > 2 && args[2].equals("2")) {
            config.resp2();
        }
        List<RedisClient> nodes = Stream.of(args[1].split(","))
                .map(Integer::parseInt)
                .map(port -> RedisClient.builder().hostAndPort(args[0], port).clientConfig(config.build()).build())
                .toList();
        try {
            decide(nodes.get(0));
            batch(nodes.get(0));
            usePolicy(nodes.get(0), nodes);
        } finally {
            nodes.forEach(RedisClient::close);
        }
    }

    static CommandArguments command(String name) {
        return new CommandArguments(() -> SafeEncoder.encode(name));
    }

    /** Sends a command, and turns the byte arrays of its reply into strings. */
    private static Object call(RedisClient redis, String name, Object... args) {
        return SafeEncoder.encodeObject(redis.executeCommand(command(name).addObjects(args)));
    }

    private static void decide(RedisClient redis) {
        // Allow two requests per hour. The third gets a denial, which is a reply and not an exception.
        for (int i = 0; i < 3; i++) {
            var d = redis.executeCommand(new CommandArguments("RL.ALLOW"::getBytes).key("user:7").add(2).add("1h"));
            Replies.print("allow", (List<?>) d);
        }
        // The redis-cell command: a capacity of max_burst + 1 = 2, refilled at 2 per hour.
        for (int i = 0; i < 3; i++) {
            Replies.print("throttle", (List<?>) call(redis, "CL.THROTTLE", "user:8", 1, 2, 3600));
        }
    }

    private static void batch(RedisClient redis) {
        List<Response<Object>> replies = new ArrayList<>();
        try (var pipeline = redis.pipelined()) { // closing it reads the replies
            for (int i = 0; i < 3; i++) {
                replies.add(pipeline.sendCommand(command("RL.ALLOW").key("user:9").add(2).add("1h")));
            }
        }
        Replies.print("pipeline", replies.stream().map(Response::get).map(Replies::allowed).toList());

        try (var transaction = redis.multi()) {
            for (int i = 0; i < 3; i++) {
                transaction.sendCommand(command("RL.ALLOW").key("user:10").add(2).add("1h"));
            }
            Replies.print("transaction", transaction.exec().stream().map(Replies::allowed).toList());
        }
    }

    private static void usePolicy(RedisClient redis, List<RedisClient> nodes) throws InterruptedException {
        call(redis, "RL.POLICY.SET", "logins", "LIMIT", 2, "WINDOW", "1h", "ENDPOINT", "POST /login");
        Replies.printPolicy("policy", call(redis, "RL.POLICY.GET", "logins"));
        var policies = (List<?>) ((List<?>) call(redis, "RL.POLICY.LIST")).get(1);
        Replies.print("policies", policies.stream().map(policy -> Replies.fields(policy).get("name")).toList());
        for (int i = 0; i < 3; i++) {
            var d = (List<?>) call(redis, "RL.CHECK", "user:11", "ENDPOINT", "POST /login");
            Replies.print("check", List.of(d.get(0), d.get(1), d.get(2), d.get(5)));
        }

        // Poll each node until the policy has been replicated to it.
        Instant deadline = Instant.now().plusSeconds(2);
        for (RedisClient node : nodes) {
            while (call(node, "RL.POLICY.GET", "logins") == null && Instant.now().isBefore(deadline)) {
                Thread.sleep(20);
            }
            Replies.printPolicy("node", call(node, "RL.POLICY.GET", "logins"));
        }
        System.out.println("reset " + call(redis, "RL.RESET", "user:11", "POLICY", "logins"));
        System.out.println("deleted " + call(redis, "RL.POLICY.DEL", "logins"));
    }
}
