package broker

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// withField returns a request in which one header field is replaced.
func withField(base *protocol.Command, name, value string) *protocol.Command {
	req := protocol.NewRequest(base.RequestCode(), nil, base.Body)
	for _, f := range base.Fields {
		if string(f.Key) != name {
			req.AddField(string(f.Key), string(f.Value))
		}
	}
	req.AddField(name, value)
	return req
}

// asSidecar makes an engine treat delays and forwarding limits as a sidecar's does.
func asSidecar(o *Options, _ *spool.Options) {
	o.ForwardDelayed, o.UpstreamDelays = true, func(string) bool { return true }
}

// A rangeCase lists the values of one field that a request must not have, and the last ones that it may.
type rangeCase struct {
	base      *protocol.Command
	field     string // of the header, or a member of a JSON body
	bad, good []string
}

func (c rangeCase) with(value string) *protocol.Command {
	if body, isJSON := bytes.CutSuffix(c.base.Body, []byte("}")); isJSON {
		return protocol.NewRequest(c.base.RequestCode(), nil, fmt.Appendf(slices.Clip(body), `,%q:%s}`, c.field, value))
	}
	if c.field == "properties" {
		value = encoded(value)
	}
	return withField(c.base, c.field, value)
}

func rangeCases(t *testing.T) []rangeCase {
	const over32, over64 = "4294967297", "18446744073709551617"
	list, long := strings.Fields, func(n int) string { return strings.Repeat("n", n) }
	single := protocol.SendMessageRequest(*sendHeader("t", 0, ""))
	send := protocol.NewRequest(protocol.SendMessage, &single, []byte("x"))
	single.Batch = true
	batch := protocol.NewRequest(protocol.SendMessage, &single, batchBody(t, message.Message{Body: []byte("x")}))
	topic := protocol.NewRequest(protocol.UpdateAndCreateTopic, topicHeader("u", 1), nil)
	commit := protocol.NewRequest(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetRequest{ConsumerGroup: "g", Topic: "t"}, nil)
	pull := pullHeader("t", 0, 0, "*", 0)
	pull.SysFlag |= protocol.PullCommitOffset
	pop := protocol.NewRequest(protocol.PopMessage, popHeader("t", 1, time.Hour, 0), nil)
	group := protocol.NewRequest(protocol.UpdateAndCreateSubscriptionGroup, nil, []byte(`{"groupName":"h"}`))
	mode := protocol.NewRequest(protocol.SetMessageRequestMode, nil, []byte(`{"topic":"t","consumerGroup":"g","mode":"POP"}`))
	lock := protocol.NewRequest(protocol.LockBatchMQ, nil, []byte(`{"consumerGroup":"g","clientId":"c"}`))
	cases := []rangeCase{
		{send, "topic", []string{"", "a.b", "../t", long(128), "%RETRY%" + long(249)}, []string{long(127)}},
		{send, "properties", list("DELAY=2147483648 DELAY=-2147483649 DELAY=1.0 TIMER_DELAY_SEC=315360001 TIMER_DELAY_MS=" + over64 +
			" TIMER_DELIVER_MS=9223372036854775807 INNER_NUM=2 TRAN_MSG=TRUE long=" + long(32767)), list("DELAY=2147483647 DELAY=-1 TIMER_DELAY_SEC=315360000 =x a= a=b=c")},
		{batch, "properties", list("DELAY=1 TIMER_DELAY_SEC=1"), list("DELAY=0 TRAN_MSG=true")},
		{topic, "topic", []string{"", "a b", long(128), message.TopicSchedule}, []string{long(127)}},
		{topic, "readQueueNums", list("-1 0 1025 " + over32), list("1024")},
		{topic, "writeQueueNums", list("-1 0 1025 " + over32), list("1024")},
		{topic, "perm", list("-1 0 8 " + over32), list("2 4 7")},
		{topic, "topicSysFlag", list("-1 4 " + over32), list("3")},
		{topic, "topicFilterType", list("TAG"), list("MULTI_TAG")},
		{topic, "attributes", list("+message.type=LATE +x=1"), list("+message.type=FIFO")},
		{commit, "queueId", list("-1 2 " + over32), list("1")},
		{commit, "commitOffset", list("-1 1000 281474976710657 9223372036854775807 " + over64), list("1 0")},
		{protocol.NewRequest(protocol.PullMessage, pull, nil), "commitOffset", list("9223372036854775807"), list("-1 0")},
		{pop, "invisibleTime", list("-1 604800001 9223372036854775807"), list("604800000")},
		{pop, "maxMsgNums", list("0 33 " + over32), list("32")},
		{pop, "attemptId", []string{long(256)}, []string{long(255)}},
		{group, "groupName", []string{`""`, `"a.b"`, `"` + long(121) + `"`}, []string{`"` + long(120) + `"`}},
		{group, "retryQueueNums", list("-1 1025 " + over32), list("0 1024")},
		{group, "retryMaxTimes", list("-2 " + over32), list("-1 2147483647")},
		{group, "brokerId", list("-1 " + over64), list("1")},
		{group, "whichBrokerWhenConsumeSlowly", list("-1"), list("0")},
		{group, "consumeTimeoutMinute", list("-1 " + over32), list("0")},
		{group, "groupSysFlag", list("-1"), list("1")},
		{group, "subscriptionDataSet", list(`[{"topic":"../t"}] [` + strings.Repeat(`{"topic":"t"},`, 1024) + `{"topic":"t"}]`), list(`[{"topic":"t"}]`)},
		{group, "groupRetryPolicy", list(`{"type":"SOON"} {"customizedRetryPolicy":{"next":[-1]}} {"exponentialRetryPolicy":{"max":315360000001}}
			{"exponentialRetryPolicy":{"multiplier":-2}} {"customizedRetryPolicy":{"next":[` + strings.Repeat("1,", 1024) + `1]}}`),
			list(`{"type":"CUSTOMIZED"} {"type":"EXPONENTIAL","exponentialRetryPolicy":{}}`)},
		{mode, "mode", list(`"PUSH"`), list(`"PULL"`)},
		{mode, "popShareQueueNum", list(over32), list("-1 8")},
		{lock, "clientId", []string{`""`, `"` + long(1025) + `"`}, []string{`"` + long(1024) + `"`}},
	}
	for _, base := range []*protocol.Command{send, batch} {
		cases = append(cases,
			rangeCase{base, "queueId", list("2 2147483647 " + over32), list("-1 1")},
			rangeCase{base, "sysFlag", list("-1 12 64 128 1025 1793 2048 " + over32), list("1 2 8 48 257 513 769")},
			rangeCase{base, "flag", list(over32), list("-2147483648")},
			rangeCase{base, "reconsumeTimes", list("-1 " + over32), list("2147483647")},
			rangeCase{base, "bornTimestamp", list("-1 253402300800000 " + over64), list("0 253402300799999")})
	}
	return cases
}

