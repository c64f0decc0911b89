package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"weak"

	"github.com/sluicemq/sluice/client/rebalance"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
)

// DefaultTopic is the topic whose route and queue count a broker lends to topics
// that it creates at their first message.
const DefaultTopic = "TBW102"

// ErrTopicNotFound is wrapped by errors of topics that no name server knows, or whose brokers are all away.
var ErrTopicNotFound = errors.New("topic has no route")

// masterID is the broker id of masters.
const masterID = 0

// A Route says which queues a topic has and where their brokers are. It is
// immutable.
type Route struct {
	Topic string

	// Write holds the queues that masters take messages for, Read those that can
	// be read, both sorted by broker name and queue id. Those of a static topic are
	// its logical queues, each under the name of the broker that leads it.
	Write []protocol.MessageQueue
	Read  []protocol.MessageQueue

	// Provisional marks the route of a topic that does not exist yet: the queues
	// that it will have where a broker creates it at its first message.
	Provisional bool

	brokers map[string]map[int64]string // broker name → broker id → address
	terms   map[string]int64            // by broker name, as the name server has told them
	version uint64                      // see routeEntry

	static   bool          // the queues are logical; see static.go
	writable lookup.Queues // with or without a master; see lookup.Route.Writable
}

// Master returns the address of a broker name's master.
func (r *Route) Master(brokerName string) (string, bool) {
	addr, ok := r.brokers[brokerName][masterID]
	return addr, ok
}

// Broker returns the address of a broker name's member with that id; when there
// is none, of its master, and else of any member. The id found is returned too.
func (r *Route) Broker(brokerName string, id int64) (addr string, found int64, ok bool) {
	members := r.brokers[brokerName]
	for _, id := range append([]int64{id, masterID}, slices.Sorted(maps.Keys(members))...) {
		if addr, ok := members[id]; ok {
			return addr, id, true
		}
	}
	return "", 0, false
}

// newRoute makes a route of what a name server answered. The two sides count
// queues differently: a producer needs a master and the write bit, or obeys the
// order configuration; a consumer needs the read bit.
func newRoute(found *lookup.Route) *Route {
	r := &Route{Topic: found.Topic, Read: rebalance.Sorted(found.Readable()), static: found.Static, brokers: map[string]map[int64]string{}}
	for _, b := range found.Data.BrokerDatas {
		r.brokers[b.BrokerName] = b.BrokerAddrs
	}
	if found.Data.OrderTopicConf != "" && !found.Static {
		applyOrderConf(found)
	}
	r.writable = found.Writable()
	r.Write = r.withMaster()
	return r
}

// applyOrderConf takes the counts of write queues from an order configuration such as
// "broker-a:4;broker-b:4"; parts that are malformed are left out.
func applyOrderConf(r *lookup.Route) {
	for _, b := range r.Brokers {
		b.Write = 0
		for part := range strings.SplitSeq(r.Data.OrderTopicConf, ";") {
			count, named := strings.CutPrefix(part, b.Name+":")
			if n, err := strconv.ParseInt(count, 10, 32); named && err == nil {
				b.Write = max(b.Write, int32(n))
			}
		}
	}
}

// withMaster returns the writable queues that have a master.
func (r *Route) withMaster() []Queue {
	return slices.DeleteFunc(rebalance.Sorted(r.writable), func(q Queue) bool { _, ok := r.Master(q.BrokerName); return !ok })
}

// AwaitsMaster reports whether Write lacks queues of a broker only because that is away or has no master.
func (r *Route) AwaitsMaster(brokerName string) bool {
	_, hasMaster := r.Master(brokerName)
	return !hasMaster && slices.ContainsFunc(r.writable, func(q Queue) bool {
		return q.BrokerName == brokerName || q.BrokerName == "" // a static topic does not say who leads such a queue
	})
}

