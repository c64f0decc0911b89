package transaction

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// TestTornCommitIsFinished: of a commit that a power cut tore, the message is there and its op
// record is not. It is committed, once, for Apache's broker too.
func TestTornCommitIsFinished(t *testing.T) { fixture.Bubble(t, testTornCommitIsFinished) }

func testTornCommitIsFinished(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	h, other := b.begin("h"), b.begin("other")
	b.rounds(3)
	whole := b.o.Append
	b.o.Append = func(messages []message.Message) (int64, error) { return whole(messages[:1]) }
	b.end(h, committed, protocol.Success)
	// A client's message with the flag of a committed one says nothing of a transaction.
	b.put(message.Message{Topic: "t", SysFlag: message.TransactionCommit, PreparedTransactionOffset: other.PhysicalOffset})

	b = b.crash(nil)
	b.end(h, rolledBack, protocol.IllegalOperation)
	b.end(h, committed, protocol.Success)
	b.rounds(1)
	if ops := b.messages(message.TopicTransactionOp, 0); len(ops) != 1 || string(ops[0].Body) != "0," {
		t.Errorf("op records: %+v", ops)
	}
	if got := b.keys("t", 2); !slices.Equal(got, []string{"h"}) {
		t.Errorf("delivered: %q", got)
	}
	b.end(other, rolledBack, protocol.Success)
}

// op stores an op record as Apache's broker does.
func (b *bench) op(body string) {
	b.put(message.Message{Topic: message.TopicTransactionOp, Body: []byte(body), Properties: []byte("WAIT\x01true\x02TAGS\x01d\x02")})
}

// anew stores a half message once more, as Apache's broker does when it asks about it.
func (b *bench) anew(h half, properties ...string) half {
	m, ok := b.half(h.PhysicalOffset)
	if !ok {
		b.t.Fatal("no such half message")
	}
	for _, p := range pairs(properties) {
		m.SetProperty(p[0], p[1])
	}
	return half{b.put(m), h.key}
}

// TestApachesStoreIsTakenOver, with transactions open: with and without a table of ours from
// before, by way of the log and of the topics.
func TestApachesStoreIsTakenOver(t *testing.T) {
	fixture.Slow(t)
	for _, had := range []bool{false, true} {
		for _, long := range []bool{false, true} {
			t.Run(fmt.Sprintf("table=%v long=%v", had, long), func(t *testing.T) {
				fixture.Bubble(t, func(t *testing.T) { testApachesStoreIsTakenOver(t, had, long) })
			})
		}
	}
}

func testApachesStoreIsTakenOver(t *testing.T, had, long bool) {
	b := start(t, t.TempDir(), nil)
	older := b.begin("older")
	if had {
		b.rounds(3)
	}
	// Apache's broker goes on: it ends some, in op records of two forms.
	done, checked, waits := b.begin("done"), b.begin("checked"), b.begin("waits", "CHECK_IMMUNITY_TIME_IN_SECONDS", "1000")
	waitedFor := b.begin("waited for", "CHECK_IMMUNITY_TIME_IN_SECONDS", "1000")
	b.op("1,")
	// It asks about one, gives it a new place, and passes the old one.
	asked := b.anew(checked, message.PropertyTransactionCheckTimes, "15")
	again := b.anew(waits, message.PropertyTransactionPreparedOffset, strconv.FormatInt(waits.QueueOffset, 10))
	b.anew(waitedFor, message.PropertyTransactionPreparedOffset, strconv.FormatInt(waitedFor.QueueOffset, 10))
	b.op(fmt.Sprint(waitedFor.QueueOffset, ",", older.QueueOffset, ","))
	if err := b.offsets.Commit(offsets.Committer{}, message.TopicTransactionHalf, Group, 0, waitedFor.QueueOffset+1); err != nil {
		t.Fatal(err)
	}
	if err := b.offsets.Save(); err != nil {
		t.Fatal(err)
	}
	if long {
		defer func(was int64) { maxReplay = was }(maxReplay)
		maxReplay = 100
	}
	b = b.crash(nil)
	b.end(done, committed, protocol.IllegalOperation)
	b.end(older, committed, protocol.IllegalOperation)
	if got := b.Stats().Open; got != 2 {
		t.Errorf("%d transactions are open, want those with a new place", got)
	}
	b.end(again, committed, protocol.Success)
	p := b.join(1)
	b.rounds(10) // asked 15 times by the other broker
	if got, _ := p.questions(t); len(got) > 0 || b.Stats().GivenUp != 1 {
		t.Errorf("asked about %q, %+v", got, b.Stats())
	}
	b.end(asked, committed, protocol.Success)
	if got := b.keys("t", 2); !slices.Equal(got, []string{"waits", "checked"}) {
		t.Errorf("delivered: %q", got)
	}
}

