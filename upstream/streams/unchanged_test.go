package streams

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/internal/props/httpprops"
	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

func freezers() Policy {
	return Policy{KeyField: "id", OnChange: OnChange{Fields: []string{"c=0.5", "state"}}}
}

// freezer returns a reading. properties are pairs of name and value.
func freezer(id string, celsius any, properties ...string) message.Message {
	m := message.Message{Body: fmt.Appendf(nil, `{"id":%q,"c":%v,"state":"on"}`, id, celsius)}
	for pair := range slices.Chunk(properties, 2) {
		m.SetProperty(pair[0], pair[1])
	}
	return m
}

func (s *site) send(topic string, messages ...message.Message) error {
	_, err := s.broker.Put(context.Background(), topic, netip.MustParseAddrPort("127.0.0.1:1"), messages)
	return err
}

// stored returns the messages of a topic, and checks their records.
func (s *site) stored(topic string) (all []message.Message) {
	pass(0)
	var records spool.Records
	for q, from := s.queue(topic), s.queue(topic).Min(); from < q.Max(); records.Release() {
		r := s.spool.Read(q, from, spool.Limit{Messages: 1000}, nil, &records)
		must(s.t, r.Err)
		from = r.Next
		records.Each(func(record []byte) bool {
			v, err := message.ViewOf(record)
			must(s.t, err)
			must(s.t, v.Verify())
			all = append(all, message.Message{})
			must(s.t, message.Decode(slices.Clone(record), &all[len(all)-1]))
			return true
		})
	}
	return all
}

// goes sends messages at once, and compares them with a text that has + for each one that is to be forwarded.
func (s *site) goes(topic, want string, messages ...message.Message) {
	s.t.Helper()
	must(s.t, s.send(topic, messages...))
	all, got := s.stored(topic), ""
	for i, m := range all[len(all)-len(messages):] {
		if !bytes.Equal(m.Body, messages[i].Body) {
			s.t.Fatalf("%q is stored as %q", messages[i].Body, m.Body)
		}
		got += map[bool]string{true: "-", false: "+"}[bytes.HasPrefix(m.Properties, UnchangedMark)]
	}
	if got != want {
		s.t.Errorf("the messages go as %s, want %s", got, want)
	}
}

func TestOnlyChangesGo(t *testing.T) {
	for want, values := range map[string][]any{
		"+--+-+":  {-18, -18.4, -17.6, -17.5, -17.9, -18.0},
		"+++":     {-18.3, -17.8, -18.3}, // exactly the threshold
		"+-+-++-": {`"1.0"`, `"1.4"`, `"1.5"`, 1.6, `"broken"`, "null", "null"},
		"+-++":    {"9007199254740993", "9007199254740993", "9007199254740994", "1e999"},
		"+++-":    {1, `"NaN"`, 1, 1},
	} {
		bubble(t, with(freezers()), func(_ *testing.T, s *site) {
			var messages []message.Message
			for i, v := range values {
				messages = append(messages, freezer("a", v))
				s.goes("t-singly", want[i:i+1], messages[i])
			}
			s.goes("t", want, messages...)
			if got := s.stream("s"); got.Unchanged != 2*int64(strings.Count(want, "-")) || len(got.Lost) > 0 {
				t.Errorf("the stream is %+v", got)
			}
		})
	}
}

func TestAFieldWithoutAThresholdGoesWithAnyChange(t *testing.T) {
	bubble(t, with(Policy{OnChange: OnChange{Fields: []string{"body.c"}}}), func(_ *testing.T, s *site) {
		keyed := func(key string, c any) message.Message { return freezer("", c, message.PropertyShardingKey, key) }
		s.goes("t", "+-++++", keyed("a", 1), keyed("a", 1), keyed("b", 1), keyed("a", 1.01), freezer("", 1), freezer("", 1))
	})
}

