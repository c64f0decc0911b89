// Runs the commands of ../grpcdriver_test.go with Apache's Node.js client, concurrently.
const readline = require('node:readline');
const util = require('node:util');
const rocketmq = require('rocketmq-client-nodejs');
const { FilterType, TransactionResolution } = require('rocketmq-client-nodejs/proto/apache/rocketmq/v2/definition_pb');

const clients = new Map(), transactions = new Map(), received = new Map(), callbacks = new Map();
let lastCallback = 0;

const emit = line => console.log(JSON.stringify(line));

const describe = m => ({
  id: m.messageId, topic: m.topic, body: m.body.toString(), tag: m.tag, keys: [...m.keys].sort(),
  properties: Object.fromEntries(m.properties), messageGroup: m.messageGroup, deliverAt: m.deliveryTimestamp?.getTime(),
  priority: m.priority, attempt: m.deliveryAttempt, corrupted: m.corrupted,
});

const build = m => ({
  ...m, body: Buffer.from(m.body), properties: new Map(Object.entries(m.properties ?? {})),
  deliveryTimestamp: m.deliverAt && new Date(m.deliverAt),
});

// Passes a delivery or a transaction check to the test, and resolves to its result.
const ask = (client, m) => new Promise(resolve => {
  callbacks.set(++lastCallback, resolve);
  emit({ callback: lastCallback, client, messages: [describe(m)] });
});

function create(c) {
  const options = {
    endpoints: c.endpoint, namespace: '', requestTimeout: c.timeout * 1000,
    sessionCredentials: c.user ? { accessKey: c.user, accessSecret: c.password } : undefined,
  };
  const topics = c.topic.split(',');
  if (c.op === 'producer') {
    return new rocketmq.Producer({ ...options, topic: topics, checker: { check: async m => TransactionResolution[await ask(c.client, m)] } });
  }
  options.consumerGroup = c.group;
  options.subscriptions = new Map(topics.map(topic => [topic, new rocketmq.FilterExpression(c.filter, c.sql ? FilterType.SQL : FilterType.TAG)]));
  if (c.op === 'simple') {
    return new rocketmq.SimpleConsumer({ ...options, awaitDuration: c.seconds * 1000 });
  }
  return new rocketmq.PushConsumer({ ...options, messageListener: { consume: async m => rocketmq.ConsumeResult[await ask(c.client, m)] } });
}

async function execute(c) {
  const client = clients.get(c.client), handle = `${c.client} ${c.handle}`;
  switch (c.op) {
    case 'producer': case 'simple': case 'push':
      clients.set(c.client, create(c));
      return void await clients.get(c.client).startup();
    case 'send': {
      const receipt = await client.send(build(c.message));
      return { messageId: receipt.messageId, handle: receipt.recallHandle };
    }
    case 'prepare': {
      const transaction = client.beginTransaction();
      const { messageId } = await client.send(build(c.message), transaction);
      transactions.set(messageId, transaction);
      return { messageId };
    }
    case 'commit':
      return transactions.get(c.handle).commit();
    case 'rollback':
      return transactions.get(c.handle).rollback();
    case 'recall':
      return { messageId: (await client.recallMessage(c.topic, c.handle)).messageId };
    case 'receive': {
      const messages = await client.receive(c.max, c.seconds * 1000);
      messages.forEach(m => received.set(`${c.client} ${m.messageId}`, m));
      return { messages: messages.map(describe) };
    }
    case 'ack':
      return client.ack(received.get(handle));
    case 'invisible':
      return client.changeInvisibleDuration(received.get(handle), c.seconds * 1000);
    case 'close':
      return client.shutdown();
    case 'return':
      return callbacks.get(c.callback)(c.result);
    default:
      throw new Error(`unknown command ${c.op}`);
  }
}

readline.createInterface({ input: process.stdin }).on('line', line => {
  const c = JSON.parse(line);
  execute(c).then(result => emit({ id: c.id, ...result }), error => emit({ id: c.id, error: util.inspect(error, { depth: 5 }) }));
}).on('close', () => process.exit());