// TestKilledApachesStoreIsTakenOver: it was asking about a message, had stored it anew, and
// not yet noted that it passed the first one.
func TestKilledApachesStoreIsTakenOver(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, testKilledApachesStoreIsTakenOver)
}

func testKilledApachesStoreIsTakenOver(t *testing.T) {
	for _, long := range []bool{false, true} {
		b := start(t, t.TempDir(), nil)
		zero := b.begin("zero") // where the log begins
		done, _ := b.half(zero.PhysicalOffset)
		done = asCommitted(&done, 0)
		b.put(done)
		b.anew(zero, message.PropertyTransactionCheckTimes, "1")
		b.op("0,")
		b.begin("other")
		h := b.begin("h")
		b.anew(h, message.PropertyTransactionCheckTimes, "1")
		last := b.anew(h, message.PropertyTransactionCheckTimes, "2")
		// It notes late what has ended, and asked meanwhile.
		yes, no := b.begin("yes"), b.begin("no")
		m, _ := b.half(yes.PhysicalOffset)
		m = asCommitted(&m, 0)
		b.put(m)
		again := []half{b.anew(yes, message.PropertyTransactionCheckTimes, "1"), b.anew(no, message.PropertyTransactionCheckTimes, "1")}
		b.op(fmt.Sprint(yes.QueueOffset, ",", no.QueueOffset, ","))
		if long {
			defer func(was int64) { maxReplay = was }(maxReplay)
			maxReplay = 100
		}
		b = b.crash(nil)
		if got := b.Stats().Open; got != 2 {
			t.Errorf("long=%v: %d transactions are open, want 2", long, got)
		}
		b.end(last, committed, protocol.Success)
		b.end(h, rolledBack, protocol.IllegalOperation)
		for _, h := range again {
			if got := b.ask(request(h, committed))[0]; got == protocol.Success && h.key == "no" {
				t.Errorf("long=%v: %s can be committed", long, h.key)
			}
		}
		if got := b.keys("t", 2); !slices.Equal(got, []string{"zero", "yes", "h"}) {
			t.Errorf("long=%v: delivered %q", long, got)
		}
	}
}

// Apache's broker asks about a message until it has noted its end, and makes a copy of the last
// copy each time. None of them opens the transaction again.
func TestCopiesOfAnEndedTransactionStayEnded(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, testCopiesOfAnEndedTransactionStayEnded)
}

func testCopiesOfAnEndedTransactionStayEnded(t *testing.T) {
	defer func(was int64) { maxReplay = was }(maxReplay)
	for _, maxReplay = range []int64{maxReplay, 100} {
		b := start(t, t.TempDir(), nil)
		b.begin("open")
		yes, no := b.begin("yes"), b.begin("no")
		m, _ := b.half(yes.PhysicalOffset)
		m = asCommitted(&m, 0)
		b.put(m)
		b.op(fmt.Sprint(yes.QueueOffset, ",", no.QueueOffset, ","))
		for _, asked := range []string{"1", "2", "3"} {
			b.anew(yes, message.PropertyTransactionCheckTimes, asked)
			b.anew(no, message.PropertyTransactionCheckTimes, asked)
		}
		if got := b.crash(nil).Stats().Open; got != 1 {
			t.Errorf("replaying up to %d bytes: %d transactions are open, want 1", maxReplay, got)
		}
	}
}

// TestStoreIsLeftForApachesBroker: its rule, that a half message is open from where the group
// is on unless an op record from there on names it, finds what is open.
func TestStoreIsLeftForApachesBroker(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, testStoreIsLeftForApachesBroker)
}