func TestReferencesAreForEachTopicOriginAndKey(t *testing.T) {
	bubble(t, with(freezers()), func(_ *testing.T, s *site) {
		all := []message.Message{freezer("a", 1), freezer("b", 1), freezer("a", 1, origin.Property, "x"), freezer("a", 1, origin.PropertyFrom, "x")}
		s.goes("t", "++++", all...)
		s.goes("t-2", "++++", all...)
		s.goes("other", "++", all[0], all[0])
		s.goes("t", "----", all...)
	})
}

func TestAHeartbeatIsTheNextMessage(t *testing.T) {
	bubble(t, with(freezers()), func(t *testing.T, s *site) {
		m := freezer("a", 1)
		s.goes("t", "+", m)
		pass(15*time.Minute - time.Second)
		s.goes("t", "-", m)
		pass(time.Hour)
		if n := len(s.stored("t")); n != 2 {
			t.Errorf("a silent device has %d messages", n)
		}
		s.goes("t", "+-", m, m)
		m.BornTimestamp += (15 * time.Minute).Milliseconds()
		s.goes("t", "+-", m, m)
	})
}

func TestMessagesThatAlwaysGoClearTheReference(t *testing.T) {
	u := with(freezers())
	u.store.SegmentBytes = 1 << 20
	u.network = memnet.New() // so that the timer runs
	bubble(t, u, func(t *testing.T, s *site) {
		m := freezer("a", 1)
		s.goes("t", "+", m)
		free := message.MaxPropertiesLen - message.CRCSuffixLen - len(s.stored("t")[0].Properties)
		for _, special := range []message.Message{
			freezer("a", 1, message.PropertyReplyToClient, "c"), freezer("a", 1, mqttprops.Response, "r"), freezer("a", 1, mqttprops.Retain, "true"),
			freezer("a", 1, httpprops.RelayRequest, "POST /write"), {Body: []byte(`{"id":"a","c":1}`)},
			freezer("a", 1, "long", strings.Repeat("x", free-len(UnchangedMark))), // the mark does not fit
		} {
			s.goes("t", "-+++-", m, special, special, m, m)
		}
		must(t, s.send("t", freezer("a", 1, message.PropertyDelay, "1")))
		pass(2 * time.Second)
		if last := s.stored("t")[31]; bytes.HasPrefix(last.Properties, UnchangedMark) {
			t.Error("a delayed message stays local")
		}
		s.goes("t", "+", m)
	})
}

func TestACommittedTransactionAlwaysGoes(t *testing.T) {
	if _, mustGo := kindOf(&message.Message{SysFlag: message.TransactionCommit}); !mustGo {
		t.Error("it may stay local")
	}
}

func TestWhatIsNotStoredIsNoReference(t *testing.T) {
	p := freezers()
	p.MaxMessages = 2
	bubble(t, with(p), func(t *testing.T, s *site) {
		s.goes("t", "+-", freezer("a", 1), freezer("a", 1))
		if s.send("t", freezer("a", 5)) == nil {
			t.Fatal("the stream is not full")
		}
		s.forward("core", "t", 2)
		s.goes("t", "+", freezer("a", 5))

		s.forward("core", "t", 3)
		marks := []landing.Mark{{Kind: landing.Key, Cursor: landing.ID{1}, Sequence: 1}}
		for _, celsius := range []int{9, 20} { // the second is a repeat
			_, err := s.broker.PutMarked(t.Context(), "t", netip.MustParseAddrPort("127.0.0.1:1"), []message.Message{freezer("a", celsius)}, marks)
			must(t, err)
		}
		s.goes("t", "+", freezer("a", 20))
	})
}

func TestAFullStoreLeavesNoReference(t *testing.T) {
	u := with(freezers())
	u.store.MaxBytes = 512 << 10
	u.Policies[0].MaxBytes = 1 << 30
	bubble(t, u, func(t *testing.T, s *site) {
		large := func(celsius int) []message.Message {
			return slices.Repeat([]message.Message{freezer("a", celsius, "pad", strings.Repeat("x", 20_000))}, 2)
		}
		celsius := 0
		for s.send("t", large(celsius)...) == nil {
			celsius++
		}
		s.holds("s", int64(2*celsius))
		s.forward("core", "t", int64(2*celsius))
		pass(time.Minute)
		s.goes("t", "+-", large(celsius)...)
		if got := s.stream("s"); got.Unchanged != int64(celsius+1) || s.Of("t").coming != (amount{}) {
			t.Errorf("the stream is %+v, with %+v on the way", got, s.Of("t").coming)
		}
	})
}

