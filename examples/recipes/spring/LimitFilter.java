import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisFuture;
import io.lettuce.core.RedisURI;
import io.lettuce.core.api.StatefulRedisConnection;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.output.ArrayOutput;
import io.lettuce.core.protocol.CommandArgs;
import io.lettuce.core.protocol.ProtocolKeyword;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.springframework.stereotype.Component;
import org.springframework.web.filter.OncePerRequestFilter;

/** Lets through the requests that the policies of rlserver allow. */
@Component
public class LimitFilter extends OncePerRequestFilter {

    enum Command implements ProtocolKeyword {
        CHECK;

        @Override
        public byte[] getBytes() {
            return "RL.CHECK".getBytes(StandardCharsets.US_ASCII);
        }
    }

    // Names by API key. A key must not become a client, because clients are shown in clear.
    private static final Map<String, String> CUSTOMERS = Map.of("ada-secret", "ada", "bob-secret", "bob");

    // One connection serves all threads.
    private final StatefulRedisConnection<String, String> limiter = connect();

    private static StatefulRedisConnection<String, String> connect() {
        RedisClient redis = RedisClient.create(RedisURI.create("redis://127.0.0.1:7379"));
        // By default, Lettuce keeps commands during an outage and sends them all afterwards.
        redis.setOptions(ClientOptions.builder()
                .disconnectedBehavior(ClientOptions.DisconnectedBehavior.REJECT_COMMANDS)
                .replayFilter(command -> true) // true means: do not send it again
                .build());
        return redis.connect();
    }

    @Override
    protected void doFilterInternal(HttpServletRequest request, HttpServletResponse response, FilterChain chain)
            throws ServletException, IOException {
        String key = request.getHeader("X-Api-Key");
        String client = key != null && CUSTOMERS.containsKey(key) ? CUSTOMERS.get(key) : request.getRemoteAddr();
        // Send the path as the visitor wrote it. getServletPath would hide /../ from rlserver.
        List<Object> decision = decide(client, request.getMethod() + " " + request.getRequestURI());
        if (decision != null && decision.isEmpty()) {
            response.sendError(400);
            return;
        }
        if (decision != null && (Long) decision.get(0) == 0) {
            long waitMs = (Long) decision.get(3);
            response.setHeader("Retry-After", String.valueOf(Math.max(1, (waitMs + 999) / 1000)));
            response.sendError(429, "Too many requests");
            return;
        }
        chain.doFilter(request, response);
    }

    /**
     * Returns the reply of RL.CHECK, an empty list if the path is ambiguous or too long, or null after
     * another error or 50 ms.
     */
    private List<Object> decide(String client, String uri) {
        CommandArgs<String, String> args =
                new CommandArgs<>(StringCodec.UTF8).addKey(client).add("URI").add(uri);
        RedisFuture<List<Object>> reply = null;
        try {
            reply = limiter.async().dispatch(Command.CHECK, new ArrayOutput<>(StringCodec.UTF8), args);
            return reply.get(50, TimeUnit.MILLISECONDS);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            return null;
        } catch (Exception e) {
            return String.valueOf(e.getMessage()).contains("URI") ? List.of() : null;
        } finally {
            if (reply != null && !reply.isDone()) {
                reply.cancel(false); // otherwise it could still be sent
            }
        }
    }
}
