import io.lettuce.core.LettuceFutures;
import io.lettuce.core.api.async.BaseRedisAsyncCommands;
import io.lettuce.core.codec.ByteArrayCodec;
import io.lettuce.core.output.ArrayOutput;
import io.lettuce.core.protocol.CommandArgs;
import io.lettuce.core.protocol.ProtocolKeyword;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import org.springframework.dao.DataAccessException;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.RedisCallback;
import org.springframework.data.redis.core.StringRedisTemplate;

/** Asks through Spring's RedisTemplate. Takes a host and a port. */
final class SpringTemplate {
    @SuppressWarnings("deprecation") // of name(), which Spring Boot 3.4 still needs
    private enum Command implements ProtocolKeyword {
        ALLOW;

        @Override
        public byte[] getBytes() {
            return "RL.ALLOW".getBytes();
        }
    }

    public static void main(String[] args) {
        var factory = new LettuceConnectionFactory(args[0], Integer.parseInt(args[1]));
        factory.start();
        var template = new StringRedisTemplate(factory);
        System.out.println(allow(template, "staging:user:7", 2000).stream().map(String::valueOf)
                .collect(Collectors.joining(" ")));
        try {
            template.execute((RedisCallback<Object>) connection ->
                    connection.execute("RL.ALLOW", "unprefixed".getBytes(), "2".getBytes(), "1h".getBytes()));
            System.out.println("execute has read the reply");
        } catch (DataAccessException expected) {
            factory.destroy(); // the request has been charged
        }
    }

    // A connection's execute would charge the request, and then throw because it cannot read the reply.
    @SuppressWarnings("unchecked")
    static List<Object> allow(StringRedisTemplate template, String key, long timeoutMs) {
        var args = new CommandArgs<>(ByteArrayCodec.INSTANCE).add(key).add(2).add("1h");
        return template.execute((RedisCallback<List<Object>>) connection -> {
            var lettuce = (BaseRedisAsyncCommands<byte[], byte[]>) connection.getNativeConnection();
            var reply = lettuce.dispatch(Command.ALLOW, new ArrayOutput<>(ByteArrayCodec.INSTANCE), args);
            return LettuceFutures.awaitOrCancel(reply, timeoutMs, TimeUnit.MILLISECONDS);
        });
    }
}