func TestTheFirstMessageAfterAStartAReloadOrADeletionGoes(t *testing.T) {
	bubble(t, with(freezers()), func(t *testing.T, s *site) {
		m := freezer("a", 1)
		s.goes("t", "+-", m, m)
		s = s.restart()
		s.goes("t", "+-", m, m)
		must(t, s.DeleteTopic("t", func() error { return nil }))
		s.goes("t", "+-", m, m)
		s.Apply(with(Policy{KeyField: "id", OnChange: OnChange{Fields: []string{"c=10"}}}).Settings)
		s.goes("t", "+-", m, freezer("a", 9))
		s.Apply(with(Policy{}).Settings)
		s.goes("t", "++", m, m)
	})
}

// Every prefix of the log, and so whatever a power cut leaves, has each value within its threshold.
func TestConcurrentProducersOfOneKeyMisleadNobody(t *testing.T) {
	bubble(t, with(freezers()), func(t *testing.T, s *site) {
		var producers sync.WaitGroup
		for seed := range uint64(8) {
			producers.Go(func() {
				random := rand.New(rand.NewPCG(seed, 0))
				for range 100 {
					batch := make([]message.Message, 1+random.IntN(4))
					for i := range batch {
						batch[i] = freezer(strconv.Itoa(random.IntN(2)), float64(random.IntN(8))/10)
					}
					if err := s.send("t", batch...); err != nil {
						t.Error(err)
					}
				}
			})
		}
		producers.Wait()
		known := map[string]float64{"0": math.Inf(1), "1": math.Inf(1)}
		for _, m := range s.stored("t") {
			id := string(bodyfield.Of(&m).Field("id").Text())
			celsius, _ := strconv.ParseFloat(string(bodyfield.Of(&m).Field("c")), 64)
			unchanged := bytes.HasPrefix(m.Properties, UnchangedMark)
			if unchanged != (math.Abs(celsius-known[id]) < 0.45) {
				t.Fatalf("message %d has %v after %v, and unchanged is %v", m.QueueOffset, celsius, known[id], unchanged)
			}
			if !unchanged {
				known[id] = celsius
			}
		}
	})
}

func TestARequestThatNearlyFillsASegmentIsStored(t *testing.T) {
	bubble(t, with(freezers()), func(t *testing.T, s *site) {
		s.goes("t", "+", freezer("a", 1))
		n := (64<<10 - 8) / int(s.stored("t")[0].StoreSize)
		must(t, s.send("t", slices.Repeat([]message.Message{freezer("a", 1)}, n)...))
		if got := len(s.stored("t")); got != n+1 {
			t.Errorf("%d of %d messages are stored", got, n+1)
		}
	})
}

func TestUnchangedMessagesThatExpireAreNoLoss(t *testing.T) {
	p := freezers()
	p.TTL = time.Minute
	bubble(t, with(p), func(t *testing.T, s *site) {
		m := freezer("a", 1)
		s.goes("t", "+--", m, m, m)
		s.forward("core", "t", 1)
		pass(2 * time.Minute)
		s.holds("s", 0)
		s.wantGaps()
		s.goes("t", "-+-", m, freezer("a", 2), freezer("a", 2))
		size := s.stored("t")[1].StoreSize
		pass(2 * time.Minute)
		s.wantGaps("t 3-6 expired core")
		if lost := s.stream("s").Lost[Expired]; lost != (Loss{Messages: 1, Bytes: int64(size)}) {
			t.Errorf("the loss is %+v", lost)
		}
	})
}

