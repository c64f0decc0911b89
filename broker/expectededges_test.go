package broker

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// enrollReceiver joins a host that may receive t, at a gateway whose clock is off.
func (e *engine) enrollReceiver(edge, token string, off time.Duration) {
	id := enroll.Identity{
		Edge: edge, Token: token, Enrollment: token, Generation: 1, Key: enroll.Fingerprint(token),
		Send: []string{"*"}, Receive: []string{"t"}, Joined: time.Now().Add(off).UnixMilli(),
	}
	e.want(e.callJSON(protocol.EnrollEdge, enroll.Request{Identity: id, Uses: 1, Named: true}), protocol.Success)
}

func TestEdgeIsOwedTheCommandsSinceItsFirstJoin(t *testing.T) {
	fixture.Slow(t)
	restartAndCrash(t, func(t *testing.T, crash bool) {
		e := startWithTopic(t, keepAMinute)
		e.sendTags(0, "all", "a")
		for edge, off := range map[string]time.Duration{"a": -time.Hour, "b": time.Hour, "renamed": 0, "revoked": 0} {
			e.enrollReceiver(edge, edge, off)
		}
		e.sendTags(0, "all", "a", "renamed", "revoked")
		e.enrollReceiver("a", "replacement", 0)
		e.subscribeAs("sluice-renamed-own", "*", 6)
		e.want(e.callJSON(protocol.RevokeEdge, enroll.Revocation{Edge: "revoked"}), protocol.Success)
		time.Sleep(time.Second)
		e = e.reopen(t, crash, keepAMinute)
		e.deleteAll()
		e.wantMissed("sluice-a-t has missed 2", "sluice-b-t has missed 1")
		if start, _ := e.broker.missed.EnrollmentStart(e.spool.Queue("t", 0), "a"); start != 2 {
			t.Errorf("the edge starts at %d", start)
		}
	})
}

func TestCommitOfACommandSurvivesACrash(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.createGroup("g")
		e.mustSend("commands", 0, "", "open")
		for offset := range int64(2) {
			e.want(e.commit("commands", "g", 0, offset), protocol.Success)
			time.Sleep(time.Millisecond)
		}
		if offset, _ := e.reopen(t, true, nil).committed("commands", "g", 0, protocol.Some(false)); offset != 1 {
			t.Errorf("the offset is %d", offset)
		}
	})
}