func testStoreIsLeftForApachesBroker(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	var open []int64
	for i := range 200 {
		h := b.begin(fmt.Sprint(i))
		if i%60 == 59 {
			open = append(open, h.QueueOffset)
		} else {
			b.end(h, []state{committed, rolledBack}[i%2], protocol.Success)
		}
		if i%10 == 0 {
			b.rounds(1)
		}
	}
	b.stop()
	b = start(t, b.dir, nil)
	halves, _ := b.offsets.Query(message.TopicTransactionHalf, Group, 0)
	ops, _ := b.offsets.Query(message.TopicTransactionOp, Group, 0)
	if halves != open[0] || ops == 0 {
		t.Errorf("the group is at %d and %d", halves, ops)
	}
	var ended []int64
	for _, m := range b.messages(message.TopicTransactionOp, 0) {
		if m.QueueOffset >= ops {
			eachEnded(m.Body, func(at int64) { ended = append(ended, at) })
		}
	}
	var got []int64
	for at := halves; at < b.halves.Max(); at++ {
		if !slices.Contains(ended, at) {
			got = append(got, at)
		}
	}
	if !slices.Equal(got, open) {
		t.Errorf("open are %d, want %d", got, open)
	}
}

// old stores a record as RocketMQ 3 does: in its own topic, whatever its state.
func (b *bench) old(key string, flag message.SysFlag, of int64) half {
	m := message.Message{Topic: "t", QueueID: 2, Body: []byte("body of " + key), SysFlag: flag, PreparedTransactionOffset: of}
	for _, p := range [][2]string{{"TRAN_MSG", "true"}, {"PGROUP", "p"}, {"UNIQ_KEY", key}} {
		m.SetProperty(p[0], p[1])
	}
	return half{b.put(m), key}
}

// TestTransactionsOfRocketMQ3: half messages that are in no queue are found, once, and can be
// decided and checked like others.
func TestTransactionsOfRocketMQ3(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, testTransactionsOfRocketMQ3)
}

func testTransactionsOfRocketMQ3(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	done := b.old("done", message.TransactionPrepared, 0)
	b.old("done", message.TransactionCommit, done.PhysicalOffset)
	dropped := b.old("dropped", message.TransactionPrepared, 0)
	b.old("dropped", message.TransactionRollback, dropped.PhysicalOffset)
	yes, no, asked := b.old("yes", message.TransactionPrepared, 0), b.old("no", message.TransactionPrepared, 0), b.old("asked", message.TransactionPrepared, 0)
	b.old("forgotten", message.TransactionPrepared, 0)
	b.stop()
	if err := os.MkdirAll(filepath.Join(b.dir, "transaction", "statetable"), 0o755); err != nil {
		t.Fatal(err)
	}

	b = start(t, b.dir, func(_ *spool.Options, o *Options) { o.MaxChecks = 1 })
	b.end(done, rolledBack, protocol.IllegalOperation)
	b.end(dropped, committed, protocol.IllegalOperation)
	b.end(yes, committed, protocol.Success)
	b.end(no, rolledBack, protocol.Success)
	p := b.join(1)
	b.rounds(8)
	questions, ends := p.questions(t)
	if slices.Sort(questions); !slices.Equal(questions, []string{"asked", "forgotten"}) {
		t.Fatalf("asked about %q", questions)
	}
	b.end(ends[slices.IndexFunc(ends, func(h half) bool { return h.key == "asked" })], committed, protocol.Success)
	b.rounds(60)
	if got := b.keys(message.TopicTransactionCheckMax, 0); !slices.Equal(got, []string{"forgotten"}) {
		t.Errorf("given up: %q", got)
	}
	check := func(b *bench) {
		t.Helper()
		b.end(no, committed, protocol.IllegalOperation)
		b.end(asked, rolledBack, protocol.IllegalOperation)
		if got := b.Stats().Open; got != 0 {
			t.Errorf("%d transactions are open", got)
		}
		if got := b.keys("t", 2); !slices.Equal(got, []string{"done", "yes", "asked"}) {
			t.Errorf("delivered: %q", got)
		}
	}
	check(b)
	check(b.crash(nil))
	again := b.crash(func(_ *spool.Options, o *Options) { // without the table, the log tells the same
		if err := os.Remove(filepath.Join(o.Dir, "table")); err != nil {
			t.Fatal(err)
		}
	})
	check(again)
}

