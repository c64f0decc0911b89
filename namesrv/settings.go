package namesrv

import (
	"context"
	"maps"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/rocketmq/settings"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// The settings that operators may change while a name server runs, by Apache's names.
var (
	orderMessages = settings.Switch("orderMessageEnable")
	scanMillis    = settings.Number("scanNotActiveBrokerInterval", 100, time.Hour.Milliseconds())
)

// live is what may change.
type live struct {
	table         *settings.Table
	orderMessages atomic.Bool
	scanMillis    atomic.Int64 // between two looks for silent brokers
}

// resume lets what operators have changed take the place of what is configured.
func (l *live) resume(o *Options) (err error) {
	if l.table, err = settings.Open(o.FS, o.SettingsPath, o.Logger, time.Now); err != nil {
		return err
	}
	l.orderMessages.Store(orderMessages.At(l.table, o.OrderMessages))
	l.scanMillis.Store(scanMillis.At(l.table, o.ScanInterval.Milliseconds()))
	l.table.Serve(
		orderMessages.Live(l.orderMessages.Load, func(on bool) error { l.orderMessages.Store(on); return nil }),
		scanMillis.Live(l.scanMillis.Load, func(ms int64) error { l.scanMillis.Store(ms); return nil }),
	)
	return nil
}

func (l *live) scanInterval() time.Duration {
	return time.Duration(l.scanMillis.Load()) * time.Millisecond
}

// updateConfig answers 318.
func (h *handlers) updateConfig(_ context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	changes, err := protocol.ParseJavaProperties(req.Body)
	if err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	return handler.Result(h.live.table.Update(changes, c.RemoteAddr()))
}

// config answers 319.
func (h *handlers) config(_ context.Context, c *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
	values := map[string]string{
		"kvConfigPath": h.kvPath, "listenPort": strconv.Itoa(int(c.LocalAddr().Port())), "bindAddress": c.LocalAddr().Addr().String(),
		"clusterTest": "false", "enableAllTopicList": "true", "enableTopicList": "true", "returnOrderTopicConfigToBroker": "true",
		"supportActingMaster": "false", "notifyMinBrokerIdChanged": "false",
	}
	maps.Copy(values, h.live.table.Values())
	return answerBytes(nil, protocol.FormatJavaProperties(values))
}
