<?php
// An API whose requests pass only if the policies of rlserver allow them.

/**
 * Returns the reply of RL.CHECK, false if the URI or the key is ambiguous or too long, or null if
 * rlserver is unavailable.
 */
function decide(string $client, string $uri, string $key): array|false|null
{
    [$host, $port] = explode(':', getenv('RLSERVER') ?: '127.0.0.1:7379');
    $timeout = (getenv('LIMITER_TIMEOUT_MS') ?: 200) / 1000;
    $limiter = new Redis();
    try {
        // Reuse a persistent connection, and give up on a decision after the timeout.
        $limiter->pconnect($host, (int) $port, $timeout);
        $limiter->setOption(Redis::OPT_READ_TIMEOUT, $timeout);
        $reply = $limiter->rawCommand('RL.CHECK', $client, 'URI', $uri, 'APIKEY', $key);
        return $reply ?: (preg_match('/URI|APIKEY/', $limiter->getLastError() ?? '') ? false : null);
    } catch (RedisException) {
        if ($limiter->isConnected()) {
            $limiter->close(); // otherwise the next request could read this one's late reply
        }
        return null;
    }
}

// Send the URI as the visitor wrote it. If a client's record has the key, its name replaces the address.
$route = $_SERVER['REQUEST_METHOD'] . ' ' . explode('?', $_SERVER['REQUEST_URI'])[0];
$query = substr($_SERVER['QUERY_STRING'] ?? '', 0, 8193); // enough for rlserver to see that it is too long
$key = $_SERVER['HTTP_X_API_KEY'] ?? '';
// rlserver would close the connection after a huge argument, and the request would pass.
$decision = strlen($route . $key) > 16384 ? false : decide($_SERVER['REMOTE_ADDR'], "$route?$query", $key);
if ($decision === false) {
    http_response_code(400);
    exit;
}

header('Content-Type: application/json');
if ($decision !== null) {
    [$allowed, , $remaining, $waitMs] = $decision;
    if (!$allowed) {
        http_response_code(429);
        header('Retry-After: ' . max(1, (int) ceil($waitMs / 1000)));
        exit('{"title":"Too many requests"}');
    }
    header("X-RateLimit-Remaining: $remaining");
}
echo json_encode(['a', 'b']);