func TestOnlyAKeyWhoseReferenceIsDroppedGoesAgain(t *testing.T) {
	p := freezers()
	p.MaxMessages, p.WhenFull = 4, DropOldest
	bubble(t, with(p), func(_ *testing.T, s *site) {
		delivered, dropped := freezer("a", 1), freezer("b", 1)
		s.goes("t", "+", delivered)
		s.forward("core", "t", 1)
		s.goes("t", "+---", dropped, dropped, dropped, dropped)
		s.goes("t", "-", dropped)
		pass(5 * time.Second)
		s.goes("t", "-+-", delivered, dropped, dropped)
	})
}

func TestAStreamThatCannotCompareIsReported(t *testing.T) {
	bubble(t, with(freezers()), func(t *testing.T, s *site) {
		reports := func(body, want string) {
			t.Helper()
			must(t, s.send("t", slices.Repeat([]message.Message{{Body: []byte(body)}}, minUncompared)...))
			problems := s.Status().Problems()
			if want == "" && len(problems) > 0 || !strings.Contains(fmt.Sprint(problems), want) {
				t.Errorf("after %s, the problems are %v, want %q", body, problems, want)
			}
		}
		reports(`{"c":1,"state":1}`, "no ordering key")
		reports(`{"id":1,"c":1}`, "no JSON field state")
		reports(`{"id":1,"c":1,"state":1}`, "")
		reports(`a notice among the readings`, "")
		pass(15 * time.Minute)
		reports(`nothing but notices`, "no ordering key")
	})
}

func TestKeysBeyondTheLimitGoUntilOthersFallSilent(t *testing.T) {
	r, now := newReferences(new(freezers())), time.Now()
	unchanged := func(id int) bool {
		is, _ := r.judge(new(freezer(strconv.Itoa(id), 1)), false, now)
		return is
	}
	for id := range maxReferences + 1 {
		unchanged(id)
	}
	if !unchanged(0) || unchanged(maxReferences) || !strings.Contains(r.describe(now), "more than 16384") {
		t.Errorf("%d references, and the report %q", len(r.byKey), r.describe(now))
	}
	now = now.Add(defaultHeartbeat)
	if unchanged(maxReferences) || !unchanged(maxReferences) || len(r.byKey) != 1 || r.describe(now) != "" {
		t.Errorf("%d references, and the report %q", len(r.byKey), r.describe(now))
	}
}

func TestInvalidOnChange(t *testing.T) {
	fields := func(list ...string) Policy { return Policy{OnChange: OnChange{Fields: list}} }
	for want, p := range map[string]Policy{
		"decimal point": fields("c=0", "5"), "want a threshold": fields("c=5%"), "0 or more": fields("c=-1"), "as in celsius": fields("c=NaN"),
		"twice": fields("c", "body.c=1"), "not a field": fields("c>1"), "then =THRESHOLD": fields("c:0.5"), "without $.": fields("$.c"), "ordering_key": {KeyField: "a..b"},
		"no effect":     {OnChange: OnChange{Heartbeat: time.Minute}},
		"ack: upstream": {Ack: protocol.LevelUpstream, OnChange: freezers().OnChange},
	} {
		if err := with(p).Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func FuzzOnChangeFields(f *testing.F) {
	f.Add("celsius = 0.5", "body.0")
	f.Fuzz(func(t *testing.T, first, second string) {
		paths, thresholds, err := (&OnChange{Fields: []string{first, second}}).parse()
		if err == nil && (len(paths) != 2 || paths[0] == paths[1] || !(min(thresholds[0], thresholds[1]) >= 0)) {
			t.Errorf("got %q and %v", paths, thresholds)
		}
	})
}

func BenchmarkOnChange(b *testing.B) {
	for name, p := range map[string]Policy{"without": {}, "with": freezers()} {
		b.Run(name, func(b *testing.B) {
			u := with(p)
			u.store.SegmentBytes, u.store.Flush = 64<<20, spool.FlushAsync
			s := start(b, u)
			batch := slices.Repeat([]message.Message{freezer("a", -18.4), freezer("b", -18.5)}, 50)
			for b.Loop() {
				must(b, s.send("t", batch...))
			}
		})
	}
}
