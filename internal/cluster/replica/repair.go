package replica

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/spool"
)

// A spool fetches damaged records over a short connection of its own to each peer, whatever the roles of the two.

// blankHeaderSize is what raw data has of the blank record at a segment's end.
const blankHeaderSize = 8

// repairSources is the spool's Options.Peers. It dials all peers at once, and yields them as they respond.
func (r *Replica) repairSources(ctx context.Context) iter.Seq[spool.Fetch] {
	return func(yield func(spool.Fetch) bool) {
		var dials sync.WaitGroup
		defer dials.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		r.reportChange()
		addresses := r.addresses()
		sources := make(chan spool.Fetch, len(addresses))
		for _, address := range addresses {
			dials.Go(func() { sources <- r.dialForRepair(ctx, address) })
		}
		for range addresses {
			if !yield(<-sources) {
				return
			}
		}
	}
}

// dialForRepair connects to a peer. The connection ends with ctx.
func (r *Replica) dialForRepair(ctx context.Context, address string) spool.Fetch {
	ours := r.hello()
	ours.Repair = true
	conn, _, err := r.dial(ctx, address, ours)
	if err != nil {
		if errors.Is(err, errSelf) {
			err = nil
		}
		return func(int64, int64) (int64, []byte, error) { return 0, nil, err }
	}
	context.AfterFunc(ctx, conn.Close)
	conn.SetTimeout(hungDisk)
	if len(ours.Epochs) == 0 {
		err = errors.New("this replica has not joined a master yet")
	}
	source := &repairSource{conn: conn, address: address, limit: r.store.Load().spool.SegmentBytes(), err: err}
	return source.fetch
}

// A repairSource is a connection on which a peer serves Fetch frames.
type repairSource struct {
	conn    *wire.Conn
	address string
	limit   int64 // of a response
	err     error // has made the connection unusable
}

func (s *repairSource) fetch(from, to int64) (start int64, data []byte, err error) {
	var f wire.Frame
	if s.err == nil {
		s.err = s.conn.Send(wire.Frame{Type: wire.Fetch, A: from, B: to})
	}
	if s.err == nil {
		f, s.err = s.conn.Expect(wire.Fetched, s.limit)
	}
	switch {
	case s.err != nil:
		return 0, nil, fmt.Errorf("%s: %w", s.address, s.err)
	case f.B == wire.NotYet:
		return 0, nil, fmt.Errorf("the master at %s is still asking its peers for the same records", s.address)
	}
	return f.A, f.Payload, nil
}

// serveRepairs responds to a peer's Fetch frames until it closes the connection. ours describes the store s.
func (r *Replica) serveRepairs(conn *wire.Conn, s *store, ours, theirs *wire.Hello) {
	shared, _ := wire.SharedEnd(ours, theirs)
	conn.SetTimeout(handshakeTimeout)
	for {
		request, err := conn.Expect(wire.Fetch, 0)
		if err != nil {
			return
		}
		response := wire.Frame{Type: wire.Fetched}
		// Only a master makes others wait for its own repair, so that two replicas never wait for each other.
		pending := ours.Master && s.spool.Repairing(request.A, request.B)
		if response.A, response.Payload, err = s.spool.ReadIntact(request.A, request.B, shared); pending && len(response.Payload) == 0 {
			response.B = wire.NotYet
		}
		if s.closed.Load() { // the log may have been truncated since the hello
			err = errors.New("the store is being reopened")
		}
		if err == nil {
			err = conn.Send(response)
		}
		if err != nil {
			conn.Reject(err)
			return
		}
	}
}

// logFrameType returns the type of the frame for size bytes of raw data that cover [offset, next) of the log.
func (s *sender) logFrameType(offset, next int64, size int) wire.Type {
	if end := offset + int64(size); end < next && !s.spool.EndsSegment(end-blankHeaderSize) {
		return wire.LogToDamage
	}
	return wire.Log
}

// appendLog stores a frame of records.
func (c *receiver) appendLog(f wire.Frame) (err error) {
	if f.Type == wire.LogToDamage {
		_, err = c.store.spool.AppendToDamage(f.A, f.Payload)
	} else {
		_, err = c.store.spool.AppendRaw(f.A, f.Payload)
	}
	return err
}

// unfetchable names what this replica has lost and cannot get back while it leads: state files or retained
// records. Its slaves would lose them too.
func (r *Replica) unfetchable() string {
	if sp := r.store.Load().spool; sp.NeedsSeed() {
		return sp.Lacks()
	}
	return r.lacks()
}
