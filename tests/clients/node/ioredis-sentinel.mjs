// Asks for a decision 20 times a second. Takes the nodes' comma-separated addresses, a login, the library, and for TLS
// a CA file.
import { readFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';

const [addresses, username, password, library, ca] = process.argv.slice(2);
const { Redis } = await import(library);
const nodes = addresses.split(',').map((address) => address.split(':')).map(([host, port]) => ({ host, port: +port }));
const tls = ca && { ca: readFileSync(ca) };

// Copy these lines. They connect through Sentinel, with timeouts and without retries:
const redis = new Redis({
  name: 'rlserver', sentinels: nodes,
  username, password, sentinelUsername: username, sentinelPassword: password,
  tls, sentinelTLS: tls, enableTLSForSentinelMode: true,
  commandTimeout: 200, sentinelCommandTimeout: 200, connectTimeout: 500, socketTimeout: 500,
  maxRetriesPerRequest: 0, enableOfflineQueue: false, enableReadyCheck: false,
});

redis.on('error', (error) => console.log('error', error.message));
for (;; await setTimeout(50)) {
  try {
    console.log('allowed', (await redis.call('RL.ALLOW', username, 1000, '1s'))[0]);
  } catch (error) {
    console.log('error', error.message);
  }
}
