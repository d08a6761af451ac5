<?php
// An API whose requests pass only if the policies of rlserver allow them.

/** Returns the reply of RL.CHECK, or null if rlserver is unavailable. */
function decide(string $client, string $endpoint): ?array
{
    [$host, $port] = explode(':', getenv('RLSERVER') ?: '127.0.0.1:7379');
    $limiter = new Redis();
    try {
        // Reuse a persistent connection, and give up on a decision after 50 ms.
        $limiter->pconnect($host, (int) $port, 0.05);
        $limiter->setOption(Redis::OPT_READ_TIMEOUT, 0.05);
        return $limiter->rawCommand('RL.CHECK', $client, 'ENDPOINT', $endpoint) ?: null;
    } catch (RedisException) {
        if ($limiter->isConnected()) {
            $limiter->close(); // otherwise the next request could read this one's late reply
        }
        return null;
    }
}

// Names by API key. A key must not become a client, because clients are shown in clear.
$customers = ['ada-secret' => 'ada', 'bob-secret' => 'bob'];
$key = $_SERVER['HTTP_X_API_KEY'] ?? '';
$client = $customers[$key] ?? $_SERVER['REMOTE_ADDR'];
// Decode the path as routers do. Otherwise /%6Cogin would bypass a policy for /login.
$path = str_replace('?', '%3F', rawurldecode(explode('?', $_SERVER['REQUEST_URI'])[0]));
if (strlen($path) > 2000) { // RL.CHECK accepts endpoints of at most 2,048 bytes
    http_response_code(414);
    exit;
}
$decision = decide($client, "{$_SERVER['REQUEST_METHOD']} $path");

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
