import io.lettuce.core.RedisURI;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.api.async.RedisClusterAsyncCommands;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** Takes the host and port of one node, from which Lettuce discovers the others. */
record LettuceClustered(RedisClusterAsyncCommands<String, String> redis) implements Clustered {
    public static void main(String[] args) throws IOException, InterruptedException {
        var options = ClusterClientOptions.builder();
        LettuceLimiter.chargeOnce(options);
        var refresh = ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(Duration.ofSeconds(1));
        options.topologyRefreshOptions(refresh.build());
        try (var client = RedisClusterClient.create(RedisURI.create(args[0], Integer.parseInt(args[1])))) {
            client.setOptions(options.build());
            var cluster = client.connect();
            // Connect to each node now. Otherwise REJECT_COMMANDS rejects the first commands for it.
            for (var node : cluster.getPartitions()) {
                cluster.getConnection(node.getUri().getHost(), node.getUri().getPort());
            }
            new LettuceClustered(cluster.async()).run(args);
        }
    }

    @Override
    public Object allow(String key) {
        return LettuceLimiter.send(redis, "RL.ALLOW", key, "2", "1h").join();
    }

    @Override
    public List<?> allowAll(List<String> keys) {
        var replies = keys.stream().map(key -> LettuceLimiter.send(redis, "RL.ALLOW", key, "2", "1h")).toList();
        return replies.stream().map(CompletableFuture::join).toList();
    }

    @Override
    public Object check(String client) {
        return LettuceLimiter.send(redis, "RL.CHECK", client).join();
    }
}
