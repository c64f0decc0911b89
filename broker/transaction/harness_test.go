package transaction

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A bench is a coordinator on a store of its own, with a clock that the test moves.
type bench struct {
	*Coordinator
	t       *testing.T
	dir     string
	spool   *spool.Spool
	offsets *offsets.Table
	topics  *topics.Table
	clients *clients.Table
	ahead   atomic.Int64 // of the virtual clock, as a time.Duration
	stop    func()
	// refuse, where set, is what Append answers.
	refuse error
}

func start(t *testing.T, dir string, change func(*spool.Options, *Options)) *bench {
	t.Helper()
	b := &bench{t: t, dir: dir}
	so := spool.Options{Dir: dir, SegmentBytes: 64 << 10, StoreHost: netip.MustParseAddrPort("127.0.0.1:10911"), Now: b.clock}
	o := Options{Dir: filepath.Join(dir, "transaction"), Broker: "broker-a", Now: b.clock, Append: b.append, FS: segment.OS()}
	if os.Getenv("TRANSACTION_TEST_LOG") != "" {
		o.Logger = slog.Default()
	}
	if change != nil {
		change(&so, &o)
	}
	var err error
	if b.spool, err = spool.Open(so); err != nil {
		t.Fatal(err)
	}
	config := func(name string) string { return filepath.Join(dir, "config", name) }
	if err := o.FS.MkdirAll(config("")); err != nil {
		t.Fatal(err)
	}
	var err1 error
	b.topics, err1 = topics.Open(o.FS, config("topics.json"), topics.Options{})
	b.offsets, err = offsets.Open(o.FS, config("consumerOffset.json"), offsets.Options{})
	if err = errors.Join(err, err1); err != nil {
		t.Fatal(errors.Join(err, b.spool.Close()))
	}
	b.clients = clients.New(clients.Options{})
	o.Spool, o.Offsets = b.spool, b.offsets
	o.Ensure = func(topic string) error { _, err := b.topics.Ensure(topics.ReadWrite(topic, 1)); return err }
	o.Producer = func(group string) Producer {
		if p := b.clients.Producer(group); p != nil {
			return p
		}
		return nil
	}
	if b.Coordinator, err = Open(o); err != nil {
		t.Fatal(errors.Join(err, b.spool.Close()))
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := b.spool.Run(ctx); err != nil {
			t.Errorf("spool: %v", err)
		}
	})
	b.stop = sync.OnceFunc(func() {
		b.Settle()
		if err := b.offsets.Save(); err != nil {
			t.Error(err)
		}
		cancel()
		running.Wait()
	})
	t.Cleanup(b.stop)
	return b
}

// crash leaves the store as a kill of the process would and goes on with a copy of it.
func (b *bench) crash(change func(*spool.Options, *Options)) *bench {
	b.t.Helper()
	synctest.Wait() // every other goroutine is blocked and no timer fires during the copy
	to := b.t.TempDir()
	if err := os.CopyFS(to, os.DirFS(b.dir)); err != nil {
		b.t.Fatal(err)
	}
	return start(b.t, to, change)
}

// append stores messages where they say, as the broker does.
func (b *bench) append(messages []message.Message) (end int64, err error) {
	if b.refuse != nil {
		return 0, b.refuse
	}
	var batch spool.Batch
	batch.UseReserve()
	for i := range messages {
		if _, err := batch.Add(b.spool.Queue(messages[i].Topic, messages[i].QueueID), &messages[i]); err != nil {
			return 0, err
		}
	}
	err = errors.Join(batch.Join(), b.spool.Append(&batch))
	return batch.End(), err
}

// put stores one message and waits until it is in its queue.
func (b *bench) put(m message.Message) spool.Result {
	b.t.Helper()
	var batch spool.Batch
	_, err := batch.Add(b.spool.Queue(m.Topic, m.QueueID), &m)
	if err = errors.Join(err, b.spool.Append(&batch), b.spool.WaitDurable(b.t.Context(), batch.End())); err != nil {
		b.t.Fatal(err)
	}
	synctest.Wait()
	return batch.Result(0)
}

// A half is a half message and where it is.
type half struct {
	spool.Result
	key string
}

// begin stores a half message of the group "p" for queue 2 of the topic "t".
func (b *bench) begin(key string, properties ...string) half {
	b.t.Helper()
	m := message.Message{Topic: "t", QueueID: 2, Body: []byte("body of " + key), BornTimestamp: b.clock().UnixMilli(),
		SysFlag: message.TransactionPrepared | message.MultiTags}
	for _, p := range append([][2]string{
		{message.PropertyTransactionPrepared, "true"}, {message.PropertyProducerGroup, "p"}, {message.PropertyUniqueKey, key},
	}, pairs(properties)...) {
		m.SetProperty(p[0], p[1])
	}
	if err := (Halves{}).SetAside(&m); err != nil {
		b.t.Fatal(err)
	}
	return half{b.put(m), key}
}

func pairs(list []string) (pairs [][2]string) {
	for i := 0; i < len(list); i += 2 {
		pairs = append(pairs, [2]string{list[i], list[i+1]})
	}
	return pairs
}

