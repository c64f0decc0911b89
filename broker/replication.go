package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// Replication connects a Broker or a Standby to the replication of its store. The functions may be
// nil, and are called concurrently.
type Replication struct {
	// Address is the advertised address of the replication port. Slaves get it from the name servers.
	Address string
	// StateVersion is the number of promotions. Name servers prefer the master with the higher one.
	StateVersion int64
	// Barrier returns nil once the in-sync slaves have confirmed that this broker was their master after
	// the call began. A Standby does not call it.
	Barrier func() error
	// Status describes the replica. It must not wait for a peer.
	Status func() ReplicaStatus
	// OnMaster receives the master's addresses whenever a Standby learns them from a name server or from
	// request 906. It must not block.
	OnMaster func(brokerAddr, haAddr string)
	// DialMaster returns a connection to the serving master, which treats it as one from client. A Standby
	// relays the writes of Apache's clients through it. It may wait briefly for a master.
	DialMaster func(ctx context.Context, client netip.AddrPort) (net.Conn, error)
	// RegisterAsMaster makes a Standby register as broker 0, the only one whose Address name servers pass
	// on. It is for a master that waits for slaves that do not know it yet.
	RegisterAsMaster bool
	// Elected says that controllers elect the master. A send that is stored but not committed then fails with
	// SYSTEM_ERROR: clients treat FLUSH_SLAVE_TIMEOUT and FLUSH_DISK_TIMEOUT as stored, and an election may
	// discard the message.
	Elected bool
}

// ReplicaStatus is what a broker reports about replication to RocketMQ's tools.
type ReplicaStatus struct {
	Master bool   // the role in force; also true for a master that waits for its slaves
	State  string // such as "serving" or "following"
	Async  bool   // the master does not wait for slaves
	// InSync is true for a master, and for a slave in the in-sync set.
	InSync bool
	// InSyncReplicas and MinInSync count the master too.
	InSyncReplicas, MinInSync int
	// LagBytes is how far a slave's log is behind its master's. For a master it is the largest lag of its slaves.
	LagBytes int64
	// MasterAddress is the replication address of a slave's master while it is connected.
	MasterAddress string
	Slaves        []SlaveStatus
	// Epochs are those of the log, oldest first.
	Epochs []Epoch
}

// SlaveStatus is a master's view of one slave.
type SlaveStatus struct {
	Address           string
	Connected, InSync bool
	// Acknowledged is the log offset that the slave has confirmed, and LagBytes its distance from the log's end.
	Acknowledged, LagBytes int64
}

// suspension returns a function that reports why the master has too few replicas, or nil if the store is
// not replicated.
func (o *Options) suspension(sp *spool.Spool) func() error {
	if o.Replication == nil {
		return nil
	}
	return sp.Suspended
}

// MergeCommits raises consumer offsets to those that a slave accepted; data is the result of its
// Standby.Commits. It does not block, and may be called before or during Run.
func (b *Broker) MergeCommits(data []byte) error {
	if len(data) == 0 {
		return nil
	}
	if len(data) > offsets.MaxCommitsBytes {
		return fmt.Errorf("cannot merge a slave's offsets: they have %d bytes, and the limit is %d", len(data), offsets.MaxCommitsBytes)
	}
	return b.offsets.Merge(data, b.offsetStore())
}

// runOffsets saves the offsets until ctx ends. A master then keeps those that its slaves have not confirmed.
func (b *Broker) runOffsets(ctx context.Context) error {
	err := b.spool.UseBallast(func() error { return b.offsets.Run(ctx) }) // a second call only repeats the final save
	if err == nil || !b.produce.replicated {
		return err
	}
	if err := b.offsets.KeepUnsaved(b.spool.State().FS(), b.slaveOffsets, b.offsetStore()); err != nil {
		b.produce.log.Error("consumer offsets may be lost", "err", err)
	}
	return err
}

func (c *core) offsetStore() offsets.Store {
	return offsets.Store{Log: c.spool, Term: c.registrar.Term(), QueueEnd: c.queueEnd}
}

// queueEnd returns the offset after the last readable message of a queue.
func (c *core) queueEnd(topic string, id int32) int64 {
	if q := c.spool.LookupQueue([]byte(topic), id); q != nil {
		return q.Max()
	}
	return 0
}

// suspensionError gives the error of a table that cannot change during a suspension the code 14.
func suspensionError(err error) error {
	if errors.Is(err, spool.ErrSuspended) {
		return storeError(err)
	}
	return err
}

// tableWriters are the requests that cannot succeed without the slaves, and would wait for them under a lock.
var tableWriters = [...]protocol.RequestCode{
	protocol.UpdateAndCreateTopic, protocol.UpdateAndCreateTopicList, protocol.UpdateAndCreateStaticTopic, protocol.DeleteTopicInBroker, protocol.CleanUnusedTopic,
	protocol.UpdateAndCreateSubscriptionGroup, protocol.UpdateAndCreateSubscriptionGroupList, protocol.DeleteSubscriptionGroup,
	protocol.UpdateAndGetGroupForbidden, protocol.SetMessageRequestMode, protocol.InvokeBrokerToResetOffset, protocol.CloneGroupOffset,
	protocol.UpdateBrokerConfig, protocol.PopRollback, protocol.ResumeCheckHalfMessage, protocol.RecallMessage, protocol.OpenLanding,
	protocol.ForgetEdge, protocol.EnrollEdge, protocol.RevokeEdge, protocol.StartRollout,
	protocol.AuthCreateUser, protocol.AuthUpdateUser, protocol.AuthDeleteUser,
	protocol.AuthCreateACL, protocol.AuthUpdateACL, protocol.AuthDeleteACL,
	protocol.ExchangeEnrollments,
}

// onlyReadsEnrollments keeps a suspended master open to edges while its table is current.
func onlyReadsEnrollments(req *protocol.Command) bool {
	var exchange enroll.Exchange
	return req.RequestCode() == protocol.ExchangeEnrollments && json.Unmarshal(req.Body, &exchange) == nil && exchange.Rows == nil
}

// rejectWhileSuspended makes the tableWriters fail at once while the spool is suspended. A request that
// began earlier waits until its change is confirmed or the broker stops.
func rejectWhileSuspended(table remoting.Table, sp *spool.Spool) {
	for _, code := range tableWriters {
		route := table[code]
		handler := route.Handler
		if handler == nil {
			continue
		}
		route.Handler = func(ctx context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
			if err := sp.Suspended(); err != nil && !onlyReadsEnrollments(req) {
				return nil, storeError(err)
			}
			return handler(ctx, c, req)
		}
		table[code] = route
	}
}

// stopError returns the error for Run. A master that steps down cannot confirm its last saves. That is no
// failure, because the next start recovers as after a crash.
func (b *Broker) stopError(err error) error {
	if err == nil || !b.produce.replicated || !errors.Is(b.spool.Writable(), spool.ErrClosed) {
		return err
	}
	b.produce.log.Info("the last changes were not confirmed by the slaves; the next master recovers without them", "err", err)
	return nil
}
