package memnet

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"
)

// A Site is several hosts, with links between them that can fail. Hosts are told apart by their IP
// addresses. A write never blocks. Create the Site inside the bubble that uses it.
type Site struct {
	latency time.Duration

	mu      sync.Mutex
	hosts   map[netip.Addr]*Host // the latest at each address
	links   map[[2]netip.Addr]*link
	streams []*stream
	changed chan struct{} // closed when a dial or an accept may be able to continue
}

// A link is one direction between two hosts. Overlapping faults add up.
type link struct {
	blocks int
	delay  time.Duration
}

// NewSite returns a site without hosts. Data takes latency to cross a healthy link.
func NewSite(latency time.Duration) *Site {
	return &Site{latency: latency, hosts: map[netip.Addr]*Host{}, links: map[[2]netip.Addr]*link{}, changed: make(chan struct{})}
}

func (s *Site) link(from, to netip.Addr) *link {
	key := [2]netip.Addr{from, to}
	if s.links[key] == nil {
		s.links[key] = &link{delay: s.latency}
	}
	return s.links[key]
}

// update applies a change under the lock, and then lets everything continue that can.
func (s *Site) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	s.streams = slices.DeleteFunc(s.streams, func(st *stream) bool { return st.ended && st.reverse.ended })
	for _, st := range s.streams {
		st.deliver()
	}
	close(s.changed)
	s.changed = make(chan struct{})
}

// await waits until ready holds, and returns false if cancel is closed first. It needs mu, and releases it meanwhile.
func (s *Site) await(cancel <-chan struct{}, ready func() bool) bool {
	for !ready() {
		changed := s.changed
		s.mu.Unlock()
		select {
		case <-changed:
			s.mu.Lock()
		case <-cancel:
			s.mu.Lock()
			return false
		}
	}
	return true
}

// Block holds back what one host sends to another, until heal is called. Neither can connect to the other meanwhile.
func (s *Site) Block(from, to netip.Addr) (heal func()) {
	s.update(func() { s.link(from, to).blocks++ })
	return func() { s.update(func() { s.link(from, to).blocks-- }) }
}

// Delay slows down what one host sends to another, until heal is called.
func (s *Site) Delay(from, to netip.Addr, d time.Duration) (heal func()) {
	s.update(func() { s.link(from, to).delay += d })
	return func() { s.update(func() { s.link(from, to).delay -= d }) }
}

// Reset breaks the connections between two hosts at both ends. Data in flight is lost.
func (s *Site) Reset(a, b netip.Addr) {
	s.update(func() {
		for _, st := range s.streams {
			if st.from.ip == a && st.to.ip == b {
				st.abort()
				st.reverse.abort()
			}
		}
	})
}

// A stream is one direction of a connection between two hosts. The site's mutex guards it.
type stream struct {
	from, to *Host
	link     *link
	reverse  *stream
	received *pipe // what has arrived
	flight   []packet
	timer    *time.Timer
	// closed is true once the sender has sent its last packet, and ended once nothing more will arrive.
	closed, ended bool
}

// A packet without data ends the stream.
type packet struct {
	data []byte
	due  time.Time
}

func (st *stream) send(data []byte) {
	st.closed = data == nil
	st.flight = append(st.flight, packet{data, time.Now().Add(st.link.delay)})
	if len(st.flight) == 1 {
		st.deliver()
	}
}

// deliver passes on the packets that are due, and sets the timer for the next.
func (st *stream) deliver() {
	for len(st.flight) > 0 && st.link.blocks == 0 && st.from.pauses == 0 && st.to.pauses == 0 && st.to.site.powered(st.to.ip) {
		if wait := time.Until(st.flight[0].due); wait > 0 {
			st.deliverAfter(wait)
			return
		}
		data := st.flight[0].data
		st.flight, st.ended = slices.Delete(st.flight, 0, 1), data == nil
		st.received.update(func() {
			st.received.buf.Write(data)
			st.received.writer.closed = st.ended
		})
		// A host that has lost its power responds to an old connection once it is back.
		if st.to.state == off && !st.reverse.closed {
			st.reverse.send(nil)
		}
	}
}

func (st *stream) deliverAfter(wait time.Duration) {
	if st.timer != nil {
		st.timer.Reset(wait)
		return
	}
	st.timer = time.AfterFunc(wait, func() {
		st.to.site.mu.Lock()
		defer st.to.site.mu.Unlock()
		st.deliver()
	})
}

// abort ends the stream at once.
func (st *stream) abort() {
	st.flight, st.closed, st.ended = nil, true, true
	st.received.update(func() { st.received.writer.closed = true })
}

// A siteConn reads like a conn, and writes to a stream.
type siteConn struct {
	net.Conn
	out *stream
}

func (c *siteConn) Write(b []byte) (int, error) {
	site := c.out.from.site
	site.mu.Lock()
	defer site.mu.Unlock()
	if c.out.closed || c.out.reverse.ended || c.out.from.state != running {
		return 0, &net.OpError{Op: "write", Net: "tcp", Addr: c.RemoteAddr(), Err: syscall.EPIPE}
	}
	if len(b) > 0 {
		c.out.send(slices.Clone(b))
	}
	return len(b), nil
}

func (c *siteConn) Close() error {
	site := c.out.from.site
	site.mu.Lock()
	defer site.mu.Unlock()
	if !c.out.closed && c.out.from.state == running {
		c.out.send(nil)
	}
	return c.Conn.Close()
}
