<?php

// Asks for a decision for each key on standard input. Takes a gateway's address and a login.
require 'Predis/Autoloader.php';
Predis\Autoloader::register();
[, $gateway, $user, $password] = $argv;
[$host, $port] = explode(':', $gateway);

$redis = new Predis\Client([
    'host' => $host, 'port' => $port, 'username' => $user, 'password' => $password,
    'timeout' => 0.2, 'read_write_timeout' => 0.2,
]);
while ($key = fgets(STDIN)) {
    try {
        $decision = $redis->executeRaw(['RL.ALLOW', trim($key), 10, '1d'], $refused);
        echo $refused ? "error $decision\n" : "allowed $decision[0]\n";
    } catch (Predis\PredisException $error) {
        echo "error {$error->getMessage()}\n";
    }
}