// lacksMaster reports whether a broker of the route has only slaves.
func (r *Route) lacksMaster() bool {
	for name := range r.brokers {
		if _, ok := r.Master(name); !ok {
			return true
		}
	}
	return false
}

// provisional is the route that the default topic's one lends to a new topic:
// on every broker at most queues queues.
func (r *Route) provisional(topic string, queues int32) *Route {
	p := &Route{Topic: topic, Provisional: true, brokers: r.brokers}
	for _, q := range r.Write {
		if q.QueueID < queues {
			q.Topic = topic
			p.Write = append(p.Write, q)
		}
	}
	p.writable = p.Write
	return p
}

// equal reports whether two routes lead to the same queues at the same addresses.
func (r *Route) equal(o *Route) bool {
	return slices.Equal(r.Write, o.Write) && slices.Equal(r.Read, o.Read) && r.static == o.static && slices.Equal(r.writable, o.writable) &&
		maps.EqualFunc(r.brokers, o.brokers, maps.Equal[map[int64]string, map[int64]string])
}

// routeTable holds the last route known of each topic in use. Most topics have the same queues on the
// same brokers, so it keeps a shared layout for each topic, and a Route only while a caller does.
type routeTable struct {
	mu      sync.RWMutex
	routes  map[string]routeEntry
	layouts []*Route // the most recent distinct ones

	groups     map[string]*brokerGroup  // by broker name
	refreshing map[string]*routeRefresh // by topic

	check   *routeRefresh // in progress, or nil; see routecheck.go
	checked uint64        // the name server's version at the last check, or else at the first look-up
}

type routeEntry struct {
	layout *Route // with empty topic names
	route  weak.Pointer[Route]

	postponedAt time.Time // see postponesLocked
	askedAt     time.Time // when a name server was last asked; see UseRoute
	version     uint64    // of lookup.Changes, at which the name server had this route; 0 if no check can confirm it
}

const maxRecentLayouts = 32

func newRouteTable() *routeTable {
	return &routeTable{routes: make(map[string]routeEntry), groups: make(map[string]*brokerGroup), refreshing: make(map[string]*routeRefresh)}
}

// withTopic returns a copy of the route for another topic.
func (r *Route) withTopic(topic string) *Route {
	c := &Route{
		Topic: topic, Write: slices.Clone(r.Write), Read: slices.Clone(r.Read), Provisional: r.Provisional, brokers: r.brokers,
		static: r.static, writable: slices.Clone(r.writable),
	}
	for _, queues := range [...][]protocol.MessageQueue{c.Write, c.Read, c.writable} {
		for i := range queues {
			queues[i].Topic = topic
		}
	}
	return c
}

func (t *routeTable) get(topic string) *Route {
	t.mu.RLock()
	entry := t.routes[topic]
	t.mu.RUnlock()
	if r := entry.route.Value(); r != nil || entry.layout == nil {
		return r
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.getLocked(topic)
}

// getLocked returns the topic's route, rebuilt if it has been collected, or nil.
func (t *routeTable) getLocked(topic string) *Route {
	entry := t.routes[topic]
	r := entry.route.Value()
	if r == nil && entry.layout != nil {
		r = entry.layout.withTopic(topic)
		entry.route = weak.Make(r)
		t.routes[topic] = entry
	}
	return r
}

// putLocked stores a route unless it equals the one that is there, so that holders of
// an unchanged route can compare pointers.
func (t *routeTable) putLocked(r *Route) (kept *Route, changed bool) {
	layout, entry := r.withTopic(""), t.routes[r.Topic]
	if entry.layout != nil && entry.layout.equal(layout) {
		entry.postponedAt = time.Time{}
		t.routes[r.Topic] = entry
		return t.getLocked(r.Topic), false
	}
	if t.postponesLocked(entry, r) {
		return t.getLocked(r.Topic), false
	}
	if i := slices.IndexFunc(t.layouts, layout.equal); i >= 0 {
		layout = t.layouts[i]
	} else {
		t.layouts = append(slices.Delete(t.layouts, 0, max(len(t.layouts)+1-maxRecentLayouts, 0)), layout)
	}
	t.routes[r.Topic] = routeEntry{layout: layout, route: weak.Make(r)}
	return r, true
}

func (t *routeTable) remove(topic string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.routes, topic)
}

