package lanes

import (
	"bytes"
	"math"
	"os"
	runtimemetrics "runtime/metrics"
	"strconv"
	"sync"
	"time"
)

const (
	paceInterval = 100 * time.Millisecond
	// pressedShare is the part of the time in which something on the host waited
	// for a processor, from which on there are too few of them.
	pressedShare = 0.4
	// A lane that holds back sends for a twentieth of the time. Its batches grow
	// meanwhile, so that what comes in slowly is still forwarded within a second.
	restFactor = 19
	maxRest    = 500 * time.Millisecond
	// busyRate is how many messages a second producers must send to be held up by lanes. A drain
	// makes processors short by itself, and must not be slowed for a trickle.
	busyRate = 5000
)

// pacer lets local producers go first. What they cannot send now they may never
// send, and what lanes do not forward now they forward later. So while producers
// send a lot and the host is short of processor time, lanes rest after each
// batch; at all other times they do not.
type pacer struct {
	accepted func() int64   // messages taken from producers so far
	pressure func() float64 // share of the time since the last call, see pressedShare

	mu      sync.Mutex
	pressed bool
	last    int64
	looked  time.Time
}

func newPacer(accepted func() int64) *pacer {
	stall := &stallMeter{path: "/proc/pressure/cpu", at: time.Now()}
	if _, ok := stall.total(); ok {
		return &pacer{accepted: accepted, pressure: stall.share}
	}
	wait := newRunWait()
	return &pacer{accepted: accepted, pressure: wait.share}
}

// look tells whether producers are pressed. Lanes ask, so nothing ticks while they are idle.
func (p *pacer) look() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if elapsed := time.Since(p.looked); elapsed >= paceInterval {
		accepted := p.accepted()
		p.pressed = float64(accepted-p.last) >= busyRate*elapsed.Seconds() && p.pressure() >= pressedShare
		p.last, p.looked = accepted, time.Now()
	}
	return p.pressed
}

// restAfter returns the pause after a batch that took d to send: none unless producers are pressed.
func (p *pacer) restAfter(d time.Duration) time.Duration {
	if p.look() {
		return min(restFactor*d, maxRest)
	}
	return 0
}

// stallMeter reads the kernel's pressure stall information: for how many
// microseconds some task has waited for a processor.
type stallMeter struct {
	path string
	last int64
	at   time.Time
}

func (m *stallMeter) share() float64 {
	total, ok := m.total()
	now := time.Now()
	elapsed, stalled := now.Sub(m.at), time.Duration(total-m.last)*time.Microsecond
	m.last, m.at = total, now
	if !ok || elapsed <= 0 || stalled > 2*elapsed { // the first reading has nothing to be held against
		return 0
	}
	return float64(stalled) / float64(elapsed)
}

// total reads the line "some avg10=… avg60=… avg300=… total=N".
func (m *stallMeter) total() (int64, bool) {
	text, err := os.ReadFile(m.path)
	if err != nil {
		return 0, false
	}
	line, _, _ := bytes.Cut(text, []byte{'\n'})
	_, number, found := bytes.Cut(line, []byte("total="))
	if !found || !bytes.HasPrefix(line, []byte("some ")) {
		return 0, false
	}
	total, err := strconv.ParseInt(string(number), 10, 64)
	return total, err == nil
}

// runWait is for kernels without that: it reads from the runtime how long
// goroutines that could run waited to.
type runWait struct {
	sample []runtimemetrics.Sample
	before []uint64
}

func newRunWait() *runWait {
	return &runWait{sample: []runtimemetrics.Sample{{Name: "/sched/latencies:seconds"}}}
}

// share is 1 when the median wait shows that processors are short, else 0.
func (w *runWait) share() float64 {
	const short = 100 * time.Microsecond
	if w.lately() >= short {
		return 1
	}
	return 0
}

// lately is the median wait since the last call.
func (w *runWait) lately() time.Duration {
	runtimemetrics.Read(w.sample)
	if w.sample[0].Value.Kind() != runtimemetrics.KindFloat64Histogram {
		return 0
	}
	h := w.sample[0].Value.Float64Histogram()
	if len(w.before) != len(h.Counts) {
		w.before = make([]uint64, len(h.Counts))
	}
	var total uint64
	for i, n := range h.Counts {
		total += n - w.before[i]
	}
	median := time.Duration(0)
	var seen uint64
	for i, n := range h.Counts {
		if seen += n - w.before[i]; total > 0 && seen*2 >= total {
			if low := h.Buckets[i]; !math.IsInf(low, 0) {
				median = time.Duration(low * float64(time.Second))
			}
			break
		}
	}
	copy(w.before, h.Counts)
	return median
}
