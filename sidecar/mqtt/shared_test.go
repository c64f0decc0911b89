package mqtt

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const jobs = "$share/pool/jobs"

func window(n uint16) option { return func(r *request) { r.Properties.ReceiveMaximum = &n } }

func (s *site) member(id string, qos byte, options ...option) *peer {
	p := s.connect(5, id, options...)
	p.subscribe(jobs, qos)
	return p
}

// postJobs returns once the jobs are acknowledged.
func (s *site) postJobs(qos byte, bodies ...string) {
	p := s.connect(4, "source")
	for _, body := range bodies {
		p.publish(qos, 1, "jobs", body)
		p.answered(packets.PUBACK+qos-1, 1, 0)
	}
	p.vanish()
}

func TestJobsOfAMemberThatLeavesGoToAnotherInOrder(t *testing.T) {
	for name, tt := range map[string]struct {
		session option
		leave   func(*site, *peer)
	}{
		"closes":             {keepAlive(0), func(_ *site, p *peer) { p.vanish() }},
		"disconnects":        {keepAlive(0), func(_ *site, p *peer) { p.raw(0xe0, 0) }},
		"falls silent":       {keepAlive(2), func(*site, *peer) { time.Sleep(4 * time.Second) }},
		"keeps its session":  {lasting, func(_ *site, p *peer) { p.vanish() }},
		"is taken over":      {lasting, func(s *site, _ *peer) { s.connect(5, "a") }},
		"unsubscribes first": {lasting, func(_ *site, p *peer) { p.sendUnsubscribe(jobs); p.vanish() }},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(_ *testing.T, s *site) {
				a := s.member("a", 1, window(2), tt.session)
				s.postJobs(1, "1", "2", "3", "4")
				a.gets("1", "2")
				b := s.member("b", 1, window(1))
				id := b.gets("3").PacketID
				tt.leave(s, a)
				for _, want := range []string{"1", "2", "4"} {
					b.ack(packets.PUBACK, id)
					id = b.gets(want).PacketID
				}
				s.dropped("not-delivered", 0)
			})
		})
	}
}

func TestJobsWaitForWhicheverMemberComesFirst(t *testing.T) {
	for name, interrupt := range map[string]func(*site, func() *site) *site{
		"running":   func(s *site, _ func() *site) *site { return s },
		"stop":      func(s *site, _ func() *site) *site { s.stop(); return s },
		"power cut": func(_ *site, cut func() *site) *site { return cut() },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, s *site) {
				disk := s.slowDisk()
				clean := s.member("clean", 1)
				s.member("a", 1, lasting).vanish()
				s.member("b", 1, lasting).vanish()
				s.postJobs(1, "1")
				if clean.gets("1"); name == "running" {
					clean.vanish()
				}
				s.postJobs(2, "2", "3")
				s = interrupt(s, func() *site { return s.afterPowerCut(disk, 1) })
				if pk := s.connect(5, "b", lasting).gets("1", "2", "3"); pk.QoS != 1 {
					t.Errorf("got QoS %d", pk.QoS)
				}
				s.connect(5, "a", lasting).silent()
				s.dropped("not-delivered", 0)
			})
		})
	}
}

func TestMemberThatReturnsGetsItsJobWithTheSamePacketID(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		a := s.member("a", 1, lasting)
		s.postJobs(1, "1")
		first := a.gets("1")
		if again := s.connect(5, "a", lasting).gets("1"); !again.Duplicate || again.PacketID != first.PacketID {
			t.Errorf("got %s after %s", &again.Publish, &first.Publish)
		}
	})
}

func TestJobOfQoS2StaysWithTheMemberThatWasSentIt(t *testing.T) {
	for _, session := range []option{lasting, keepAlive(0)} {
		bubble(t, func(t *testing.T, s *site) {
			disk := s.slowDisk()
			s.member("b", 2, lasting).vanish()
			a := s.member("a", 2, window(1), session)
			s.postJobs(2, "1", "2")
			id := a.gets("1").PacketID
			next := s.afterPowerCut(disk, 0)
			next.connect(5, "b", lasting).expectJob("2")
			if a := next.connect(5, "a", session); a.connack.SessionPresent {
				if a.expectJob("1").PacketID != id {
					t.Error("the packet id has changed")
				}
				next.connect(5, "a")
				next.dropped("not-delivered", 1)
			}

			s.connect(5, "a")
			s.connect(5, "b", lasting).expectJob("2")
			s.dropped("not-delivered", 1)
		})
	}
}

