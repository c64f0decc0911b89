// Package client is a RocketMQ client for a Sluice sidecar, a Sluice cluster or an Apache RocketMQ cluster.
//
//	c, err := client.Connect(ctx, client.Options{NameServers: []string{"127.0.0.1:9876"}})
//	defer c.Close()
//	p, err := c.NewProducer(client.ProducerOptions{Group: "shop"})
//	result, err := p.Send(ctx, client.NewMessage("orders", body, client.WithTag("paid")))
//
// A [Client] holds the connections, routes and heartbeats that its producers and consumers share.
// A sidecar is its own name server, at its port or at "unix:/run/sluice/rocketmq.sock".
//
// A [Producer] sends synchronously, asynchronously or one-way, in transactions, and as requests that await a reply.
//
// [Client.Consume] calls a handler for each message: concurrently or in order, shared among the members
// of a group or broadcast to all. A [PullConsumer] returns messages when the caller polls.
// A [PopConsumer] acknowledges each message separately. All deliver at least once.
//
// Producers and consumers have a Stats method, and [TraceHook] carries OpenTelemetry's context. Package sluicetest
// runs a real broker in your tests, and package cmd/embedded runs a sidecar in your program.
//
// Test errors with errors.Is against the Err variables. docs/reference/sdk.md in the repository is an overview.
//
// Apache's name server does not check credentials, so there the first send or consumer reports wrong ones, and not
// Connect. Use package admin with a client that has no Namespace.
//
// # Sending
//
// A body must have 1 byte to 4 MiB. A received message can be sent on: it keeps its id, its properties and its retry
// count, but not its transaction or a delay that is over. If a sidecar's stream orders by another property than the
// ordering key, give both the same value. Recall needs store.index on Sluice's broker.
//
// Apache RocketMQ 4 has delay levels but no timers. A message with WithDelay or WithDeliveryTime is never sent to it,
// and fails with ErrUnsupported unless it can go to a newer broker.
//
// A nil error means that the message is stored, regardless of SendResult.Status. FlushSlaveTimeout from a sidecar
// means that its upstream has not acknowledged in time; do not send again. From a master it means that a fail-over
// may lose the message; send again if you prefer a duplicate to a loss.
//
// Messages that SendAsync has buffered are lost if the process dies; for outages of more than a few seconds, send
// through a sidecar. Batches have up to 256 KiB and no linger time. The messages of a batch share a born timestamp,
// which can be 100 ms early.
//
// # Retries and duplicates
//
// A producer numbers its messages, so a Sluice sidecar or broker group stores a retry once and responds with the first
// result, also after a restart or a fail-over. This covers Send, SendAll, SendAsync, SendTransaction, Request and the
// Outbox. Each call is a new send: a message that you send twice is stored twice, even with the same id.
//
// After an attempt with an unknown outcome, a retry goes to the same queue. If the message has an ordering key or a
// Selector, or its topic has no other healthy broker, it does so until the timeout. Otherwise it moves to another
// broker after half of the timeout, or as soon as a broker without replicas is found to hang.
//
// Broker groups do not know what others have stored, and Apache's broker and Sluice's releases without this feature
// store every retry. If a message may have been stored twice for one of these reasons, its result has PossibleDuplicate.
// Both copies have the same id. An error that wraps ErrUnavailable but not ErrNotSent means that the message may be
// stored; send it again with WithID, so that consumers, or a server with the key deduplicate, can recognize it.
//
// # Unhealthy servers
//
// A server that lets a request time out counts as hung until it responds to a ping. Messages without an ordering key,
// look-ups and a consumer's start pass it over. While another server could be asked, an attempt gets half of the time
// that is left, so the first request that meets a hung server succeeds too. A message with an ordering key keeps its
// queue, and fails if that broker does not respond in time. A topic that one name server lacks is looked up at the others.
//
// # Fail-over
//
// Producers and consumers use the new master of a replicated broker within a second of its registration. List all
// name servers, or both sidecars of a pair, in Options.NameServers.
//
//   - A request in flight to the old master ends when the new one is known. A send is then repeated there.
//   - Send, SendAll, SendTransaction and Ack keep trying until their timeout, also while none of several name
//     servers responds. The default of 3 s covers a switchover and a killed master. To cover the election after a
//     master stops responding, set it to 10 s or use SendAsync.
//   - A master with too few slaves or a full disk looks like a fail-over, so a send can take the whole timeout
//     before it returns ErrBusy.
//   - If the topic is also on other brokers, an ordering key or a Selector keeps its queue, and its sends fail with
//     ErrUnavailable until the broker is back or "sluice cluster forget" has retired it. Other messages go elsewhere at
//     once. Apache's name server forgets a broker group when its last member stops, so keys move there.
//   - If a name server still lists the old master, the higher term wins, and the client changes its name server.
//   - While a broker has no master, consumers read from a slave and commit there, and never rewind. Orderly and pop
//     consumers wait.
//
// Once a route has a replicated broker, the client keeps one long-polling request open at each Sluice name server.
// With a pair of sidecars, it tries the slave's port every 400 ms while the master sends nothing. With Apache's
// name server, it refreshes a route after a failure and every 30 s, so an unresponsive master costs one timeout: up to
// 3 s for a send and 30 s for a pull.
//
// # Consuming
//
// A client can have one consumer per group. A crash or a rebalance repeats the messages since the last commit.
// Members whose subscriptions differ miss messages. Text in Subscription.Tags that looks like a condition is
// rejected, and Apache's broker needs enablePropertyFilter=true for SQL92. A consumer waits while an operator has
// disabled its group or topic.
//
// A failed message goes back to the broker, and comes again after 10 s, 30 s, 1 min and so on up to 2 h. Dead
// letters are in the topic %DLQ%<group>, which any group can read. If the broker cannot take a message back, the
// consumer retries it locally, with any changes that the handler has made. A group with retryQueueNums=0 discards
// failed messages.
//
// A popped message becomes a dead letter after the group's retryMaxTimes at Sluice's broker, and never at Apache's,
// which supports pop from version 5. A broker's crash repeats recently acknowledged ones.
//
// A broadcasting member replaces its OffsetFile atomically at each commit, and keeps a .lock file beside it. A
// second consumer on the same file, another group's file and a damaged file are errors; delete the file to start
// over.
//
// A position, also in an OffsetFile, carries the epoch of its queue. If the broker was wiped or restored, has lost
// messages in a fail-over, or the topic was created again, the consumer logs a warning, delivers what it has
// pulled, and continues where the two histories diverge. Sluice checks the epoch in every pull, commit and
// send-back. With Apache's broker the consumer checks it after an outage, once it has pulled a message.
//
// ConsumerOptions.MaxBytes bounds the memory of all queues together. A queue with a backlog has up to eight pulls in
// flight, if their responses fit. While the limit is reached, some messages are downloaded twice: those that arrive
// then, and those of a paused or blocked queue that holds more than its share.
//
// Consumers respond to "sluice group reset", and to mqadmin's consumerStatus and queryMsgById -g. A reset discards
// what was pulled, so it also frees a queue that a failing message blocks. Apache's broker announces a reset in
// only one pull response, which a rebalance or Seek of the last 20 s may have abandoned; repeat the reset then.
//
// # Where a group starts
//
// The first member stores the start of all queues at once. FromLast also covers a topic that is created later; with
// ManualAssign it means the end of each queue when it is assigned. A group in a stream's retain_for always starts
// at the oldest retained message.
//
// A new group starts without a broker that cannot be reached, and later reads that broker from the time of its start.
// A group that has had a handler consumer at that broker may have its only offsets there, so it waits for the broker
// unless it finds some elsewhere.
//
// If a broker loses part of a queue and reuses the offsets, a running consumer goes back to the first message that
// is newer than those it has pulled. If it has pulled none from that queue yet, it notices the loss only while the
// queue is shorter than its offset.
//
// # Orderly consumption
//
// A member locks each queue at its broker and renews the lock every 10 s.
//
//   - When a queue moves, the old owner finishes its call, commits and unlocks before the new one starts. During a
//     fail-over it retries the commit and the unlock, each for up to 30 s.
//   - The queues of a killed member wait for up to a minute, until the locks expire.
//   - If a lock cannot be renewed for 30 s, the member stops the queue and cancels its handler's context.
//   - When a connection breaks, queues pause until their locks are renewed. Brokers without replication forget
//     locks when they restart, so a call that is already running can then overlap the next owner's.
//   - Java members of the group need awaitTerminationMillisWhenShutdown, or they can unlock while their listeners
//     still run.
//
// # Coming from rocketmq-client-go
//
//   - NewProducer, Start and Shutdown become Connect, Client.NewProducer and Client.Close.
//   - WithShardingKey becomes WithOrderingKey, and hashing is the default. It uses Java's hash, so keys move to
//     other queues.
//   - SendSync becomes Send or SendAll. SendAsync batches, and keeps the order of each key.
//   - NewTransactionProducer and SendMessageInTransaction become ProducerOptions.Checker and SendTransaction.
//   - NewPushConsumer, Subscribe and Start become Client.Consume. ConsumeSuccess is nil, and ConsumeRetryLater an
//     error.
//   - WithConsumerOrder, BroadCasting, an SQL92 MessageSelector and WithInterceptor become Orderly, Broadcast,
//     Subscription.SQL and Options.Hooks.
//   - AllocateByConsistentHash becomes rebalance.ConsistentHash. It uses Java's ring, so do not mix the two in a
//     group.
//
// # Coming from franz-go or nats.go
//
//   - OnPartitionsAssigned becomes ConsumerOptions.OnAssigned. OnPartitionsRevoked and OnPartitionsLost become OnRevoked.
//   - DisableAutoCommit and CommitRecords become ManualCommit and [PullConsumer.CommitRecords].
//   - NakWithDelay, Term and DoubleAck become [RetryAfter], [ErrDeadLetter] and SyncCommit, or the methods of a [PopConsumer].
//   - AckWait becomes HandlerTimeout, or PopOptions.InvisibleTime.
package client
