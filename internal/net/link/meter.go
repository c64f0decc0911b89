package link

import (
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/internal/net/rawsocket"
)

const (
	// Only requests above largeRequest are tracked one by one.
	largeRequest = 16 << 10
	// A proxy may acknowledge a request long before it has passed it on. Such a request gets one more
	// timeout for each bytesPerTimeout of its size, and twice as much after each stall.
	bytesPerTimeout = 512 << 10
	maxDoublings    = 6
	// samplesPerTimeout is how often the kernel is asked for the bytes that the peer has received.
	samplesPerTimeout = 4
)

// A Meter watches the successive connections to one server. While requests are outstanding, it
// closes the connection after a timeout in which none was answered and the oldest made no progress.
// Unlike a fixed timeout, it lets a large request cross a slow link. It is safe for concurrent use.
type Meter struct {
	timeout time.Duration

	mu          sync.Mutex
	conn        *meteredConn
	connections uint64 // wrapped so far
	outstanding int
	large       map[int]int // number of outstanding large requests, by size
	timer       *time.Timer
	armed       bool
	movedAt     time.Time     // time of the last progress
	received    int64         // bytes that the peer had received at movedAt
	queued      int64         // bytes that it had not received at the last sample
	answeredAt  int64         // bytes that had been written at the last response; see sampleLocked
	small       int           // size of the largest other request since none was outstanding
	mutedUntil  time.Time     // see Mute
	stalledAt   time.Time     // when a connection was last closed
	allowed     time.Duration // see Allow
	exceeded    time.Duration // see Exceeded
	stalls      int           // since the last response to a large request

	// Bytes given to CountCompressed that writes have not used up.
	counted, uncounted int64
	count              func(bytes int)
}

// NewMeter returns a Meter without a connection.
func NewMeter(timeout time.Duration) *Meter { return &Meter{timeout: timeout, large: map[int]int{}} }

// Wrap returns c, a result of Link.Dial, as the connection to watch from now on. TLS goes on top of the result.
func (m *Meter) Wrap(c net.Conn) net.Conn {
	w := &meteredConn{Conn: c, meter: m, link: SocketOf(c).c.link}
	if s, ok := c.(syscall.Conn); ok {
		_, err := s.SyscallConn()
		w.socket = err == nil // without one, written bytes count as received
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conn, m.movedAt, m.received, m.answeredAt, m.mutedUntil = w, time.Now(), 0, 0, time.Time{}
	m.allowed, m.exceeded, m.queued = 0, 0, 0
	m.connections++
	return w
}

// Begin registers a request of size bytes before it is written. End must follow. A caller that
// pipelines many small requests may register them as one, and call Answered for each response.
func (m *Meter) Begin(size int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.outstanding++; m.outstanding == 1 {
		m.small = 0
		m.restartLocked()
	}
	if size > largeRequest {
		m.large[size]++
	} else {
		m.small = max(m.small, size)
	}
	if !m.armed {
		m.armLocked(m.timeout / samplesPerTimeout)
	}
}

// End unregisters a request, answered or not. size is the value given to Begin.
func (m *Meter) End(size int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if size > largeRequest {
		if m.large[size]--; m.large[size] == 0 {
			delete(m.large, size)
		}
		if m.conn != nil && !m.conn.closed.Load() {
			m.stalls = 0
		}
	}
	if m.outstanding--; m.outstanding == 0 && m.timer.Stop() {
		m.armed = false
	}
	if m.outstanding == 0 { // compression has saved the rest, but the last write may not have returned yet
		m.counted, m.uncounted = 0, min(m.uncounted, largeRequest)
		m.allowed = 0
	}
}

// Answered records a response, which restarts the timeout.
func (m *Meter) Answered() { m.TimeAnswer() }

// TimeAnswer is Answered, and returns the time since the last progress, or 0 if the size of the request explains that.
func (m *Meter) TimeAnswer() (waited time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.movedAt
	m.restartLocked()
	waited = m.movedAt.Sub(before)
	if waited <= m.timeout*time.Duration(m.largestLocked()/bytesPerTimeout) {
		return 0
	}
	return waited
}

// Allow gives the server d to respond in place of the timeout, until no request is outstanding. It applies only once the
// peer has received the oldest request, so a link that carries nothing is noticed as soon as without it.
func (m *Meter) Allow(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.allowed = d
}

// Exceeded returns the time given to Allow if the Meter has closed the last connection at its end, and else 0.
func (m *Meter) Exceeded() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.exceeded
}

// Mute records that the server will read nothing for d. That time does not count towards the timeout.
func (m *Meter) Mute(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mutedUntil = time.Now().Add(d)
}

// Largest returns the size of the largest outstanding request, or an upper bound below 16 KiB.
func (m *Meter) Largest() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.largestLocked()
}

// StalledSince reports whether the Meter has closed a connection at or after t.
func (m *Meter) StalledSince(t time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.stalledAt.IsZero() && !m.stalledAt.Before(t)
}

// Connected reports whether the last wrapped connection is still open.
func (m *Meter) Connected() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.conn != nil && !m.conn.closed.Load()
}

// Connections returns the number of connections that have been wrapped.
func (m *Meter) Connections() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.connections
}

func (m *Meter) restartLocked() {
	m.movedAt = time.Now()
	if m.conn != nil {
		m.answeredAt = m.conn.written.Load()
	}
}

func (m *Meter) largestLocked() int {
	size := m.small
	for s := range m.large {
		size = max(size, s)
	}
	return size
}

func (m *Meter) armLocked(d time.Duration) {
	if m.armed = true; m.timer == nil {
		m.timer = time.AfterFunc(d, m.check)
	} else {
		m.timer.Reset(d)
	}
}

// sampleLocked records progress and reports whether the peer has received all written bytes. Bytes
// beyond the oldest request are no progress, or new traffic would hide a server that never responds.
// That request ends at most its own size after the bytes written before the last response.
func (m *Meter) sampleLocked() (flushed bool) {
	m.observeLocked(rawsocket.Unsent(m.conn.Conn))
	return m.queued == 0
}

// observeLocked takes the bytes in the kernel's queue. Those of a blocked write are not counted as written yet, so
// only a shorter queue shows progress then.
func (m *Meter) observeLocked(queued int64) {
	received := m.conn.written.Load() - queued
	if (received > m.received || queued < m.queued) && m.received < m.answeredAt+int64(m.largestLocked()) {
		m.movedAt = time.Now()
	}
	m.received, m.queued = max(m.received, received), queued
}

func (m *Meter) check() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.armed = false; m.outstanding == 0 {
		return
	}
	left := m.timeout
	if m.conn != nil && !m.conn.closed.Load() { // a dial has its own timeout
		flushed, allowed := m.sampleLocked(), time.Duration(0)
		if flushed && !m.conn.writing.Load() || m.received >= m.answeredAt+int64(m.largestLocked()) {
			allowed = m.allowed
		}
		left = max(left, allowed)
		if flushed && len(m.large) > 0 {
			left += m.timeout * time.Duration(int64(m.largestLocked())<<m.stalls/bytesPerTimeout)
		}
		left -= min(time.Since(m.movedAt), time.Since(m.mutedUntil))
		if left <= 0 {
			m.stalledAt, m.stalls, left = time.Now(), min(m.stalls+1, maxDoublings), m.timeout
			m.exceeded = allowed
			_ = m.conn.Close()
		}
	}
	m.armLocked(min(left, m.timeout/samplesPerTimeout))
}
