import java.io.IOException;
import java.util.List;
import java.util.Set;
import redis.clients.jedis.CommandArguments;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.Response;

/** Takes the host and port of one node, from which Jedis discovers the others. */
record JedisClustered(RedisClusterClient redis) implements Clustered {
    public static void main(String[] args) throws IOException, InterruptedException {
        var builder = RedisClusterClient.builder()
                .nodes(Set.of(new HostAndPort(args[0], Integer.parseInt(args[1]))))
                .clientConfig(DefaultJedisClientConfig.builder().timeoutMillis(2000).build())
                .maxAttempts(1); // a retry would charge the request again
        try (var redis = builder.build()) {
            new JedisClustered(redis).run(args);
        }
    }

    @Override
    public Object allow(String key) {
        return redis.executeCommand(allowCommand(key));
    }

    @Override
    public List<?> allowAll(List<String> keys) {
        try (var pipeline = redis.pipelined()) {
            var replies = keys.stream().map(key -> pipeline.sendCommand(allowCommand(key))).toList();
            pipeline.sync();
            return replies.stream().map(Response::get).toList();
        }
    }

    @Override
    public Object check(String client) {
        return redis.executeCommand(JedisLimiter.command("RL.CHECK").key(client));
    }

    private static CommandArguments allowCommand(String key) {
        return JedisLimiter.command("RL.ALLOW").key(key).add(2).add("1h");
    }
}
