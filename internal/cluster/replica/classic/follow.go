package classic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// Errors of Follow that a retry cannot cure. Nothing was deleted.
var (
	// ErrMismatch means that a setting of the master differs from ours, or that it has an unsupported kind of topic.
	ErrMismatch = errors.New("settings differ from the master's")
	// ErrDiverged means that this log has records that the master's lacks.
	ErrDiverged = errors.New("the log has diverged from the master's")
)

const (
	// readBytes is the size of the buffer for the master's log. It grows for a larger record.
	readBytes = 256 << 10
	// minRecordLimit bounds a record, unless the master's maxMessageSize is larger. That setting alone
	// is no bound, because it may have been lowered.
	minRecordLimit = 32 << 20
	// maxResponseBytes bounds one response with a table.
	maxResponseBytes = 64 << 20
)

// FollowOptions configure Follow. Only Network and Signer may be nil.
type FollowOptions struct {
	Network sockets.Network
	Signer  *signature.Signer // signs the requests to the master's client port
	Logger  *slog.Logger

	// HAAddress and BrokerAddress are the master's HA port and client port. Either may be empty. The
	// client port is then expected one below the HA port, as by Apache's default.
	HAAddress, BrokerAddress string

	// FS and Dir are the store. The master's tables are written to Dir/config.
	FS  segment.FS
	Dir string
	// Settings are compared with the master's: "broker.delay_levels", "broker.light_queues" and, if present, "broker.name".
	Settings map[string]string
	// Spool is a running Follower that accepts records without a record CRC.
	Spool *spool.Spool
	// Restart discards the log, and returns a running spool whose log is empty and begins at start. It
	// is called for an empty slave, and for one that is behind the master's retention.
	Restart func(start int64) (*spool.Spool, error)
	// Discard makes Follow call Restart in any case, once the master has responded and its settings match.
	Discard bool
	// SegmentBytes is the segment size of a spool from Restart.
	SegmentBytes int64

	// Changed is called after a table was replaced, with its slash-separated path in the store.
	Changed func(rel string)
	// Progress is called every few seconds with the end of the master's log. complete is true once this
	// connection has installed the master's tables, and with them the log before them.
	Progress func(masterEnd int64, complete bool)
}

// Follow follows an Apache master for one connection, and returns why that ended. It copies all that
// the master retains, and acknowledges and commits only flushed records.
func Follow(ctx context.Context, o FollowOptions) error {
	m := &master{client: remoting.NewClient(remoting.ClientOptions{Network: o.Network, Signer: o.Signer, MaxFrame: maxResponseBytes})}
	ctx, cancel := context.WithCancel(ctx)
	var client sync.WaitGroup
	defer client.Wait()
	defer cancel()
	client.Go(func() { _ = m.client.Run(ctx) }) // its calls report every failure

	haAddress, err := m.locate(ctx, o.HAAddress, o.BrokerAddress)
	if err != nil {
		return err
	}
	segmentBytes := o.Spool.SegmentBytes()
	if start, end, _ := o.Spool.Extent(); o.Discard || start == end { // an empty store need not keep its size
		o.Discard, segmentBytes = o.Discard || segmentBytes != o.SegmentBytes, o.SegmentBytes
	}
	if err := m.checkSettings(o.Settings, segmentBytes); err != nil {
		return err
	}
	if _, err := m.topics(ctx); errors.Is(err, ErrMismatch) { // the poller retries after other errors
		return err
	}
	f := &follower{o: o, master: m, spool: o.Spool, appended: wake.NewSignal(), advanced: wake.NewSignal()}
	from, last, err := f.prepare(ctx)
	if err != nil {
		return err
	}
	dial, cancelDial := context.WithTimeout(ctx, peerTimeout)
	defer cancelDial()
	conn, err := sockets.OrSystem(o.Network).Dial(dial, haAddress)
	if err != nil {
		return fmt.Errorf("cannot connect to the master's HA port: %w", err)
	}
	f.conn = timedConn{conn}
	return runConnected(ctx, conn, func(ctx context.Context) error { return f.run(ctx, from, last) })
}

// A follower is the state of one connection to a master.
type follower struct {
	o      FollowOptions
	master *master
	spool  *spool.Spool
	conn   net.Conn

	masterStart, masterEnd int64 // of its log when the connection was made

	flushed  atomic.Int64 // the verified log is flushed and committed up to here
	appended wake.Signal  // the log has grown
	advanced wake.Signal  // flushed has grown
}

// prepare makes the log fit the master's range. It returns the offset from which to fetch the log, and
// the record that the master must have there, or nil if there is none to compare.
func (f *follower) prepare(ctx context.Context) (from int64, last []byte, err error) {
	masterStart, masterEnd, err := f.master.logRange(ctx)
	if err != nil {
		return 0, nil, err
	}
	f.masterStart, f.masterEnd = masterStart, masterEnd
	start, end, _ := f.spool.Extent()
	switch {
	case f.o.Discard:
		f.spool, err = f.o.Restart(masterStart)
		return masterStart, nil, err
	case start < end && end > masterEnd:
		return 0, nil, fmt.Errorf("%w: it ends at %d, the master's at %d", ErrDiverged, end, masterEnd)
	case end < masterStart || start == end && start != masterStart:
		if start < end {
			f.o.Logger.Warn("the master has deleted the records after this slave's log; copying its log again", "end", end, "master_start", masterStart)
		}
		f.spool, err = f.o.Restart(masterStart)
		return masterStart, nil, err
	}
	if from, last, err = lastRecord(ctx, f.spool); last == nil || from < masterStart {
		return end, nil, err
	}
	return from, last, err
}

