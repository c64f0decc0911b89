// Package kafka is the driver for Apache Kafka. It uses franz-go's codecs and SASL mechanisms, and not its client,
// which buffers and retries records by itself.
//
// Each request of a source is one transaction (transaction.go). Besides the records it writes the source's cursor to
// the compacted topic CursorTopic, which unlike a group's offsets never expires (cursors.go). After any failure the
// source initializes its transactional id again. That fences its requests that are still in the network and ends
// its open transaction, so the cursor that it reads next is final (but see markers.go). No transaction follows a failed
// request under one producer epoch, which makes the original transaction protocol safe.
// Every broker from 2.1 speaks that.
//
// With Options.NoTransactions, or where the cluster refuses them (fallback.go), the driver is an idempotent producer
// (idempotent.go). Its state is only in memory, so it declares forward.DedupNone, and tells the core of each message
// that it will not repeat (retries.go). In both modes, a partition that ends before an acknowledged offset shows a
// loss (audit.go). timestamps.go replaces a wrong clock, and trials.go finds a record at which a broker closes the connection.
//
// Lock order: a source's State, cursors.reading or sequences.adding, a broker's dialing, a conn's writing. All other
// locks are leaves.
package kafka
