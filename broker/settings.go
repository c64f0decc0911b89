package broker

import (
	"context"
	"math"
	"time"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/broker/transaction"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/rocketmq/settings"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// The settings that operators may change while a broker runs, by Apache's names.
var (
	autoCreateTopics = settings.Switch("autoCreateTopicEnable")
	autoCreateGroups = settings.Switch("autoCreateSubscriptionGroup")
	defaultQueues    = settings.Number("defaultTopicQueueNums", 1, 1024)
	maxPullMessages  = settings.Number("maxTransferCountOnMessageInMemory", 1, 4096)
	notifyConsumers  = settings.Switch("notifyConsumerIdsChangedEnable")
	permission       = settings.Number("brokerPermission", 0, int64(readWrite))
	reservedHours    = settings.Number("fileReservedTime", 1, math.MaxInt64/int64(time.Hour))
	maxDiskUsed      = settings.Number("diskMaxUsedSpaceRatio", 0, 100)
	resetHere        = settings.Switch("useServerSideResetOffset")

	transactionTimeout  = settings.Number("transactionTimeOut", 1, maxMillis)
	transactionInterval = settings.Number("transactionCheckInterval", 1, maxMillis)
	transactionChecks   = settings.Number("transactionCheckMax", 1, 127)
)

// maxMillis is the longest time that a setting in ms takes: ten years.
const maxMillis = 10 * 365 * 86400 * 1000

const readWrite = protocol.PermRead | protocol.PermWrite

// resume lets what operators have changed take the place of what is configured.
func (b *Broker) resume(o *Options, sp *spool.Spool) (err error) {
	b.settings, err = settings.Open(o.FS, o.tablePath(settingsFile), o.Logger, o.Now)
	if err != nil {
		return err
	}
	return sp.SetRetention(b.applySettings(b.settings, o, sp.Retention()))
}

// applySettings replaces the configured values in o and c.live by those in t, and returns what t makes of the configured retention.
func (c *core) applySettings(t *settings.Table, o *Options, kept spool.Retention) spool.Retention {
	o.AutoCreateTopics = autoCreateTopics.At(t, o.AutoCreateTopics)
	o.DefaultQueues = int(defaultQueues.At(t, int64(o.DefaultQueues)))
	o.autoCreateGroups = autoCreateGroups.At(t, true)
	c.live.MaxPullMessages.Store(maxPullMessages.At(t, int64(o.MaxPullMessages)))
	c.live.NotifyConsumers.Store(notifyConsumers.At(t, true))
	c.live.ResetOnBroker.Store(resetHere.At(t, true))
	c.live.Permission.Store(int32(permission.At(t, int64(readWrite))))

	asked := &o.Transactions
	asked.Timeout = time.Duration(transactionTimeout.At(t, asked.Timeout.Milliseconds())) * time.Millisecond
	asked.CheckInterval = time.Duration(transactionInterval.At(t, asked.CheckInterval.Milliseconds())) * time.Millisecond
	asked.MaxChecks = int(transactionChecks.At(t, int64(asked.MaxChecks)))

	configured := int64(kept.MaxAge / time.Hour) // there may be minutes beside
	if hours := reservedHours.At(t, configured); hours != configured {
		kept.MaxAge = time.Duration(hours) * time.Hour
	}
	kept.MaxUsed = int(maxDiskUsed.At(t, int64(kept.MaxUsed)))
	return kept
}

// serveSettings says how each of them changes from now on.
func (b *Broker) serveSettings(sp *spool.Spool) {
	template := func(change func(*topics.Template)) error {
		next := b.topics.Template()
		change(&next)
		return b.topics.SetTemplate(next)
	}
	retention := func(change func(*spool.Retention)) error {
		next := sp.Retention()
		change(&next)
		return sp.SetRetention(next)
	}
	questions := func(change func(*transaction.Limits)) error {
		next := b.transactions.Limits()
		change(&next)
		b.transactions.SetLimits(next)
		return nil
	}
	b.settings.Serve(
		transactionTimeout.Live(func() int64 { return b.transactions.Limits().Timeout.Milliseconds() }, func(ms int64) error {
			return questions(func(l *transaction.Limits) { l.Timeout = time.Duration(ms) * time.Millisecond })
		}),
		transactionInterval.Live(func() int64 { return b.transactions.Limits().CheckInterval.Milliseconds() }, func(ms int64) error {
			return questions(func(l *transaction.Limits) { l.CheckInterval = time.Duration(ms) * time.Millisecond })
		}),
		transactionChecks.Live(func() int64 { return int64(b.transactions.Limits().MaxChecks) }, func(n int64) error {
			return questions(func(l *transaction.Limits) { l.MaxChecks = int(n) })
		}),
		autoCreateTopics.Live(func() bool { return b.topics.Template().On }, func(on bool) error {
			return template(func(t *topics.Template) { t.On = on })
		}),
		defaultQueues.Live(func() int64 { return int64(b.topics.Template().Queues) }, func(n int64) error {
			return template(func(t *topics.Template) { t.Queues = int(n) })
		}),
		autoCreateGroups.Live(b.groups.AutoCreate, func(on bool) error { b.groups.SetAutoCreate(on); return nil }),
		maxPullMessages.Live(b.live.MaxPullMessages.Load, func(n int64) error { b.live.MaxPullMessages.Store(n); return nil }),
		notifyConsumers.Live(b.live.NotifyConsumers.Load, func(on bool) error { b.live.NotifyConsumers.Store(on); return nil }),
		permission.Live(func() int64 { return int64(b.live.Permission.Load()) }, func(n int64) error {
			if err := b.registrar.ChangePermission(int32(n)); err != nil {
				return err
			}
			b.live.Permission.Store(int32(n))
			return nil
		}),
		resetHere.Live(b.live.ResetOnBroker.Load, func(on bool) error { b.live.ResetOnBroker.Store(on); return nil }),
		reservedHours.Live(func() int64 { return int64(sp.Retention().MaxAge / time.Hour) }, func(hours int64) error {
			return retention(func(r *spool.Retention) { r.MaxAge = time.Duration(hours) * time.Hour })
		}),
		maxDiskUsed.Live(func() int64 { return int64(sp.Retention().MaxUsed) }, func(percent int64) error {
			return retention(func(r *spool.Retention) { r.MaxUsed = int(percent) })
		}),
	)
}

// operatorSettings changes settings: 25.
type operatorSettings struct{ table *settings.Table }

func (s *operatorSettings) update(_ context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	changes, err := protocol.ParseJavaProperties(req.Body)
	if err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	return handler.Result(s.table.Update(changes, c.RemoteAddr()))
}
