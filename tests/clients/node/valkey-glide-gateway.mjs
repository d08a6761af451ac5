// Asks for a decision for each key on standard input. Takes a gateway's address and a login.
import { createInterface } from 'node:readline';

import { GlideClient, Logger } from '@valkey/valkey-glide';

const [gateway, username, password] = process.argv.slice(2);
const [host, port] = gateway.split(':');
Logger.init('off');

const redis = await GlideClient.createClient({
  addresses: [{ host, port: +port }], credentials: { username, password }, requestTimeout: 200,
});
for await (const key of createInterface({ input: process.stdin })) {
  try {
    console.log('allowed', (await redis.customCommand(['RL.ALLOW', key, '10', '1d']))[0]);
  } catch (error) {
    console.log('error', error.message);
  }
}
