// Asks for a decision for each key on standard input. Takes a gateway's address, a login, and the library.
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';

const [gateway, username, password, library] = process.argv.slice(2);
const { createClient } = await import(library);

const redis = createClient({ url: `redis://${gateway}`, username, password, disableOfflineQueue: true });
redis.on('error', (error) => console.error(error.message));
await redis.connect();
for await (const key of createInterface({ input: process.stdin })) {
  try {
    const timeout = setTimeout(200).then(() => Promise.reject(new Error('timeout')));
    console.log('allowed', (await Promise.race([redis.sendCommand(['RL.ALLOW', key, '10', '1d']), timeout]))[0]);
  } catch (error) {
    console.log('error', error.message);
  }
}
