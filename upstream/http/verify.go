package http

import (
	"context"
	"errors"
	"sync"
	"time"
)

// verifyInterval is how long a response shows that the server works. Each new connection costs up to 10 KB with TLS.
const verifyInterval = 30 * time.Minute

// A verification is the last evidence about the server.
type verification struct {
	mu           sync.Mutex
	err          error
	until        time.Time // the evidence is valid
	failingSince time.Time
}

// record keeps a success for verifyInterval, and an error response for a quarter of the time that errors have
// lasted. Other errors cost few bytes, or are slowed down by the Link.
func (v *verification) record(err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := time.Now()
	if v.err == nil {
		v.failingSince = now
	}
	v.err, v.until = err, now
	if err == nil {
		v.until = now.Add(verifyInterval)
	} else if _, responded := errors.AsType[*response](err); responded {
		v.until = now.Add(min(now.Sub(v.failingSince)/4, verifyInterval))
	}
}

func (v *verification) recall() (valid bool, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return time.Now().Before(v.until), v.err
}

func (d *Driver) verify(ctx context.Context, _ string) error {
	if valid, err := d.verified.recall(); valid {
		return err
	}
	return d.probe(ctx)
}

// probe asks an input for a cursor. Any other server gets no request, because many store whatever they receive.
func (d *Driver) probe(ctx context.Context) (err error) {
	if !d.mayKeepCursors() {
		err = d.client.pool.check(ctx)
	} else if _, err = d.openCursor(ctx, "probe"); errors.Is(err, errNoCursors) {
		err = nil
	}
	if ctx.Err() == nil {
		d.verified.record(err)
	}
	return err
}
