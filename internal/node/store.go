package node

import (
	"math"
	"path"
	"path/filepath"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/index"
)

// SidecarIndex is the geometry of a sidecar's key index: files of 5.5 MB, to suit small disks.
var SidecarIndex = index.Geometry{Slots: 1 << 16, Entries: 1 << 18}

// brokerStore returns the broker's store, opening it on the first call.
func (n *Node) brokerStore(c *configs.Config) (*spool.Spool, error) {
	b := &c.Broker
	options := storeOptions(storeDir(c, configs.RoleBroker, b.Store), b.Flush, b.FlushInterval, b.FlushWindow, b.Store, b.MaxMessage)
	if b.Store.Index {
		options.Index = index.RocketMQ
	}
	var err error
	if options.DelayLevels, err = message.ParseDelayLevels(b.DelayLevels); err != nil {
		return nil, err
	}
	return n.openStore(configs.RoleBroker, options)
}

// sidecarStore returns the sidecar's store, opening it on the first call.
func (n *Node) sidecarStore(c *configs.Config) (*spool.Spool, error) {
	s := &c.Sidecar
	options := storeOptions(storeDir(c, configs.RoleSidecar, s.Store), s.Flush, s.FlushInterval, s.FlushWindow, s.Store, s.MaxMessage)
	options.KeepUnread, options.PackQueues = true, true
	if s.Store.Index {
		options.Index = SidecarIndex
	}
	var err error
	if options.DelayLevels, err = message.ParseDelayLevels(s.DelayLevels); err != nil {
		return nil, err
	}
	return n.openStore(configs.RoleSidecar, options)
}

// openStore locks and recovers the store of a role, unless it is open already.
func (n *Node) openStore(role string, o spool.Options) (*spool.Spool, error) {
	if store := n.stores[role]; store != nil {
		return store, nil
	}
	o.Logger, o.FS = n.log.With("store", role), n.options.FS
	store, err := spool.Open(o)
	if err != nil {
		return nil, err
	}
	n.stores[role] = store
	n.closers = append(n.closers, store.Close)
	n.supervisor.addDependency(role+" store", store.Run)
	return store, nil
}

func storeDir(c *configs.Config, role string, s configs.Store) string {
	if s.Dir != "" {
		return s.Dir
	}
	return filepath.Join(c.Data, role)
}

func storeOptions(dir, flush string, interval, window configs.Duration, s configs.Store, maxMessage configs.Size) spool.Options {
	o := spool.Options{
		Dir: dir, SegmentBytes: int64(s.Segment), FlushInterval: time.Duration(interval), MaxBytes: int64(s.MaxBytes),
		MaxAge: time.Duration(s.MaxAge), MaxMessageBytes: int(maxMessage),
		FlushWindow: time.Duration(window), MinFree: int64(s.MinFree), MaxUsed: int(s.MaxUsed),
		PlainRecords: !s.RecordCRC,
	}
	if len(s.TopicMaxAge) > 0 {
		o.TopicMaxAge = topicAges(s.TopicMaxAge)
	}
	if flush == configs.FlushAsync {
		o.Flush = spool.FlushAsync
	}
	if o.MaxAge == 0 {
		o.MaxAge = math.MaxInt64 // no age limit
	}
	return o
}

// topicAges returns a lookup of a topic's maximum age; the first matching pattern wins. The topics of
// delayed messages and transactions never match, because their messages are pending whatever their age.
func topicAges(rules []configs.TopicAge) func(topic string) (time.Duration, bool) {
	return func(topic string) (time.Duration, bool) {
		switch topic {
		case message.TopicSchedule, message.TopicWheelTimer, message.TopicTransactionHalf, message.TopicTransactionOp:
			return 0, false
		}
		for _, rule := range rules {
			for _, pattern := range rule.Topics {
				if ok, _ := path.Match(pattern, topic); ok {
					return time.Duration(rule.MaxAge), true
				}
			}
		}
		return 0, false
	}
}
