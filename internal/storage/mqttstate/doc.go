// Package mqttstate keeps persistent MQTT sessions across restarts and fail-overs.
//
// The server reports each change of a persistent session to its [Session]. Those calls never wait for
// the disk. [Store.Run] writes the changes in order, within a second or as soon as [Store.Sync] asks.
// After a crash, [Open] returns the sessions as they were at one instant, no earlier than the last
// successful Sync. There is no file and no write while there is no session.
//
// # When the server must call Sync
//
//	before sending     changes that must be durable
//	CONNACK            Create, Delete, Connect, SetWill
//	SUBACK, UNSUBACK   Subscribe, Unsubscribe, Enqueue of retained messages
//	PUBACK, PUBREC     Enqueue for each subscriber; for QoS 2 also Received
//	PUBCOMP            EndReceive
//	PUBLISH of QoS 2   Sent
//	PUBREL             Released
//
// If Sync fails, the server closes the connection without sending the packet. A connection that has
// changed no persistent session needs no Sync.
//
// # Receiving at QoS 2
//
// The spool and this store are flushed separately. A message is stored exactly once because its intent
// is durable first:
//
//	step                                      a crash after it leaves
//	BeginReceive, Sync                        an intent that Resolve drops: the repeated PUBLISH is stored
//	store with Receipt.MessageID              an intent that Resolve turns into Stored: it is only delivered
//	Atomically(Enqueue..., Received), Sync    Delivered: it is only acknowledged
//	PUBREC; on PUBREL: EndReceive, Sync       a free packet id
//
// The cursors of package landing do not serve here. A client may repeat a packet id for as long as its
// session lasts, which is longer than their window, and a key for each message would displace those of others.
//
// # Time
//
// Edge hosts boot with a wrong date, so sessions and wills age only while the store runs. A message's
// expiry also counts the downtime by the wall clock, unless that clock went back.
//
// # Failures
//
// A torn end of the file was never confirmed and is ignored. Damage elsewhere discards all sessions,
// because a session that lacks an unknown change could lose messages silently, whereas a client that
// is told that it has no session subscribes again. See [Restored.Damage].
//
// While the disk is full or failing, Sync and [Store.Err] return the error, and the store tries again
// every second. On a master, Sync also waits for the slaves. Neither case blocks other calls
// or lets memory grow: a large backlog of changes is replaced by a snapshot.
//
// Locks are taken in this order: Store.group, the caller's own, Store.mu.
//
// # The file
//
// A frame is synced before the next is written. A snapshot goes to mqttSessions.tmp, which is synced and renamed: at a
// start, after an I/O error, and when the file has doubled. docs/contributing/formats-sidecar.md#mqtt-sessions has the format.
package mqttstate