// TestDamagedFilesAreMadeAnew: whatever the files say, what is open comes from the log.
func TestDamagedFilesAreMadeAnew(t *testing.T) {
	fixture.Slow(t)
	damage := map[string]func([]byte) []byte{
		"flipped": func(text []byte) []byte { text[len(text)/2] ^= 0x10; return text },
		"cut":     func(text []byte) []byte { return text[:len(text)*2/3] },
		"empty":   func([]byte) []byte { return nil },
		"zeros":   func(text []byte) []byte { return make([]byte, len(text)) },
		"another": func(text []byte) []byte { return []byte(strings.Repeat("text", len(text)/4)) },
	}
	for what, change := range damage {
		for _, files := range [][]string{{"table"}, {"redo"}, {"table", "redo"}, {"table", "table.bak", "redo"}} {
			t.Run(fmt.Sprint(what, files), func(t *testing.T) {
				fixture.Bubble(t, func(t *testing.T) { testDamagedFilesAreMadeAnew(t, files, change) })
			})
		}
	}
}

func testDamagedFilesAreMadeAnew(t *testing.T, files []string, change func([]byte) []byte) {
	b := start(t, t.TempDir(), nil)
	yes, no, open := b.begin("yes"), b.begin("no"), b.begin("open")
	b.end(yes, committed, protocol.Success)
	b.rounds(3)
	b.end(no, rolledBack, protocol.Success)
	b.rounds(3)
	again := b.crash(func(_ *spool.Options, o *Options) {
		for _, name := range files {
			path := filepath.Join(o.Dir, name)
			text, err := os.ReadFile(path)
			if name == "table.bak" && os.IsNotExist(err) {
				continue
			}
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, change(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	})
	again.end(yes, rolledBack, protocol.IllegalOperation)
	again.end(no, committed, protocol.IllegalOperation)
	again.end(open, committed, protocol.Success)
	if got := again.keys("t", 2); !slices.Equal(got, []string{"yes", "open"}) {
		t.Errorf("delivered: %q", got)
	}
}

// TestStartReadsWhatIsNew: a start with a table reads the log from its last mark on, and a log
// without transactions is marked, too.
func TestStartReadsWhatIsNew(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, testStartReadsWhatIsNew)
}

func testStartReadsWhatIsNew(t *testing.T) {
	b := start(t, t.TempDir(), func(so *spool.Options, _ *Options) { so.SegmentBytes, so.Flush = 16<<20, spool.FlushAsync })
	b.begin("open")
	b.rounds(3)
	for range 2*markEvery/(4<<20) + 1 {
		b.put(message.Message{Topic: "filler", Body: make([]byte, 4<<20)})
		b.rounds(1)
	}
	for deadline := time.Now().Add(20 * time.Second); b.progress.read < markEvery; b.rounds(1) {
		if time.Now().After(deadline) {
			t.Fatalf("the last mark is at %d", b.progress.read)
		}
		time.Sleep(100 * time.Millisecond) // a mark waits for the periodic flush
	}
}

// TestManyDecisions: the table keeps the newest and still knows of the others that they ended.
func TestManyDecisions(t *testing.T) {
	const most = 1000
	table := newTable()
	table.most = most
	var by burst
	for i := range int64(10 * most) {
		if _, err := table.claim(i, committed, &by); err != nil {
			t.Fatal(err)
		}
		if i%100 == 0 {
			table.settle(&by)
			table.sawUntil(i, 0)
			table.forget(i, i)
		}
	}
	table.settle(&by)
	table.sawUntil(10*most, 0)
	if n := len(table.decided) + len(table.older); n > 2*most+200 || n < most {
		t.Errorf("%d decisions are kept", n)
	}
	for _, offset := range []int64{0, 10*most - 1} {
		if _, err := table.claim(offset, rolledBack, &by); protocol.AsError(err).Code != protocol.IllegalOperation {
			t.Errorf("the decision at %d can be taken back: %v", offset, err)
		}
	}
}

// TestTornMoveIsOneTransaction: a power cut took the op record that ends the old place.
func TestTornMoveIsOneTransaction(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, testTornMoveIsOneTransaction)
}

