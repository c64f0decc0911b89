package forwarding

import (
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/eclipse/paho.golang/packets"
)

// A refusing server never stores a body of badSize bytes, or of a few more. Gap records are smaller.
const badSize = 1000

func isBad(size int) bool { return badSize <= size && size < badSize+16 }

// A refusal is a response that does not say whether the message or the server is at fault.
type refusal struct {
	name   string
	code   int // HTTP status or MQTT reason code; 0 closes the connection
	stores portion
	quota  bool // the response asks for a pause
}

// A portion says which valid messages of a refused request the server stores all the same.
type portion int

const (
	storesNone portion = iota
	storesFirstHalf
	storesAll
)

func (p portion) of(bodies [][]byte) [][]byte {
	switch p {
	case storesNone:
		return nil
	case storesFirstHalf:
		bodies = bodies[:len(bodies)/2]
	}
	return slices.DeleteFunc(bodies, func(body []byte) bool { return isBad(len(body)) })
}

var (
	httpRefusals = []refusal{
		{name: "400", code: http.StatusBadRequest},
		{name: "403", code: http.StatusForbidden},
		{name: "429", code: http.StatusTooManyRequests, quota: true},
		{name: "500", code: http.StatusInternalServerError},
		{name: "500-after-storing", code: http.StatusInternalServerError, stores: storesAll},
		{name: "400-after-storing-a-part", code: http.StatusBadRequest, stores: storesFirstHalf},
		{name: "close"},
	}
	mqtt5Refusals = []refusal{
		{name: "0x80", code: packets.PubackUnspecifiedError},
		{name: "0x83", code: packets.PubackImplementationSpecificError},
		{name: "0x87", code: packets.PubackNotAuthorized},
		{name: "0x97", code: packets.PubackQuotaExceeded, quota: true},
		{name: "close"},
	}
	mqtt311Refusals = []refusal{{name: "close"}}
)

// A refusingCluster has a server that asks a refuser about each request.
type refusingCluster interface {
	refuseBad(with refusal)
	refuseAny(with refusal, oneIn int, rng *rand.Rand) (repair func())
	requestsDuring(d time.Duration) int
	throttledWithin(d time.Duration, body string) bool
	ambiguousWithin(d time.Duration) bool
}

// A refuser decides which requests a server refuses. The zero value accepts all.
type refuser struct {
	mu       sync.Mutex
	ofBad    *refusal // nil: no message is bad
	ofAny    *refusal // nil: the server is healthy
	oneIn    int
	rng      *rand.Rand
	requests int

	throttled   map[string]time.Time // by body, when a bad message last got the response of a quota
	ambiguousAt time.Time
	unlucky     map[string]bool // the bodies of requests whose refusal they did not cause
}

// hasRefused reports whether a message has met a refusal that it did not cause.
func (r *refuser) hasRefused(body string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.unlucky[body]
}

// refuseBad refuses each request that has a bad message, for ever.
func (r *refuser) refuseBad(with refusal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ofBad, r.throttled = &with, map[string]time.Time{}
}

// refuseAny refuses one in so many requests at random, whatever they contain, until repair is called.
func (r *refuser) refuseAny(with refusal, oneIn int, rng *rand.Rand) (repair func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ofAny, r.oneIn = &with, oneIn
	r.rng = rand.New(rand.NewPCG(rng.Uint64(), 0))
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.ofAny = nil
	}
}

// requestsDuring lets time pass, and returns the number of requests in it.
func (r *refuser) requestsDuring(d time.Duration) int {
	r.mu.Lock()
	before := r.requests
	r.mu.Unlock()
	time.Sleep(d)
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.requests - before
}

// throttledWithin reports whether a bad message has recently got the response of a quota.
func (r *refuser) throttledWithin(d time.Duration, body string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.throttled[body]) < d
}

// ambiguousWithin reports whether a transient failure has recently had the same code as the permanent ones.
func (r *refuser) ambiguousWithin(d time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.ambiguousAt) < d
}

// noteTransient records a refusal that the message has not caused.
func (r *refuser) noteTransient(code int, bodies ...[]byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.noteTransientLocked(code, bodies)
}

func (r *refuser) noteTransientLocked(code int, bodies [][]byte) {
	if r.unlucky == nil {
		r.unlucky = map[string]bool{}
	}
	for _, body := range bodies {
		r.unlucky[string(body)] = true
	}
	permanent := 0 // a close, at an oversized message
	if r.ofBad != nil {
		permanent = r.ofBad.code
	}
	if code == permanent {
		r.ambiguousAt = time.Now()
	}
}

// judge returns the refusal of a request, or nil.
func (r *refuser) judge(bodies ...[]byte) *refusal {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requests++
	if r.ofAny != nil && r.rng.IntN(r.oneIn) == 0 {
		r.noteTransientLocked(r.ofAny.code, bodies)
		return r.ofAny
	}
	bad := slices.IndexFunc(bodies, func(body []byte) bool { return isBad(len(body)) })
	if bad < 0 || r.ofBad == nil {
		return nil
	}
	if r.ofBad.quota {
		r.throttled[string(bodies[bad])] = time.Now()
	}
	return r.ofBad
}
