import io.lettuce.core.ClientOptions;
import io.lettuce.core.ClientOptions.DisconnectedBehavior;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import java.time.Duration;
import java.util.Scanner;
import java.util.stream.Stream;

/** Asks for a decision for each key on standard input. Takes the nodes' comma-separated addresses and a login. */
final class LettuceSentinel {
    public static void main(String[] args) {
        var nodes = Stream.of(args[0].split(",")).map(address -> RedisURI.create("redis://" + address)).toList();
        String user = args[1];
        String password = args[2];

        // With client.connect in place of MasterReplica, Lettuce leaves a killed node sooner, but never one that hangs.
        // Copy these lines. They connect through Sentinel, with timeouts and without retries:
        var timeout = Duration.ofSeconds(2);
        var uri = RedisURI.builder().withSentinelMasterId("rlserver").withAuthentication(user, password);
        for (var node : nodes) {
            uri.withSentinel(RedisURI.builder(node).withAuthentication(user, password).withTimeout(timeout).build());
        }
        var client = RedisClient.create();
        client.setOptions(ClientOptions.builder().disconnectedBehavior(DisconnectedBehavior.REJECT_COMMANDS).build());
        var redis = MasterReplica.connect(client, StringCodec.UTF8, uri.withTimeout(timeout).build());
        redis.setTimeout(Duration.ofMillis(200));

        for (var keys = new Scanner(System.in); keys.hasNext();) {
            try {
                var d = LettuceLimiter.send(redis.async(), "RL.ALLOW", keys.next(), "10", "1d").join();
                System.out.println("allowed " + d.get(0));
            } catch (RuntimeException e) {
                System.out.println("error " + e);
            }
        }
    }
}