func request(h half, to state) *protocol.EndTransactionRequest {
	return &protocol.EndTransactionRequest{
		ProducerGroup: []byte("p"), TranStateTableOffset: h.QueueOffset, CommitLogOffset: h.PhysicalOffset, CommitOrRollback: int32(to),
	}
}

// ask sends requests to end transactions in one burst and returns the codes of the answers.
func (b *bench) ask(requests ...*protocol.EndTransactionRequest) (codes []protocol.ResponseCode) {
	b.t.Helper()
	s := b.Streams().New(nil)
	var w remoting.Writer
	for _, h := range requests {
		s.Request(command(b.t, protocol.NewRequest(protocol.EndTransaction, h, nil)), &w)
	}
	s.Flush(&w)
	for rest := w.Buf; len(rest) > 0; {
		n := 4 + binary.BigEndian.Uint32(rest)
		answer := new(protocol.Command)
		if err := answer.Decode(rest[4:n]); err != nil {
			b.t.Fatal(err)
		}
		codes = append(codes, answer.ResponseCode())
		rest = rest[n:]
	}
	return codes
}

// command is a request as it arrives.
func command(t *testing.T, req *protocol.Command) *protocol.Command {
	t.Helper()
	got := new(protocol.Command)
	if err := got.Decode(req.AppendTo(nil)[4:]); err != nil {
		t.Fatal(err)
	}
	return got
}

// tell decides transactions without waiting for an answer.
func (b *bench) tell(requests ...*protocol.EndTransactionRequest) {
	b.t.Helper()
	s := b.Streams().New(nil)
	var w remoting.Writer
	for _, h := range requests {
		req := protocol.NewRequest(protocol.EndTransaction, h, nil)
		req.Flag |= protocol.FlagOneWay
		s.Request(command(b.t, req), &w)
	}
	if s.Flush(&w); len(w.Buf) > 0 {
		b.t.Errorf("one-way requests are answered with %d bytes", len(w.Buf))
	}
}

// end decides one transaction.
func (b *bench) end(h half, to state, want protocol.ResponseCode) {
	b.t.Helper()
	if got := b.ask(request(h, to)); len(got) != 1 || got[0] != want {
		b.t.Fatalf("%s of %s: %v, want %v", to, h.key, got, want)
	}
}

func (b *bench) clock() time.Time { return time.Now().Add(time.Duration(b.ahead.Load())) }

func (b *bench) pass(d time.Duration) { b.ahead.Add(int64(d)) }

// rounds lets time pass and goes through rounds, one a second.
func (b *bench) rounds(n int) {
	synctest.Wait()
	for range n {
		b.pass(time.Second)
		b.round(context.Background())
		synctest.Wait() // the spool flushes and dispatches between rounds
	}
}

// keys reads the unique keys in a queue.
func (b *bench) keys(topic string, queue int32) (keys []string) {
	b.t.Helper()
	for _, m := range b.messages(topic, queue) {
		key, _ := m.Property(message.PropertyUniqueKey)
		keys = append(keys, key)
	}
	return keys
}

func (b *bench) messages(topic string, queue int32) (list []message.Message) {
	b.t.Helper()
	var records spool.Records
	q := b.spool.Queue(topic, queue)
	for at := q.Min(); at < q.Max(); {
		r := b.spool.Read(q, at, spool.Limit{Messages: math.MaxInt}, nil, &records)
		records.Each(func(record []byte) bool {
			var m message.Message
			if err := message.Decode(record, &m); err != nil {
				b.t.Fatal(err)
			}
			list = append(list, *m.Clone())
			return true
		})
		records.Release()
		if r.Next <= at {
			b.t.Fatalf("%s/%d ends at %d: %v", topic, queue, at, r.Status)
		}
		at = r.Next
	}
	return list
}

// A producer is a connection that notes what it is asked.
type producer struct {
	id    uint64
	ctx   context.Context
	asked []*protocol.Command
	full  bool
}

func (p *producer) ID() uint64                 { return p.id }
func (p *producer) RemoteAddr() netip.AddrPort { return netip.AddrPort{} }
func (p *producer) Context() context.Context   { return p.ctx }
func (p *producer) Close()                     {}
func (p *producer) Call(context.Context, *protocol.Command) (*protocol.Command, error) {
	return nil, errors.New("a producer answers with a request of its own")
}
func (p *producer) OneWay(c *protocol.Command) error {
	if p.full {
		return errors.New("full")
	}
	p.asked = append(p.asked, c)
	return nil
}

// join connects a producer of the group "p".
func (b *bench) join(id uint64) *producer {
	b.t.Helper()
	p := &producer{id: id, ctx: b.t.Context()}
	beat := &protocol.HeartbeatData{ClientID: fmt.Sprint(id), ProducerDataSet: []protocol.ProducerData{{GroupName: "p"}}}
	if _, err := b.clients.Heartbeat(p, clients.Client{}, beat, 0); err != nil {
		b.t.Fatal(err)
	}
	return p
}
