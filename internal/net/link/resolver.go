package link

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// lookupTimeout bounds a lookup, which may outlast the dial that has started it.
	lookupTimeout = 30 * time.Second
	// lookupPatience is how long after the start of a lookup the last good addresses are used instead.
	lookupPatience = time.Second
	// lookupBytes estimates the queries for IPv4 and IPv6 addresses and their responses.
	lookupBytes = 350
)

func lookUp(ctx context.Context, host string) ([]netip.Addr, error) {
	found, err := net.DefaultResolver.LookupIPAddr(ctx, host) // unlike LookupNetIP, it keeps zones
	ips := make([]netip.Addr, len(found))
	for i, a := range found {
		ip, _ := netip.AddrFromSlice(a.IP)
		ips[i] = ip.Unmap().WithZone(a.Zone)
	}
	return ips, err
}

// A resolver looks a name up for each dial, and remembers its addresses and which of them have failed.
type resolver struct {
	lookUp func(ctx context.Context, host string) ([]netip.Addr, error)
	charge func(bytes int64)

	mu       sync.Mutex
	names    map[string]*name
	standing map[string]standing // by ip:port; absent for an address that has not failed
	failures uint64
}

// A name is what is known about a host name.
type name struct {
	ips    []netip.Addr // of the last response
	err    error        // of the last lookup
	lookup *lookup      // nil unless one is running
}

type lookup struct {
	began time.Time
	done  chan struct{}
}

// A standing gives an address its place in the order of attempts.
type standing struct {
	mute     bool   // it has accepted a connection, and then closed it or sent nothing
	failedAt uint64 // resolver.failures at its last failure
}

// A candidate is one address of a name.
type candidate struct {
	standing
	ip      netip.Addr
	address string // ip:port
}

func newResolver(lookUp func(context.Context, string) ([]netip.Addr, error), charge func(int64)) *resolver {
	return &resolver{lookUp: lookUp, charge: charge, names: map[string]*name{}, standing: map[string]standing{}}
}

// resolve returns at least one candidate, the most promising one first. While DNS is silent or fails, it returns
// those of the last response.
func (r *resolver) resolve(ctx context.Context, host, port string) ([]candidate, error) {
	n, running, known := r.start(host)
	var impatient <-chan time.Time
	if known {
		impatient = time.After(lookupPatience - time.Since(running.began))
	}
	select {
	case <-running.done:
	case <-impatient:
	case <-ctx.Done():
		return nil, &net.DNSError{UnwrapErr: ctx.Err(), Err: "no response from DNS", Name: host, IsTimeout: true}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(n.ips) == 0 {
		return nil, cmp.Or[error](n.err, &net.DNSError{Err: "no addresses", Name: host, IsNotFound: true})
	}
	candidates := make([]candidate, len(n.ips))
	for i, ip := range n.ips {
		address := net.JoinHostPort(ip.String(), port)
		candidates[i] = candidate{r.standing[address], ip, address}
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.delay(), b.delay()), cmp.Compare(a.failedAt, b.failedAt))
	})
	return candidates, nil
}

// start starts a lookup unless one is running, and reports whether the name has addresses already.
func (r *resolver) start(host string) (n *name, running *lookup, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n = r.names[host]; n == nil {
		n = new(name)
		put(r.names, host, n)
	}
	if n.lookup == nil {
		n.lookup = &lookup{time.Now(), make(chan struct{})}
		go r.refresh(host, n)
	}
	return n, n.lookup, len(n.ips) > 0
}

// refresh runs a lookup. A name that no longer exists loses its addresses, because another server may get them.
func (r *resolver) refresh(host string, n *name) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	ips, err := r.lookUp(ctx, host)
	failure, _ := errors.AsType[*net.DNSError](err)
	responded := err == nil || failure != nil && failure.IsNotFound
	if responded && !namesThisHost(host) {
		r.charge(lookupBytes)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if n.err = err; responded {
		n.ips = ips
	}
	close(n.lookup.done)
	n.lookup = nil
}

// demote moves an address behind the others, after an attempt to connect to it has failed.
func (r *resolver) demote(c candidate) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures++
	put(r.standing, c.address, standing{r.standing[c.address].mute, r.failures})
}

// judge records whether the server at an address has responded on a connection.
func (r *resolver) judge(c candidate, works bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if works {
		delete(r.standing, c.address)
		return
	}
	r.failures++
	put(r.standing, c.address, standing{true, r.failures})
}

// put sets an entry of a table whose keys come from servers. A full table starts again.
func put[V any](table map[string]V, key string, value V) {
	if _, has := table[key]; !has && len(table) >= maxAddresses {
		clear(table)
	}
	table[key] = value
}
