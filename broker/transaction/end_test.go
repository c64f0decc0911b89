package transaction

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// TestEndsAsApachesBrokerWritesThem compares what is stored, field by field.
func TestEndsAsApachesBrokerWritesThem(t *testing.T) {
	fixture.Bubble(t, testEndsAsApachesBrokerWritesThem)
}

func testEndsAsApachesBrokerWritesThem(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	kept, dropped := b.begin("kept", "TAGS", "x"), b.begin("dropped")
	halves := b.messages(message.TopicTransactionHalf, 0)
	for name, want := range map[string]string{
		"REAL_TOPIC": "t", "REAL_QID": "2", "__transactionId__": "kept", "TRAN_MSG": "true", "PGROUP": "p", "TAGS": "x",
	} {
		if got, _ := halves[0].Property(name); got != want {
			t.Errorf("half message: %s is %q, want %q", name, got, want)
		}
	}
	if halves[0].SysFlag.Transaction() != 0 {
		t.Errorf("half message has system flag %x", halves[0].SysFlag)
	}
	if got := b.ask(request(kept, committed), request(dropped, rolledBack)); fmt.Sprint(got) != "[SUCCESS SUCCESS]" {
		t.Fatal(got)
	}
	got := b.messages("t", 2)
	if len(got) != 1 || string(got[0].Body) != "body of kept" || got[0].SysFlag != message.TransactionCommit|message.MultiTags ||
		got[0].PreparedTransactionOffset != kept.PhysicalOffset || got[0].BornTimestamp != halves[0].BornTimestamp {
		t.Fatalf("committed: %+v", got)
	}
	for name, want := range map[string]string{"REAL_TOPIC": "", "REAL_QID": "", "TRAN_MSG": "true", "UNIQ_KEY": "kept", "PGROUP": "p", "TAGS": "x"} {
		if got, _ := got[0].Property(name); got != want {
			t.Errorf("committed message: %s is %q, want %q", name, got, want)
		}
	}
	ops := b.messages(message.TopicTransactionOp, 0)
	if len(ops) != 1 || string(ops[0].Body) != "0,1," {
		t.Fatalf("op records: %+v", ops)
	}
	if op := ops[0]; string(op.Properties) != "WAIT\x01true\x02TAGS\x01d\x02" || op.BornTimestamp < halves[0].StoreTimestamp || op.BornHost != op.StoreHost {
		t.Errorf("op record: %+v", op)
	}
}

// TestFirstDecisionCounts, before and after a restart of either kind: the same again is
// fine, the other is refused with a code that says so.
func TestFirstDecisionCounts(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, testFirstDecisionCounts)
}

func testFirstDecisionCounts(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	yes, no := b.begin("yes"), b.begin("no")
	b.end(yes, committed, protocol.Success)
	b.end(no, rolledBack, protocol.Success)
	again := func(b *bench) {
		t.Helper()
		b.end(yes, committed, protocol.Success)
		b.end(yes, rolledBack, protocol.IllegalOperation)
		b.end(no, rolledBack, protocol.Success)
		b.end(no, committed, protocol.IllegalOperation)
		if got := b.keys("t", 2); !slices.Equal(got, []string{"yes"}) {
			t.Errorf("delivered: %q", got)
		}
	}
	again(b)
	again(b.crash(nil))
	b.rounds(3)
	again(b.crash(nil))
	b.stop()
	again(start(t, b.dir, nil))
}

// TestDecisionsOfOneBurst: a burst has one append, and its first decision counts.
func TestDecisionsOfOneBurst(t *testing.T) { fixture.Bubble(t, testDecisionsOfOneBurst) }

func testDecisionsOfOneBurst(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	one, two := b.begin("one"), b.begin("two")
	got := b.ask(request(one, committed), request(one, committed), request(one, rolledBack), request(two, committed))
	slices.Sort(got)
	if fmt.Sprint(got) != "[SUCCESS SUCCESS SUCCESS ILLEGAL_OPERATION]" {
		t.Error(got)
	}
	if got := b.keys("t", 2); !slices.Equal(got, []string{"one", "two"}) {
		t.Errorf("delivered: %q", got)
	}
	if ops := b.messages(message.TopicTransactionOp, 0); len(ops) != 1 {
		t.Errorf("%d op records", len(ops))
	}
}

// TestNobodyWaitsForOneWayRequests, which are most: they need no flush of their own, and the
// first decision counts from when it is in the log.
func TestNobodyWaitsForOneWayRequests(t *testing.T) {
	fixture.Bubble(t, testNobodyWaitsForOneWayRequests)
}