// expectJob is gets for a message that waits for the disk.
func (p *peer) expectJob(payload string) packet {
	p.t.Helper()
	time.Sleep(time.Second)
	return p.gets(payload)
}

func TestJobsThatNoMemberWillGetAreCounted(t *testing.T) {
	for name, tt := range map[string]struct {
		session option
		end     func(*site, *peer)
	}{
		"the last member closes":       {keepAlive(0), func(_ *site, p *peer) { p.vanish() }},
		"the last member expires":      {lasting, func(_ *site, p *peer) { p.vanish(); time.Sleep(2 * time.Hour) }},
		"the last member starts clean": {lasting, func(s *site, _ *peer) { s.connect(5, "a") }},
		"the last member unsubscribes": {lasting, func(_ *site, p *peer) { p.sendUnsubscribe(jobs); p.vanish() }},
		"a member rejects them": {lasting, func(_ *site, p *peer) {
			for range 3 {
				p.raw(append5(nil, &packets.Puback{PacketID: p.expect(packets.PUBLISH).PacketID, ReasonCode: 0x80})...)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(_ *testing.T, s *site) {
				a := s.member("a", 1, window(1), tt.session)
				s.postJobs(1, "1", "2", "3")
				tt.end(s, a)
				s.dropped("not-delivered", 3)
				s.stop()
				s.member("b", 1).silent()
			})
		})
	}
}

func TestGroupIsBoundedAndExpiredJobsYield(t *testing.T) {
	bubble(t, func(_ *testing.T, s *site) {
		s.o.MaxQueued = 5 * overhead // two small messages for one group
		s.member("a", 1, lasting).vanish()
		s.postJobs(1, "1")
		s.connect(5, "p").publish(1, 1, "jobs", "expires", func(r *request) { r.Properties.MessageExpiry = new(uint32(10)) })
		s.postJobs(1, "dropped")
		time.Sleep(time.Minute)
		s.postJobs(1, "2")
		s.connect(5, "a", lasting).gets("1", "2")
		s.dropped("not-delivered", 1)
	})
}

func TestJobThatOnlyAnAbsentMemberMayReadHoldsUpNoOther(t *testing.T) {
	bubble(t, func(t *testing.T, s *site) {
		s.o.Ingest = guarded{s.Door(t, ingest.DoorSettings{})}
		a, guest := s.connect(5, "a", lasting), s.connect(5, "g", as("guest", "x"))
		a.subscribe("$share/all/#", 1)
		guest.subscribe("$share/all/#", 1)
		a.vanish()
		p := s.connect(4, "p")
		p.publish(1, 1, "alarm/x", "secret")
		p.publish(1, 2, "t", "public")
		guest.gets("public")
		s.connect(5, "a", lasting).gets("secret")
	})
}

func TestEveryJobIsAcknowledgedOnceWhileMembersComeAndGo(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(5) {
		bubble(t, func(t *testing.T, s *site) {
			random, done, posted := rand.New(rand.NewPCG(seed, 0)), map[string]int{}, 0
			work := func(p *peer) {
				for synctest.Wait(); len(p.came) > 0; {
					pk := p.expect(packets.PUBLISH)
					done[string(pk.Payload)]++
					p.ack(packets.PUBACK, pk.PacketID)
				}
			}
			s.member("last", 1, lasting).vanish()
			members := map[int]*peer{}
			for range 200 {
				switch n, step := random.IntN(4), random.IntN(20); {
				case members[n] == nil:
					members[n] = s.connect(5, fmt.Sprint(n), window(2), []option{lasting, keepAlive(0)}[n%2])
					if !members[n].connack.SessionPresent {
						members[n].subscribe(jobs, 1)
					}
				case step == 0:
					s.stop()
					clear(members)
				case step < 5:
					members[n].vanish()
					delete(members, n)
				case step < 10:
					work(members[n])
				default:
					posted++
					s.postJobs(1, fmt.Sprint(posted))
				}
			}
			s.stop()
			work(s.connect(5, "last", lasting))
			for n := 1; n <= posted; n++ {
				if count := done[fmt.Sprint(n)]; count != 1 {
					t.Errorf("seed %d: job %d was acknowledged %d times", seed, n, count)
				}
			}
		})
	}
}
