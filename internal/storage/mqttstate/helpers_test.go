package mqttstate

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// open opens a store whose file must not be damaged.
func open(t testing.TB, o Options) (*Store, Restored) {
	t.Helper()
	st, restored, err := Open(o)
	must(t, err)
	must(t, restored.Damage)
	t.Cleanup(st.journal.close)
	return st, restored
}

// openFaulty opens an empty store on a file system that can fail.
func openFaulty(t *testing.T) (st *Store, fsys *faultfs.FS, dir string) {
	dir = t.TempDir()
	fsys, err := faultfs.New(dir)
	must(t, err)
	st, _ = open(t, Options{Dir: dir, FS: fsys})
	return st, fsys, dir
}

// run runs a store until stop is called or the test ends.
func run(t *testing.T, st *Store) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		st.Run(ctx)
	}()
	stop = func() {
		cancel()
		<-done
	}
	t.Cleanup(stop)
	return stop
}

// cutPower returns a directory with what a power cut might leave now.
func cutPower(t *testing.T, fsys *faultfs.FS, seed int) string {
	dir := filepath.Join(t.TempDir(), "cut")
	must(t, fsys.Crash(rand.New(rand.NewPCG(uint64(seed), 1)), dir))
	return dir
}

// saved describes the sessions in a directory.
func saved(t *testing.T, dir string) string {
	t.Helper()
	_, restored := open(t, Options{Dir: dir})
	return describe(restored.Sessions)
}

func current(st *Store) string { return describe(st.state.export()) }

// describe returns everything about sessions, except times.
func describe(sessions []RestoredSession) string {
	content := func(m *Message) string {
		if m == nil {
			return "-"
		}
		return fmt.Sprintf("%s %s %s %s", m.Name, m.Topic, m.Payload, m.Properties)
	}
	var lines []string
	for _, s := range sessions {
		lines = append(lines, fmt.Sprintln(s.ClientID, s.User, s.Peer, s.Expiry, s.Subscriptions, s.Receipts))
		if w := s.Will; w != nil {
			lines = append(lines, fmt.Sprintln("will", content(w.Message), w.Delay, w.QoS, w.Retain))
		}
		for _, d := range s.Deliveries {
			lines = append(lines, fmt.Sprintln(d.ID, content(d.Message), d.SubscriptionIDs, d.PacketID, d.QoS, d.Retain, d.Released))
		}
	}
	return strings.Join(lines, "")
}

func readFile(t testing.TB, dir string) []byte {
	data, err := os.ReadFile(filepath.Join(dir, fileName))
	must(t, err)
	return data
}

// A workload makes random changes of every kind.
type workload struct {
	store    *Store
	rng      *rand.Rand
	sessions [3]*Session
	ids      [3][]DeliveryID
}

func newWorkload(st *Store, seed uint64) *workload {
	return &workload{store: st, rng: rand.New(rand.NewPCG(seed, 2))}
}

func (w *workload) change(count int) {
	for range count {
		i, n := w.rng.IntN(len(w.sessions)), w.rng.IntN(4)
		s, m := w.sessions[i], &Message{Name: "a/b", Topic: "t", Payload: fmt.Appendf(nil, "%0*d", n*200, w.rng.Int()), Properties: []byte("p")}
		var id DeliveryID
		if len(w.ids[i]) > 0 {
			id = w.ids[i][w.rng.IntN(len(w.ids[i]))]
		}
		enqueue := func() {
			for i, s := range w.sessions {
				w.ids[i] = append(w.ids[i], s.Enqueue(Delivery{Message: m, QoS: 2, SubscriptionIDs: []uint32{uint32(n)}}))
			}
		}
		create := func() { w.sessions[i], w.ids[i] = w.store.Create(fmt.Sprint("client", i), "user", time.Hour), nil }
		steps := []func(){
			create, enqueue, enqueue, enqueue, s.Delete,
			func() { s.Disconnect(time.Duration(n)) },
			func() { s.SetPeer(fmt.Sprint("peer", n)) },
			func() { s.SetWill(&Will{Message: m, QoS: 1}) },
			func() { s.SetWill(nil) },
			func() { s.Subscribe(Subscription{Filter: fmt.Sprint(n), Options: 2}) },
			func() { s.Unsubscribe(fmt.Sprint(n)) },
			func() { s.Sent(id, uint16(n+1)) },
			func() { s.Released(id) },
			func() { s.Done(id) },
			func() { s.BeginReceive(uint16(n), w.rng.Uint32()) },
			func() { s.Received(uint16(n), Location{"t", 1, 2}) },
			func() { s.EndReceive(uint16(n)) },
		}
		if w.store.state.clients[clientKey{fmt.Sprint("client", i), "user"}] == nil {
			create()
		} else {
			steps[w.rng.IntN(len(steps))]()
		}
	}
}
