import java.util.List;
import java.util.Scanner;
import org.redisson.Redisson;
import org.redisson.client.RedisException;
import org.redisson.client.codec.StringCodec;
import org.redisson.client.protocol.RedisCommand;
import org.redisson.client.protocol.decoder.ObjectListReplayDecoder;
import org.redisson.config.Config;

/** Asks for a decision for each key on standard input. Takes the nodes' comma-separated addresses and a login. */
final class RedissonClustered {
    public static void main(String[] args) {
        // Copy these lines. They connect in cluster mode, with timeouts and without retries:
        var config = new Config().setUsername(args[1]).setPassword(args[2]);
        var cluster = config.useClusterServers().setRetryAttempts(0).setTimeout(200).setScanInterval(1000);
        for (var node : args[0].split(",")) {
            cluster.addNodeAddress("redis://" + node);
        }
        var redis = ((Redisson) Redisson.create(config)).getCommandExecutor();
        var allow = new RedisCommand<List<Object>>("RL.ALLOW", new ObjectListReplayDecoder<>());

        for (var keys = new Scanner(System.in); keys.hasNext();) {
            String key = keys.next();
            try {
                List<Object> d = redis.get(redis.writeAsync(key, StringCodec.INSTANCE, allow, key, 10, "1d"));
                System.out.println("allowed " + d.get(0));
            } catch (RedisException e) {
                System.out.println("error " + e);
            }
        }
    }
}
