//go:build system

package scale

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/test/harness"
)

// Topics say how many a broker gets, and what they may cost.
type topics struct {
	count     int64
	resident  int64 // bytes of memory
	anonymous int64
	files     int
	mappings  int
}

func TestTopicsCostLittle(t *testing.T) {
	topics{count: 100, resident: 256 << 20, anonymous: 192 << 20, files: 1000, mappings: 1000}.run(t)
}

func topicName(n int64) string { return fmt.Sprintf("topic-%06d", n) }

// creations are requests for topics.
func creations(dst []byte, n int64) []byte {
	cmd := protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicRequest{
		Topic: topicName(n), DefaultTopic: message.TopicAutoCreate, ReadQueueNums: topicQueues, WriteQueueNums: topicQueues,
		Perm: 6, TopicFilterType: "SINGLE_TAG",
	}, nil)
	return cmd.AppendTo(dst)
}

// oneEach are messages, one for each queue of each topic.
func oneEach(dst []byte, n int64) []byte {
	return appendSend(dst, topicName(n/topicQueues), int32(n%topicQueues), int32(n), fmt.Sprintf("%032d", n), make([]byte, 100))
}

// run returns the time from a start after kill -9 to the first accepted send.
func (o topics) run(t *testing.T) time.Duration {
	dir := t.TempDir()
	s := harness.NewServer(t, dir, "flush: sync")
	s.Start()
	all := fmt.Sprintf("%d topics with %d queues", o.count, topicQueues)
	created := o.send(t, flow{addr: s.Broker, request: creations, connections: 32, burst: 1, count: o.count})
	filled := o.send(t, flow{addr: s.Broker, request: oneEach, connections: 4, burst: 256, count: o.count * topicQueues})
	s.Routed(topicName(o.count - 1))
	note(t, all+" created, then a message sent to each queue", "", "%s, %s", created, filled)
	o.measure(t, s, "with them")
	note(t, "disk that they take", "", "%s", mega(diskUse(t, dir)))

	s.Child.Kill()
	accepted := firstSend(t, s)
	note(t, "start after kill -9 until a send is accepted, until the last topic has a route", "", "%s, %s",
		short(accepted), short(s.Routed(topicName(o.count-1))))
	o.measure(t, s, "after that start")
	stopping := time.Now()
	s.Child.Stop()
	stopped := time.Since(stopping)
	note(t, "clean stop, and the start after it", "", "%s, %s", short(stopped), short(firstSend(t, s)))
	s.Child.Stop()
	return accepted
}

// send says how long requests took.
func (o topics) send(t *testing.T, f flow) string {
	t.Helper()
	began := time.Now()
	took, err := f.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%s (p99 %s)", short(time.Since(began)), short(took.within(.99)))
}

func (o topics) measure(t *testing.T, s *harness.Server, when string) {
	t.Helper()
	pid := s.Child.PID()
	resident, anon := figure(t, pid, "status", "VmRSS"), anonymous(t, pid)
	files, maps := openFiles(t, pid), mappings(t, pid)
	note(t, "memory "+when+", of that anonymous", fmt.Sprintf("≤ %s, %s", mega(o.resident), mega(o.anonymous)), "%s, %s", mega(resident), mega(anon))
	note(t, "open files, mappings "+when, fmt.Sprintf("≤ %d, %d", o.files, o.mappings), "%d, %d", files, maps)
	if resident > o.resident || anon > o.anonymous || files > o.files || maps > o.mappings {
		t.Errorf("%s: %d bytes of memory, %d of them anonymous, %d open files, %d mappings", when, resident, anon, files, maps)
	}
}
