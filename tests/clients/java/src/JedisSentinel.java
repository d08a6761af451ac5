import java.util.List;
import java.util.Scanner;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.exceptions.JedisException;

/** Asks for a decision for each key on standard input. Takes the nodes' comma-separated addresses and a login. */
final class JedisSentinel {
    public static void main(String[] args) {
        var nodes = Stream.of(args[0].split(",")).map(HostAndPort::from).collect(Collectors.toSet());
        String user = args[1];
        String password = args[2];

        // Copy these lines. They connect through Sentinel, with timeouts and without retries:
        var config = DefaultJedisClientConfig.builder().user(user).password(password).timeoutMillis(200).build();
        var redis = RedisSentinelClient.builder().masterName("rlserver").sentinels(nodes)
                .clientConfig(config).sentinelClientConfig(config).build();

        for (var keys = new Scanner(System.in); keys.hasNext();) {
            try {
                var d = redis.executeCommand(JedisLimiter.command("RL.ALLOW").key(keys.next()).add(10).add("1d"));
                System.out.println("allowed " + ((List<?>) d).get(0));
            } catch (JedisException e) {
                System.out.println("error " + e);
            }
        }
    }
}