// TestOutOfRangeValuesAreRejected: such a request changes neither the log nor a table, and the last valid value works.
func TestOutOfRangeValuesAreRejected(t *testing.T) {
	fixture.Slow(t)
	for name, role := range map[string]func(*Options, *spool.Options){"broker": nil, "sidecar": asSidecar} {
		t.Run(name, func(t *testing.T) { simulate(t, func(t *testing.T) { testOutOfRangeValuesAreRejected(t, role) }) })
	}
}

func testOutOfRangeValuesAreRejected(t *testing.T, role func(*Options, *spool.Options)) {
	e := start(t, t.TempDir(), role)
	e.createTopic("t", 2)
	e.createGroup("g")
	state := func() string {
		table, _ := e.broker.topics.Snapshot()
		committed, _ := e.broker.offsets.Snapshot()
		return fmt.Sprint(e.spool.End(), table, committed, e.broker.groups.Snapshot().Version, string(e.must(protocol.GetAllMessageRequestMode, nil, nil).Body))
	}
	accepted := []protocol.ResponseCode{protocol.Success, protocol.PullNotFound, protocol.PollingTimeout}
	for _, c := range rangeCases(t) {
		before := state()
		for _, value := range c.bad {
			if r := e.ask(c.with(value)); slices.Contains(accepted, r.ResponseCode()) || r.Remark == "" || state() != before {
				t.Errorf("%s with %s %.60q: code %d %q, changed %t", c.base.RequestCode(), c.field, value, r.Code, r.Remark, state() != before)
			}
		}
		for _, value := range c.good {
			if r := e.ask(c.with(value)); !slices.Contains(accepted, r.ResponseCode()) {
				t.Errorf("%s with %s %.60q: %v", c.base.RequestCode(), c.field, value, r.Err())
			}
		}
	}
}

// extremes replace the values of recorded requests.
var extremes = []string{
	"", "0", "-1", "1", "7", "255", "1025", "32768", "2147483647", "-2147483648", "4294967296", "9223372036854775807", "-9223372036854775808",
	"1e9", "true", "null", "t", "g", "../x", "%RETRY%", "%RETRY%g", "%DLQ%g", "%LMQ%q", "a@b", "\xff\x00", "\x01", "\x02\x01\x02",
	"DELAY\x012147483647", "TIMER_DELAY_MS\x011\x02TIMER_OUT_MS\x01-1", "TIMER_DELAY_MS\x019\x02REAL_QID\x01-5\x02TIMER_ROLL_TIMES\x01x",
	"TRAN_MSG\x01true\x02PGROUP\x01\xff\x02CHECK_IMMUNITY_TIME_IN_SECONDS\x019223372036854775807", strings.Repeat("n", 127), strings.Repeat("n", 300),
}

