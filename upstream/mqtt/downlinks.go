package mqtt

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/upstream/fetch"
)

// sessionGrace is how long a driver without downlinks keeps their session. It may be about to pass that to its successor,
// or the reload may be rolled back.
const sessionGrace = time.Minute

// A downlink is a subscription of the driver's session.
type downlink struct {
	fetch.Downlink
	name, filter string
	prefixes     mqttprops.Prefixes
	retained     fetch.Retainer // may be nil
}

// A downlinkList is the downlinks of a driver, whose filters do not overlap. It is replaced, never changed.
type downlinkList struct {
	all     []*downlink
	emptied time.Time // when the last one was removed, or the driver was made
}

// matching returns the downlink that gets the messages of a topic, or nil.
func (l *downlinkList) matching(topic string) *downlink {
	for _, each := range l.all {
		if mqttprops.Matches(each.filter, topic) {
			return each
		}
	}
	return nil
}

// wantsSession reports whether a new connection must continue the server's session. Otherwise it ends that.
func (d *Driver) wantsSession() bool {
	links := d.fetcher.list.Load()
	return len(links.all) > 0 || time.Since(links.emptied) < sessionGrace && d.state.Load().isSubscribed()
}

// serverTopic returns the topic at the server under which a reply reaches a local topic.
func (l *downlinkList) serverTopic(local string) string {
	for _, each := range l.all {
		if topic, ok := each.prefixes.Source(local); ok && mqttprops.Matches(each.filter, topic) {
			return topic
		}
	}
	return local
}

// fetcher implements fetch.Fetcher.
type fetcher struct {
	fetch.NoReplies // a reply is a message like any other
	d               *Driver
	list            atomic.Pointer[downlinkList]
	waiting         map[wake.Signal]bool // one for each Fetch; guarded by Driver.mu
}

func (f *fetcher) Prepare(s fetch.Subscription) (fetch.Subscription, error) {
	s.KeepsTopics = true
	if s.To == "" {
		return s, errors.New("a local topic must be given")
	}
	if err := mqttprops.CheckFilter(s.From); err != nil {
		return s, fmt.Errorf("%q is not an MQTT topic filter: %w", s.From, err)
	}
	if strings.HasPrefix(s.From, "$share/") {
		return s, errors.New("a shared subscription cannot be used")
	}
	return s, mqttprops.Prefixes{Remove: s.RemovePrefix, Add: s.AddPrefix}.Check()
}

func (f *fetcher) Use(links []fetch.Downlink) {
	before := f.list.Load()
	next := &downlinkList{emptied: before.emptied}
	for _, l := range links {
		s := l.Subscription()
		retained, _ := l.(fetch.Retainer)
		next.all = append(next.all, &downlink{l, s.Name, s.From, mqttprops.Prefixes{Remove: s.RemovePrefix, Add: s.AddPrefix}, retained})
	}
	slices.SortFunc(next.all, func(a, b *downlink) int { return strings.Compare(a.name, b.name) })
	if len(links) == 0 && len(before.all) > 0 {
		next.emptied = time.Now()
	}
	f.list.Store(next)
	// A new connection brings the session and the subscriptions, and frees the messages that wait for a former downlink.
	unchanged := slices.EqualFunc(before.all, next.all, func(a, b *downlink) bool { return a.Downlink == b.Downlink })
	if len(links) > 0 && !unchanged {
		f.d.retireAll()
	}
}

func (f *fetcher) Fetch(ctx context.Context, l fetch.Downlink) {
	reconnected := wake.NewSignal() // by the forwarders, whose pauses are their own
	f.d.locked(func() { f.waiting[reconnected] = true })
	defer f.d.locked(func() { delete(f.waiting, reconnected) })
	l.Retry(ctx, fetch.Whole, func() <-chan struct{} { return reconnected }, func(ctx context.Context) error {
		for {
			err := f.follow(ctx, l, reconnected)
			if !errors.Is(err, errRetired) {
				return err
			}
		}
	})
}

// notifyConnected ends the pauses of the downlinks.
func (f *fetcher) notifyConnected() {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	for reconnected := range f.waiting {
		reconnected.Notify()
	}
}

// follow keeps a downlink online for as long as one connection lasts.
func (f *fetcher) follow(ctx context.Context, l fetch.Downlink, reconnected wake.Signal) error {
	c, err := f.d.connected(ctx)
	reconnected.Clear()
	if err != nil {
		return err
	}
	if c.session == nil { // it was being opened when the downlink was added
		c.retire()
		return c.failure()
	}
	if err := c.session.subscribe(ctx, l); err != nil {
		return err
	}
	l.Online(fetch.Whole, 0)
	select {
	case <-c.closed:
		return c.failure()
	case <-ctx.Done():
		return ctx.Err()
	}
}
