package example;

import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.Objects;
import java.util.regex.Pattern;
import org.springframework.core.annotation.Order;
import org.springframework.stereotype.Component;
import org.springframework.web.filter.OncePerRequestFilter;

/** Lets through the requests that the policies of rlserver allow. */
@Component
@Order(-200) // after a form's method override, and before Spring Security, which answers logins itself
class LimitFilter extends OncePerRequestFilter {
    private static final Pattern HEALTH = Pattern.compile("/actuator/health(/liveness|/readiness)?");
    // Spring routes /items/.. to /items/{id}, so a path with a dot segment is refused.
    private static final Pattern DOT_SEGMENT = Pattern.compile("/\\.\\.?(/|$)");

    private final Limiter limiter;

    LimitFilter(Limiter limiter) {
        this.limiter = limiter;
    }

    @Override
    protected boolean shouldNotFilter(HttpServletRequest request) {
        return HEALTH.matcher(request.getRequestURI()).matches();
    }

    @Override
    protected void doFilterInternal(HttpServletRequest request, HttpServletResponse response, FilterChain chain)
            throws ServletException, IOException {
        String key = Objects.toString(request.getHeader("X-Api-Key"), "");
        // Send the path as the visitor wrote it. getServletPath would hide /../ from rlserver.
        String path = request.getRequestURI();
        String query = Objects.toString(request.getQueryString(), "");
        query = query.substring(0, Math.min(query.length(), 8193)); // enough for rlserver to see that it is too long
        Limiter.Decision decision;
        try {
            decision = limiter.check(request.getRemoteAddr(), request.getMethod() + " " + path + "?" + query, key);
        } catch (IllegalArgumentException e) {
            response.sendError(400);
            return;
        }
        if (decision.remaining() >= 0) {
            response.setHeader("X-RateLimit-Remaining", String.valueOf(decision.remaining()));
        }
        if (!decision.allowed()) {
            response.setHeader("Retry-After", String.valueOf(Math.max(1, (decision.waitMs() + 999) / 1000)));
            response.sendError(429);
        } else if (DOT_SEGMENT.matcher(path).find()) {
            response.sendError(400);
        } else {
            chain.doFilter(request, response);
        }
    }
}
