package sidecar

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/sidecar/web"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
)

// rocketName is that of the RocketMQ door in Options.Ingest.
const rocketName = "rocketmq"

// A UnixSocket is a way to a door beside its port, or instead of it. It has no TLS.
type UnixSocket struct {
	Path string      // "": there is none
	Mode fs.FileMode // default sockets.DefaultMode
}

// listeners are those of the RocketMQ door and the HTTP door: the port first, then the socket.
type listeners struct {
	rocket, http []net.Listener
	local        *localListener // nil without the HTTP door
}

// ofEngine returns the listeners that the engine serves.
func (l *listeners) ofEngine() []net.Listener {
	if l.local == nil {
		return l.rocket
	}
	return append(slices.Clip(l.rocket), l.local)
}

// open leaves what it has opened to close, after an error too.
func (l *listeners) open(o *Options) (err error) {
	if l.rocket, err = listen(o.Sockets, o.RocketMQ.Listen, o.RocketMQ.Unix); err != nil {
		return fmt.Errorf("open the RocketMQ input: %w", err)
	}
	if l.http, err = listen(o.Sockets, o.HTTP.Listen, o.HTTP.Unix); err != nil {
		return fmt.Errorf("open the HTTP input: %w", err)
	}
	if len(l.http) > 0 {
		l.local = newLocalListener()
	}
	l.openVIP(o)
	if r := o.Replication; r != nil && r.Relayed != nil && o.RocketMQ.Listen != "" {
		l.rocket = append(l.rocket, r.Relayed)
	}
	return nil
}

// openVIP adds the VIP port to the RocketMQ input. Most clients do not need it, so a failure is only logged.
func (l *listeners) openVIP(o *Options) {
	if o.RocketMQ.Listen == "" || o.RocketMQ.VIPListen == "" {
		return
	}
	vip, err := o.Sockets.Listen(o.RocketMQ.VIPListen)
	if err != nil {
		o.Logger.Warn("cannot open the VIP port; Java clients before 4.5 must set vipChannelEnabled=false", "err", err)
		return
	}
	l.rocket = append(l.rocket, vip)
}

func listen(set *sockets.Set, port string, socket UnixSocket) (open []net.Listener, _ error) {
	for _, address := range []string{port, sockets.UnixPrefix + socket.Path} {
		if address == "" || address == sockets.UnixPrefix {
			continue
		}
		l, err := set.ListenMode(address, cmp.Or(socket.Mode, sockets.DefaultMode))
		if err != nil {
			return open, err
		}
		open = append(open, l)
	}
	return open, nil
}

func (l *listeners) close() {
	for _, listener := range slices.Concat(l.rocket, l.http) {
		listener.Close()
	}
}

// farewell is how long doors that stop send their clients on to the next process. Without
// inherited sockets there is nowhere to send them.
func (o *Options) farewell() time.Duration {
	if o.Sockets.Inherited() {
		return 250 * time.Millisecond
	}
	return 0
}

func (s *Sidecar) openIngest(o Options, sp *spool.Spool, queues *queueCounts) (err error) {
	s.ingest, err = ingest.New(ingest.Options{
		Epoch: s.router.Edge.Epoch(), Gaps: s.router.Streams, Screen: s.screen(), Reply: s.reply, Logger: o.Logger,
		Engine: s.engine, Spool: sp, Access: o.Access, Settings: o.Ingest, Visible: s.engine.Visible(nil),
		OrderingKey:  s.orderingKey,
		Queues:       func(topic string) int { return queues.settled(s.engine.Topics(), topic) },
		AssignQueues: queues.keys.Assign, OnRead: s.router.Unrouted.NoteReader,
	})
	if err == nil && len(s.listeners.rocket) > 0 {
		s.ingest.Door(rocketName) // shown before anybody has come
	}
	return err
}

func (s *Sidecar) orderingKey(topic string) (property string, field bodyfield.Path) {
	p := s.router.Streams.Policy(topic)
	return p.OrderingKey, p.KeyField
}

// countDenial counts a request to the RocketMQ input that the engine has denied.
func (s *Sidecar) countDenial() { s.ingest.Door(rocketName).CountDenial() }

// reportFull reports a connection for which the RocketMQ input has no space.
func (s *Sidecar) reportFull() {
	s.ingest.Door(rocketName).Exceeded("connections or file descriptors", "", "a new connection was closed")
}

// guard puts a connection of the engine under the settings of its door.
func (s *Sidecar) guard(c *remoting.Conn) remoting.Guard {
	if _, local := c.Socket().(*localConn); local {
		return nil
	}
	return s.ingest.Door(rocketName).Guard(c)
}

func (s *Sidecar) openHTTP(o Options) {
	if len(s.listeners.http) == 0 {
		return
	}
	options := httpOptions(&o, s.ingest, s.monitor, s.listeners.http)
	options.Served, options.ReadWithoutGroup = s.commands.Served, s.waiting.Read
	s.sessions = s.newSessions(&o)
	options.Sessions, options.Uploads = s.sessions, s.uploads
	s.http = web.New(options)
	others, own := s.unregister, o.Health.Add(healthRole, s.http)
	s.unregister = func() { own(); others() }
}

func httpOptions(o *Options, path *ingest.Path, m *status.Monitor, listeners []net.Listener) web.Options {
	return web.Options{
		Path: path, Listeners: listeners, TLS: o.HTTP.TLS, Farewell: o.farewell(), Handover: o.Replication != nil,
		AllowedHosts: o.HTTPHosts, MaxBody: o.HTTP.MaxBody, MaxMessage: o.MaxMessage, Budget: o.Budget, Logger: o.Logger,
		Health: http.HandlerFunc(m.ServeHealth), Ready: http.HandlerFunc(m.ServeReady),
		Status: http.HandlerFunc(m.ServeStatus), Metrics: m.Metrics(), Console: o.Console, Values: o.Values,
	}
}

func (s *Sidecar) runHTTP(ctx context.Context) error {
	if s.http == nil {
		<-ctx.Done()
		return nil
	}
	return s.sessions.Run(ctx, s.http.Run)
}