func (t *routeTable) topics() []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Keys(t.routes))
}

// addresses returns where the brokers of all known routes are: the masters, or
// all members.
func (t *routeTable) addresses(all bool) []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	found := make(map[string]bool)
	for _, entry := range t.routes {
		for _, members := range entry.layout.brokers {
			for id, addr := range members {
				if all || id == masterID {
					found[addr] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// Route returns the topic's route: the one known, else the one that a name
// server answers. From then on the route is kept fresh. The error wraps
// ErrTopicNotFound when no name server knows the topic.
func (c *Client) Route(ctx context.Context, topic string) (*Route, error) {
	return c.route(ctx, c.ns.wrap(topic))
}

// route is Route for a qualified name. The other unexported functions about routes take such names too.
func (c *Client) route(ctx context.Context, topic string) (*Route, error) {
	if r := c.routes.get(topic); r != nil {
		return r, nil
	}
	return c.refreshRoute(ctx, topic)
}

// masterOf returns the address of a broker's master from the route of a topic.
func (c *Client) masterOf(ctx context.Context, topic, broker string) (string, error) {
	route, err := c.Route(ctx, topic)
	if err != nil {
		return "", err
	}
	addr, ok := route.Master(broker)
	if !ok {
		return "", noMasterError(broker)
	}
	return addr, nil
}

func noMasterError(broker string) error {
	return fmt.Errorf("%w: %w: %w; %w", ErrUnavailable, ErrNotSent, lookup.AwayError(broker), errNoMaster)
}

// RefreshRoute asks a name server for the topic's route now. When the topic is
// unknown the last route stays in use: its brokers may still serve it.
func (c *Client) RefreshRoute(ctx context.Context, topic string) (*Route, error) {
	return c.refreshRoute(ctx, c.ns.wrap(topic))
}

func (c *Client) refreshRoute(ctx context.Context, topic string) (*Route, error) {
	return c.refreshSince(ctx, topic, 0)
}

// refreshSince is refreshRoute. Unless since is 0, it also confirms the routes that have not changed since that version.
func (c *Client) refreshSince(ctx context.Context, topic string, since uint64) (*Route, error) {
	found, info, resp, err := c.queryRoute(ctx, topic, func() *protocol.Command { return c.routeRequest(topic, 0, since) })
	if since != 0 && resp.Command != nil {
		c.routes.confirm(lookup.ChangesOf(resp.Command))
	}
	c.watch.observe(topic, info)
	if err == nil || errors.Is(err, ErrTopicNotFound) {
		c.watch.informed.Store(true)
	}
	if err != nil {
		return nil, err
	}
	r := newRoute(found)
	r.terms = info.Terms
	if len(found.Data.AbsentQueueDatas) == 0 { // else another name server may know more at any time
		r.version = lookup.ChangesOf(resp.Command).Version
	}
	update := c.routes.update(r)
	if update.stale {
		c.names.Leave(resp.Server)
	}
	c.followMasters(update.masters)
	if r = update.route; update.changed {
		c.logger.Debug("route changed", "topic", topic, "write_queues", len(r.Write), "read_queues", len(r.Read))
	}
	return r, nil
}

// ForgetRoutes makes the next use of each topic ask a name server.
func (c *Client) ForgetRoutes() {
	for _, topic := range c.routes.topics() {
		c.routes.remove(topic)
	}
}

// QueryRoute asks a name server for what it knows of a topic, keeping nothing.
func (c *Client) QueryRoute(ctx context.Context, topic string) (*protocol.TopicRouteData, error) {
	found, _, _, err := c.queryRoute(ctx, topic, func() *protocol.Command {
		request := c.routeRequest(topic, 0, 0)
		request.AddField(lookup.FieldInspect, "true")
		return request
	})
	if err != nil {
		return nil, err
	}
	return found.Data, nil
}

func (c *Client) queryRoute(ctx context.Context, topic string, request func() *protocol.Command) (found *lookup.Route, info protocol.RouteTerms, resp lookup.Response, err error) {
	found, resp, err = c.names.Route(ctx, topic, calling(c, request))
	if resp.Command != nil {
		info, err = protocol.RouteTermsOf(resp.Command), cmp.Or(responseError(resp.Command), err)
	}
	if hasCode(err, protocol.TopicNotExist) {
		err = fmt.Errorf("%w: %w", ErrTopicNotFound, resp.Err())
	}
	if err == nil && len(found.Data.QueueDatas) == 0 && len(found.Brokers) > 0 {
		err = fmt.Errorf("%w: %w", ErrTopicNotFound, lookup.AwayError(found.Brokers[0].Name))
	}
	if errors.Is(err, ErrTopicNotFound) && len(info.Terms) > 0 {
		err = fmt.Errorf("%w; %w", err, errNoMaster)
	}
	if err != nil {
		return nil, info, resp, fmt.Errorf("route of %s: %w", topic, err)
	}
	return found, info, resp, nil
}

// routeRequest asks for a route. seen is the value of protocol.FieldMastersSeen, and since that of lookup.FieldChanges.
func (c *Client) routeRequest(topic string, seen, since uint64) *protocol.Command {
	// Newer name servers then answer strict JSON instead of fastjson's dialect.
	request := protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: topic, AcceptStandardJSONOnly: true, WithAbsent: true}, nil)
	request.AddField(protocol.FieldMastersSeen, strconv.FormatUint(seen, 10))
	if c.o.Quiet && seen == 0 {
		request.AddField(lookup.FieldChanges, strconv.FormatUint(since, 10))
	}
	if seen != 0 || since != 0 { // the server is Sluice's, and the request recurs
		request.Coding = protocol.Binary
	}
	return request
}

// PublishRoute returns where messages of a topic can be sent. A topic that does
// not exist yet gets a provisional route made of defaultTopic's, with at most
// queues queues per broker: a broker creates the topic at its first message. A
// provisional route is not kept, so the topic's own is found once it exists.
func (c *Client) PublishRoute(ctx context.Context, topic, defaultTopic string, queues int32) (*Route, error) {
	return c.publishRoute(ctx, c.ns.wrap(topic), c.ns.wrap(defaultTopic), queues)
}

func (c *Client) publishRoute(ctx context.Context, topic, defaultTopic string, queues int32) (*Route, error) {
	r, err := c.currentRoute(ctx, topic)
	if broker, away := errors.AsType[lookup.AwayError](err); away { // the topic is not new
		return nil, noMasterError(string(broker))
	}
	if err == nil || !errors.Is(err, ErrTopicNotFound) {
		return r, err
	}
	lender, lenderErr := c.currentRoute(ctx, defaultTopic)
	if lenderErr != nil {
		if errors.Is(lenderErr, ErrTopicNotFound) {
			return nil, err
		}
		return nil, lenderErr
	}
	return lender.provisional(topic, queues), nil
}

// refreshRoutes keeps the routes of all topics in use fresh. A route that cannot
// be refreshed stays as it is.
func (c *Client) refreshRoutes(ctx context.Context) error {
	return every(ctx, c.o.RouteInterval, func(ctx context.Context) {
		for _, topic := range c.routes.topics() {
			if _, err := c.refreshRoute(ctx, topic); err != nil && ctx.Err() == nil {
				c.logger.Warn("cannot refresh a route", "topic", topic, "err", err)
			}
		}
	})
}
