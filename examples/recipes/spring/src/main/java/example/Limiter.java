package example;

import io.lettuce.core.ClientOptions;
import io.lettuce.core.LettuceFutures;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisException;
import io.lettuce.core.RedisURI;
import io.lettuce.core.api.StatefulRedisConnection;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.output.ArrayOutput;
import io.lettuce.core.protocol.CommandArgs;
import io.lettuce.core.protocol.ProtocolKeyword;
import jakarta.annotation.PostConstruct;
import jakarta.annotation.PreDestroy;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.regex.Pattern;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;

/** Asks rlserver for decisions, over one connection that serves all threads. */
@Component
class Limiter {
    /** If no limit applies or rlserver is unavailable, remaining is negative. */
    record Decision(boolean allowed, long remaining, long waitMs) {}

    private static final Logger LOG = LoggerFactory.getLogger(Limiter.class);
    private static final ProtocolKeyword CHECK = () -> "RL.CHECK".getBytes(StandardCharsets.US_ASCII);
    private static final Decision UNAVAILABLE = new Decision(true, -1, 0);
    // The errors that a visitor can cause. They must not pass as an outage.
    private static final Pattern BAD_REQUEST = Pattern.compile("ERR (URI|ADDRESS|client)\\b");

    private final RedisClient redis;
    private final long timeoutMs;
    private final AtomicReference<RedisException> lastFailure = new AtomicReference<>();
    private volatile StatefulRedisConnection<String, String> connection;

    Limiter(@Value("${RLSERVER:127.0.0.1:7379}") String server, @Value("${LIMITER_TIMEOUT_MS:200}") long timeoutMs) {
        this.timeoutMs = timeoutMs;
        RedisURI uri = RedisURI.create(server.contains("://") ? server : "redis://" + server);
        uri.setTimeout(Duration.ofSeconds(2)); // for the handshake and PING
        redis = RedisClient.create(uri);
        // When Lettuce itself reconnects, it sends unanswered commands again, which charges them twice.
        redis.setOptions(ClientOptions.builder().autoReconnect(false).build());
    }

    /**
     * Charges a request, or allows it if rlserver does not decide in time.
     *
     * @throws IllegalArgumentException if rlserver refuses an argument, such as an ambiguous path
     */
    Decision check(String client, String address, String uri) {
        var current = connection;
        if (current == null) {
            return UNAVAILABLE;
        }
        var args = new CommandArgs<>(StringCodec.UTF8).addKey(client).addValues("ADDRESS", address, "URI", uri);
        try {
            var pending = current.async().dispatch(CHECK, new ArrayOutput<>(StringCodec.UTF8), args);
            List<Object> reply = LettuceFutures.awaitOrCancel(pending, timeoutMs, TimeUnit.MILLISECONDS);
            long remaining = (long) reply.get(1) > 0 ? (long) reply.get(2) : -1;
            return new Decision((long) reply.get(0) == 1, remaining, (long) reply.get(3));
        } catch (RedisException e) {
            if (BAD_REQUEST.matcher(String.valueOf(e.getMessage())).lookingAt()) {
                throw new IllegalArgumentException(e);
            }
            lastFailure.set(e);
            return UNAVAILABLE;
        }
    }

    /** Replaces a missing, closed or silent connection, and logs the latest failure. */
    @PostConstruct
    @Scheduled(fixedDelay = 1000)
    void keepConnected() {
        try {
            if (connection == null || !connection.isOpen()) {
                disconnect();
                connection = redis.connect();
            }
            connection.sync().ping();
        } catch (RedisException e) {
            lastFailure.set(e);
            disconnect();
        }
        RedisException failure = lastFailure.getAndSet(null);
        if (failure != null) {
            LOG.warn("Requests pass unchecked: {}", NestedExceptionUtils.getMostSpecificCause(failure).toString());
        }
    }

    private void disconnect() {
        if (connection != null) {
            connection.close();
            connection = null;
        }
    }

    @PreDestroy
    void close() {
        redis.shutdown();
    }
}
