// Asks for a decision for each key on standard input. Takes the nodes' comma-separated addresses, a login, the library,
// and for TLS a CA file.
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';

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
  disableClientInfo: true, // otherwise ioredis 5 never connects again if a node fails during the login
});

redis.on('error', (error) => console.error(error.message));
for await (const key of createInterface({ input: process.stdin })) {
  try {
    console.log('allowed', (await redis.call('RL.ALLOW', key, 10, '1d'))[0]);
  } catch (error) {
    console.log('error', error.message);
  }
}
