package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

const (
	listLifetime = time.Minute            // after which a name server is asked again about a broker that it has listed
	listInterval = 250 * time.Millisecond // between two requests to a name server, however many edges ask
	listTimeout  = time.Second
)

// A directory knows which brokers are registered. It asks the name servers only on demand.
type directory struct {
	cluster string
	client  *remoting.Client
	listing singleflight.Group

	mu      sync.Mutex
	lists   []*brokerList
	changed chan struct{} // closed and replaced when a request ends
}

// A brokerList is what one name server has said. The directory's mutex guards it.
type brokerList struct {
	nameServer   string
	wanted       wake.Signal
	addresses    map[string]bool // of the last response
	checkedAt    time.Time       // when the last request ended
	err          error           // of that request
	begun, ended int             // requests
}

func newDirectory(o Options) *directory {
	d := &directory{cluster: o.Cluster, changed: make(chan struct{})}
	d.client = remoting.NewClient(remoting.ClientOptions{Network: o.Network, Signer: o.Signer, Logger: o.Logger, ConnectTimeout: listTimeout})
	for _, address := range o.NameServers {
		d.lists = append(d.lists, &brokerList{nameServer: address, wanted: wake.NewSignal()})
	}
	return d
}

func (d *directory) run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for _, l := range d.lists {
		running.Go(func() {
			for ok := true; ok; ok = wake.Sleep(ctx, listInterval) {
				select {
				case <-l.wanted:
					d.refresh(ctx, l)
				case <-ctx.Done():
				}
			}
		})
	}
	return d.client.Run(ctx)
}

// has reports whether any name server lists a broker address. It denies that only on responses that are newer than
// the call. The last list of a name server that fails stays valid, so brokers remain reachable without name servers.
func (d *directory) has(ctx context.Context, address string) (bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	listed := func(l *brokerList) bool { return l.addresses[address] && time.Since(l.checkedAt) < listLifetime }
	if slices.ContainsFunc(d.lists, listed) {
		return true, nil
	}
	begun := map[*brokerList]int{}
	for _, l := range d.lists {
		begun[l] = l.begun
		l.wanted.Notify()
	}
	for slices.ContainsFunc(d.lists, func(l *brokerList) bool { return l.ended <= begun[l] }) {
		if err := d.awaitLocked(ctx); err != nil {
			return false, err
		}
		if slices.ContainsFunc(d.lists, listed) {
			return true, nil
		}
	}
	var failures link.Failures
	for _, l := range d.lists {
		if l.err == nil {
			return false, nil
		}
		failures = append(failures, l.err)
	}
	return false, failures
}

// groups returns the broker groups with a master that the first name server with any lists now, in the order of their names.
func (d *directory) groups(ctx context.Context) ([]protocol.BrokerData, error) {
	failures := link.Failures{errors.New("the gateway knows no master broker")}
	for _, l := range d.lists {
		brokers, err := d.fetch(ctx, l.nameServer)
		if err != nil {
			failures = append(failures, fmt.Errorf("name server %s: %w", l.nameServer, err))
		}
		slices.SortFunc(brokers, func(a, b protocol.BrokerData) int { return cmp.Compare(a.BrokerName, b.BrokerName) })
		brokers = slices.DeleteFunc(brokers, func(b protocol.BrokerData) bool { return b.BrokerAddrs[0] == "" })
		if len(brokers) > 0 {
			return brokers, nil
		}
	}
	return nil, failures
}

// masters returns the address of the master of each of the groups. Every tunnel needs them, so callers share a request.
func (d *directory) masters(ctx context.Context) (addresses []string, err error) {
	groups, err, _ := d.listing.Do("", func() (any, error) { return d.groups(context.WithoutCancel(ctx)) })
	for _, g := range groups.([]protocol.BrokerData) {
		addresses = append(addresses, g.BrokerAddrs[0])
	}
	return addresses, err
}

// awaitLocked releases the mutex until a request ends.
func (d *directory) awaitLocked(ctx context.Context) error {
	changed := d.changed
	d.mu.Unlock()
	defer d.mu.Lock()
	select {
	case <-changed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d *directory) refresh(ctx context.Context, l *brokerList) {
	d.mu.Lock()
	l.begun++
	d.mu.Unlock()
	brokers, err := d.fetch(ctx, l.nameServer)
	d.mu.Lock()
	defer d.mu.Unlock()
	if l.ended, l.checkedAt, l.err = l.begun, time.Now(), nil; err != nil {
		l.err = fmt.Errorf("name server %s: %w", l.nameServer, err)
	} else {
		l.addresses = map[string]bool{}
	}
	for _, b := range brokers {
		for _, address := range b.BrokerAddrs {
			l.addresses[address] = true
		}
	}
	close(d.changed)
	d.changed = make(chan struct{})
}

// awaitResponse returns when a name server has responded to a request, or has failed to within listTimeout.
func (d *directory) awaitResponse(ctx context.Context, nameServer string) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	_, _ = d.client.Call(ctx, nameServer, d.listRequest())
}

func (d *directory) listRequest() *protocol.Command {
	if d.cluster != "" { // each broker has a topic with its cluster's name
		return protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: d.cluster}, nil)
	}
	return protocol.NewRequest(protocol.GetBrokerClusterInfo, nil, nil)
}

func (d *directory) fetch(ctx context.Context, nameServer string) ([]protocol.BrokerData, error) {
	req := d.listRequest()
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	resp, err := d.client.Call(ctx, nameServer, req)
	if err != nil {
		d.client.CloseConn(nameServer)
		return nil, err
	}
	if resp.ResponseCode() == protocol.TopicNotExist {
		return nil, nil
	}
	if err := resp.Err(); err != nil {
		return nil, err
	}
	return decodeBrokers(req.RequestCode(), resp.Body)
}

func decodeBrokers(code protocol.RequestCode, body []byte) ([]protocol.BrokerData, error) {
	if code == protocol.GetRouteInfoByTopic {
		var route protocol.TopicRouteData
		if err := protocol.Unmarshal(body, &route); err != nil {
			return nil, err
		}
		return route.BrokerDatas, nil
	}
	var all protocol.ClusterInfo
	if err := protocol.Unmarshal(body, &all); err != nil {
		return nil, err
	}
	return slices.Collect(maps.Values(all.BrokerAddrTable)), nil
}
