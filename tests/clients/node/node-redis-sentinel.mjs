// Asks for a decision for each key on standard input. Takes the nodes' comma-separated addresses, a login, and the
// library.
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';

const [addresses, username, password, library] = process.argv.slice(2);
const { createSentinel } = await import(library);
const nodes = addresses.split(',').map((address) => address.split(':')).map(([host, port]) => ({ host, port: +port }));

// Copy these lines. They connect through Sentinel, with timeouts and without retries:
const options = { username, password, pingInterval: 200, socket: { connectTimeout: 500, socketTimeout: 500 } };
const redis = createSentinel({
  name: 'rlserver', sentinelRootNodes: nodes, sentinelClientOptions: options, nodeClientOptions: options,
  maxCommandRediscovers: 0, scanInterval: 10000,
});

redis.on('error', (error) => console.error(error.message ?? error));
await redis.connect();
for await (const key of createInterface({ input: process.stdin })) {
  try {
    const reply = redis.sendCommand(false, ['RL.ALLOW', key, '10', '1d']);
    const timeout = setTimeout(200).then(() => Promise.reject(new Error('timeout')));
    console.log('allowed', (await Promise.race([reply, timeout]))[0]);
  } catch (error) {
    console.log('error', error.message);
  }
}