// mutate replaces one header field of a request, or one value of its JSON body, by an extreme.
func mutate(r *rand.Rand, req *protocol.Command) *protocol.Command {
	value := extremes[r.IntN(len(extremes))]
	if parts := bytes.SplitAfter(req.Body, []byte(`":`)); len(parts) > 1 && (len(req.Fields) == 0 || r.IntN(2) == 0) {
		i := 1 + r.IntN(len(parts)-1)
		if bytes.HasPrefix(parts[i], []byte(`"`)) {
			value = `"` + value + `"`
		}
		if end := bytes.IndexAny(parts[i], ",}{["); end > 0 {
			parts[i] = append([]byte(value), parts[i][end:]...)
		}
		req = req.Clone()
		req.Body = bytes.Join(parts, nil)
		return req
	}
	if len(req.Fields) == 0 {
		return req
	}
	return withField(req, string(req.Fields[r.IntN(len(req.Fields))].Key), value)
}

// sampleRequests returns what Apache's programs were recorded to ask, and the requests of rangeCases.
func sampleRequests(t *testing.T) (all []*protocol.Command) {
	files, _ := filepath.Glob(filepath.Join(recordedFrames, "json-*-request*.bin"))
	for _, file := range files {
		if req := recordedRequest(t, filepath.Base(file)); slices.Contains(Codes(), req.RequestCode()) {
			all = append(all, req)
		}
	}
	for _, c := range rangeCases(t) {
		all = append(all, c.with(c.good[0]))
	}
	return all
}

// A lockedBuffer collects a log.
type lockedBuffer struct {
	mu   sync.Mutex
	text []byte
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text = append(b.text, p...)
	return len(p), nil
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return string(b.text)
}

// FuzzStoreReopensAfterAnyRequest sends mutated requests of every kind. The store must then open without
// a warning, with the same tables, and with records whose fields are all in range.
func FuzzStoreReopensAfterAnyRequest(f *testing.F) {
	fixture.Slow(f)
	for seed := range uint64(2) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) { simulate(t, func(t *testing.T) { testStoreReopens(t, seed) }) })
}

func testStoreReopens(t *testing.T, seed uint64) {
	var warnings lockedBuffer
	log := slog.New(slog.DiscardHandler)
	role := func(o *Options, so *spool.Options) {
		if o.Logger, so.Logger = log, log; seed%2 == 1 {
			asSidecar(o, so)
		}
	}
	e, random, samples := start(t, t.TempDir(), role), rand.New(rand.NewPCG(seed, 0)), sampleRequests(t)
	e.createTopic("t", 2)
	for range 1500 {
		req := mutate(random, samples[random.IntN(len(samples))])
		req = withField(withField(req, "pollTime", "0"), "suspendTimeoutMillis", "0")
		if r := e.ask(req); strings.HasPrefix(r.Remark, "panic") {
			t.Fatalf("%s: %s", req.RequestCode(), r.Remark)
		}
	}
	time.Sleep(time.Minute)
	tables := func(e *engine) string {
		table, _ := e.broker.topics.Snapshot()
		committed, _ := e.broker.offsets.Snapshot()
		maps.DeleteFunc(committed, func(key string, _ map[int32]int64) bool { return strings.Contains(key, message.SystemGroupPrefix) })
		text, _ := protocol.Marshal(e.broker.groups.Snapshot().Groups)
		return fmt.Sprint(table, committed, string(text))
	}
	e.stop()
	log = slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
	again := start(t, e.dir, role)
	for line := range strings.Lines(warnings.String()) {
		if !strings.Contains(line, "queues that the topic table lacks") { // a request may lower a queue count
			t.Errorf("the start logs %s", line)
		}
	}
	if before, after := tables(e), tables(again); before != after {
		t.Errorf("the tables have changed:\n%s\n%s", before, after)
	}
	wantRecordsInRange(t, again.spool)
}

func wantRecordsInRange(t *testing.T, sp *spool.Spool) {
	records := 0
	err := sp.EachRecord(0, func(v *message.View) bool {
		records++
		name := strings.ReplaceAll(string(v.Topic()), "+", "_")
		if message.ValidateTopic(name) != nil || v.QueueID() < 0 || v.QueueID() >= 1024 || checkSysFlag(v.SysFlag()) != nil ||
			v.ReconsumeTimes() < 0 || !message.ValidTimestamp(v.BornTimestamp()) || len(v.Properties()) > math.MaxInt16 {
			t.Errorf("record of %q/%d: sysFlag %#x, reconsumed %d, born %d", v.Topic(), v.QueueID(), v.SysFlag(), v.ReconsumeTimes(), v.BornTimestamp())
		}
		return true
	})
	if err != nil || records == 0 {
		t.Errorf("%d records are read: %v", records, err)
	}
}