func testNobodyWaitsForOneWayRequests(t *testing.T) {
	dir := t.TempDir()
	disk, err := faultfs.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	b := start(t, dir, func(so *spool.Options, _ *Options) { so.FS = disk })
	yes, no, open := b.begin("yes"), b.begin("no"), b.begin("open")
	flush := make(chan struct{})
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Sync {
			<-flush
		}
		return nil
	})
	b.tell(request(yes, committed), request(no, rolledBack), request(yes, rolledBack), request(open, 0))
	b.tell(request(yes, committed))
	close(flush)
	b.end(yes, rolledBack, protocol.IllegalOperation)
	b.end(no, committed, protocol.IllegalOperation)
	b.end(yes, committed, protocol.Success)
	if _, end, _ := b.spool.Extent(); b.spool.Durable() != end {
		t.Error("an answer came before its flush")
	}
	b.rounds(1)
	if st := b.Stats(); st.Open != 1 || st.Committed != 1 || st.RolledBack != 1 {
		t.Errorf("%+v", st)
	}
	if got := b.keys("t", 2); !slices.Equal(got, []string{"yes"}) {
		t.Errorf("delivered: %q", got)
	}
}

// TestWrongRequests: what names no half message, or another one than it says, ends nothing.
func TestWrongRequests(t *testing.T) { fixture.Bubble(t, testWrongRequests) }

func testWrongRequests(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	plain := b.put(message.Message{Topic: "t", QueueID: 2, Body: []byte("x"), Properties: []byte("PGROUP\x01p\x02")})
	h := b.begin("h")
	for what, change := range map[string]func(*protocol.EndTransactionRequest){
		"another group":  func(r *protocol.EndTransactionRequest) { r.ProducerGroup = []byte("q") },
		"another place":  func(r *protocol.EndTransactionRequest) { r.TranStateTableOffset++ },
		"no record":      func(r *protocol.EndTransactionRequest) { r.CommitLogOffset++ },
		"before the log": func(r *protocol.EndTransactionRequest) { r.CommitLogOffset = -1 },
		"behind the log": func(r *protocol.EndTransactionRequest) { r.CommitLogOffset = 1 << 60 },
		"an open message": func(r *protocol.EndTransactionRequest) {
			r.CommitLogOffset, r.TranStateTableOffset = plain.PhysicalOffset, 0
		},
		"another decision": func(r *protocol.EndTransactionRequest) { r.CommitOrRollback = 4 },
	} {
		r := request(h, committed)
		change(r)
		if got := b.ask(r); len(got) != 1 || got[0] == protocol.Success {
			t.Errorf("%s: %v", what, got)
		}
	}
	if got := b.ask(request(h, 0)); fmt.Sprint(got) != "[SUCCESS]" { // the producer does not know yet
		t.Error(got)
	}
	if got := b.messages("t", 2); len(got) != 1 {
		t.Errorf("%d messages were delivered", len(got)-1)
	}
	b.end(h, committed, protocol.Success)
}

// TestRefusedStoreLeavesTransactionsOpen: nothing is lost when the store takes nothing.
func TestRefusedStoreLeavesTransactionsOpen(t *testing.T) {
	fixture.Bubble(t, testRefusedStoreLeavesTransactionsOpen)
}

func testRefusedStoreLeavesTransactionsOpen(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	one, two := b.begin("one"), b.begin("two")
	b.refuse = errors.New("full")
	if got := b.ask(request(one, committed), request(two, rolledBack)); fmt.Sprint(got) != "[SYSTEM_ERROR SYSTEM_ERROR]" {
		t.Error(got)
	}
	b.refuse = nil
	b.end(one, rolledBack, protocol.Success)
	b.end(two, committed, protocol.Success)
	if got := b.keys("t", 2); !slices.Equal(got, []string{"two"}) {
		t.Errorf("delivered: %q", got)
	}
}

// TestOneBadEndDoesNotSpoilItsBurst: the others are stored without it.
func TestOneBadEndDoesNotSpoilItsBurst(t *testing.T) {
	fixture.Bubble(t, testOneBadEndDoesNotSpoilItsBurst)
}

func testOneBadEndDoesNotSpoilItsBurst(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	one, bad, two := b.begin("one"), b.begin("bad"), b.begin("two")
	good := b.o.Append
	b.o.Append = func(messages []message.Message) (int64, error) {
		for i := range messages {
			if key, _ := messages[i].Property(message.PropertyUniqueKey); key == "bad" {
				return 0, protocol.Errorf(protocol.MessageIllegal, "bad")
			}
		}
		return good(messages)
	}
	if got := b.ask(request(one, committed), request(bad, committed), request(two, committed)); fmt.Sprint(got) != "[SUCCESS MESSAGE_ILLEGAL SUCCESS]" {
		t.Error(got)
	}
	if got := b.keys("t", 2); !slices.Equal(got, []string{"one", "two"}) {
		t.Errorf("delivered: %q", got)
	}
}