func testTornMoveIsOneTransaction(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	first, h := b.begin("first"), b.begin("h") // the first is where "not said" is written, too
	b.rounds(3)
	var copies []half
	for _, h := range []half{first, h} {
		m, _ := b.half(h.PhysicalOffset)
		m.PreparedTransactionOffset = h.PhysicalOffset
		setChecks(&m, 3)
		copies = append(copies, half{b.put(m), h.key})
	}
	b = b.crash(nil)
	if got := b.Stats().Open; got != 2 {
		t.Errorf("%d transactions are open, want 2", got)
	}
	b.rounds(1)
	if ops := b.messages(message.TopicTransactionOp, 0); len(ops) != 1 || len(ops[0].Body) != len("0,1,") {
		t.Errorf("the old places are not ended: %+v", ops)
	}
	b = b.crash(nil)
	b.end(first, committed, protocol.Success)
	b.end(copies[0], rolledBack, protocol.IllegalOperation)
	b.end(copies[1], committed, protocol.Success)
	b.end(h, rolledBack, protocol.IllegalOperation)
	if got := b.keys("t", 2); !slices.Equal(got, []string{"first", "h"}) {
		t.Errorf("delivered: %q", got)
	}
}

// TestMovesAndGivingUpAreFoundAgain without the table: the op records tell them from
// decisions.
func TestMovesAndGivingUpAreFoundAgain(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, testMovesAndGivingUpAreFoundAgain)
}

func testMovesAndGivingUpAreFoundAgain(t *testing.T) {
	b := start(t, t.TempDir(), func(_ *spool.Options, o *Options) { o.MaxChecks = 1 })
	var halves []half
	for i := range 300 {
		halves = append(halves, b.begin(fmt.Sprint(i)))
	}
	b.pass(time.Hour)
	b.rounds(1)
	b.pass(time.Hour)
	b.rounds(1)
	if ops := b.messages(message.TopicTransactionOp, 0); len(ops) == 0 || len(ops) > 10 {
		t.Errorf("%d op records for one round", len(ops))
	}
	check := func(b *bench, from int) {
		t.Helper()
		b.end(halves[from], committed, protocol.Success)
		b.end(halves[from], rolledBack, protocol.IllegalOperation)
		b.end(halves[from+1], rolledBack, protocol.Success)
		if got := b.keys("t", 2); !slices.Equal(got, []string{halves[from].key}) {
			t.Errorf("delivered: %q", got)
		}
	}
	withoutTable := func(_ *spool.Options, o *Options) {
		o.MaxChecks = 1
		for _, name := range []string{"table", "table.bak", "redo"} {
			if err := os.Remove(filepath.Join(o.Dir, name)); err != nil && !os.IsNotExist(err) {
				t.Fatal(err)
			}
		}
	}
	moved := b.crash(withoutTable)
	if got := moved.Stats().Open; got != len(halves) {
		t.Errorf("%d transactions are open, want %d", got, len(halves))
	}
	check(moved, 0)

	b.join(1)
	b.rounds(70)
	if st := b.Stats(); st.GivenUp != int64(len(halves)) {
		t.Fatalf("%+v", st)
	}
	given := b.crash(withoutTable)
	if got := given.Stats().Open; got != 0 {
		t.Errorf("%d transactions are open", got)
	}
	check(given, 2)
}

// TestMessageTakenUpAgainSurvivesACrash that comes before the table's files know of it.
func TestMessageTakenUpAgainSurvivesACrash(t *testing.T) {
	fixture.Bubble(t, testMessageTakenUpAgainSurvivesACrash)
}

func testMessageTakenUpAgainSurvivesACrash(t *testing.T) {
	b := start(t, t.TempDir(), func(_ *spool.Options, o *Options) { o.MaxChecks = 1 })
	b.join(1)
	b.begin("h")
	b.rounds(60)
	given := b.messages(message.TopicTransactionCheckMax, 0)
	if len(given) != 1 {
		t.Fatalf("%d messages given up", len(given))
	}
	if err := b.resume(given[0].PhysicalOffset); err != nil {
		t.Fatal(err)
	}
	b = b.crash(nil)
	if got := b.Stats().Open; got != 1 {
		t.Errorf("%d transactions are open, want 1", got)
	}
}
