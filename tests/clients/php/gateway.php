<?php

// Asks for a decision for each key on standard input. Takes a gateway's address and a login.
[, $gateway, $user, $password] = $argv;
[$host, $port] = explode(':', $gateway);

while ($key = fgets(STDIN)) {
    $redis = new Redis(); // as in each request of a web application
    try {
        $redis->pconnect($host, (int) $port, 0.2, null, 0, 0.2, ['auth' => [$user, $password]]);
        $decision = $redis->rawCommand('RL.ALLOW', trim($key), 10, '1d');
        echo $decision ? "allowed $decision[0]\n" : "error {$redis->getLastError()}\n";
    } catch (RedisException $error) {
        $redis->close(); // otherwise the next call would read the late reply
        echo "error {$error->getMessage()}\n";
    }
}
