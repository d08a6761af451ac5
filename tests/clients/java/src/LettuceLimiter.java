import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.TimeoutOptions;
import io.lettuce.core.api.async.BaseRedisAsyncCommands;
import io.lettuce.core.api.async.RedisAsyncCommands;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.output.ArrayOutput;
import io.lettuce.core.protocol.CommandArgs;
import io.lettuce.core.protocol.ProtocolVersion;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;

/** Takes a host, the comma-separated ports of one server or of all nodes, and optionally 2 for RESP2. */
final class LettuceLimiter {
    public static void main(String[] args) throws InterruptedException {
        var options = ClientOptions.builder();
        chargeOnce(options);
        if (args.length > 2 && args[2].equals("2")) {
            options.protocolVersion(ProtocolVersion.RESP2);
        }
        try (var client = RedisClient.create()) {
            client.setOptions(options.build());
            var nodes = Stream.of(args[1].split(","))
                    .map(port -> client.connect(RedisURI.create(args[0], Integer.parseInt(port))).async())
                    .toList();
            decide(nodes.get(0));
            batch(nodes.get(0));
            usePolicy(nodes.get(0), nodes);
        }
    }

    /** By default, Lettuce waits for a minute, and sends unanswered commands again after it has reconnected. */
    static void chargeOnce(ClientOptions.Builder options) {
        options.disconnectedBehavior(ClientOptions.DisconnectedBehavior.REJECT_COMMANDS);
        options.timeoutOptions(TimeoutOptions.enabled(Duration.ofSeconds(2)));
    }

    /** Sends a command. A reply that is not an array becomes a list of one value. */
    static CompletableFuture<List<Object>> send(
            BaseRedisAsyncCommands<String, String> redis, String name, String... words) {
        var args = new CommandArgs<>(StringCodec.UTF8).addKeys(words); // a cluster client routes by the first key
        return redis.dispatch(name::getBytes, new ArrayOutput<>(StringCodec.UTF8), args).toCompletableFuture();
    }

    private static void decide(RedisAsyncCommands<String, String> redis) {
        // Allow two requests per hour. The third gets a denial, which is a reply and not an exception.
        for (int i = 0; i < 3; i++) {
            Replies.print("allow", send(redis, "RL.ALLOW", "user:7", "2", "1h").join());
        }
        // The redis-cell command: a capacity of max_burst + 1 = 2, refilled at 2 per hour.
        for (int i = 0; i < 3; i++) {
            Replies.print("throttle", send(redis, "CL.THROTTLE", "user:8", "1", "2", "3600").join());
        }
    }

    private static void batch(RedisAsyncCommands<String, String> redis) {
        // To pipeline commands, send all of them before waiting.
        var replies = Stream.generate(() -> send(redis, "RL.ALLOW", "user:9", "2", "1h")).limit(3).toList();
        Replies.print("pipeline", replies.stream().map(reply -> Replies.allowed(reply.join())).toList());

        redis.multi();
        for (int i = 0; i < 3; i++) {
            send(redis, "RL.ALLOW", "user:10", "2", "1h");
        }
        Replies.print("transaction", redis.exec().toCompletableFuture().join().stream().map(Replies::allowed).toList());
    }

    private static void usePolicy(
            RedisAsyncCommands<String, String> redis, List<RedisAsyncCommands<String, String>> nodes)
            throws InterruptedException {
        send(redis, "RL.POLICY.SET", "logins", "LIMIT", "2", "WINDOW", "1h", "ENDPOINT", "POST /login").join();
        Replies.printPolicy("policy", send(redis, "RL.POLICY.GET", "logins").join());
        var policies = (List<?>) send(redis, "RL.POLICY.LIST").join().get(1);
        Replies.print("policies", policies.stream().map(policy -> Replies.fields(policy).get("name")).toList());
        for (int i = 0; i < 3; i++) {
            var d = send(redis, "RL.CHECK", "user:11", "ENDPOINT", "POST /login").join();
            Replies.print("check", List.of(d.get(0), d.get(1), d.get(2), d.get(5)));
        }

        // Poll each node until the policy has been replicated to it.
        Instant deadline = Instant.now().plusSeconds(2);
        for (var node : nodes) {
            while (!send(node, "RL.POLICY.GET", "logins").join().contains("name") && Instant.now().isBefore(deadline)) {
                Thread.sleep(20);
            }
            Replies.printPolicy("node", send(node, "RL.POLICY.GET", "logins").join());
        }
        Replies.print("reset", send(redis, "RL.RESET", "user:11", "POLICY", "logins").join());
        Replies.print("deleted", send(redis, "RL.POLICY.DEL", "logins").join());
    }
}