// run requests the log from an offset on, verifies the last record, and follows.
func (f *follower) run(ctx context.Context, from int64, last []byte) error {
	// Apache responds to offset 0 with its last segment. Byte 0 of a log is the highest byte of a
	// record's size, which is 0 below 16 MiB.
	request, skipped := from, []byte(nil)
	if from == 0 && f.masterEnd >= f.spool.SegmentBytes() {
		request, skipped = 1, []byte{0}
	}
	if err := writeReport(f.conn, request); err != nil {
		return err
	}
	log := newLogReader(f.conn, request)
	if last != nil {
		if err := compareRecord(log, from, last[len(skipped):]); err != nil {
			return err
		}
		skipped = nil
	}
	// Only now are the records up to the end known to be the master's.
	if _, err := f.commit(ctx); err != nil {
		return err
	}
	// Apache may restart a single queue whose messages have expired. While the spool has them, that
	// looks like the deletion of the whole topic.
	f.spool.RetainFrom(f.masterStart)
	if err := errors.Join(f.spool.AwaitDispatch(ctx), f.spool.Retain(ctx)); err != nil {
		return fmt.Errorf("cannot delete what the master has deleted: %w", err)
	}
	f.o.Logger.Info("following Apache's master", "address", f.conn.RemoteAddr().String(), "offset", f.spool.End(), "master_end", f.masterEnd)
	return runConnected(ctx, f.conn,
		func(context.Context) error { return f.receive(log, skipped) },
		func(ctx context.Context) error { return f.acknowledge(ctx, request) },
		newPoller(f).run)
}

// compareRecord checks that the master's log continues with the bytes of our record at an offset.
func compareRecord(log io.Reader, offset int64, want []byte) error {
	// A difference counts at once: a master with other records may have no more bytes to send.
	got := make([]byte, min(len(want), readBytes))
	for len(want) > 0 {
		n, err := log.Read(got[:min(len(got), len(want))])
		if !bytes.HasPrefix(want, got[:n]) {
			return fmt.Errorf("%w: its last record, at offset %d, differs", ErrDiverged, offset)
		}
		if want = want[n:]; err != nil {
			return err
		}
	}
	return nil
}

// receive appends the master's log in whole records. pending is the start of the first one.
func (f *follower) receive(log *logReader, pending []byte) error {
	maxMessage, _ := strconv.ParseInt(f.master.config["maxMessageSize"], 10, 32)
	maxRecord := int(max(minRecordLimit, min(maxMessage+1<<20, f.spool.SegmentBytes())))
	for {
		end, segmentBytes := f.spool.End(), f.spool.SegmentBytes()
		n, blank, invalid := wholeRecords(pending, segmentBytes-end%segmentBytes, maxRecord)
		if n > 0 {
			if _, err := f.spool.AppendRaw(end, pending[:n]); err != nil {
				return fmt.Errorf("cannot copy the master's log: %w", err)
			}
			f.appended.Notify()
		}
		if invalid != nil {
			return fmt.Errorf("cannot copy the master's log at %d: %w", end+int64(n), invalid)
		}
		if blank { // the rest is padding, because a read stays inside one segment
			n = len(pending)
		}
		if n > 0 && cap(pending) > 2*readBytes {
			pending = slices.Clone(pending[n:])
		} else if n > 0 {
			pending = pending[:copy(pending, pending[n:])]
		}
		end = f.spool.End()
		if err := log.skipTo(end); err != nil {
			return err
		}
		pending = slices.Grow(pending, readBytes/2)
		space := min(int64(cap(pending)-len(pending)), segmentBytes-log.offset%segmentBytes)
		n, err := log.Read(pending[len(pending):][:space])
		if err != nil {
			return err
		}
		pending = pending[:len(pending)+n]
	}
}

// commit flushes the log and makes it readable. The master has every record that it sent.
func (f *follower) commit(ctx context.Context) (flushed int64, err error) {
	if flushed, err = f.spool.FlushLocal(ctx); err != nil {
		return 0, fmt.Errorf("cannot flush the log: %w", err)
	}
	return flushed, f.spool.Commit(flushed)
}

// acknowledge reports the flushed offset after each append, and as a heartbeat. It reports nothing below the
// requested offset: a busy Apache reads several reports at once, and takes the last for the request.
func (f *follower) acknowledge(ctx context.Context, requested int64) error {
	heartbeat := time.NewTicker(heartbeatInterval)
	defer heartbeat.Stop()
	for {
		flushed, err := f.commit(ctx)
		if err != nil {
			return err
		}
		if err := writeReport(f.conn, max(flushed, requested)); err != nil {
			return err
		}
		f.flushed.Store(flushed)
		f.advanced.Notify()
		select {
		case <-f.appended:
		case <-heartbeat.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
